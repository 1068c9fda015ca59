//! Checks that erasures have taken effect everywhere once all faults have ended. An *erasure* is an owner's
//! signed order to remove transaction bodies from a private register.
//!
//! All members of the register must know the same erasures, no disk may still contain an erased body, and
//! each member must know which members have confirmed the erasure.

use sorcha_peer_core::erasure::{SignedErasure, erased_ids};
use sorcha_peer_core::register::{RegisterId, Role};

use super::erasures::may_erase;
use super::registers::{Finding, Settlement, describe};
use crate::peers::Machine;
use crate::property::Property;

/// Finds an erasure that is not complete.
pub(super) fn find_incomplete(settlement: &Settlement<'_>) -> Option<Finding> {
    settlement.machines.iter().find_map(|machine| {
        find_bytes(machine).or_else(|| {
            let has_erasures =
                |id: &&RegisterId| machine.disk.store.erasures.of_register(**id).next().is_some();
            machine.registers.keys().filter(has_erasures).find_map(|id| {
                let mut others = settlement.co_members(machine, *id).into_iter();
                (others.clone().find_map(|other| find_missing(machine, other, *id)))
                    .or_else(|| find_wrong_view(machine, machine, *id))
                    .or_else(|| others.find_map(|other| find_wrong_view(machine, other, *id)))
            })
        })
    })
}

fn find_bytes(machine: &Machine) -> Option<Finding> {
    let peer = machine.number;
    let store = &machine.disk.store;
    let id = store
        .erasures
        .all()
        .find_map(|signed| erased_ids(signed).find(|id| store.has_bytes(signed.erasure.register, id)))?;
    Some((
        Property::ErasuresSpread,
        vec![peer],
        format!("the erased body of {id} is still on the disk of peer {peer}"),
    ))
}

/// Whether `to` must admit an erasure from `from`. A former owner cannot vouch for its own, and a void grant
/// made no owner.
fn must_admit(from: &Machine, to: &Machine, signed: &SignedErasure) -> bool {
    let signer = &signed.erasure.signer;
    to.registers.get(&signed.erasure.register).is_some_and(|known| {
        may_erase(known, signer)
            || *signer != from.identity.uri && !known.changes(signer, Role::Owner).is_empty()
    })
}

fn find_missing(machine: &Machine, other: &Machine, id: RegisterId) -> Option<Finding> {
    let mut erasures = machine.disk.store.erasures.of_register(id);
    let (_, signed) = erasures.find(|(mark, signed)| {
        must_admit(machine, other, signed) && !other.disk.store.erasures.has(id, *mark)
    })?;
    let erasure = &signed.erasure;
    let peers = vec![machine.number, other.number];
    let detail = format!(
        "an erasure of {} in {} is at peer {} and not at peer {}: {}",
        erasure.signer,
        erasure.name,
        machine.number,
        other.number,
        describe(other, &id)
    );
    Some((Property::ErasuresSpread, peers, detail))
}

/// Compares what `machine` shows about `member` with that member's disk.
fn find_wrong_view(machine: &Machine, member: &Machine, id: RegisterId) -> Option<Finding> {
    let core = machine.core.as_ref()?.view();
    let name = &machine.registers[&id].name;
    let view = core.erasures(name)?;
    let shown = view.members.iter().find(|shown| shown.uri == member.identity.uri)?;
    let marks =
        |of: &Machine| of.disk.store.erasures.of_register(id).map(|(mark, _)| mark).collect::<Vec<_>>();
    let is_right = if marks(machine) == marks(member) {
        shown.confirmed == view.erasures.len()
    } else {
        view.erasures[..shown.confirmed]
            .iter()
            .all(|signed| member.disk.store.erasures.has(id, signed.mark()))
    };
    (!is_right).then(|| {
        let detail = format!(
            "peer {} has {} erasures of {name}, and shows {shown:?}",
            machine.number,
            view.erasures.len()
        );
        (Property::ErasuresSpread, vec![machine.number, member.number], detail)
    })
}
