//! Bulk transfer scenarios: how fast a peer catches up after an absence, and how large bodies delay other
//! traffic on a slow uplink.
//!
//! Both also measure concurrent live traffic, which must not be starved.

mod backlog;
pub mod file;
mod new_site;

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use sorcha_peer_core::KnownRecords;
use sorcha_peer_core::envelope::Header;
use sorcha_peer_core::headers::Headers;
use sorcha_peer_core::tree::Body;
use sorcha_peer_core::types::{OpId, TxId, WallTime};

pub use self::backlog::Backlog;
pub use self::new_site::NewSite;
use crate::disk::Write;
use crate::network::Conditions;
use crate::network::delay::Delay;
use crate::peers::WALL_START_MS;
use crate::queue::Micros;
use crate::random;
use crate::world::{Settings, World};

const MS: Micros = 1_000;
const SECOND: Micros = 1_000_000;
const NEVER: Micros = Micros::MAX;
/// By this time all links are up and the network is idle.
const LINKED: Micros = 10 * SECOND;

/// Durations in ms, sorted.
struct Times(Vec<f64>);

impl Times {
    fn of(times: impl IntoIterator<Item = Micros>) -> Self {
        let ms = |time| if time == NEVER { f64::INFINITY } else { time as f64 / 1e3 };
        let mut times: Vec<f64> = times.into_iter().map(ms).collect();
        times.sort_by(f64::total_cmp);
        Self(times)
    }

    fn len(&self) -> usize {
        self.0.len()
    }

    /// The percentile by nearest rank; infinite if there are no samples.
    fn percentile(&self, percent: usize) -> f64 {
        let at = (self.0.len() * percent).div_ceil(100).max(1) - 1;
        self.0.get(at).copied().unwrap_or(f64::INFINITY)
    }
}

/// One peer catches up on transactions that all others hold, while new ones are submitted.
#[derive(Debug, Clone)]
pub struct CatchUp {
    /// Number of peers, including the one that was away.
    pub peers: usize,
    /// Transactions that it lacks, published evenly over the day before.
    pub gap: usize,
    /// Length of every body.
    pub body_bytes: usize,
    /// One-way delay of every link.
    pub delay_ms: f64,
    /// Bits per second that a peer can send; 0: unlimited.
    pub bandwidth_bps: u64,
    /// Time between two live transactions.
    pub live_every: Micros,
    /// Timeout for catching up.
    pub most: Micros,
    /// Whether the trace has the contents of frames.
    pub through_wire: bool,
}

/// Measured values by name; infinite if the run never reached that state.
pub type Figures = BTreeMap<&'static str, f64>;

/// The result of a run.
#[derive(Debug)]
pub struct Outcome {
    /// What was measured.
    pub figures: Figures,
    /// Hash over the trace.
    pub trace: String,
}

impl CatchUp {
    /// Runs it.
    pub fn run(&self) -> Outcome {
        let conditions = Conditions {
            delay: Delay { mean_ms: self.delay_ms, sigma: 0.0 },
            bandwidth_bps: self.bandwidth_bps,
            ..Conditions::default()
        };
        let through_wire = self.through_wire;
        let mut world = World::new(Settings { conditions, through_wire, ..Settings::without_records() });
        for _ in 0..self.peers {
            world.add(Vec::new());
        }
        let known: KnownRecords =
            (0..self.peers).map(|peer| world.first_record(peer)).collect::<Vec<_>>().into();
        let away = self.peers - 1;
        let day = 24 * 3600 * 1000;
        let ids: Vec<TxId> = (0..self.gap)
            .map(|number| {
                let published = WALL_START_MS - day + day * number as u64 / self.gap as u64;
                store_transactions(&mut world, number as u64, self.body_bytes, published, 0..away)
            })
            .collect();
        for peer in 0..away {
            world.start(peer, &known);
        }
        world.run_until(LINKED);
        world.start(away, &known);
        let mut held = 0;
        let mut seconds = None;
        let mut live = Vec::new();
        let is_linked = |world: &World| {
            world.state.machines[away].core.as_ref().is_some_and(|core| core.view().status().peers_linked > 0)
        };
        while !is_linked(&world) && world.state.now < LINKED + self.most {
            world.run_until(world.state.now + MS);
        }
        let linked = world.state.now;
        let mut bodies = random::child(1, "bodies", 0);
        while seconds.is_none() && world.state.now < LINKED + self.most {
            let body = random::bytes(&mut bodies, self.body_bytes);
            live.extend(world.submit(live.len() % away, body, ""));
            world.run_until(world.state.now + self.live_every);
            let store = &world.state.machines[away].disk.store;
            held += ids[held..].iter().take_while(|id| store.holds(id)).count();
            if held == ids.len() {
                seconds = Some((world.state.now - linked) as f64 / 1e6);
            }
        }
        world.run_until(world.state.now + 10 * SECOND);
        // Transactions submitted before the peer was linked count as catch-up, not as live traffic.
        let mut journeys: Vec<_> =
            live.iter().filter_map(|token| world.state.ledger.journey(*token)).collect();
        let all = journeys.len();
        journeys.retain(|journey| journey.submitted >= linked + SECOND / 2);
        let to = |peers: Range<usize>| {
            Times::of(journeys.iter().flat_map(|journey| journey.times_to(peers.clone())))
        };
        let live_there = to(away..self.peers);
        let live_elsewhere = to(0..away);
        let missing =
            live.len() - all + journeys.len() * self.peers - live_there.len() - live_elsewhere.len();
        let figures = Figures::from([
            ("perSecond", held as f64 / seconds.unwrap_or(self.most as f64 / 1e6)),
            ("caughtUpS", seconds.unwrap_or(f64::INFINITY)),
            ("liveThereP50Ms", live_there.percentile(50)),
            ("liveThereP95Ms", live_there.percentile(95)),
            ("liveElsewhereP95Ms", live_elsewhere.percentile(95)),
            ("missing", missing as f64),
        ]);
        Outcome { figures, trace: world.state.trace.digest() }
    }
}

