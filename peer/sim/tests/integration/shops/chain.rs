//! A simulated chain of shops. Machine 0 is the head office, and the tills follow shop by shop. The checker
//! watches every test, and a failure prints all links and the latest attempts to make one.

use std::fmt;
use std::ops::Range;

use sorcha_peer_core::KnownRecords;
use sorcha_peer_core::event::Event;
use sorcha_peer_core::view::PeerView;
use sorcha_peer_sim::network::delay::Delay;
use sorcha_peer_sim::network::lans::Router;
use sorcha_peer_sim::network::{Conditions, opposite};
use sorcha_peer_sim::queue::Micros;
use sorcha_peer_sim::world::{Settings, World};
use sorcha_registers::{Declaration, Edit, Roles};

pub(super) const MILLISECOND: Micros = 1_000;
pub(super) const SECOND: Micros = 1_000_000;
pub(super) const MINUTE: Micros = 60 * SECOND;
pub(super) const OFFICE: usize = 0;
pub(super) const OPEN: &str = "sim";
pub(super) const PRIVATE: &str = "sim.test/orders";

/// How many attempts, and how many events of each peer, a failure shows.
const SHOWN_MAX: usize = 12;

/// The way that a link takes through the simulated network.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Route {
    Lan,
    Internet,
    Relay,
}

pub(super) struct Chain {
    pub(super) world: World,
}

/// Settings with this mean one-way delay between the shops.
pub(super) fn settings(seed: u64, mean_ms: f64) -> Settings {
    let delay = Delay { mean_ms, sigma: 0.3 };
    let conditions = Conditions { delay, dial_timeout: 3 * SECOND, ..Conditions::default() };
    Settings { seed, conditions, has_routers: true, checked: true, through_wire: true, ..Settings::default() }
}

impl Chain {
    /// One shop for each router, with `tills` tills in each. No peer runs yet.
    pub(super) fn new(settings: Settings, routers: &[Router], tills: usize) -> Self {
        let mut chain = Self { world: World::new(settings) };
        chain.world.state.probe.is_recording = true;
        chain.world.add(Vec::new());
        for router in routers {
            let machines: Vec<usize> = (0..tills).map(|_| chain.world.add(vec![OFFICE])).collect();
            chain.world.add_lan(*router, &machines);
        }
        chain
    }

    /// A chain that has run for a minute.
    #[track_caller]
    pub(super) fn settled(routers: &[Router], tills: usize) -> Self {
        let mut chain = Self::new(settings(1, 20.0), routers, tills);
        chain.start_all();
        chain.run_for(MINUTE);
        chain
    }

    pub(super) fn tills(&self) -> Range<usize> {
        1..self.world.state.machines.len()
    }

    pub(super) fn start(&mut self, peer: usize) {
        self.world.start(peer, &KnownRecords::default());
    }

    /// Starts the peers that do not run.
    pub(super) fn start_all(&mut self) {
        (OFFICE..self.tills().end).for_each(|peer| self.start(peer));
    }

    /// Lets time pass. Panics if the checker has found a violation.
    #[track_caller]
    pub(super) fn run_for(&mut self, duration: Micros) {
        self.world.run_until(self.world.state.now + duration);
        self.world.watch();
        let violations = &self.world.state.checker.as_ref().expect("it is checked").violations;
        assert!(violations.is_empty(), "{violations:#?}{self}");
    }

    /// Runs until `holds` is true. Panics after `limit`, and names the `condition`.
    #[track_caller]
    pub(super) fn expect_within(&mut self, limit: Micros, condition: &str, holds: impl Fn(&Self) -> bool) {
        let end = self.world.state.now + limit;
        while !holds(self) {
            assert!(self.world.state.now < end, "not within {} ms: {condition}{self}", limit / MILLISECOND);
            self.run_for(limit / 100);
        }
    }

    /// What `peer` shows about `other`; `None` unless it runs and knows the other peer.
    pub(super) fn view(&self, peer: usize, other: usize) -> Option<PeerView> {
        let state = &self.world.state;
        let machine = &state.machines[peer];
        let views = machine.core.as_ref()?.view().peers(machine.now(state.now));
        views.into_iter().find(|view| view.id == state.machines[other].id)
    }

    /// The route of the link that both peers use for each other.
    pub(super) fn route(&self, one: usize, other: usize) -> Option<Route> {
        let link = self.view(one, other)?.link?.link;
        let far = self.view(other, one)?.link?.link;
        let network = &self.world.state.network;
        if far != opposite(link) {
            None
        } else if network.is_relayed(link) {
            Some(Route::Relay)
        } else if network.lans.are_neighbours(one, other) {
            Some(Route::Lan)
        } else {
            Some(Route::Internet)
        }
    }

