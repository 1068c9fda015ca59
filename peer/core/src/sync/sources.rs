//! Keeps a peer from downloading the same backlog from two peers, while it still downloads different backlogs
//! in parallel.
//!
//! For example, a shop that was offline finds the same missing transactions at two offices, and should
//! download them once. An office finds different transactions at each shop, and should download from all
//! shops.
//!
//! During a download, a round with another peer therefore requests just one transaction, as a *sample*. If
//! the download has brought transactions of the same series, the other peer is assumed to offer the same
//! backlog.

use std::time::Duration;

use super::round::{ROUND_MAX, Round, STRAGGLERS_MAX, Side};
use super::schedule::Schedule;
use crate::data::register::{RegisterKind, Scope};
use crate::links::{Links, Session};
use crate::types::{LinkId, Time};

/// A download is too slow below this many transactions a second, once `RATE_CHECKED_AFTER` has passed. Guess:
/// other peers would do at least as well.
const RATE_MIN: f64 = 100.0;
const RATE_CHECKED_AFTER: Duration = Duration::from_secs(3);
/// After a round that could not list all differences, rounds on its link pause for this many times the
/// round's duration, between `PAUSE_MIN` and `PAUSE_MAX`. The pause applies only while a backlog is in
/// transit. All three values are guesses.
const PAUSE_FACTOR: u32 = 30;
const PAUSE_MIN: Duration = Duration::from_secs(3);
const PAUSE_MAX: Duration = Duration::from_secs(120);

/// Finds a download that runs on the link of `session`, or that brings the series which the peer of `session`
/// supplied last. Returns the download with its link.
fn find_same_backlog<'a>(
    schedule: &'a Schedule,
    session: &Session,
    kind: RegisterKind,
) -> Option<(LinkId, &'a Round)> {
    let series = session.downloads.last_counter[kind];
    let mut downloads = schedule.downloads().filter(|(_, download)| download.kind() == kind);
    downloads.find(|(link, download)| {
        *link == session.link || series.is_some_and(|series| download.transfer.counters.contains(&series))
    })
}

/// Whether a download is fetching from any register that `round` compares.
pub(super) fn overlaps_download(schedule: &Schedule, round: &Round) -> bool {
    schedule.downloads().any(|(_, download)| {
        download.is_exchanging()
            && download.kind() == round.kind()
            && (round.scope != Scope::Private
                || round.registers.iter().any(|id| download.registers.binary_search(id).is_ok()))
    })
}

/// Whether a round that has found `missing` transactions should request only a sample. It does so during a
/// download, if its peer offers the same backlog, or offers a backlog whose series is not known yet.
pub(super) fn takes_sample(schedule: &Schedule, round: &Round, missing: usize, session: &Session) -> bool {
    let is_unknown = session.downloads.last_counter[round.kind()].is_none();
    overlaps_download(schedule, round)
        && (find_same_backlog(schedule, session, round.kind()).is_some()
            || is_unknown && missing > STRAGGLERS_MAX)
}

/// Whether a download brings the same series as this round.
pub(super) fn duplicates_download(schedule: &Schedule, link: LinkId, side: Side) -> bool {
    schedule.get(link, side).is_some_and(|round| {
        schedule
            .downloads()
            .any(|(_, download)| !download.transfer.counters.is_disjoint(&round.transfer.counters))
    })
}

/// Whether a round on this link would find a backlog that is already in transit, to the remote peer or to
/// this peer.
pub(super) fn meets_backlog(schedule: &Schedule, session: &Session, kind: RegisterKind) -> bool {
    !session.bulk.backlog.is_empty() || find_same_backlog(schedule, session, kind).is_some()
}

/// Whether rounds on this link are paused: this peer then neither opens nor answers one.
pub(super) fn is_paused(schedule: &Schedule, session: &Session, kind: RegisterKind, now: Time) -> bool {
    now < session.downloads.paused_until[kind] && meets_backlog(schedule, session, kind)
}

/// Handles the end of a round that could not list all differences, and sets the pause for its link. If the
/// round's peer offers the same backlog as a slow download and may be faster, abandons that download and
/// queues a round with this peer.
pub(super) fn review_truncated_round(
    schedule: &mut Schedule,
    link: LinkId,
    round: &Round,
    links: &mut Links,
    now: Time,
) {
    let kind = round.kind();
    if let Some(session) = links.get_mut(link) {
        let pause = (now.since(round.began) * PAUSE_FACTOR).clamp(PAUSE_MIN, PAUSE_MAX);
        session.downloads.paused_until[kind] = now + pause;
    }
    let Some(session) = links.get(link).filter(|_| round.findings.has_found_missing) else { return };
    let Some((source, download)) = find_same_backlog(schedule, session, kind) else { return };
    let elapsed = now.since(download.began);
    let source_rtt = links.get(source).and_then(|source| source.line.idle_rtt());
    let is_nearer = session.line.idle_rtt().is_some_and(|rtt| Some(rtt * 2) < source_rtt);
    // If the round's peer has no measured rate yet, try it if it is much nearer, or if the download drags on.
    let may_be_faster = session
        .downloads
        .rate
        .map_or(is_nearer || elapsed > ROUND_MAX, |rate| rate > 2.0 * download.rate(now));
    let is_too_slow = elapsed > RATE_CHECKED_AFTER && download.rate(now) < RATE_MIN;
    if source != link
        && is_too_slow
        && may_be_faster
        && let Some(download) = schedule.get_mut(source, Side::Download(kind))
    {
        download.abandon();
        schedule.enqueue_first(round.peer, kind);
    }
}
