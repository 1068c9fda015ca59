//! Decides at which peer the next attempt is made after a failure, and after what pause.
//!
//! The times are those of the client libraries (clients/README.md, "Failover").

use std::time::Duration;

use tokio::time::Instant;

use super::error::{PeerProblem, RequestError};
use crate::random::random_number;

/// The beginning of an outage, in which attempts follow each other quickly.
const FAILOVER_PERIOD: Duration = Duration::from_secs(15);
/// The peers need 3 s to notice that one is gone, and then name its successor.
const TAKE_OVER_AFTER: Duration = Duration::from_secs(4);
/// The pause while other workers have the cursor.
const STANDBY_PAUSE: Duration = Duration::from_secs(1);
const PAUSE_MIN: Duration = Duration::from_millis(40);
const FAILOVER_PAUSE_MAX: Duration = Duration::from_millis(250);
const PAUSE_MAX: Duration = Duration::from_secs(5);
/// Connections to a single address, such as a Service, before a refusal is final.
const SINGLE_ADDRESS_ATTEMPTS: usize = 6;
/// Named peers that are remembered: as many as keep cursors.
const FOLLOWED_MAX: usize = 8;

/// The peer in use, and the state of its outage.
#[derive(Debug, Default)]
pub(crate) struct Route {
    addresses: Vec<String>,
    pub(crate) can_fail_over: bool,
    index: usize,
    /// The peer that serves the cursor, if another peer has named it.
    redirect: Option<String>,
    /// The peer of the last success. While it is away, refusals by other peers are not final.
    last_working: Option<String>,
    outage: Outage,
}

/// What has happened since the last success.
#[derive(Debug, Default)]
struct Outage {
    since: Option<Instant>,
    pause: Duration,
    /// Since when the worker is sent to other peers, and to which.
    misdirected: Option<(Instant, Vec<String>)>,
    /// The next request asks to move the cursor to the peer in use.
    takes_over: bool,
    /// The most useful refusal so far.
    refusal: Option<RequestError>,
    /// Attempts in a row that have found no peer that accepts this worker.
    refused_attempts: usize,
}

/// When and how to make the next attempt.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Retry {
    pub(super) pause: Duration,
    /// The attempt needs a new connection, which may reach another peer even at the same address.
    pub(super) reconnects: bool,
}

impl Route {
    pub(super) fn new(addresses: Vec<String>, can_fail_over: bool) -> Self {
        Self { addresses, can_fail_over, ..Self::default() }
    }

    /// A route that begins at the current peer of this one.
    pub(super) fn duplicate(&self) -> Self {
        Self {
            index: self.index,
            redirect: self.redirect.clone(),
            ..Self::new(self.addresses.clone(), self.can_fail_over)
        }
    }

    /// Where the next request goes.
    pub(crate) fn address(&self) -> &str {
        self.redirect.as_deref().unwrap_or(&self.addresses[self.index])
    }

    /// Whether the next request must ask its peer to take the cursor over.
    pub(super) fn takes_over(&self) -> bool {
        self.outage.takes_over
    }

    /// How long requests have been failing.
    pub(crate) fn outage(&self) -> Duration {
        self.outage.since.map_or(Duration::ZERO, |since| since.elapsed())
    }

    pub(super) fn note_success(&mut self) {
        self.last_working = Some(self.address().to_owned());
        self.outage = Outage::default();
    }

    /// Continues at one of the configured addresses.
    pub(super) fn move_to(&mut self, address: &str) {
        self.index = self.addresses.iter().position(|known| known == address).unwrap_or(self.index);
        self.redirect = None;
        self.outage = Outage::default();
    }

    /// Fails with the final error if no further attempt can succeed.
    pub(super) fn plan_retry(&mut self, error: RequestError) -> Result<Retry, RequestError> {
        if error.is_filter_conflict() {
            return Ok(Retry { pause: STANDBY_PAUSE, reconnects: false });
        }
        // The name of a peer that is gone may lead to another server for a while.
        let is_untrusted = matches!(error, RequestError::Untrusted(_)) && self.redirect.is_none();
        if error.is_refusal() || is_untrusted {
            return self.leave_refusing_peer(error);
        }
        self.outage.since.get_or_insert_with(Instant::now);
        let RequestError::Answered { status, problem, retry_after } = &error else {
            if self.last_working.as_deref() == Some(self.address()) {
                self.outage.refused_attempts = 0;
            } else if self.outage.refused_attempts > 0 {
                self.count_refused_attempt()?;
            }
            return Ok(self.fail_over());
        };
        self.outage.refused_attempts = 0;
        if *status == 429 || !self.can_fail_over {
            return Ok(Retry { pause: self.back_off().max(*retry_after), reconnects: false });
        }
        if *status == 421 && sorcha_text::parse_host_port(&problem.peer, None).is_ok() {
            return Ok(self.follow(problem));
        }
        if self.redirect.is_some() {
            // The peer that serves the cursor can be reached, and hands the cursor over by itself.
            self.outage.misdirected = None;
        }
        Ok(self.fail_over())
    }

