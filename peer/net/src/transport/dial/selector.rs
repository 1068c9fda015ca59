//! Chooses the transports (stream, unary calls, HTTP/1.1) to dial an address with.
//!
//! Each address has a circuit breaker (Nygard, "Release It!"): after a failure dials start with a worse
//! transport, and the better one is tried again after a wait. The wait grows with the number of such
//! addresses, so that retries cost the same however many there are, and doubles each time that links of the
//! better transport break soon after they open. When a retry succeeds, the link is promoted (see `replace`).

use std::collections::HashMap;
use std::time::Duration;

use parking_lot::Mutex;
use sorcha_peer_core::event::TransportKind;
use sorcha_peer_core::types::Address;
use sorcha_peer_system::random;
use sorcha_settings::LinksSection;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep_until};

use crate::transport::config::Timeouts;

/// Addresses with a fallback. Beyond it expired ones are removed, then all.
const ADDRESSES_MAX: usize = 4_096;
/// The longest wait before a better transport is tried again, as a multiple of `links.climbAfter`: 15 min by
/// default.
const WAIT_FACTOR_MAX: u32 = 20;
/// A wait is shorter by up to this share, so that links that broke together are not promoted together. Guess.
const JITTER: f64 = 0.125;

/// Where dials of one address start instead of the best transport.
#[derive(Debug, Clone, Copy)]
struct Fallback {
    transport: TransportKind,
    until: Instant,
    /// How often links of a better transport broke soon after they opened.
    early_breaks: u32,
    /// Whether the best transport was tried once more since the fallback began: see
    /// [`TransportSelector::take_second_chance`].
    is_confirmed: bool,
}

#[derive(Debug)]
pub(crate) struct TransportSelector {
    fallbacks: Mutex<HashMap<Address, Fallback>>,
    /// Its `rungs` are the enabled transports: best first, at least one.
    links: LinksSection,
    timeouts: Timeouts,
    /// Notified when fallbacks end earlier than planned.
    shortened: Notify,
}

impl TransportSelector {
    /// # Panics
    ///
    /// If `links.rungs` is empty or not sorted, best first.
    pub(super) fn new(links: LinksSection, timeouts: Timeouts) -> Self {
        let transports = &links.rungs;
        assert!(
            transports.is_sorted() && !transports.is_empty(),
            "wrong order of transports: {transports:?}"
        );
        Self { fallbacks: Mutex::default(), links, timeouts, shortened: Notify::new() }
    }

    /// The transports to try, in this order: from the fallback to the worst, then the better ones. The better
    /// ones are needed where the remote peer accepts only streams, and an outage caused the fallback.
    pub(crate) fn candidates(&self, address: &Address) -> Vec<TransportKind> {
        let fallbacks = self.fallbacks.lock();
        let fallback = fallbacks.get(address).filter(|it| Instant::now() < it.until).map(|it| it.transport);
        let (mut candidates, better): (Vec<TransportKind>, Vec<TransportKind>) = self
            .links
            .rungs
            .iter()
            .partition(|transport| fallback.is_none_or(|fallback| **transport >= fallback));
        candidates.extend(better);
        candidates
    }

    pub(super) fn better_than(&self, transport: TransportKind) -> Vec<TransportKind> {
        self.links.rungs.iter().copied().filter(|better| *better < transport).collect()
    }

    fn next_worse(&self, transport: TransportKind) -> Option<TransportKind> {
        self.links.rungs.iter().copied().find(|worse| *worse > transport)
    }

    /// Returns the best transport, once for each fallback, unless its links broke early. It may have failed
    /// only because the remote peer was down or cut off, and came back just in time for a worse one.
    pub(super) fn take_second_chance(&self, address: &Address) -> Option<TransportKind> {
        let mut fallbacks = self.fallbacks.lock();
        let fallback = fallbacks.get_mut(address).filter(|it| !it.is_confirmed && it.early_breaks == 0)?;
        fallback.is_confirmed = true;
        self.links.rungs.first().copied()
    }

    /// Waits until a link to this address may be replaced by one on a better transport.
    pub(super) async fn wait_for_promotion(&self, address: &Address) {
        let default = Instant::now() + self.links.climb_after;
        loop {
            let mut shortened = std::pin::pin!(self.shortened.notified());
            shortened.as_mut().enable();
            let until = self.fallbacks.lock().get(address).map_or(default, |fallback| fallback.until);
            tokio::select! {
                () = sleep_until(until) => return,
                () = shortened => {}
            }
        }
    }

    /// A link to this address was promoted. What blocked the better transport may be gone for other addresses
    /// too, so they try it soon, spread over a quarter of the usual wait.
    pub(super) fn record_promotion(&self, address: &Address) {
        let now = Instant::now();
        let mut fallbacks = self.fallbacks.lock();
        for (_, fallback) in fallbacks.iter_mut().filter(|(at, it)| *at != address && it.early_breaks == 0) {
            let soon = self.links.climb_after.mul_f64(random::fraction() / 4.0);
            fallback.until = fallback.until.min(now + soon);
        }
        self.shortened.notify_waiters();
    }

