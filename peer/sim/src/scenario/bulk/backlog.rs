//! Shops behind NATs return over slow lines, and exchange a backlog with their office while they keep
//! selling.
//!
//! The simulated network neither groups nor compresses frames. `cargo xtask bench line` measures the real
//! bytes.

use rand_chacha::ChaCha8Rng;
use serde::Deserialize;
use sorcha_peer_core::KnownRecords;
use sorcha_peer_core::event::Event;
use sorcha_registers::{Declaration, Edit, Roles};

use super::{Figures, LINKED, MS, NEVER, Outcome, SECOND, Times};
use crate::ledger::Kind;
use crate::network::Conditions;
use crate::network::delay::Delay;
use crate::network::line::Line;
use crate::network::partition::Partition;
use crate::queue::Micros;
use crate::random;
use crate::scenario::files::within;
use crate::world::{Settings, World};

const OFFICE: usize = 0;
const STEP: Micros = 100 * MS;
/// Long enough for both peers to close a silent link.
const OUTAGE: Micros = 20 * SECOND;
/// Each rate of a line lasts this long.
const RATE_PERIOD: Micros = 20 * SECOND;
/// The time between two new orders of a sender.
const NEW_ORDER_INTERVAL: Micros = 3 * SECOND;

/// The backlog and the line of each shop.
#[derive(Debug, Clone, Default, Deserialize)]
#[serde(rename_all = "camelCase", default, deny_unknown_fields)]
pub struct Backlog {
    pub seed: u64,
    /// Transactions that wait at each shop.
    pub at_shop: usize,
    /// Transactions that wait at the office.
    pub at_office: usize,
    pub body_bytes: usize,
    /// The rates from the shop to the office, which take turns.
    pub up_kbit: Vec<u64>,
    /// The same from the office to the shop.
    pub down_kbit: Vec<u64>,
    /// Each shop shares a private register with the office. Otherwise the backlog and the new orders are in
    /// two open registers.
    pub private: bool,
    /// The backlog is submitted while the line is up.
    pub online: bool,
    /// The subscribers have seen a transaction of the first shop before, so they know where its backlog
    /// begins.
    pub has_sold_before: bool,
    /// The shops restart before their lines return.
    pub restarts: bool,
    /// The lines are down for a third of each minute.
    pub drops: bool,
}

/// A submission, and the peer that must get it.
struct Order {
    token: u64,
    receiver: usize,
}

impl Order {
    fn travel_time(&self, world: &World) -> Option<Micros> {
        world.state.ledger.journey(self.token)?.time_to(self.receiver)
    }
}

impl Backlog {
    pub(super) fn check(&self) -> Result<(), String> {
        within("backlog.bodyBytes", self.body_bytes as f64, 8.0, 1e7)?;
        within("backlog.atShop + atOffice", self.at_shop as f64 + self.at_office as f64, 1.0, 1e6)?;
        for (name, rates) in [("backlog.upKbit", &self.up_kbit), ("backlog.downKbit", &self.down_kbit)] {
            for rate in [rates.iter().min(), rates.iter().max()] {
                within(name, rate.copied().unwrap_or(0) as f64, 1.0, 1e6)?;
            }
        }
        Ok(())
    }

    /// Runs until the backlog has arrived, for at most `patience`.
    pub fn run(&self, shops: usize, delay_ms: f64, patience: Micros) -> Outcome {
        let world = &mut self.build_world(shops, delay_ms);
        let rng = &mut random::child(self.seed, "orders", 0);
        let backlog = self.submit_backlog(world, rng);
        let began = world.state.now;
        let mut new_orders = Vec::new();
        let mut arrived = 0;
        let mut capacity_bytes = 0;
        while arrived < backlog.len() && world.state.now - began < patience {
            let elapsed = world.state.now - began;
            let is_down = self.drops && elapsed % (3 * OUTAGE) >= 2 * OUTAGE;
            let line = self.line_at(elapsed);
            set_lines(world, line, is_down);
            if !is_down && world.state.machines[1].peer().view().status().peers_linked > 0 {
                let rate =
                    line.up_bps * u64::from(self.at_shop > 0) + line.down_bps * u64::from(self.at_office > 0);
                capacity_bytes += shops as u64 * rate / 8 * STEP / SECOND;
                if new_orders.is_empty() || elapsed.is_multiple_of(NEW_ORDER_INTERVAL) {
                    let (sender, receiver) = if self.at_shop > 0 { (1, OFFICE) } else { (OFFICE, 1) };
                    let token = world.submit_to(sender, "new", random::bytes(rng, 200), "");
                    new_orders.extend(token.map(|token| Order { token, receiver }));
                }
            }
            world.run_until(world.state.now + STEP);
            arrived +=
                backlog[arrived..].iter().take_while(|order| order.travel_time(world).is_some()).count();
        }
        let seconds = (world.state.now - began) as f64 / 1e6;
        let sent = |kind| world.state.ledger.sent.get(&kind).map_or(0.0, |count| count.bytes as f64);
        let line_percent = 100.0 * (sent(Kind::Push) + sent(Kind::Chunk)) / capacity_bytes as f64;
        let sync_bytes = sent(Kind::Sync) / backlog.len() as f64;
        world.set_partition(Partition::none());
        world.run_until(world.state.now + OUTAGE);

        let journeys = backlog.iter().filter_map(|order| world.state.ledger.journey(order.token));
        let copies =
            journeys.map(|journey| journey.payload_arrived).sum::<u64>() as f64 / self.body_bytes as f64;
        let needed = backlog.len() * if self.private { 1 } else { shops };
        let waits = Times::of(new_orders.iter().map(|order| order.travel_time(world).unwrap_or(NEVER)));
        let machines = || world.state.machines.iter();
        let is_republished = |event: &Event| matches!(event, Event::PublishedAgain { .. });
        let figures = Figures::from([
            ("seconds", seconds),
            ("missing", (backlog.len() - arrived) as f64),
            ("linePercent", line_percent),
            ("syncBytesPerOrder", sync_bytes),
            ("duplicatesPercent", 100.0 * (copies / needed as f64 - 1.0).max(0.0)),
            ("late", world.state.ledger.late_deliveries as f64),
            ("republished", machines().map(|machine| machine.journal.count(is_republished) as f64).sum()),
            ("outbox", machines().map(|machine| machine.peer().view().status().outbox as f64).sum()),
            ("newP50Ms", waits.percentile(50)),
            ("newMostMs", waits.percentile(100)),
            ("violations", world.state.checker.as_ref().map_or(0, |checker| checker.violations.len()) as f64),
        ]);
        Outcome { figures, trace: world.state.trace.digest() }
    }

