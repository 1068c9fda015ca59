//! The state that all parts of one failover run (a *history*) share: the clock, the random generator, the
//! checker, and the network between the peers.

use std::cell::{Cell, RefCell, RefMut};
use std::collections::{BTreeSet, VecDeque};
use std::ops::Range;
use std::rc::Rc;

use prost::Message as _;
use rand::Rng;
use rand_chacha::ChaCha8Rng;
use sorcha_peer_core::failover::ExchangeMessage;
use sorcha_peer_core::types::{PeerId, WallTime};
use sorcha_peer_wire::{exchange_from_proto, exchange_to_proto};
use sorcha_proto::v1;

use super::checker::Checker;
use super::executor::{Executor, MS, SECOND};
use super::mix::{Faults, Mix, Safeguard};
use super::origins::Origin;
use crate::queue::Micros;
use crate::random;

/// The wall time at which a history begins.
const BEGIN_UNIX_MS: u64 = 1_800_000_000_000;

/// The messages that wait for the task of one keeper.
#[derive(Debug, Default)]
pub(super) struct Inbox {
    pub(super) messages: RefCell<VecDeque<(usize, ExchangeMessage)>>,
    pub(super) task: Cell<usize>,
}

pub(super) struct Environment {
    pub(super) mix: Mix,
    pub(super) executor: Executor,
    pub(super) ids: Vec<PeerId>,
    pub(super) inboxes: Vec<Inbox>,
    /// Directions in which nothing arrives.
    pub(super) cuts: RefCell<BTreeSet<(usize, usize)>>,
    /// Keepers that workers cannot reach.
    pub(super) unreachable: RefCell<BTreeSet<usize>>,
    /// The keeper that has no link to any peer, and so gets no transactions.
    pub(super) isolated: Cell<Option<usize>>,
    /// How far all wall clocks have jumped ahead.
    skipped_ms: Cell<u64>,
    /// The faults have ended.
    pub(super) is_healed: Cell<bool>,
    checker: RefCell<Checker>,
    rng: RefCell<ChaCha8Rng>,
}

impl Environment {
    pub(super) fn new(seed: u64, without: Option<Safeguard>) -> Self {
        let mix = Mix::of_seed(seed, without);
        Self {
            executor: Executor::default(),
            ids: (0..mix.keepers).map(|keeper| PeerId::of_uri(&format!("keeper-{seed}-{keeper}"))).collect(),
            inboxes: (0..mix.keepers).map(|_| Inbox::default()).collect(),
            cuts: RefCell::default(),
            unreachable: RefCell::default(),
            isolated: Cell::new(None),
            skipped_ms: Cell::new(0),
            is_healed: Cell::new(false),
            checker: RefCell::new(Checker::new(mix.clone())),
            rng: RefCell::new(random::child(seed, "failover history", 0)),
            mix,
        }
    }

    pub(super) fn now(&self) -> Micros {
        self.executor.now()
    }

    /// The true time.
    pub(super) fn wall(&self) -> WallTime {
        WallTime::from_unix_ms(BEGIN_UNIX_MS + self.skipped_ms.get() + self.now() / MS)
    }

    /// The time by a keeper's clock.
    pub(super) fn wall_at(&self, keeper: usize) -> WallTime {
        WallTime::from_unix_ms(self.wall().as_unix_ms() + self.mix.clock_offsets_ms[keeper])
    }

    /// Stands for a long time in which nothing happens.
    pub(super) fn skip_time(&self, duration_ms: u64) {
        self.skipped_ms.set(self.skipped_ms.get() + duration_ms);
    }

    pub(super) fn publish(&self, origin: &mut Origin, register: &'static str, poison_share: f64) {
        let is_poison = self.mix.park_after > 0 && self.chance(poison_share);
        self.checker().publish(origin.next_header(register, self.wall()), is_poison);
    }

    pub(super) fn checker(&self) -> RefMut<'_, Checker> {
        self.checker.borrow_mut()
    }

    pub(super) fn count(&self, what: &'static str) {
        self.checker().count(what);
    }

    pub(super) fn violate(&self, property: &'static str, detail: &str) {
        self.checker().violate(property, self.now(), detail);
    }

    pub(super) fn draw(&self, range: Range<u64>) -> u64 {
        self.rng.borrow_mut().random_range(range)
    }

    pub(super) fn pick(&self, count: usize) -> usize {
        self.draw(0..count as u64) as usize
    }

    pub(super) fn chance(&self, probability: f64) -> bool {
        self.rng.borrow_mut().random_bool(probability)
    }

    /// As [`Self::chance`], for a fault that only histories with all faults have.
    pub(super) fn fault(&self, probability: f64) -> bool {
        self.mix.faults == Faults::All && !self.is_healed.get() && self.chance(probability)
    }

    /// As [`Self::chance`], for a fault of a worker.
    pub(super) fn worker_fault(&self, probability: f64) -> bool {
        self.mix.faults != Faults::Isolation && !self.is_healed.get() && self.chance(probability)
    }

    pub(super) async fn pause(&self, range: Range<Micros>) {
        self.executor.sleep(self.draw(range)).await;
    }

    pub(super) fn index_of(&self, keeper: PeerId) -> usize {
        self.ids.iter().position(|id| *id == keeper).expect("a keeper")
    }

    /// Sends a message as an encoded frame.
    pub(super) fn send(self: &Rc<Self>, from: usize, to: usize, message: &ExchangeMessage) {
        let body = Some(v1::frame::Body::CursorExchange(exchange_to_proto(message)));
        let frame = v1::Frame { body, ack: u64::MAX, ..v1::Frame::default() }.encode_to_vec();
        self.checker().check_frame(to, message, &frame, self.now());
        let decoded = match v1::Frame::decode(frame.as_slice()).map(|frame| frame.body) {
            Ok(Some(v1::frame::Body::CursorExchange(body))) => exchange_from_proto(body).ok(),
            _ => None,
        };
        let Some(decoded) = decoded.filter(|decoded| decoded == message) else {
            return self
                .violate("framesFit", &format!("a message of keeper {from} is changed by its encoding"));
        };
        if self.cuts.borrow().contains(&(from, to)) || self.fault(self.mix.loss) {
            return self.count("lost messages");
        }
        if self.fault(self.mix.loss) {
            self.count("repeated messages");
            self.carry(from, to, decoded.clone(), 5 * SECOND);
        }
        self.carry(from, to, decoded, if self.fault(self.mix.loss) { 2 * SECOND } else { 10 * MS });
    }

    fn carry(self: &Rc<Self>, from: usize, to: usize, message: ExchangeMessage, delay_max: Micros) {
        let this = Rc::clone(self);
        self.executor.spawn(async move {
            this.pause(200..delay_max).await;
            this.inboxes[to].messages.borrow_mut().push_back((from, message));
            this.executor.wake(this.inboxes[to].task.get());
        });
    }
}
