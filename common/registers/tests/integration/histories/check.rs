//! The promises of docs/internals/registers.md, for a network in which nothing changes any more.

use sorcha_registers::Role;

use crate::histories::model::{Decision, DecisionId};
use crate::histories::network::{MACHINES, MAY_OWN, Network, uri};

fn pairs() -> impl Iterator<Item = (usize, usize)> {
    (0..MACHINES).flat_map(|one| (0..MACHINES).map(move |other| (one, other)))
}

pub(crate) fn promises(network: &Network) -> Result<(), String> {
    register_comes_back(network)?;
    removals_hold(network)?;
    views_agree(network)?;
    grants_of_owners_hold(network)?;
    grants_of_removed_owners_are_void(network)
}

/// A machine without the register gets it from any member that takes it for a member.
fn register_comes_back(network: &Network) -> Result<(), String> {
    match pairs().find(|(one, other)| network.shares(*one, *other) && network.view(*other).is_none()) {
        Some((one, other)) => Err(format!("m{other} does not get the register from m{one}")),
        None => Ok(()),
    }
}

/// Machines that take each other for members say the same. No machine is a witness of its own decisions, so
/// they may differ until a recovery if each refuses the other's, or if one that was removed applies its own
/// because of a witness that the other does not hear, or those of an owner that the other has never heard of.
fn views_agree(network: &Network) -> Result<(), String> {
    let roles_at = |machine| {
        let view = network.view(machine).unwrap();
        (0..MACHINES)
            .map(|peer| (Role::ALL.map(|role| view.has(&uri(peer), role)), view.last_valid(&uri(peer))))
            .collect::<Vec<_>>()
    };
    let differ = |&(one, other): &(usize, usize)| {
        let has_returned = |signer: usize, at: usize| {
            let disk = &network.machines[signer].disk;
            refused(network, signer, at).any(|id| disk.returned.contains(&id))
                || disk.witnessed.iter().any(|id| is_of_unknown_owner(network, *id, signer, at))
        };
        let is_split = refused(network, one, other).count() > 0 && refused(network, other, one).count() > 0;
        network.shares(one, other)
            && network.shares(other, one)
            && roles_at(one) != roles_at(other)
            && !(is_split || has_returned(one, other) || has_returned(other, one))
    };
    pairs().find(differ).map_or(Ok(()), |(one, other)| Err(format!("m{one} and m{other} differ")))
}

/// The decisions of `signer` that `at` does not take from it, because it knows that the signer was removed,
/// or the owner that added it.
fn refused(network: &Network, signer: usize, at: usize) -> impl Iterator<Item = DecisionId> {
    let model = &network.model;
    let known = network.knowledge(at);
    let is_out_of_office = model.removes_owner(&known, signer)
        || !network.has(at, signer, Role::Owner)
            && (0..MAY_OWN).any(|owner| model.removes_owner(&known, owner));
    let is_refused = move |id: &DecisionId| {
        is_out_of_office && model.decisions[*id].signer == signer && !known.contains(id)
    };
    network.knowledge(signer).into_iter().filter(is_refused)
}

/// Whether the signer of a decision is an owner only by a grant of `witness`, which `at` refuses. Otherwise a
/// removed owner could appoint another owner, and vouch for its removals.
fn is_of_unknown_owner(network: &Network, id: DecisionId, witness: usize, at: usize) -> bool {
    let decisions = &network.model.decisions;
    let appoints =
        |grant: &DecisionId| decisions[*grant].grants.contains(&(decisions[id].signer, Role::Owner));
    let latest = decisions[id].knew.iter().copied().rfind(appoints);
    latest.is_some_and(|latest| refused(network, witness, at).any(|grant| grant == latest))
}

/// A removal that a machine stored in time holds there and at its fellow members, unless a grant was made
/// knowing of it.
fn removals_hold(network: &Network) -> Result<(), String> {
    for (witness, at) in pairs()
        .filter(|(one, other)| one == other || network.shares(*one, *other) && network.shares(*other, *one))
    {
        let witnessed = network.machines[witness].disk.witnessed.iter();
        for &id in witnessed.filter(|id| !is_of_unknown_owner(network, **id, witness, at)) {
            for &(peer, role) in &network.model.decisions[id].removals {
                if network.has(at, peer, role) && !network.model.is_undone(id, (peer, role)) {
                    return Err(format!(
                        "m{peer} is {role:?} at m{at}, although m{witness} stored its removal #{id}"
                    ));
                }
            }
        }
    }
    Ok(())
}

/// A grant that a machine stored holds there, if no decision removes the peer or any owner.
fn grants_of_owners_hold(network: &Network) -> Result<(), String> {
    let removals: Vec<(usize, Role)> =
        network.model.decisions.iter().flat_map(|one| one.removals.iter().copied()).collect();
    if removals.iter().any(|(_, role)| *role == Role::Owner) {
        return Ok(());
    }
    for at in 0..MACHINES {
        for &id in &network.machines[at].disk.witnessed {
            for &(peer, role) in &network.model.decisions[id].grants {
                if !network.has(at, peer, role) && removals.iter().all(|(removed, _)| *removed != peer) {
                    return Err(format!("m{peer} is not {role:?} at m{at}, which stored its grant #{id}"));
                }
            }
        }
    }
    Ok(())
}

/// A member is one by a grant that an owner in office knew, or the removers of the grant's signer took it for
/// a member too.
fn grants_of_removed_owners_are_void(network: &Network) -> Result<(), String> {
    let decisions = &network.model.decisions;
    for (at, peer) in pairs().filter(|(at, peer)| network.has(*at, *peer, Role::Member)) {
        let witnessed = &network.machines[at].disk.witnessed;
        let is_overruled = |id: usize| {
            let removes_signer =
                |other: &&usize| decisions[**other].removals.contains(&(decisions[id].signer, Role::Owner));
            // A decision that knew of the removal is of a later term.
            let mut removers = witnessed.iter().filter(removes_signer).filter(|other| **other != id);
            let has_recovered = |other: &usize| {
                decisions[*other].is_recovery && decisions[*other].signer == decisions[id].signer
            };
            !decisions[id].knew.iter().chain([&id]).any(has_recovered)
                && removers.any(|other| {
                    !decisions[id].knew.contains(other) && !decisions[*other].members.contains(&peer)
                })
        };
        let known = network.knowledge(at);
        let is_backed = |grant: usize| {
            let repeats = |other: &Decision| {
                let signer = decisions[grant].signer;
                other.knew.contains(&grant)
                    && (other.signer != signer
                        || other.is_recovery
                        || other.removals.contains(&(signer, Role::Owner)))
            };
            !is_overruled(grant) || known.iter().any(|other| repeats(&decisions[*other]))
        };
        let mut grants = known.iter().filter(|id| decisions[**id].grants.contains(&(peer, Role::Member)));
        if !grants.any(|id| is_backed(*id)) {
            return Err(format!("m{peer} is a member at m{at} only by the word of a removed owner"));
        }
    }
    Ok(())
}

/// Every machine takes all for members, and `owner` for the only owner.
pub(crate) fn is_whole(network: &Network, owner: usize) -> Result<(), String> {
    let is_wrong = |(at, peer): &(usize, usize)| {
        !network.has(*at, *peer, Role::Member) || network.has(*at, *peer, Role::Owner) != (*peer == owner)
    };
    pairs()
        .find(is_wrong)
        .map_or(Ok(()), |(at, peer)| Err(format!("after the recovery m{at} is wrong about m{peer}")))
}
