//! All excuses of the promise "kept": why a member may lack an order, and why a consumer may miss it. The
//! first that applies is counted.
//!
//! No excuse covers a silent skip. Either the product has reported the loss, or the administrator has asked
//! for it, or the run has destroyed every disk that knew of the order or of the cursor.

use super::case::OrderCase;
use super::delivery::{is_owed_after_cut, is_owed_to_archive};
use crate::journal::{Ack, Role};
use crate::model::facts::{
    CLOCK_TOLERANCE_MS, ConsumerFacts, Facts, Gap, NOTICE_MS, Order, PeerFacts, Period, RECONNECT_MS,
};
use crate::model::verdict::Excuse;

/// A peer whose clock is further ahead may find the certificates of the others expired, and so have no link.
const LINKABLE_AHEAD_MS_MAX: u64 = 86_400_000;
/// The problems that tell of a transaction with a date in the future (docs/runbooks.md).
const FUTURE_DATE_PROBLEMS: [&str; 3] = ["ClockWrong", "TransactionsNotDelivered", "TransactionsQuarantined"];
/// The problems by which a former writer tells that it cannot pass its transactions on.
const STRANDED_PROBLEMS: [&str; 2] = ["PeerRemoved", "TransactionsNotDelivered"];

/// Why the member may lack the order.
pub(super) fn excuse_copy(case: &OrderCase, member: &PeerFacts) -> Option<Excuse> {
    let OrderCase { facts, order, life, .. } = *case;
    // The latest release deletes by a single fast clock.
    let may_be_deleted = facts.may_be_deleted(order, life.to_ms)
        || (member.ran_release(life)
            && member.clock_ahead_ms(life) > 0
            && facts.may_have_expired(order, life.to_ms));
    if may_be_deleted && !is_owed_to_archive(case, member) {
        Some("expired")
    } else if case.is_erased_at(member) {
        Some("erased")
    } else {
        excuse_absence(case)
    }
}

/// Why the consumer may have neither processed nor parked the order.
pub(super) fn excuse_delivery(
    case: &OrderCase,
    consumer: &ConsumerFacts,
    gaps: &mut [Gap],
) -> Option<Excuse> {
    let OrderCase { facts, order, life, .. } = *case;
    let has_expired = facts.may_have_expired(order, life.to_ms);
    // Retention and lost disks also remove the marks of an erasure.
    let is_erased = facts.may_be_erased(order, life.to_ms)
        && (has_expired
            || facts.network(order.firm).any(|peer| case.is_erased_at(peer) || peer.lost_data(life)));
    if is_erased {
        Some("erased")
    } else if has_expired && consumer.parked_ms.contains_key(order.id()?) {
        Some("expired while parked")
    } else if let Some(excuse) = excuse_absence(case) {
        Some(excuse)
    } else if has_expired
        && !is_owed_after_cut(case)
        && let Some(excuse) = excuse_miss(case, consumer)
    {
        Some(excuse)
    } else {
        place_in_gap(case, gaps)
    }
}

/// Why the order may be missing at any peer, apart from its expiry and its erasure.
fn excuse_absence(case: &OrderCase) -> Option<Excuse> {
    let OrderCase { facts, calm, order, .. } = *case;
    if let Some(excuse) = facts.origins(order).find_map(|origin| excuse_date(case, origin)) {
        return Some(excuse);
    }
    let has_source = case.members.iter().any(|peer| {
        (calm.found(peer.name, order) || case.is_erased_at(peer)) && !case.is_former_writer(peer, calm.period)
    });
    if has_source { None } else { excuse_loss(case) }
}

/// Why members may refuse the date that this origin gave the order.
fn excuse_date(case: &OrderCase, origin: &PeerFacts) -> Option<Excuse> {
    let OrderCase { facts, calm, order, life, .. } = *case;
    let has_plausible_date = case.members.iter().any(|peer| {
        // A restore also brings back transactions from the future (docs/operating/backup.md).
        let was_restored = peer.restores_ms.iter().any(|at_ms| life.contains(*at_ms));
        calm.found(peer.name, order) && !was_restored && peer.clock_ahead_ms(life) == 0
    });
    let is_reported = |codes: &[&str]| facts.network(order.firm).any(|peer| peer.reported(codes, life));
    let latest_date_ms = order.call.to_ms + origin.clock_ahead_ms(order.call);
    let is_future = latest_date_ms + NOTICE_MS > calm.period.from_ms + CLOCK_TOLERANCE_MS;
    if is_future && !has_plausible_date && !knew_the_time(case, origin) && is_reported(&FUTURE_DATE_PROBLEMS)
    {
        Some("dated in the future, and reported")
    } else if facts.is_private(order) || origin.was_in_network(calm.period) {
        None
    } else if Facts::is_dated_after_removal(order, origin) && origin.reported(&["PeerRemoved"], life) {
        Some("dated after its origin's removal, which the origin reports")
    } else if facts.may_be_backdated(order, origin, life) && is_reported(&["TransactionsQuarantined"]) {
        Some("in quarantine, because a slow clock may have backdated its origin's removal")
    } else {
        None
    }
}

