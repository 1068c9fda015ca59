//! Measures what the lines of a chain carry: ten shops on lines of 1 Mbit/s, all in one private register. A
//! network with a single shop runs beside them, and shows what one copy of a sale costs.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread::sleep;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use serde_json::{Value, json};
use sorcha_e2e::client::{SOON, id_of};
use sorcha_e2e::lab::{LineBytes, Ports, Shape, ShapedLine, ShapedNetwork};
use sorcha_e2e::office::Office;
use sorcha_e2e::plain::Connection;
use sorcha_e2e::random::noise;
use sorcha_e2e::shops::{
    OPEN_REGISTER, PRIVATE_REGISTER, Setup, await_connected, create_open_register, deliver_order,
};

use super::cases::run_side_by_side;
use crate::figures::quantile;

const SHOPS: usize = 10;
const LINE: Shape = Shape { up_kbit: 1_000, down_kbit: 1_000, buffer: Duration::from_millis(250) };
/// The size of a sale, which does not compress.
const SALE_BYTES: usize = 1_000;
/// The sales of each selling shop in one measurement.
const SALES: usize = 30;
const SALE_INTERVAL: Duration = Duration::from_secs(2);
/// From the creation of the register until the network is at rest. Guess: each shop has then compared the
/// register with every member.
const SETTLING_TIME: Duration = Duration::from_secs(150);
const SECONDS_PER_DAY: f64 = 86_400.0;

/// Each sale has a body of its own, because a link would compress a repeated one.
static NEXT_SEED: AtomicUsize = AtomicUsize::new(0);

struct Shop {
    till: Office,
    line: ShapedLine,
}

/// The bytes of IP packets on one line.
#[derive(Debug, Clone, Copy)]
struct Traffic {
    up: f64,
    down: f64,
    seconds: f64,
}

impl Traffic {
    /// What is left without the traffic that the line carries at rest anyway.
    fn beyond(self, rest: Self) -> Self {
        let share = self.seconds / rest.seconds;
        Self { up: self.up - rest.up * share, down: self.down - rest.down * share, ..self }
    }
}

/// The figures of one network.
struct Figures {
    /// Of each shop, in both directions.
    megabytes_per_day: Vec<f64>,
    /// What a shop uploads for a sale in the private register, while no other shop sells.
    private_upload_bytes: f64,
    /// The same in an open register.
    open_upload_bytes: f64,
    /// What each shop's line carries in both directions for each own sale, while all shops sell.
    trade_bytes: Vec<f64>,
}

/// Measures both networks. They rest for `length`.
pub(super) fn measure_chain(setup: &Setup, length: Duration) -> Result<Value> {
    let mut networks = run_side_by_side([1, SHOPS], |shops| measure_network(setup, shops, length))?;
    let mut chain = networks.remove(1);
    let single = networks.remove(0);
    let compare = |bytes: f64, single_bytes: f64| json!({ "uploadBytes": bytes.round(), "singleShopBytes": single_bytes.round(), "copies": bytes / single_bytes });
    Ok(json!({
        "private": compare(chain.private_upload_bytes, single.private_upload_bytes),
        "open": compare(chain.open_upload_bytes, single.open_upload_bytes),
        "allSellingBytesPerOwnSale": quantile(&mut chain.trade_bytes, 0.5).round(),
        "rest": {
            "medianMbPerDay": quantile(&mut chain.megabytes_per_day, 0.5),
            "mostMbPerDay": quantile(&mut chain.megabytes_per_day, 1.0),
            "singleShopMbPerDay": single.megabytes_per_day[0],
        },
    }))
}

fn measure_network(setup: &Setup, count: usize, length: Duration) -> Result<Figures> {
    let mut network = ShapedNetwork::new(2 * setup.delay, "cubic")?;
    let office = setup.init("acme", network.office.clone(), network.office.ipv4)?;
    let mut tills = Vec::new();
    let mut lines = Vec::new();
    for number in 1..=count {
        let line = network.add_shop(LINE, Ports::Kept)?;
        let name = format!("shop-{number}");
        tills.push(setup.start(&name, line.shop.clone(), &["join", &office.invite(&name)?])?);
        lines.push(line);
    }
    await_connected(&tills)?;
    let names: Vec<&str> = tills.iter().map(|till| till.name.as_str()).collect();
    office.cli(&["register", "create", "orders", "--members", &names.join(",")])?.ok()?;
    tills.iter().try_for_each(create_open_register)?;
    deliver_order(&office, &tills, PRIVATE_REGISTER, SOON)?;
    let shops: Vec<Shop> = tills.into_iter().zip(lines).map(|(till, line)| Shop { till, line }).collect();
    sleep(SETTLING_TIME);

    let rest = count_traffic(&shops, || {
        sleep(length);
        Ok(())
    })?;
    let measure_upload = |register| -> Result<f64> {
        let traffic = count_traffic(&shops, || sell(&shops[0], &shops, register))?;
        Ok(traffic[0].beyond(rest[0]).up / SALES as f64)
    };
    let private_upload_bytes = measure_upload(PRIVATE_REGISTER)?;
    let open_upload_bytes = measure_upload(OPEN_REGISTER)?;
    let trade = count_traffic(&shops, || {
        let staggered = shops.iter().inspect(|_| sleep(SALE_INTERVAL / count as u32));
        run_side_by_side(staggered, |shop| sell(shop, &shops, PRIVATE_REGISTER)).map(drop)
    })?;
    let trade = trade.iter().zip(&rest).map(|(traffic, rest)| traffic.beyond(*rest));
    let per_day = |rest: &Traffic| (rest.up + rest.down) / rest.seconds * SECONDS_PER_DAY / 1e6;
    Ok(Figures {
        megabytes_per_day: rest.iter().map(per_day).collect(),
        private_upload_bytes,
        open_upload_bytes,
        trade_bytes: trade.map(|traffic| (traffic.up + traffic.down) / SALES as f64).collect(),
    })
}

/// The traffic of each shop's line while `action` runs.
fn count_traffic(shops: &[Shop], action: impl FnOnce() -> Result<()>) -> Result<Vec<Traffic>> {
    let read = || shops.iter().map(|shop| shop.line.count_bytes()).collect::<Result<Vec<LineBytes>>>();
    let before = read()?;
    let began = Instant::now();
    action()?;
    let seconds = began.elapsed().as_secs_f64();
    let subtract = |(after, before): (LineBytes, LineBytes)| Traffic {
        up: (after.up - before.up) as f64,
        down: (after.down - before.down) as f64,
        seconds,
    };
    Ok(read()?.into_iter().zip(before).map(subtract).collect())
}

/// Submits `SALES` sales. Fails unless the last one reaches all shops.
fn sell(seller: &Shop, shops: &[Shop], register: &str) -> Result<()> {
    let path = format!("/v1/transactions?register={register}");
    let mut last = String::new();
    for _ in 0..SALES {
        let body = noise(NEXT_SEED.fetch_add(1, Ordering::Relaxed), SALE_BYTES);
        let mut connection = seller.till.host.enter(|| Connection::open("127.0.0.1:7451", SOON))??;
        let answer = connection.send("POST", &path, "", &body)?;
        ensure!(answer.code == 201, "{} has refused a sale: {answer:?}", seller.till.name);
        last = id_of(&answer.json())?;
        sleep(SALE_INTERVAL);
    }
    shops.iter().try_for_each(|shop| shop.till.await_held(&last))
}
