//! Writes small journals for the tests of the promises. They have one order, with the number 1 and the id
//! `id`.

use std::collections::BTreeSet;

use super::facts::Facts;
use super::verdict::Verdict;
use crate::journal::{Ack, Entry, Event, Impairment, Outcome, Problem, Role, RoleChange, Submission};

/// A private register of the peers `a`, `b` and `c`.
pub(super) const REGISTER: &str = "acme/orders";
/// An open register, which all four peers hold.
pub(super) const OPEN_REGISTER: &str = "prices";
const PEERS: [&str; 4] = ["a", "b", "c", "outsider"];

pub(super) fn set(names: &[&str]) -> BTreeSet<String> {
    names.iter().copied().map(String::from).collect()
}

pub(super) fn acknowledged() -> Outcome {
    Outcome::Acknowledged { id: "id".into() }
}

/// A journal in which each event takes a millisecond.
pub(super) struct Script {
    pub(super) entries: Vec<Entry>,
    pub(super) now_ms: u64,
    register: &'static str,
}

impl Script {
    /// A network that has been healthy for 100 seconds.
    pub(super) fn new() -> Self {
        let mut script = Self { entries: Vec::new(), now_ms: 0, register: REGISTER };
        for peer in PEERS {
            script =
                script.then(Event::PeerStarted { peer: peer.into(), firm: "acme".into(), released: false });
        }
        for peer in ["a", "b", "c"] {
            for role in [Role::Member, Role::Writer] {
                let change = RoleChange::Granted;
                script =
                    script.then(Event::Role { register: REGISTER.into(), peer: peer.into(), role, change });
            }
        }
        script.wait(100)
    }

    /// Puts the order into another register than [`REGISTER`].
    pub(super) fn using(self, register: &'static str) -> Self {
        Self { register, ..self }
    }

    pub(super) fn then(mut self, event: Event) -> Self {
        self.entries.push(Entry { at_ms: self.now_ms, event });
        self.now_ms += 1;
        self
    }

    pub(super) fn wait(mut self, seconds: u64) -> Self {
        self.now_ms += seconds * 1_000;
        self
    }

    pub(super) fn impair(self, peer: &str, impairment: Impairment) -> Self {
        self.then(Event::Impaired { peer: peer.into(), impairment })
    }

    pub(super) fn lose_disk(self, peer: &str) -> Self {
        self.then(Event::DiskReplaced { peer: peer.into(), copied_ms: None })
    }

    /// Restarts the peer with the program of the latest release, and waits until it has reconnected.
    pub(super) fn start_release(self, peer: &str) -> Self {
        self.then(Event::PeerStarted { peer: peer.into(), firm: "acme".into(), released: true }).wait(100)
    }

    pub(super) fn show(self, peer: &str, code: &str) -> Self {
        let problem = Problem { code: code.into(), subject: peer.into(), text: String::new() };
        let began_ms = self.now_ms;
        self.then(Event::Problems { peer: peer.into(), began_ms, problems: vec![problem] })
    }

    /// The peer `a` acknowledges the order at once.
    pub(super) fn submit(self, ack: Ack) -> Self {
        self.submit_at(&["a"], ack, 0, acknowledged())
    }

    pub(super) fn submit_at(self, peers: &[&str], ack: Ack, seconds: u64, outcome: Outcome) -> Self {
        let submission = Submission {
            order: 1,
            application: "till".into(),
            register: self.register.into(),
            ack,
            peers: set(peers),
            began_ms: self.now_ms,
            body_bytes: 200,
            outcome,
        };
        self.wait(seconds).then(Event::Submitted(submission))
    }

    /// Starts the consumer `billing` at the peer `b`.
    pub(super) fn start_consumer(self) -> Self {
        self.then(Event::ConsumerStarted {
            consumer: "billing".into(),
            registers: set(&[REGISTER]),
            peers: set(&["b"]),
        })
    }

    pub(super) fn process(self, id: &str) -> Self {
        let published_ms = self.now_ms;
        self.then(Event::Processed { consumer: "billing".into(), order: 1, id: id.into(), published_ms })
    }

    /// A calm check that finds the order at these peers.
    pub(super) fn calm(self, holders: &[&str]) -> Self {
        self.calm_with(holders, Vec::new())
    }

    pub(super) fn calm_with(self, holders: &[&str], observations: Vec<Event>) -> Self {
        let register = self.register;
        let holdings = PEERS.into_iter().map(|peer| {
            let ids = if holders.contains(&peer) { set(&["id"]) } else { set(&[]) };
            Event::Holdings {
                peer: peer.into(),
                register: register.into(),
                ids,
                erased: set(&[]),
                void: set(&[]),
            }
        });
        let began = Event::CalmBegan { orders_before_ms: self.now_ms };
        holdings.chain(observations).fold(self.then(began), Self::then).then(Event::CalmEnded)
    }

    /// Counts the cases that break a promise.
    pub(super) fn broken(&self, check: fn(&Facts) -> Verdict) -> usize {
        self.judge(check).broken
    }

    pub(super) fn judge(&self, check: fn(&Facts) -> Verdict) -> Verdict {
        check(&Facts::new(&self.entries))
    }
}
