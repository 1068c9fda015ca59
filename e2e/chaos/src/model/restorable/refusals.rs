//! What a peer may refuse of a whole backup (docs/operating/backup.md). The cause of a refusal excuses only
//! the exit code. Each missing order needs an excuse of its own.

use crate::journal::{Entry, Event, Impairment, Restore, Role, RoleChange};
use crate::model::facts::{CalmCheck, Facts, Order, PeerFacts, Period};
use crate::model::verdict::Excuse;

/// The exit code of a restore that has read the whole backup, and of which the peer has refused a part.
const REFUSED: i32 = 4;

/// Whether the restore has failed with a refusal for which the run has given a cause.
pub(super) fn has_expected_refusal(facts: &Facts, restore: &Restore, ended_ms: u64) -> bool {
    let so_far = Period::new(0, ended_ms);
    let is_expected = |cause: &String| match cause.as_str() {
        "register" | "writer" => was_role_taken(facts, so_far),
        "untrusted" => was_role_taken(facts, so_far) || was_clock_ahead(facts, so_far),
        // Ordinary expiry is no refusal. No retention of a run changes, so only a clock that was ahead
        // expires anything early.
        "retention" => was_clock_ahead(facts, so_far),
        _ => false,
    };
    restore.summary.exit_code == Some(REFUSED) && restore.summary.refused.keys().any(is_expected)
}

/// Why the restored peer may refuse the order, or skip it as void.
pub(super) fn excuse_refusal(
    facts: &Facts,
    restore: &Restore,
    order: &Order,
    ended_ms: u64,
) -> Option<Excuse> {
    let life = order.life_until(ended_ms);
    let is_member = |peer: &PeerFacts| facts.had_role(peer, order, Role::Member, life);
    if facts.is_private(order) && !facts.peers.get(restore.peer.as_str()).is_some_and(is_member) {
        return Some("the restored peer was not always a member");
    }
    if restore.summary.refused.contains_key("retention") && facts.retention_ms(order, ended_ms).is_some() {
        return Some("a fast clock has made it expire early");
    }
    // A recovery retires the roots of all issuers.
    if restore.recovery.is_some() && is_dated_within(facts, order, Period::new(restore.began_ms, u64::MAX)) {
        return Some("a fast clock dated it after the recovery");
    }
    let mut former_writers =
        facts.origins(order).filter(|origin| !facts.had_role(origin, order, Role::Writer, life));
    former_writers.find_map(|origin| {
        if Facts::is_dated_after_removal(order, origin) {
            Some("dated after its origin's removal")
        } else if facts.may_be_backdated(order, origin, life) {
            Some("a slow clock may have backdated its origin's removal")
        } else {
            let excuse = "its origin has lost a role, and no calm check has confirmed it since";
            (!is_confirmed(facts, order, ended_ms)).then_some(excuse)
        }
    })
}

/// Whether a fast clock may have dated the order in the period.
pub(super) fn is_dated_within(facts: &Facts, order: &Order, period: Period) -> bool {
    facts.origins(order).map(|origin| origin.clock_ahead_ms(order.call)).any(|ahead_ms| {
        ahead_ms > 0
            && Period::new(order.call.from_ms + ahead_ms, order.call.to_ms + ahead_ms).overlaps(period)
    })
}

/// Whether the order was valid at the last calm check, and no peer has lost a role since. Until then, a
/// removal can make an order invalid, which the promise "kept" judges.
fn is_confirmed(facts: &Facts, order: &Order, by_ms: u64) -> bool {
    facts.calm_checks.iter().rfind(|calm| calm.period.to_ms <= by_ms).is_some_and(|calm| {
        order.call.to_ms < calm.period.from_ms
            && !was_role_taken(facts, Period::new(calm.period.to_ms, by_ms))
            && (!facts.is_private(order) || is_delivered(facts, calm, order))
    })
}

/// Whether a member listed the order as valid. A former writer also lists its transactions that have reached
/// no member.
fn is_delivered(facts: &Facts, calm: &CalmCheck, order: &Order) -> bool {
    facts.network(order.firm).any(|peer| {
        let is_origin = order.submission.peers.contains(peer.name);
        calm.found(peer.name, order)
            && !peer.ran_release(calm.period)
            && facts.had_role(peer, order, Role::Member, calm.period)
            && (!is_origin || facts.had_role(peer, order, Role::Writer, order.life_until(calm.period.to_ms)))
    })
}

/// Whether any peer has lost a role or was removed in the period.
fn was_role_taken(facts: &Facts, period: Period) -> bool {
    facts.entries.iter().any(|Entry { at_ms, event }| {
        period.contains(*at_ms)
            && matches!(
                event,
                Event::Role { change: RoleChange::Withdrawn, .. }
                    | Event::Impaired { impairment: Impairment::Removed, .. }
            )
    })
}

fn was_clock_ahead(facts: &Facts, period: Period) -> bool {
    facts.peers.values().any(|peer| peer.clock_ahead_ms(period) > 0)
}