    #[track_caller]
    pub(super) fn expect_route(&mut self, limit: Micros, [one, other]: [usize; 2], route: Route) {
        let condition = format!("peers {one} and {other} are linked by {route:?}");
        self.expect_within(limit, &condition, |chain| chain.route(one, other) == Some(route));
    }

    /// The tills to which a peer has a link with this route.
    pub(super) fn linked_tills(&self, peer: usize, route: Route) -> Vec<usize> {
        self.tills().filter(|other| self.route(peer, *other) == Some(route)).collect()
    }

    /// The times at which a peer began to connect through its NAT.
    pub(super) fn punch_times(&self, peer: usize) -> Vec<Micros> {
        let punches = self.world.state.ledger.punches.iter();
        punches.filter(|punch| punch.peer == peer).map(|punch| punch.at).collect()
    }

    /// The first of `members` founds the register `PRIVATE`.
    pub(super) fn declare(&mut self, members: &[usize]) {
        let uri = |peer: usize| self.world.state.machines[peer].identity.uri.clone();
        let signer = uri(members[0]);
        let founded = Declaration::founded("sim", PRIVATE, &signer, [1; 16]);
        let mut edit = Edit::of(&founded);
        edit.members
            .extend(members.iter().map(|peer| (uri(*peer), Roles { is_writer: true, is_owner: true })));
        let declaration = founded.edited(&edit, &signer, self.world.state.now / 1000).expect("it is allowed");
        self.world.declare(members[0], declaration);
    }

    /// Submits an order, and lets `limit` pass. Panics unless all `receivers` have stored the order by then.
    #[track_caller]
    pub(super) fn expect_delivery(
        &mut self,
        limit: Micros,
        register: &str,
        origin: usize,
        receivers: &[usize],
    ) {
        let body = format!("order {}", self.world.state.ledger.submissions.len());
        let token = self.world.submit_to(origin, register, body.into(), "").expect("the origin runs");
        self.run_for(limit);
        let ledger = &self.world.state.ledger;
        let time_to = |peer: usize| ledger.journey(token)?.time_to(peer);
        let times: Vec<_> = receivers.iter().map(|peer| (*peer, time_to(*peer))).collect();
        assert!(
            times.iter().all(|(_, time)| time.is_some()),
            "an order in {register} took over {limit} µs; peers and their times: {times:?}\n{:?}{self}",
            ledger.submissions[token as usize]
        );
    }

    /// Forgets the events and frames so far.
    pub(super) fn clear_history(&mut self) {
        self.world.state.probe.sent.clear();
        for machine in &mut self.world.state.machines {
            machine.journal.events.clear();
        }
    }

    /// Panics if any peer has reported such an event.
    #[track_caller]
    pub(super) fn expect_no_event(&self, is_unwanted: impl Fn(&Event) -> bool) {
        for machine in &self.world.state.machines {
            let found = machine.journal.events.iter().find(|event| is_unwanted(event));
            assert!(found.is_none(), "peer {} reported {found:?}{self}", machine.number);
        }
    }
}

impl fmt::Display for Chain {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let state = &self.world.state;
        let Settings { seed, conditions, .. } = &state.settings;
        writeln!(f, "\nat {} µs, seed {seed}, {:?}", state.now, conditions.delay)?;
        for machine in &state.machines {
            let peer = machine.number;
            let lans = &state.network.lans;
            writeln!(
                f,
                "peer {peer}: {:?}, {:?}, {:?}",
                machine.power,
                lans.local_address(peer),
                lans.router(peer)
            )?;
            let others = || (0..state.machines.len()).filter(move |other| *other != peer);
            let links: Vec<_> =
                others().filter_map(|other| Some((other, self.route(peer, other)?))).collect();
            let unknown: Vec<_> = others().filter(|other| self.view(peer, *other).is_none()).collect();
            writeln!(f, "    links: {links:?}; unknown peers: {unknown:?}")?;
            let losses: Vec<String> = machine.journal.events.iter().filter_map(describe_loss).collect();
            for loss in latest(&losses) {
                writeln!(f, "    {loss}")?;
            }
        }
        for (name, all) in [("punches", &state.ledger.punches), ("local dials", &state.ledger.local_dials)] {
            writeln!(f, "{} {name}, the latest: {:?}", all.len(), latest(all))?;
        }
        Ok(())
    }
}

fn describe_loss(event: &Event) -> Option<String> {
    match event {
        Event::LinkEnded { peer, reason, .. } => Some(format!("lost its link to {}: {reason}", peer.uri)),
        Event::PeerLeft { uri, reason, .. } => Some(format!("forgot {uri}: {reason}")),
        _ => None,
    }
}

fn latest<T>(all: &[T]) -> &[T] {
    &all[all.len().saturating_sub(SHOWN_MAX)..]
}
