//! The private registers of a `soak` run: three organisations share three registers, whose owners create them
//! and change their members at random. Only members get a private register's transactions; each change is a
//! new signed declaration of members and roles.

use rand::RngExt;
use rand::seq::{IndexedRandom, IteratorRandom};
use rand_chacha::ChaCha8Rng;
use sorcha_peer_core::register::{Declaration, OpenRegisters, RegisterId, Role};
use sorcha_registers::{Cutoff, Edit, Roles, operator_uri, trust_domain_of};

use super::client::Client;
use super::mix::RegisterMix;
use crate::injected_fault::InjectedFault;
use crate::peers::Machine;
use crate::random;
use crate::register_set::PRIVATE_NAME;
use crate::world::World;

/// The trust domains of the organisations; machines belong to them in turn.
pub(super) const DOMAINS: [&str; 3] = ["a.test", "b.test", "c.test"];
/// The labels of the open registers.
pub(super) const OPEN: [&str; 3] = ["sim", "news", "prices"];
/// The private registers.
pub(super) const PRIVATE: [Register; 3] = [
    Register { name: "a.test/ab", organisations: &[0, 1], founder: Some(0) },
    Register { name: "b.test/bc", organisations: &[1, 2], founder: Some(1) },
    OF_OPERATOR,
];
/// The private register that all organisations share, and that workers can name.
pub(super) const OF_OPERATOR: Register =
    Register { name: PRIVATE_NAME, organisations: &[0, 1, 2], founder: None };

/// A private register of the scenario.
#[derive(Debug, Clone, Copy)]
pub(super) struct Register {
    pub(super) name: &'static str,
    /// Only their peers are ever members.
    organisations: &'static [usize],
    /// The peer that creates it; `None`: the operator.
    founder: Option<usize>,
}

/// Assigns machines to organisations, and makes some of those after the first `full` ones partial. Call
/// before any is started.
pub(super) fn cast(world: &mut World, shares: RegisterMix, full: usize, seed: u64) {
    let rng = &mut random::child(seed, "soak organisations", 0);
    for peer in 0..world.state.machines.len() {
        world.set_trust_domain(peer, DOMAINS[peer % DOMAINS.len()]);
        let machine = &mut world.state.machines[peer];
        if peer < full {
            continue;
        }
        // Without this draw, the seeds that tests name would play other scenarios.
        rng.random::<u64>();
        if rng.random_bool(shares.partial) {
            let chosen = OPEN.into_iter().filter(|_| rng.random_bool(0.5));
            machine.holds = OpenRegisters::chosen(chosen.map(RegisterId::of_open));
        }
    }
}

/// The register of a submission: a private one in three of four cases. Peers that may not publish there try
/// it too.
pub(super) fn choose_register(rng: &mut ChaCha8Rng) -> &'static str {
    let at = rng.random_range(0..3);
    if rng.random_bool(0.75) { PRIVATE[at].name } else { OPEN[at] }
}

fn shares(one: &Machine, other: &Machine, id: &RegisterId) -> bool {
    one.number != other.number
        && !other.gone
        && one.counts_as_member(one, id)
        && one.counts_as_member(other, id)
}

/// Whether each private register of a peer has another member that takes the peer for a member too.
pub(super) fn can_hand_over(machine: &Machine, machines: &[Machine]) -> bool {
    let mut held = machine.registers.keys().filter(|id| machine.counts_as_member(machine, id));
    held.all(|id| machines.iter().any(|other| shares(machine, other, id) && shares(other, machine, id)))
}

/// Two members of a register that have no link.
pub(super) fn find_unlinked(machines: &[Machine]) -> Option<[usize; 2]> {
    machines.iter().find_map(|machine| {
        let views = machine.core.as_ref()?.view().registers();
        let is_unlinked = |other: &&Machine| {
            views.iter().any(|view| shares(machine, other, &view.id) && !view.linked.contains(&other.id))
        };
        machines.iter().find(is_unlinked).map(|other| [machine.number, other.number])
    })
}

impl Register {
    fn may_join(self, machine: &Machine) -> bool {
        self.organisations.contains(&(machine.number % DOMAINS.len()))
    }

    /// The signer of changes that are handed to this peer.
    pub(super) fn signer(self, at: &Machine, world: &World) -> String {
        match self.founder {
            Some(_) => at.identity.uri.clone(),
            None => operator_uri(trust_domain_of(self.name), &world.state.settings.config.network),
        }
    }

    pub(super) fn known_to(self, machine: &Machine) -> Option<&Declaration> {
        machine.registers.values().map(|known| &**known).find(|known| known.name == self.name)
    }

    /// Creates the register, unless that was done before. Most peers of its organisations become members and
    /// writers.
    pub(super) fn found(self, world: &mut World, client: &mut Client, retention_age_ms: Option<u64>) {
        let at = &world.state.machines[self.founder.unwrap_or(0)];
        if !at.runs() || client.founded.contains(&self.name) {
            return;
        }
        client.founded.push(self.name);
        let rng = &mut random::child(world.state.settings.seed, self.name, 0);
        let mut edit = Edit { retention_age_ms, ..Edit::default() };
        for machine in world.state.machines.iter().filter(|machine| self.may_join(machine)) {
            let is_founder = machine.number == at.number;
            if is_founder || rng.random_bool(0.8) {
                let is_owner = self.may_own(&machine.identity.uri) && (is_founder || rng.random_bool(0.7));
                edit.members.insert(
                    machine.identity.uri.clone(),
                    Roles { is_writer: rng.random_bool(0.9), is_owner },
                );
            }
        }
        let empty = Declaration::founded(
            &world.state.settings.config.network,
            self.name,
            &self.signer(at, world),
            rng.random(),
        );
        self.sign(world, at.number, &empty, edit);
    }

