//! The administrators of a `soak` run: they follow docs/operating/restore.md when a private register has no
//! owner or is split.

use std::collections::BTreeSet;

use sorcha_peer_core::event::Input;
use sorcha_peer_core::register::{Declaration, RegisterId, Role};
use sorcha_peer_core::view::RegisterView;
use sorcha_registers::{Basis, Change, Edit, KeptDeclaration};

use super::registers::Register;
use crate::check::registers::removal_of_signer;
use crate::peers::Machine;
use crate::queue::Micros;
use crate::world::World;

/// Time between two looks at the members.
const LOOK_INTERVAL: Micros = 2_000_000;
/// A claim reaches every member within this time: it may need a new link, and a refused register is offered
/// again after a minute.
const RECOVERY_MAX: Micros = 180_000_000;

/// Recovers the register if its members report the need. Returns whether they did.
pub(super) fn recover(world: &mut World, register: Register) -> bool {
    let machines = &world.state.machines;
    let views: Vec<(&Machine, RegisterView)> =
        machines.iter().filter_map(|machine| Some((machine, view_at(machine, register)?))).collect();
    let members = || views.iter().filter(|(_, view)| view.is_member);
    let is_needed = members().any(|(one, view)| {
        let is_split_from =
            |other: &Machine| one.counts_as_member(other, &view.id) && is_split(one, other, view.id);
        view.declaration.with_role(Role::Owner).next().is_none()
            || views.iter().any(|(other, _)| is_split_from(other))
    });
    let mut candidates =
        members().chain(&views).filter(|(machine, _)| register.may_own(&machine.identity.uri));
    let Some((owner, view)) = candidates.next().filter(|_| is_needed) else { return false };
    let now = owner.now(world.state.now).wall.as_unix_ms();
    let claim = view.for_claim.recovered(&owner.identity.uri, now).expect("the peer may own the register");
    let owner = owner.number;
    let recoveries = claim.recoveries;
    let asked = views
        .iter()
        .filter(|(machine, view)| view.is_member || claim.has(&machine.identity.uri, Role::Member));
    let mut waiting: Vec<usize> = asked.map(|(machine, _)| machine.number).collect();
    world.declare(owner, claim);

    let until = world.state.now + RECOVERY_MAX;
    while !waiting.is_empty() && world.state.now < until {
        world.run_until(world.state.now + LOOK_INTERVAL);
        world.watch();
        add_missing(world, register, owner, &waiting);
        let signer = world.state.machines[owner].identity.uri.clone();
        for peer in 0..world.state.machines.len() {
            let Some(view) = view_at(&world.state.machines[peer], register) else { continue };
            if view.declaration.recoveries == recoveries {
                waiting.retain(|member| *member != peer);
            } else if let Some(claim) = view.offered.iter().find(|one| *one.declaration.signer == *signer) {
                world.send_input(peer, Input::Declare { token: 0, declaration: claim.clone() });
            }
        }
    }
    true
}

/// How many registers were recovered during the run.
pub(super) fn count_recovered(machines: &[Machine]) -> u64 {
    let known = machines.iter().flat_map(|machine| &machine.registers);
    let ids: BTreeSet<&RegisterId> =
        known.filter(|(_, known)| known.recoveries > 0).map(|(id, _)| id).collect();
    ids.len() as u64
}

fn view_at(machine: &Machine, register: Register) -> Option<RegisterView> {
    machine.core.as_ref()?.view().register(register.name)
}

/// The new owner adds those of `members` that its declaration lacks.
fn add_missing(world: &mut World, register: Register, owner: usize, members: &[usize]) {
    let Some(view) = view_at(&world.state.machines[owner], register) else { return };
    let mut edit = Edit::of(&view.declaration);
    for member in members {
        edit.members.entry(world.state.machines[*member].identity.uri.clone()).or_default();
    }
    if edit.changes(&view.declaration) {
        register.sign(world, owner, &view.declaration, edit);
    }
}

/// The declarations of `signer` on its own disk with changes that `at` lacks, if `at` takes it for no owner
/// and reports a refusal.
fn refused<'a>(at: &Machine, signer: &'a Machine, id: RegisterId) -> Vec<&'a KeptDeclaration> {
    let (Some(known), Some(saved)) = (at.registers.get(&id), signer.disk.store.registers.get(&id)) else {
        return Vec::new();
    };
    let applied = saved.declarations.merged();
    let is_refused = |one: &&KeptDeclaration| {
        let one = one.declaration();
        *one.signer == *signer.identity.uri
            && one.peers().any(|peer| {
                Role::ALL.into_iter().any(|role| {
                    let known_len = known.changes(peer, role).len();
                    // A removal comes again at the end of the history if a later grant did not know of it.
                    let mut only_at_signer = applied.changes(peer, role).iter().skip(known_len);
                    one.changes(peer, role).len() > known_len
                        || only_at_signer.any(|change| has_removal(one, change))
                })
            })
            && (removal_of_signer(one, known).is_some() || !known.has(&one.signer, Role::Owner))
    };
    let refused: Vec<&KeptDeclaration> = saved.declarations.kept().iter().filter(is_refused).collect();
    let is_reported = || {
        at.core
            .as_ref()
            .and_then(|core| core.view().register(&known.name))
            .is_some_and(|view| view.refusal.is_some())
    };
    if refused.is_empty() || is_reported() { refused } else { Vec::new() }
}

/// Whether `change` is a removal in the history of a declaration.
fn has_removal(declaration: &Declaration, change: &Change) -> bool {
    let is_same = |other: &Change| {
        (other.number, other.at_unix_ms, &other.by) == (change.number, change.at_unix_ms, &change.by)
    };
    !change.is_grant && declaration.changes(&change.peer, change.role).iter().any(is_same)
}

/// Whether two members differ in one of the ways that docs/internals/registers.md describes: each refuses the
/// other as an owner, or one applies a declaration of its own that a witness has returned to it, and that the
/// other refuses.
fn is_split(one: &Machine, other: &Machine, id: RegisterId) -> bool {
    let by_one = refused(one, other, id);
    let by_other = refused(other, one, id);
    !by_one.is_empty() && !by_other.is_empty()
        || by_one.iter().chain(&by_other).any(|own| own.basis == Basis::Witnessed)
}
