//! Keeps a peer from downloading the same backlog from two peers, while it downloads different backlogs side by side.
//!
//! A shop that catches up finds the same transactions at two offices. An office finds different ones at each shop. During a download,
//! a round with another peer therefore requests just one transaction, as a *sample*. If the download has brought others of the same
//! origin and register, that peer is taken to offer the same backlog.

use std::time::Duration;

use super::round::{ROUND_MAX, Round, STRAGGLERS_MAX, Side};
use super::schedule::{GAP_RATE_CHECKED_AFTER, GAP_RATE_MIN, Schedule};
use crate::data::register::Scope;
use crate::links::{Links, Session};
use crate::types::{LinkId, Time};

/// A round that meets a backlog on its way is followed by a pause of so many times its duration, within these bounds. Guesses.
const PAUSE_FACTOR: u32 = 30;
const PAUSE_MIN: Duration = Duration::from_secs(3);
const PAUSE_MAX: Duration = Duration::from_secs(120);

/// The download that brings what the remote peer of this link last supplied, and the link of that download.
fn find_same_backlog<'a>(
    schedule: &'a Schedule,
    session: &Session,
    is_private: bool,
) -> Option<(LinkId, &'a Round)> {
    let series = session.downloads.last_series[usize::from(is_private)];
    let mut downloads = schedule.downloads().filter(|(_, download)| download.is_private() == is_private);
    downloads.find(|(link, download)| {
        *link == session.link || series.is_some_and(|series| download.series.contains(&series))
    })
}

/// Whether pages are being downloaded from any register of a round.
pub(super) fn overlaps_download(schedule: &Schedule, round: &Round) -> bool {
    schedule.downloads().any(|(_, download)| {
        download.is_exchanging
            && download.is_private() == round.is_private()
            && (round.scope != Scope::Private
                || round.registers.iter().any(|id| download.registers.binary_search(id).is_ok()))
    })
}

/// Whether a round that has found so many transactions missing requests only a sample.
pub(super) fn takes_sample(schedule: &Schedule, round: &Round, missing: usize, session: &Session) -> bool {
    let is_unknown = session.downloads.last_series[usize::from(round.is_private())].is_none();
    overlaps_download(schedule, round)
        && (find_same_backlog(schedule, session, round.is_private()).is_some()
            || is_unknown && missing > STRAGGLERS_MAX)
}

/// Whether a download brings the same series as this round.
pub(super) fn has_rival(schedule: &Schedule, link: LinkId, side: Side) -> bool {
    schedule.get(link, side).is_some_and(|round| {
        schedule.downloads().any(|(_, download)| !download.series.is_disjoint(&round.series))
    })
}

/// Whether a backlog is on its way that a round on this link would find.
pub(super) fn meets_backlog(schedule: &Schedule, session: &Session, is_private: bool) -> bool {
    !session.bulk.backlog.is_empty() || find_same_backlog(schedule, session, is_private).is_some()
}

/// Whether to open and answer no round on this link now.
pub(super) fn is_paused(schedule: &Schedule, session: &Session, is_private: bool, now: Time) -> bool {
    now < session.downloads.paused_until[usize::from(is_private)]
        && meets_backlog(schedule, session, is_private)
}

/// Handles the end of a round that could not list all differences. If its remote peer offers the backlog of a slow download and may be
/// faster, that download is given up.
pub(super) fn review(schedule: &mut Schedule, link: LinkId, round: &Round, links: &mut Links, now: Time) {
    let is_private = round.is_private();
    if let Some(session) = links.get_mut(link) {
        let pause = (now.since(round.began) * PAUSE_FACTOR).clamp(PAUSE_MIN, PAUSE_MAX);
        session.downloads.paused_until[usize::from(is_private)] = now + pause;
    }
    let Some(session) = links.get(link).filter(|_| round.has_found_missing) else { return };
    let Some((source, download)) = find_same_backlog(schedule, session, is_private) else { return };
    let lasts = now.since(download.began);
    let source_rtt = links.get(source).and_then(|source| source.line.idle_rtt());
    let is_nearer = session.line.idle_rtt().is_some_and(|rtt| Some(rtt * 2) < source_rtt);
    let may_be_faster =
        session.downloads.rate.map_or(is_nearer || lasts > ROUND_MAX, |rate| rate > 2.0 * download.rate(now));
    if source != link
        && lasts > GAP_RATE_CHECKED_AFTER
        && download.rate(now) < GAP_RATE_MIN
        && may_be_faster
        && let Some(download) = schedule.get_mut(source, Side::Download { is_private })
    {
        download.is_abandoned = true;
        schedule.enqueue_first(round.peer, is_private);
    }
}
