//! Lists the cases that the options select.

use std::collections::BTreeSet;
use std::time::Duration;

use sorcha_e2e::lab::Shape;
use sorcha_e2e::shops::{OPEN_REGISTER, PRIVATE_REGISTER};

use crate::options::{Options, Part};
use crate::orders::Body;

/// The open register of new orders behind a backlog.
pub(crate) const FRESH_REGISTER: &str = "urgent";

/// The line of the table, and the default of the other parts.
const ROUND_TRIP_MS: u32 = 40;
const BUFFER_MS: u32 = 250;
/// Up and down, in kbit/s.
const SWEEP_RATES: [(u32, u32); 5] = [(32, 32), (128, 128), (256, 8_000), (1_000, 1_000), (10_000, 10_000)];
/// Above this rate a backlog has big orders, because a minute of small ones takes too long to submit (a
/// guess).
const SMALL_ORDERS_KBIT_MAX: u32 = 512;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Product {
    Sorcha,
    Nats,
}

impl Product {
    /// The name of this product's case for a load of the table.
    pub(crate) fn name_case(self, load: &str) -> String {
        format!("{load}-{self:?}").to_lowercase()
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Load {
    Idle,
    /// One order a second.
    Singles,
    /// This many orders, submitted during an outage.
    Backlog(u32),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Route {
    ShopToOffice,
    OfficeToShop,
    /// The office relays, and each shop has a line of the case's shape.
    ShopToShop,
}

/// One measurement of one product on one line.
#[derive(Debug, Clone)]
pub(crate) struct Case {
    pub(crate) name: String,
    pub(crate) part: Part,
    pub(crate) product: Product,
    pub(crate) shape: Shape,
    pub(crate) round_trip: Duration,
    pub(crate) route: Route,
    pub(crate) load: Load,
    pub(crate) body: Body,
    /// The orders go to these registers in turn.
    pub(crate) registers: &'static [&'static str],
    /// The only transport that the peers may use.
    pub(crate) transport: Option<&'static str>,
    pub(crate) has_fresh_orders: bool,
    pub(crate) has_drops: bool,
}

impl Case {
    fn on_line(part: Part, (up_kbit, down_kbit): (u32, u32), round_trip_ms: u32, buffer_ms: u32) -> Self {
        Self {
            name: format!("{up_kbit}up-{down_kbit}down-{round_trip_ms}rtt-{buffer_ms}buf"),
            part,
            product: Product::Sorcha,
            shape: Shape { up_kbit, down_kbit, buffer: Duration::from_millis(buffer_ms.into()) },
            round_trip: Duration::from_millis(round_trip_ms.into()),
            route: Route::ShopToOffice,
            load: Load::Idle,
            body: Body::SMALL,
            registers: &[PRIVATE_REGISTER],
            transport: None,
            has_fresh_orders: false,
            has_drops: false,
        }
    }

    /// Whether the orders' bottleneck is the direction from a shop.
    pub(crate) fn is_limited_by_upload(&self) -> bool {
        match self.route {
            Route::ShopToOffice => true,
            Route::OfficeToShop => false,
            Route::ShopToShop => self.shape.up_kbit <= self.shape.down_kbit,
        }
    }

    /// Gives the case a backlog that takes at least `--seconds`, and that outlasts two drops of a line that
    /// has any.
    fn with_backlog(mut self, kind: &str, options: &Options) -> Self {
        let kbit = if self.is_limited_by_upload() { self.shape.up_kbit } else { self.shape.down_kbit };
        if matches!(self.body, Body::Json(_)) {
            let by_rate = if kbit > SMALL_ORDERS_KBIT_MAX { Body::BIG } else { Body::SMALL };
            self.body = options.order_bytes.map_or(by_rate, Body::Json);
        }
        let length =
            if self.has_drops { options.seconds.max(options.drop_every * 5 / 2) } else { options.seconds };
        let bytes = f64::from(kbit) * 125.0 * length.as_secs_f64();
        let orders = (bytes / f64::from(self.body.estimate_wire_bytes())).ceil() as u32;
        self.load = Load::Backlog(options.orders.unwrap_or(orders));
        self.name = format!("{kind}-{}", self.name);
        self.has_fresh_orders |= options.fresh;
        self
    }
}

pub(crate) fn select_cases(options: &Options) -> Vec<Case> {
    let list_part = |part: &Part| match part {
        Part::Table => list_table(options),
        Part::Sweep => {
            let lines = list_lines(Part::Sweep, &SWEEP_RATES, &[ROUND_TRIP_MS, 600], options);
            lines.into_iter().map(|line| line.with_backlog("sweep", options)).collect()
        }
        Part::Variants => {
            let lines = list_lines(Part::Variants, &[(256, 256)], &[ROUND_TRIP_MS], options);
            lines.iter().flat_map(|line| list_variants(line, options)).collect()
        }
    };
    let is_named =
        |case: &Case| options.cases.is_empty() || options.cases.iter().any(|text| case.name.contains(text));
    let mut names = BTreeSet::new();
    options
        .parts
        .iter()
        .flat_map(list_part)
        .filter(|case| is_named(case) && names.insert(case.name.clone()))
        .collect()
}

fn list_table(options: &Options) -> Vec<Case> {
    let on_line = |rates| Case::on_line(Part::Table, rates, ROUND_TRIP_MS, BUFFER_MS);
    let mut loads = vec![("idle".to_owned(), Load::Idle, Body::SMALL)];
    for body in [Body::SMALL, Body::BIG] {
        loads.push((
            format!("backlog-{}", body.bytes()),
            Load::Backlog(options.orders.unwrap_or(20_000)),
            body,
        ));
        loads.push((format!("singles-{}", body.bytes()), Load::Singles, body));
    }
    let mut cases = Vec::new();
    for (name, load, body) in loads {
        for product in [Product::Sorcha, Product::Nats] {
            cases.push(Case {
                name: product.name_case(&name),
                product,
                load,
                body,
                ..on_line((1_000, 1_000))
            });
        }
    }
    cases.push(Case {
        name: Product::Sorcha.name_case("fresh"),
        load: Load::Backlog(options.orders.unwrap_or(2_000)),
        body: Body::Noise(1_000),
        has_fresh_orders: true,
        ..on_line((256, 8_000))
    });
    cases
}

/// Each combination of a rate, a round trip and a buffer. The options replace the part's own `rates` and
/// `round_trips`.
fn list_lines(part: Part, rates: &[(u32, u32)], round_trips: &[u32], options: &Options) -> Vec<Case> {
    fn prefer<'a, T>(given: &'a [T], default: &'a [T]) -> &'a [T] {
        if given.is_empty() { default } else { given }
    }
    let mut lines = Vec::new();
    for &rate in prefer(&options.rates, rates) {
        for &round_trip in prefer(&options.round_trips, round_trips) {
            for &buffer in prefer(&options.buffers, &[BUFFER_MS]) {
                lines.push(Case::on_line(part, rate, round_trip, buffer));
            }
        }
    }
    lines
}

fn list_variants(line: &Case, options: &Options) -> Vec<Case> {
    let large = Body::Noise(1_000_000);
    let variants = [
        ("catch-up", Case { route: Route::OfficeToShop, ..line.clone() }),
        ("open-two", Case { registers: &[OPEN_REGISTER, "returns"], ..line.clone() }),
        ("open-fresh", Case { registers: &[OPEN_REGISTER], has_fresh_orders: true, ..line.clone() }),
        ("large", Case { body: large, ..line.clone() }),
        ("stream", Case { transport: Some("stream"), ..line.clone() }),
        ("exchange", Case { transport: Some("exchange"), ..line.clone() }),
        ("rest", Case { transport: Some("rest"), ..line.clone() }),
        ("relay", Case { route: Route::ShopToShop, ..line.clone() }),
        ("drops", Case { has_drops: true, ..line.clone() }),
        ("resume", Case { has_drops: true, body: large, ..line.clone() }),
    ];
    variants.into_iter().map(|(kind, case)| case.with_backlog(kind, options)).collect()
}