    fn build_world(&self, shops: usize, delay_ms: f64) -> World {
        let conditions =
            Conditions { delay: Delay { mean_ms: delay_ms, sigma: 0.0 }, ..Conditions::default() };
        let mut world =
            World::new(Settings { seed: self.seed, conditions, checked: true, ..Settings::default() });
        world.state.probe.is_recording = true;
        for peer in 0..=shops {
            world.add(vec![OFFICE]);
            if peer != OFFICE {
                world.put_behind_nat(peer);
            }
            world.start(peer, &KnownRecords::default());
        }
        set_lines(&mut world, self.line_at(0), false);
        world.run_until(LINKED);
        for shop in (1..=shops).filter(|_| self.private) {
            share_register(&mut world, &self.register_of(shop), shop);
        }
        if self.has_sold_before {
            world.submit_to(1, &self.register_of(1), "the first sale".into(), "");
        }
        // The other shops return at random times, and miss the first new orders. A subscriber that has seen
        // no order of a shop begins with whichever arrives first, so each must have seen one.
        if shops > 1 {
            world.submit_to(1, "new", "the first order".into(), "");
        }
        // A subscriber assumes that it sees the first transaction of a peer that has just started.
        world.run_until(10 * LINKED);
        world
    }

    fn submit_backlog(&self, world: &mut World, rng: &mut ChaCha8Rng) -> Vec<Order> {
        let shops = 1..world.state.machines.len();
        set_lines(world, self.line_at(0), !self.online);
        world.run_until(world.state.now + OUTAGE);
        world.state.ledger.begin_stretch();
        let mut orders = Vec::new();
        for number in 0..self.at_shop.max(self.at_office) {
            for shop in shops.clone() {
                for (sender, receiver, count) in
                    [(shop, OFFICE, self.at_shop), (OFFICE, shop, self.at_office)]
                {
                    if number < count {
                        let body = random::bytes(rng, self.body_bytes);
                        let token = world.submit_to(sender, &self.register_of(shop), body, "");
                        orders.extend(token.map(|token| Order { token, receiver }));
                    }
                }
            }
            world.run_until(world.state.now + MS / 2);
        }
        if !self.online {
            world.run_until(world.state.now + OUTAGE);
        }
        for shop in shops.filter(|_| self.restarts) {
            world.crash(shop, false);
            world.start(shop, &KnownRecords::default());
        }
        orders
    }

    fn register_of(&self, shop: usize) -> String {
        if self.private { format!("sim.test/shop-{shop}") } else { "sales".to_owned() }
    }

    fn line_at(&self, elapsed: Micros) -> Line {
        let rate = |rates: &[u64]| 1000 * rates[(elapsed / RATE_PERIOD) as usize % rates.len()];
        Line { up_bps: rate(&self.up_kbit), down_bps: rate(&self.down_kbit) }
    }
}

fn set_lines(world: &mut World, line: Line, is_down: bool) {
    for shop in 1..world.state.machines.len() {
        world.set_line(shop, line);
    }
    if is_down { world.cut_off(OFFICE) } else { world.set_partition(Partition::none()) }
}

fn share_register(world: &mut World, name: &str, shop: usize) {
    let mut edit = Edit::default();
    for peer in [OFFICE, shop] {
        let roles = Roles { is_writer: true, is_owner: peer == OFFICE };
        edit.members.insert(world.state.machines[peer].identity.uri.clone(), roles);
    }
    let office = &world.state.machines[OFFICE];
    let empty =
        Declaration::founded(&world.state.settings.config.network, name, &office.identity.uri, [0; 16]);
    let declaration =
        empty.edited(&edit, &office.identity.uri, office.now(world.state.now).wall.as_unix_ms());
    world.declare(OFFICE, declaration.expect("the founder may add members"));
}