/// Whether linked peers had certainly told the origin the right time when it dated the order. The latest
/// release uses its own clock regardless.
fn knew_the_time(case: &OrderCase, origin: &PeerFacts) -> bool {
    let OrderCase { facts, order, .. } = *case;
    let period = order.call.with_lead(RECONNECT_MS);
    let is_other = |peer: &&PeerFacts| peer.name != origin.name;
    origin.had_only_wrong_clock(period)
        && !origin.ran_release(order.call)
        && origin.clock_ahead_ms(period) <= LINKABLE_AHEAD_MS_MAX
        && !origin.clock_jumped(order.call.with_lead(NOTICE_MS))
        && !facts.stalled(period)
        && facts.network(order.firm).filter(is_other).any(|peer| peer.was_in_network(period))
        && facts.network(order.firm).filter(is_other).all(|peer| peer.was_healthy(period))
}

/// Why no member may have a copy left that it can pass on.
fn excuse_loss(case: &OrderCase) -> Option<Excuse> {
    let OrderCase { facts, order, life, .. } = *case;
    let is_witness = |peer| case.first_seen_ms(peer).is_some_and(|at_ms| !case.is_copy_gone(peer, at_ms));
    // The answer says how many peers held the order by then.
    let answered_ms = order.call.to_ms;
    let gone: Vec<&PeerFacts> = facts
        .peers
        .values()
        .filter(|peer| {
            peer.had_started(answered_ms)
                && facts.may_hold(peer, order, answered_ms)
                && case.is_copy_gone(peer, answered_ms)
        })
        .collect();
    let are_further_copies_gone = !order.is_acknowledged()
        || match &order.submission.ack {
            Ack::OneOf(peers) => gone.iter().any(|peer| peers.contains(peer.name)),
            Ack::Local | Ack::Peers(_) => gone.len() > order.further_copies(),
        };
    let gone_origins = || gone.iter().filter(|peer| order.submission.peers.contains(peer.name));
    if facts.peers.values().any(is_witness) || !are_further_copies_gone || gone_origins().next().is_none() {
        None
    } else if facts.peers.values().any(|peer| case.is_void_at(peer)) {
        Some("void by force")
    } else if gone_origins().any(|origin| origin.lost_write(answered_ms, life)) {
        Some("lost with all its holders")
    } else if !order.is_acknowledged()
        || gone_origins().any(|origin| origin.reported(&STRANDED_PROBLEMS, life))
    {
        Some("stranded at a former writer, and reported")
    } else {
        None
    }
}

/// Uses up a position of the first gap that can stand for the order.
fn place_in_gap(case: &OrderCase, gaps: &mut [Gap]) -> Option<Excuse> {
    let OrderCase { facts, order, life, .. } = *case;
    // A gap without a length is about transactions that the consumer's peer has never held.
    let has_room = |gap: &Gap| gap.length.map_or_else(|| !is_owed_after_cut(case), |length| length > 0);
    let gap = gaps
        .iter_mut()
        .find(|gap| life.contains(gap.at_ms) && has_room(gap) && follows_expiry(facts, gap, order))?;
    gap.length = gap.length.map(|length| length - 1);
    Some("expired, and reported as a gap")
}

/// Whether the order may have expired before the gap was reported.
pub(super) fn follows_expiry(facts: &Facts, gap: &Gap, order: &Order) -> bool {
    gap.at_ms >= order.call.from_ms && facts.may_have_expired(order, gap.at_ms)
}

/// Why an order that has expired may be in no gap. A peer can report a gap only for what it has held.
fn excuse_miss(case: &OrderCase, consumer: &ConsumerFacts) -> Option<Excuse> {
    let OrderCase { facts, calm, order, life, .. } = *case;
    let lacking = || facts.serving(consumer).filter(|peer| !calm.found(peer.name, order));
    if lacking().any(|peer| peer.reported(&["TransactionsMissed"], life)) {
        return Some("expired, and reported as missed");
    }
    if !lacking().any(|peer| could_not_fetch_again(case, peer)) {
        return None;
    }
    let has_lost_disk = |peer: &PeerFacts| peer.lost_data(life) || peer.started_empty(life);
    let was_excluded = |peer: &PeerFacts| !facts.had_role(peer, order, Role::Member, life);
    if facts.serving(consumer).all(has_lost_disk) {
        Some("expired, and its cursor was lost with all its disks")
    } else if facts.serving(consumer).all(|peer| was_excluded(peer) || has_lost_disk(peer)) {
        Some("expired while the consumer's peers were no members")
    } else {
        None
    }
}

/// Whether the peer has lost its disk or its role, and had no time to fetch the order afterwards. It has that
/// time if its network is healthy for the second half of the retention.
fn could_not_fetch_again(case: &OrderCase, peer: &PeerFacts) -> bool {
    let OrderCase { facts, order, life, .. } = *case;
    let Some(retention_ms) = facts.retention_ms(order, life.to_ms) else { return false };
    let last_chance = Period::at(life.from_ms + retention_ms - 1).with_lead(retention_ms / 2);
    let could_fetch = !facts.may_have_expired(order, last_chance.to_ms)
        && !facts.stalled(last_chance)
        && facts.network(order.firm).all(|other| other.was_healthy(last_chance))
        && !case.may_have_lost_copy(peer, life.to_ms, Period::new(last_chance.from_ms, life.to_ms));
    let had_loss = case.may_have_lost_copy(peer, life.to_ms, life) || peer.started_empty(life);
    had_loss && !could_fetch
}