    /// Records that this transport was the first of the candidates to open a link.
    pub(super) fn record_success(&self, address: &Address, transport: TransportKind) {
        if self.links.rungs.first() != Some(&transport) {
            return self.fall_back(address, transport, false);
        }
        let mut fallbacks = self.fallbacks.lock();
        // During the fallback the worse transports were tried before this one, and refused. After it, the
        // link has to prove stable before the entry is removed.
        if fallbacks.get(address).is_some_and(|fallback| Instant::now() < fallback.until) {
            fallbacks.remove(address);
        }
    }

    /// Records a dial that timed out. Dials then start with the next worse transport for a while; after the
    /// worst, with the best again.
    pub(super) fn record_timeout(&self, address: &Address, transport: TransportKind) {
        match self.next_worse(transport) {
            Some(worse) => self.fall_back(address, worse, false),
            None => drop(self.fallbacks.lock().remove(address)),
        }
    }

    /// Records the end of a link: an early break causes a fallback, and a stable link on the best transport
    /// ends it. `is_broken`: neither side had closed the link.
    pub(crate) fn record_link_end(
        &self,
        address: &Address,
        transport: TransportKind,
        lifetime: Duration,
        is_broken: bool,
    ) {
        let is_stable = lifetime >= self.timeouts.stable_after;
        if is_broken && !is_stable {
            if let Some(worse) = self.next_worse(transport) {
                self.fall_back(address, worse, true);
            }
        } else if self.links.rungs.first() == Some(&transport) && is_stable {
            self.fallbacks.lock().remove(address);
        }
    }