    fn leave_refusing_peer(&mut self, error: RequestError) -> Result<Retry, RequestError> {
        if !self.can_fail_over || !error.may_depend_on_peer() || self.outage.takes_over {
            return Err(error);
        }
        if self.addresses.len() > 1 && self.last_working.as_deref() == Some(self.address()) {
            self.last_working = None;
        }
        // A higher status says more: it is about a register rather than a right, a token or a certificate.
        if self.outage.refusal.as_ref().is_none_or(|earlier| error.status() > earlier.status()) {
            self.outage.refusal = Some(error);
        }
        self.count_refused_attempt()?;
        Ok(self.fail_over())
    }

    /// Fails once all addresses were tried.
    fn count_refused_attempt(&mut self) -> Result<(), RequestError> {
        self.outage.refused_attempts += usize::from(self.redirect.is_none());
        let attempts_max =
            if self.addresses.len() > 1 { self.addresses.len() } else { SINGLE_ADDRESS_ATTEMPTS };
        match &self.outage.refusal {
            Some(refusal) if self.outage.refused_attempts >= attempts_max => Err(refusal.clone()),
            _ => Ok(()),
        }
    }

    /// Goes to the peer that serves the cursor, or stays and takes the cursor over if that has not helped for
    /// long. While the cursor has workers there, this worker waits as a standby instead.
    fn follow(&mut self, problem: &PeerProblem) -> Retry {
        let (since, followed) = self.outage.misdirected.get_or_insert_with(|| (Instant::now(), Vec::new()));
        // A peer that is named for the first time may just have taken over.
        let was_tried = followed.contains(&problem.peer);
        let takes_over = was_tried && !problem.in_use && since.elapsed() > TAKE_OVER_AFTER;
        if !was_tried && followed.len() < FOLLOWED_MAX {
            followed.push(problem.peer.clone());
        }
        self.outage.takes_over = takes_over;
        if takes_over {
            self.outage.misdirected = None;
            return Retry { pause: Duration::ZERO, reconnects: false };
        }
        self.redirect = Some(problem.peer.clone());
        let pause = if was_tried && problem.in_use { STANDBY_PAUSE } else { self.back_off() };
        Retry { pause, reconnects: true }
    }

    fn fail_over(&mut self) -> Retry {
        self.index = (self.index + 1) % self.addresses.len();
        self.redirect = None;
        self.outage.takes_over = false;
        Retry { pause: self.back_off(), reconnects: true }
    }

    /// A pause that is longer after each failure, and different for each worker. A restarted peer waits only
    /// 3 s for its workers, so the pauses stay short at first also without failover.
    fn back_off(&mut self) -> Duration {
        let longest = if self.outage() < FAILOVER_PERIOD { FAILOVER_PAUSE_MAX } else { PAUSE_MAX };
        self.outage.pause = (2 * self.outage.pause).clamp(PAUSE_MIN, longest);
        self.outage.pause * (50 + (random_number() % 51) as u32) / 100
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn route() -> Route {
        Route::new(vec!["a:1".to_owned(), "b:1".to_owned()], true)
    }

    fn answered(status: u16, peer: &str, in_use: bool) -> RequestError {
        let problem = PeerProblem { peer: peer.to_owned(), in_use, ..PeerProblem::default() };
        RequestError::Answered { status, problem, retry_after: Duration::ZERO }
    }

    fn unreachable_peer() -> RequestError {
        RequestError::Unreachable(String::new())
    }

    #[tokio::test(start_paused = true)]
    async fn a_cursor_at_an_unreachable_peer_is_taken_over_only_when_it_is_not_in_use() {
        for in_use in [false, true] {
            let mut route = route();
            route.plan_retry(answered(421, "c:1", in_use)).expect("temporary");
            assert_eq!(route.address(), "c:1");
            route.plan_retry(unreachable_peer()).expect("temporary");
            tokio::time::advance(2 * TAKE_OVER_AFTER).await;
            route.plan_retry(answered(421, "c:1", in_use)).expect("temporary");
            assert_eq!((route.takes_over(), route.address()), (!in_use, if in_use { "c:1" } else { "b:1" }));
        }
    }

    #[test]
    fn a_refusal_is_final_once_all_peers_were_tried_and_the_most_useful_one_is_reported() {
        let mut route = route();
        route.plan_retry(answered(403, "", false)).expect("another peer is left");
        let error = route.plan_retry(answered(401, "", false)).expect_err("none is left");
        assert_eq!(error.status(), Some(403));
    }

    #[test]
    fn a_refusal_by_another_peer_is_not_final_while_the_working_peer_is_away() {
        let mut route = route();
        route.note_success();
        for _ in 0..10 {
            route.plan_retry(unreachable_peer()).expect("temporary");
            route.plan_retry(answered(401, "", false)).expect("the first peer may return");
        }
    }
}