/// Many peers fetch large bodies from one holder with a slow uplink.
#[derive(Debug, Clone)]
pub struct SlowLine {
    /// Number of fetching peers; each has one link, to the holder.
    pub links: usize,
    /// Bodies that each lacks.
    pub bodies: usize,
    /// Length of each.
    pub body_bytes: usize,
    /// The holder's bandwidth, bits per second.
    pub bandwidth_bps: u64,
    /// One-way delay of every link.
    pub delay_ms: f64,
    /// Duration of the measurement.
    pub lasts: Micros,
    /// Whether the trace has the contents of frames.
    pub through_wire: bool,
}

impl SlowLine {
    /// Runs it.
    pub fn run(&self) -> Outcome {
        let conditions = Conditions {
            delay: Delay { mean_ms: self.delay_ms, sigma: 0.0 },
            bandwidth_bps: self.bandwidth_bps,
            buffered: true,
            ..Conditions::default()
        };
        // The fetching peers know the holder but not each other.
        let mut world = World::new(Settings {
            conditions,
            records_frozen: true,
            through_wire: self.through_wire,
            ..Settings::without_records()
        });
        for _ in 0..=self.links {
            world.add(Vec::new());
        }
        world.set_rows(0, Some(1));
        let hub: KnownRecords = vec![world.first_record(0)].into();
        world.start(0, &KnownRecords::default());
        for peer in 1..=self.links {
            world.start(peer, &hub);
        }
        world.run_until(LINKED);
        let links_made = world.state.network.links_made();
        // All peers learn of the bodies and request them at the same time.
        let mut bodies = random::child(1, "bodies", 0);
        for _ in 0..self.bodies {
            world.submit(0, random::bytes(&mut bodies, self.body_bytes), "");
        }
        let mut asked = 0;
        let mut live = Vec::new();
        let sent = world.state.machines[0].egress.bytes_sent;
        let mut waiting_max = 0;
        while world.state.now < LINKED + self.lasts {
            let to = world.state.machines[1 + asked as usize * 7 % self.links].id;
            world.ping(0, to, asked);
            asked += 1;
            if asked % 8 == 0 {
                live.extend(world.submit(0, random::bytes(&mut bodies, 200), ""));
            }
            for _ in 0..25 {
                world.run_until(world.state.now + 10 * MS);
                waiting_max = waiting_max.max(world.state.machines[0].egress.bytes_waiting);
            }
        }
        let mbps = (world.state.machines[0].egress.bytes_sent - sent) as f64 * 8.0 / self.lasts as f64;
        let chunks = |peer| world.state.ledger.chunks.get(&peer).copied().unwrap_or(0);
        let chunks: Vec<u64> = (1..=self.links).map(chunks).collect();
        world.run_until(world.state.now + 10 * SECOND);
        // An unanswered ping counts as infinitely slow.
        let mut pings = world.state.ledger.pings.clone();
        pings.resize(pings.len().max(asked as usize), NEVER);
        let pings = Times::of(pings);
        let journeys = live.iter().filter_map(|token| world.state.ledger.journey(*token));
        let pushes = Times::of(journeys.flat_map(|journey| journey.times_to(1..self.links + 1)));
        let open = world.state.network.open_ends(0).len();
        let ended = world.state.network.links_made() - links_made + self.links - open.min(self.links);
        let figures = Figures::from([
            ("pingP50Ms", pings.percentile(50)),
            ("pingP95Ms", pings.percentile(95)),
            ("pingMostMs", pings.percentile(100)),
            ("pushP95Ms", pushes.percentile(95)),
            ("missing", (live.len() * self.links - pushes.len()) as f64),
            ("waitingMostMiB", waiting_max as f64 / f64::from(1 << 20)),
            ("linksEnded", ended as f64),
            ("mbps", mbps),
            ("chunksLeast", chunks.iter().copied().min().unwrap_or(0) as f64),
            ("chunksMost", chunks.iter().copied().max().unwrap_or(0) as f64),
        ]);
        Outcome { figures, trace: world.state.trace.digest() }
    }
}

/// Stores a transaction that originates from the first machine on the disks of `peers`.
fn store_transactions(
    world: &mut World,
    number: u64,
    body_bytes: usize,
    published: u64,
    peers: impl Iterator<Item = usize>,
) -> TxId {
    let bytes = random::bytes(&mut random::child(world.state.settings.seed, "planted", number), body_bytes);
    let body = Arc::new(Body::new(bytes));
    let origin = &world.state.machines[0];
    let header = Header {
        network: world.state.settings.config.network.clone(),
        origin: origin.id,
        incarnation: 1,
        sequence: number + 1,
        register: "sim".into(),
        private: None,
        register_sequence: number + 1,
        shared_key: None,
        headers: Headers::default(),
        published: WallTime::from_unix_ms(published),
        body_bytes: body_bytes as u64,
        body_root: body.root(),
    };
    let envelope = crate::seal::envelope(header, &origin.certificate);
    for peer in peers {
        let envelope = envelope.clone();
        let body = body.clone();
        let disk = &mut world.state.machines[peer].disk;
        disk.write(Write::Transaction { op: OpId(0), envelope, body, submitted: None });
        disk.begin();
        disk.commit();
    }
    envelope.id()
}
