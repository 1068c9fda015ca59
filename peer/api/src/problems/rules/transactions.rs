//! Problems of transactions that have not got where they should: those in the outbox or in quarantine, and
//! those that the peer has missed.

use std::collections::BTreeMap;
use std::time::Duration;

use sorcha_peer_core::event::DistrustCause;
use sorcha_peer_core::view::{OutboxRoute, OutboxView};
use sorcha_problems::wording::{count, span};
use sorcha_problems::{Code, Command, OwnerView, Problem};
use sorcha_proto::v1::DeliveryWait;
use sorcha_registers::trust_domain_of;

use crate::problems::facts::{Facts, QuarantinedTransaction};
use crate::registers::condition::RegisterCondition;

/// Guess: longer than the restart of the only other holder.
const DELIVERY_LATE: Duration = Duration::from_secs(60);
/// A peer that has just linked may lack a transaction once or twice before it requests it.
const DENIALS_MIN: u32 = 3;
/// As in the alert `SorchaPeerTransactionsNotDelivered`.
const DELIVERY_OVERDUE: Duration = Duration::from_secs(900);

pub(super) fn find(facts: &Facts) -> Vec<Problem> {
    let mut oldest: BTreeMap<Option<&str>, &OutboxView> = BTreeMap::new();
    for entry in facts.outbox.iter().filter(|entry| is_late(facts, entry)) {
        oldest.entry(entry.private.as_deref()).or_insert(entry);
    }
    // Open transactions come first. If a trust domain has both kinds, the problem about the open ones is
    // kept, which other peers may see.
    let mut quarantine: BTreeMap<(bool, &str), (&QuarantinedTransaction, u64)> = BTreeMap::new();
    for entry in &facts.quarantine {
        quarantine.entry((entry.is_private, trust_domain_of(&entry.signer))).or_insert((entry, 0)).1 += 1;
    }
    let mut problems: Vec<Problem> = oldest.into_values().map(|entry| not_delivered(facts, entry)).collect();
    problems.extend(quarantine.into_values().map(|(first, number)| quarantined(facts, first, number)));
    problems.extend(facts.status.delivery_waits.iter().filter_map(|wait| delivery_awaited(facts, wait)));
    problems.extend(missed(facts));
    problems
}

/// A peer without links is alone on purpose, or has a problem that says so. The same holds for the only
/// member of a register. A backlog that is moving needs no administrator, however old it is.
fn is_late(facts: &Facts, entry: &OutboxView) -> bool {
    let has_single_holder = facts.registers.iter().any(|register| {
        entry.private.as_ref() == Some(&register.name)
            && register.conditions.contains(&RegisterCondition::SingleHolder)
    });
    entry.is_returned
        || (entry.age >= DELIVERY_LATE
            && facts.status.peers_linked > 0
            && !has_single_holder
            && entry.route != OutboxRoute::Moving)
}

