//! A small world that a test drives step by step. Every frame takes the same time, and disks and signatures
//! take none, so a test can count round trips.

use std::ops::{Deref, DerefMut};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use sorcha_peer_core::event::Submit;
use sorcha_peer_core::headers::Headers;
use sorcha_peer_core::tree::Body;
use sorcha_peer_core::types::{Now, TxId};
use sorcha_peer_core::{Input, KnownRecords, ProtocolConfig};

use crate::disk::Latency;
use crate::network::Conditions;
use crate::peers::address_of;
use crate::queue::Micros;
use crate::world::{Settings, State, World};

/// The time that a frame takes unless a test changes it.
const DELAY: Micros = 5_000;

/// Peers that all bootstrap from the first. It dereferences to the world's [`State`], with the machines and
/// the probe.
#[derive(Debug)]
pub struct ScriptedNetwork(World);

impl ScriptedNetwork {
    /// Starts peers with the default configuration.
    pub fn new(count: usize) -> Self {
        Self::with(count, |_, _| {})
    }

    /// Starts peers. `adjust` gets the number and the configuration of each.
    pub fn with(count: usize, adjust: impl Fn(usize, &mut ProtocolConfig)) -> Self {
        let conditions = Conditions { exact_delay: Some(DELAY), ..Conditions::default() };
        let latency = Latency { sync: 0, read: 0 };
        let mut network =
            Self(World::new(Settings { conditions, latency, verify: 0, ..Settings::default() }));
        network.probe.is_recording = true;
        for peer in 0..count {
            let advertise = vec![address_of(peer)];
            let bootstrap = vec![address_of(0)];
            let mut config = ProtocolConfig { advertise, bootstrap, ..network.settings.config.clone() };
            adjust(peer, &mut config);
            network.0.add(Vec::new());
            network.machines[peer].config = Some(Box::new(config));
        }
        (0..count).for_each(|peer| network.start(peer));
        network
    }

    /// The configuration with which a peer starts the next time.
    pub fn config(&mut self, peer: usize) -> &mut ProtocolConfig {
        self.machines[peer].config.as_mut().expect("each machine here has its own")
    }

    /// The time that a frame takes.
    pub fn delay(&self) -> Duration {
        Duration::from_micros(self.network.delay(0, 1))
    }

    /// Sets the time that frames take from now on.
    pub fn set_delay(&mut self, delay: Duration) {
        self.network.conditions.exact_delay = Some(delay.as_micros() as Micros);
    }

    /// The time since the start.
    pub fn elapsed(&self) -> Duration {
        Duration::from_micros(self.now)
    }

    /// The clocks of a machine.
    pub fn now_at(&self, peer: usize) -> Now {
        self.machines[peer].now(self.now)
    }

    /// Sets all wall clocks this far ahead of the right time.
    pub fn set_clocks_ahead(&mut self, ahead: Duration) {
        (0..self.machines.len()).for_each(|peer| self.0.set_wall_ahead(peer, ahead.as_millis() as i64));
    }

    /// Starts a peer with what its disk has kept.
    pub fn start(&mut self, peer: usize) {
        self.0.start(peer, &KnownRecords::default());
        self.run_for(Duration::ZERO);
    }

    /// Kills a peer's process.
    pub fn kill(&mut self, peer: usize) {
        self.0.crash(peer, false);
    }

    /// Switches a machine off, so that its links and the dials to it time out.
    pub fn switch_off(&mut self, peer: usize) {
        self.0.crash(peer, true);
    }

    /// Hands an input to a peer, and completes all that takes no time.
    pub fn input(&mut self, peer: usize, input: Input) {
        self.inputs(peer, [input]);
    }

    /// As [`Self::input`], for inputs that arrive together.
    pub fn inputs(&mut self, peer: usize, inputs: impl IntoIterator<Item = Input>) {
        for input in inputs {
            self.0.send_input(peer, input);
        }
        self.run_for(Duration::ZERO);
    }

    /// Submits a body, uncompressed and without an idempotency key.
    pub fn submit(&mut self, peer: usize, token: u64, body: Vec<u8>) {
        self.submit_with(peer, token, Body::new(Bytes::from(body)), "");
    }

    /// Submits a body with an idempotency key, which may be empty.
    pub fn submit_with(&mut self, peer: usize, token: u64, body: Body, key: &str) {
        let submit = Submit {
            token,
            register: "r".into(),
            body: Arc::new(body),
            idempotency_key: key.into(),
            holders_wanted: 0,
            shared_key: None,
            headers: Headers::default(),
            is_ordered: false,
        };
        self.input(peer, Input::Submit(submit));
    }

    /// The id of a submission. Panics unless the peer has accepted it.
    pub fn accepted(&self, peer: usize, token: u64) -> TxId {
        let reply = self.machines[peer].journal.replies.iter().find(|(of, _)| *of == token);
        reply.expect("it was answered").1.as_ref().expect("it was accepted").id
    }

    /// The number of disks that hold a transaction.
    pub fn holders(&self, id: &TxId) -> usize {
        self.machines.iter().filter(|machine| machine.disk.store.holds(id)).count()
    }

    /// For each peer, the number of peers that it is linked to.
    pub fn linked(&self) -> Vec<usize> {
        let cores = self.machines.iter().map(|machine| machine.core.as_ref());
        cores.map(|core| core.map_or(0, |core| core.view().status().peers_linked)).collect()
    }

    /// The number of connections in the whole network.
    pub fn open_links(&self) -> usize {
        (0..self.machines.len()).map(|peer| self.network.open_ends(peer).len()).sum::<usize>() / 2
    }

    /// Resets the connections between two peers.
    pub fn reset(&mut self, one: usize, other: usize) {
        self.0.reset_links(|ends| ends == (one, other) || ends == (other, one));
    }

    /// Resets every connection.
    pub fn break_all(&mut self) {
        self.0.reset_links(|_| true);
    }

    /// Lets a stalled disk commit what has waited.
    pub fn flush(&mut self, peer: usize) {
        self.0.resume_disk(peer);
        self.run_for(Duration::ZERO);
    }

    /// Lets time pass.
    pub fn run_for(&mut self, duration: Duration) {
        self.0.run_until(self.now + duration.as_micros() as Micros);
    }

    /// Runs until `holds` is true, and returns how long that took. Panics at the deadline, and names the
    /// `condition`.
    #[track_caller]
    pub fn run_until(
        &mut self,
        deadline: Duration,
        condition: &str,
        holds: impl Fn(&Self) -> bool,
    ) -> Duration {
        let start = self.now;
        let end = self.now + deadline.as_micros() as Micros;
        while !holds(self) {
            assert!(self.0.step(end), "not within {deadline:?}: {condition}");
            self.run_for(Duration::ZERO);
        }
        Duration::from_micros(self.now - start)
    }
}

impl Deref for ScriptedNetwork {
    type Target = State;

    fn deref(&self) -> &State {
        &self.0.state
    }
}

impl DerefMut for ScriptedNetwork {
    fn deref_mut(&mut self) -> &mut State {
        &mut self.0.state
    }
}