    fn fall_back(&self, address: &Address, transport: TransportKind, is_broken: bool) {
        let now = Instant::now();
        let mut fallbacks = self.fallbacks.lock();
        if fallbacks.len() >= ADDRESSES_MAX && !fallbacks.contains_key(address) {
            fallbacks.retain(|_, fallback| fallback.until > now);
            if fallbacks.len() >= ADDRESSES_MAX {
                fallbacks.clear();
            }
        }
        let others = fallbacks.iter().filter(|(at, fallback)| *at != address && fallback.until > now).count();
        let new = Fallback { transport, until: now, early_breaks: 0, is_confirmed: false };
        let fallback = fallbacks.entry(address.clone()).or_insert(new);
        fallback.early_breaks += u32::from(is_broken);
        if fallback.transport != transport || fallback.until <= now {
            let factor =
                (others as u32).max(1 << fallback.early_breaks.saturating_sub(1).min(5)).min(WAIT_FACTOR_MAX);
            let wait = self.links.climb_after.mul_f64(1.0 - random::fraction() * JITTER) * factor;
            fallback.transport = transport;
            fallback.until = now + wait;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);
    const TRANSPORTS: [TransportKind; 3] =
        [TransportKind::Stream, TransportKind::Exchange, TransportKind::Rest];

    fn selector() -> TransportSelector {
        selector_among(TRANSPORTS.to_vec())
    }

    fn selector_among(rungs: Vec<TransportKind>) -> TransportSelector {
        TransportSelector::new(LinksSection { rungs, ..LinksSection::default() }, Timeouts::default())
    }

    #[tokio::test(start_paused = true)]
    async fn a_worse_transport_that_works_comes_first_until_promotion() {
        let selector = selector();
        let address = Address::new("a:1");
        assert_eq!(selector.candidates(&address), TRANSPORTS);
        for _ in 0..5 {
            selector.record_success(&address, TransportKind::Rest);
            assert_eq!(
                selector.candidates(&address),
                [TransportKind::Rest, TransportKind::Stream, TransportKind::Exchange]
            );
            tokio::time::advance(46 * SECOND).await;
            assert_eq!(selector.candidates(&address), TRANSPORTS, "one try");
        }
        assert_eq!(selector.candidates(&Address::new("b:1")), TRANSPORTS);
    }

    #[tokio::test(start_paused = true)]
    async fn the_rate_of_retries_does_not_grow_with_the_fallbacks_and_a_promotion_shortens_their_wait() {
        let selector = selector();
        let addresses: Vec<Address> = (0..10).map(|number| Address::new(format!("a:{number}"))).collect();
        let ready = || addresses.iter().filter(|at| selector.candidates(at) == TRANSPORTS);
        let mut tries = 0;
        let seconds = 7200;
        for _ in 0..seconds {
            ready().for_each(|address| {
                tries += 1;
                selector.record_success(address, TransportKind::Rest);
            });
            tokio::time::advance(SECOND).await;
        }
        assert!(
            (seconds / 60..seconds / 30).contains(&tries),
            "one alone would try {} times, ten {tries}",
            seconds / 45
        );
        for address in &addresses {
            selector.record_success(address, TransportKind::Rest);
        }
        let waiting = selector.wait_for_promotion(&addresses[1]);
        let promoting = async {
            tokio::task::yield_now().await;
            selector.record_promotion(&addresses[0]);
        };
        let began = Instant::now();
        tokio::join!(waiting, promoting);
        assert!(began.elapsed() <= 12 * SECOND, "{:?}", began.elapsed());
        tokio::time::advance(12 * SECOND).await;
        assert!(ready().count() >= 9, "all others");
    }

    #[tokio::test(start_paused = true)]
    async fn a_transport_whose_links_break_soon_waits_longer_each_time_until_one_is_stable() {
        let selector = selector();
        let address = Address::new("a:1");
        selector.record_link_end(&address, TransportKind::Stream, 5 * SECOND, false);
        selector.record_link_end(&address, TransportKind::Stream, 60 * SECOND, true);
        assert_eq!(selector.candidates(&address), TRANSPORTS);
        for times in [1, 2, 4, 8, 16, 20, 20] {
            selector.record_link_end(&address, TransportKind::Stream, 5 * SECOND, true);
            let least = (45 * times * SECOND).mul_f64(1.0 - JITTER);
            tokio::time::advance(least.saturating_sub(SECOND)).await;
            assert_eq!(
                selector.candidates(&address),
                [TransportKind::Exchange, TransportKind::Rest, TransportKind::Stream],
                "{times}"
            );
            tokio::time::advance((45 * times * SECOND).saturating_sub(least) + SECOND).await;
            assert_eq!(selector.candidates(&address), TRANSPORTS, "{times}");
        }
        selector.record_link_end(&address, TransportKind::Exchange, SECOND, true);
        assert_eq!(selector.candidates(&address)[0], TransportKind::Rest);
        selector.record_link_end(&address, TransportKind::Rest, SECOND, true);
        assert_eq!(selector.candidates(&address)[0], TransportKind::Rest, "there is no worse transport");
        selector.record_link_end(&address, TransportKind::Stream, 11 * SECOND, true);
        assert_eq!(selector.candidates(&address), TRANSPORTS);
    }

    #[tokio::test(start_paused = true)]
    async fn a_timeout_leads_to_the_next_worse_transport_and_after_the_worst_to_the_best() {
        let selector = selector();
        let address = Address::new("a:1");
        selector.record_timeout(&address, TransportKind::Stream);
        assert_eq!(selector.candidates(&address)[0], TransportKind::Exchange);
        selector.record_timeout(&address, TransportKind::Exchange);
        assert_eq!(selector.candidates(&address)[0], TransportKind::Rest);
        selector.record_timeout(&address, TransportKind::Rest);
        assert_eq!(selector.candidates(&address), TRANSPORTS);
    }

    #[tokio::test(start_paused = true)]
    async fn a_stream_that_works_where_worse_transports_are_refused_comes_first_again() {
        let selector = selector();
        let address = Address::new("a:1");
        for worse in [TransportKind::Exchange, TransportKind::Rest] {
            selector.record_link_end(&address, TransportKind::Stream, SECOND, true);
            selector.record_success(&address, worse);
            selector.record_success(&address, TransportKind::Stream);
            assert_eq!(selector.candidates(&address), TRANSPORTS);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn the_best_transport_gets_one_second_chance_and_none_if_its_links_break() {
        let selector = selector();
        let [refused, cut] = ["a:1", "b:1"].map(Address::new);
        for expected in [Some(TransportKind::Stream), None] {
            selector.record_success(&refused, TransportKind::Rest);
            assert_eq!(selector.take_second_chance(&refused), expected);
            tokio::time::advance(46 * SECOND).await;
        }
        selector.record_link_end(&cut, TransportKind::Stream, SECOND, true);
        assert_eq!(selector.take_second_chance(&cut), None);
    }

    #[tokio::test(start_paused = true)]
    async fn disabled_transports_are_not_tried() {
        let selector = selector_among(vec![TransportKind::Stream, TransportKind::Rest]);
        let address = Address::new("a:1");
        selector.record_link_end(&address, TransportKind::Stream, SECOND, true);
        let candidates = selector.candidates(&address);
        assert_eq!(
            (candidates, selector.better_than(TransportKind::Rest)),
            (vec![TransportKind::Rest, TransportKind::Stream], vec![TransportKind::Stream])
        );
        let selector = selector_among(vec![TransportKind::Rest]);
        selector.record_success(&address, TransportKind::Rest);
        selector.record_timeout(&address, TransportKind::Rest);
        assert_eq!(
            (selector.candidates(&address), selector.better_than(TransportKind::Rest)),
            (vec![TransportKind::Rest], vec![])
        );
        assert!(selector.fallbacks.lock().is_empty());
    }

    #[tokio::test(start_paused = true)]
    async fn the_number_of_fallbacks_is_bounded() {
        let selector = selector();
        for number in 0..3 * ADDRESSES_MAX {
            selector.record_success(&Address::new(format!("a:{number}")), TransportKind::Rest);
        }
        assert!(selector.fallbacks.lock().len() <= ADDRESSES_MAX);
    }
}