    pub(super) fn may_own(self, peer: &str) -> bool {
        self.founder.is_some() && trust_domain_of(peer) == trust_domain_of(self.name)
    }

    /// The running peers at which the register can be changed, each with what it knows.
    fn editors(self, world: &World) -> Vec<(usize, Declaration)> {
        let role = if self.founder.is_some() { Role::Owner } else { Role::Member };
        let known =
            world.state.machines.iter().filter_map(|machine| Some((machine, self.known_to(machine)?)));
        let editors = known.filter(|(machine, known)| known.has(&machine.identity.uri, role));
        editors.map(|(machine, known)| (machine.number, known.clone())).collect()
    }

    /// A random owner adds, removes, demotes or promotes a random peer. The operator acts on what one random
    /// member knows.
    pub(super) fn change(self, world: &mut World, draw: u64) {
        let rng = &mut random::child(draw, "change", 0);
        let Some((at, known)) = self.editors(world).choose(rng).cloned() else { return };
        let Some(machine) = world.state.machines.iter().filter(|machine| self.may_join(machine)).choose(rng)
        else {
            return;
        };
        let peer = machine.identity.uri.clone();
        let mut edit = Edit::of(&known);
        match (edit.members.get_mut(&peer), rng.random_range(0..10)) {
            (None, _) => drop(edit.members.insert(peer, Roles { is_writer: true, is_owner: false })),
            (Some(roles), 0..3) if self.may_own(&peer) => roles.is_owner ^= true,
            (Some(roles), 0..6) => roles.is_writer ^= true,
            (Some(_), _) => drop(edit.members.remove(&peer)),
        }
        if world.state.settings.injected == Some(InjectedFault::RemovalNotAwaited) {
            edit.cutoffs.insert(machine.identity.uri.clone(), Cutoff { last_valid: None, is_final: true });
        }
        self.sign(world, at, &known, edit);
    }

    /// A random owner signs what the members have reported of removed writers. Now and then its administrator
    /// forces a removal.
    pub(super) fn sign_cutoffs(self, world: &mut World, draw: u64) {
        let rng = &mut random::child(draw, "cutoffs", 0);
        let Some((at, _)) = self.editors(world).choose(rng).cloned() else { return };
        let core = world.state.machines[at].core.as_ref();
        let Some(view) = core.and_then(|core| core.view().register(self.name)) else { return };
        let mut edit =
            Edit { cutoffs: view.removals.cutoffs_to_sign(&view.declaration), ..Edit::of(&view.declaration) };
        if let Some(writer) = view.removals.writers().choose(rng).filter(|_| rng.random_bool(0.1))
            && let Some(checker) = &mut world.state.checker
        {
            checker.holdings.writers.on_forced(&view.declaration, writer);
            edit.cutoffs.insert(writer.to_owned(), view.removals.forced_cutoff(writer));
        }
        if edit.changes(&view.declaration) {
            self.sign(world, at, &view.declaration, edit);
        }
    }

    /// An owner removes a member that is no owner. Returns the register's id, that member, and all members
    /// before.
    pub(super) fn remove_member(self, world: &mut World) -> Option<(RegisterId, usize, Vec<usize>)> {
        let (at, known) = self.editors(world).pop()?;
        let machines = &world.state.machines;
        let id = known.id();
        // An owner that was never told of its own removal still signs, and the members do not follow it.
        let follows = |machine: &Machine| {
            self.founder.is_none()
                || self.known_to(machine).is_none_or(|own| own.has(&machines[at].identity.uri, Role::Owner))
        };
        let members =
            machines.iter().filter(|machine| shares(&machines[at], machine, &id) && follows(machine));
        let removed = members.clone().find(|machine| !known.has(&machine.identity.uri, Role::Owner))?;
        let mut edit = Edit::of(&known);
        edit.members.remove(&removed.identity.uri);
        let result = (id, removed.number, members.map(|machine| machine.number).collect());
        self.sign(world, at, &known, edit);
        Some(result)
    }

    /// Hands the next declaration to a peer, unless the edit is not allowed.
    pub(super) fn sign(self, world: &mut World, at: usize, known: &Declaration, mut edit: Edit) {
        let machine = &world.state.machines[at];
        let last_numbers = machine.disk.store.last_numbers(known.id());
        let last_of = |writer: &Machine| {
            let (_, last) = last_numbers.iter().find(|(origin, _)| *origin == writer.id)?;
            Some((writer.identity.uri.clone(), *last))
        };
        edit.last_numbers = world.state.machines.iter().filter_map(last_of).collect();
        if let Ok(next) =
            known.edited(&edit, &self.signer(machine, world), machine.now(world.state.now).wall.as_unix_ms())
        {
            world.declare(at, next);
        }
    }
}
