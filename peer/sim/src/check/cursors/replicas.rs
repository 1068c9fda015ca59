//! Checks the *replicas* of a cursor, the copies of its progress that its *keepers* store and exchange: no
//! message reveals a private register to a non-member, and in the end all replicas are equal.

use std::collections::BTreeSet;

use sorcha_peer_core::register::RegisterId;
use sorcha_peer_core::types::TxId;
use sorcha_peer_cursors::failover::{CursorReplica, ExchangeMessage};

use crate::check::registers::Finding;
use crate::peers::Machine;
use crate::property::Property;
use crate::worker_mix::WorkerMix;

/// Finds a private register that a frame names, by its id, its name or one of its transactions, although the
/// sender does not take the receiver for a member. `frame` is the encoded message.
pub(super) fn find_leak(
    [from, to]: [usize; 2],
    message: &ExchangeMessage,
    frame: &[u8],
    machines: &[Machine],
    register_of: impl Fn(&TxId) -> Option<RegisterId>,
) -> Option<Finding> {
    let has = |part: &[u8]| frame.windows(part.len()).any(|window| window[0] == part[0] && window == part);
    let is_hidden = |id: &RegisterId| !machines[from].counts_as_member(&machines[to], id);
    let mut known: Vec<_> = machines.iter().flat_map(|machine| &machine.registers).collect();
    known.sort_by_key(|(id, _)| **id);
    known.dedup_by_key(|(id, _)| **id);
    let is_named =
        known.iter().any(|(id, known)| is_hidden(id) && (has(&id.0) || has(known.name.as_bytes())));
    let parked = message.updates.iter().flat_map(|(_, update)| update.parked.iter());
    let has_private_id = parked.filter_map(|(id, _)| register_of(id)).any(|register| is_hidden(&register));
    (is_named || has_private_id).then(|| {
        let detail = format!("keeper {from} names a private register to keeper {to}, which is no member");
        (Property::OnlyMembersLearn, vec![from, to], detail)
    })
}

/// Finds a keeper whose replica differs from that of the cursor's server. The progress in private registers
/// counts only between keepers that have been members throughout.
pub(super) fn find_difference(
    mix: &WorkerMix,
    name: &str,
    server: usize,
    machines: &[Machine],
) -> Option<Finding> {
    let replica_at = |keeper: usize| machines[keeper].disk.store.cursors.replica(name).unwrap_or_default();
    let replica = replica_at(server);
    // A filter can name a private register whose id its keeper did not know. No other keeper is told of that.
    let existing = machines.iter().flat_map(|machine| machine.registers.keys().copied()).collect();
    let is_equal = |keeper: usize| {
        if mix.failover.is_some() && !mix.is_outsider(keeper) {
            replica_at(keeper).limited_to(&existing) == replica.limited_to(&existing)
        } else {
            open_part(&replica_at(keeper)) == open_part(&replica)
        }
    };
    let keeper = (0..mix.keepers).find(|keeper| !is_equal(*keeper))?;
    let detail = format!("keeper {keeper} has another replica of {name} than keeper {server}");
    Some((Property::ReplicasConverge, vec![keeper, server], detail))
}

/// What a keeper that is no member of any private register may know of a replica.
fn open_part(replica: &CursorReplica) -> CursorReplica {
    let parked = replica.parked.iter().filter(|(_, entry)| entry.private.is_none());
    let parked = parked.map(|(id, entry)| (*id, entry.clone())).collect();
    let mut open = CursorReplica { claim: replica.claim, parked, ..CursorReplica::empty(replica.identity) };
    for (track, numbers) in replica.limited_to(&BTreeSet::new()).tracks() {
        open.add_numbers(track, numbers);
    }
    open
}