fn not_delivered(facts: &Facts, oldest: &OutboxView) -> Problem {
    let name = &facts.status.name;
    let age_ms = oldest.age.as_millis() as u64;
    let (subject, what) = match &oldest.private {
        Some(register) => (register, format!("transactions in {register}")),
        None => (name, count(facts.outbox_open.max(1), "transaction")),
    };
    let is_shut_out = facts.status.removed || oldest.is_returned;
    let (state, step) = if oldest.held_back_for.is_zero() || is_shut_out {
        let advice = if facts.status.removed {
            "This peer was removed from the network. Keep its disk until it is a member again or you have submitted them elsewhere"
        } else if oldest.is_returned {
            "This peer was removed as a writer. Have it added again. Before you submit them elsewhere, start all members of the register"
        } else if facts.network.reaches_only_lan {
            "The peers on this LAN do not store them. Check the router and the internet line"
        } else if facts
            .outbox
            .iter()
            .any(|entry| entry.private == oldest.private && entry.denied_in_all >= DENIALS_MIN)
        {
            "The line works, but the linked peers do not store them. Look in `sorcha-peer status --all` for a full disk, a quarantine or a wrong clock"
        } else if oldest.route == OutboxRoute::Unlinked {
            "Check that the peers that should store them are running"
        } else if oldest.private.is_none() && facts.network.reaches_only_partial_peers {
            "No linked peer stores all open registers. Add or start one, because a partner that shares only private registers keeps no copy"
        } else {
            "A linked peer should store them, and confirms none. Look in `sorcha-peer status --all` for a full disk. If there is none, the \
             line may drop large packets: lower the MTU of this machine"
        };
        (format!("has waited for {}", span(age_ms)), format!("{advice}, and see on {name} why they wait:"))
    } else {
        let wait = span(oldest.held_back_for.as_millis() as u64);
        (
            "is dated more than 5 minutes ahead".to_owned(),
            format!(
                "If the clock of {name} is right now, the other peers take it in {wait}. Keep its disk until then. See what waits:"
            ),
        )
    };
    let message = format!("{name} has the only copy of {what}, and the oldest {state}.");
    Problem::new(Code::TransactionsNotDelivered, subject, message)
        .with_command(step, Command::peer(["outbox", "list"]))
        .error_if(oldest.age >= DELIVERY_OVERDUE)
        .since(facts.now_unix_ms.saturating_sub(age_ms))
        // A transaction of a register that was replaced has no register's name any more.
        .private_if(oldest.private.is_some() || facts.outbox_open == 0)
        .for_owners(oldest.private.as_deref().map_or_default(OwnerView::whole_for))
}

/// A short absence of the awaited peer is reported as such. The wait itself matters once it takes disk space.
fn delivery_awaited(facts: &Facts, wait: &DeliveryWait) -> Option<Problem> {
    let is_disk_needed = wait.past_retention
        || facts.status.room.as_ref().is_some_and(|room| room.measured && room.free_bytes == 0);
    if wait.linked || wait.peers.is_empty() || !is_disk_needed {
        return None;
    }
    let name = &facts.status.name;
    let is_private = !wait.register.is_empty();
    let subject = if is_private { &wait.register } else { name };
    let transactions = count(wait.transactions, "transaction");
    let what = if is_private { format!("{transactions} in {subject}") } else { transactions };
    let peers = wait.peers.join(" or ");
    let message = format!(
        "{name} cannot delete {what} until {peers} has a copy, and has waited for {}.",
        span(wait.age_ms)
    );
    let step =
        "If that peer is gone for good, remove it from the network. Otherwise, see why it is not linked:";
    let problem = Problem::new(Code::DeliveryAwaited, subject, message)
        .for_owners(OwnerView::whole_for(&wait.register));
    Some(problem.with_command(step, Command::peer(["peers"])).private_if(is_private))
}

fn quarantined(facts: &Facts, first: &QuarantinedTransaction, number: u64) -> Problem {
    let name = &facts.status.name;
    let signer = facts.peer_name(&first.signer);
    let transactions = count(number, "transaction");
    let message =
        format!("{name} has quarantined {transactions} of signers that it does not trust, such as {signer}.");
    let advice = match first.cause {
        DistrustCause::Signer => "If you trust the signer, add its root certificate or lift its revocation",
        DistrustCause::CertificateDates => {
            "The signer's certificate was not valid when it signed. Renew the certificate or correct the \
             signer's clock, and the signer signs them again"
        }
    };
    let step = format!("{advice}. See the reason on {name}:");
    Problem::new(Code::TransactionsQuarantined, trust_domain_of(&first.signer), message)
        .with_command(step, Command::peer(["quarantine"]))
        .since(first.since_unix_ms)
        .private_if(first.is_private)
}

fn missed(facts: &Facts) -> Option<Problem> {
    let name = &facts.status.name;
    let missed = facts.status.removed_while_away;
    (missed > 0).then(|| {
        let message = format!("Retention removed {} that {name} had not received.", count(missed, "transaction"));
        Problem::new(Code::TransactionsMissed, name, message).with_step(format!(
            "If its applications need them, restore them from a backup. Then restart {name} to end this warning."
        ))
    })
}
