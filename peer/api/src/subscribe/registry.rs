//! Limits the number of open subscriptions, and gives each cursor (a subscriber's named, durable place) one reader at a time.
//!
//! A new subscription takes the cursor over: it gets a higher generation, and the previous reader is cancelled. An acknowledgement that
//! comes in a separate request names its generation, and is checked here against what that reader was sent.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Instant;

use sorcha_peer_core::delivery::Progress;
use sorcha_peer_store::{CursorState, Run};
use tokio_util::sync::CancellationToken;

use crate::error::{ApiError, ErrorKind};
use crate::failover::keeper::Tenure;
use crate::shares::{ShareOwner, has_room};
use crate::subscribe::client_kind::ClientKind;

/// Streams of one caller at a time, and as many shared cursors; more are refused as busy. Guess: far more than an application needs.
pub(super) const SUBSCRIPTIONS_MAX: usize = 256;
/// The share of one application on the port for applications.
pub(super) const SUBSCRIPTIONS_PER_APPLICATION_MAX: usize = SUBSCRIPTIONS_MAX / 4;
/// Readers that are remembered, so that ended ones can still be acknowledged: twice as many as can be open.
const ENDED_MAX: usize = 8 * SUBSCRIPTIONS_MAX;
/// Generations reserved for each incarnation (the start time of the peer in ms), because the next incarnation may be only 1 higher.
const GENERATIONS_PER_INCARNATION: u64 = 1 << 10;

/// Progress of a subscription, shared by delivery and acknowledgement.
pub(super) type SharedProgress = Arc<Mutex<Progress>>;

/// All open subscriptions, and the last reader of each cursor.
#[derive(Debug)]
pub(crate) struct SubscriptionRegistry {
    inner: Mutex<Inner>,
}

#[derive(Debug, Default)]
struct Inner {
    /// Open streams, by the caller whose share they use.
    open: BTreeMap<ShareOwner, usize>,
    generation: u64,
    cursors: BTreeMap<String, Reader>,
}

impl Inner {
    fn evict_oldest_ended(&mut self) {
        let ended = self.cursors.iter().filter_map(|(name, reader)| Some((reader.ended?, name)));
        if let Some(name) = ended.min().map(|(_, name)| name.clone()) {
            self.cursors.remove(&name);
        }
    }
}

/// The current or last reader of a cursor.
#[derive(Debug)]
struct Reader {
    generation: u64,
    fence: CancellationToken,
    /// When its subscription ended; `None` while it is open.
    ended: Option<Instant>,
    client: ClientKind,
    /// `None` until its start position is known.
    progress: Option<SharedProgress>,
    /// Set with `progress`, if the cursor fails over.
    tenure: Option<Tenure>,
}

/// A permit for a subscription; returned when dropped.
#[derive(Debug)]
pub(super) struct SubscriptionSlot<'a> {
    registry: &'a SubscriptionRegistry,
    cursor: Option<(String, u64)>,
    share: Share,
}

/// The limit against which a subscription counts.
#[derive(Debug, Clone)]
pub(super) enum Share {
    /// The share of the streams that this caller may have.
    Stream(ShareOwner),
    /// That of `SharedCursors`.
    SharedCursor,
}

impl SubscriptionRegistry {
    /// Generations grow with the incarnation, which is a time in Unix ms. They stay below 2^53 until the year 2248, as
    /// numbers in JSON must for most parsers (RFC 8259 § 6).
    pub(crate) fn new(incarnation: u64) -> Self {
        let generation = incarnation.saturating_mul(GENERATIONS_PER_INCARNATION);
        Self { inner: Mutex::new(Inner { generation, ..Inner::default() }) }
    }

    fn lock(&self) -> MutexGuard<'_, Inner> {
        // No code that may panic runs under this lock.
        self.inner.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Refuses if too many subscriptions are open.
    pub(super) fn open(&self, share: Share) -> Result<SubscriptionSlot<'_>, ApiError> {
        if let Share::Stream(owner) = &share {
            let open = &mut self.lock().open;
            let own = open.get(owner).copied().unwrap_or(0);
            let is_capped =
                matches!(owner, ShareOwner::PortApplication(_)) && own >= SUBSCRIPTIONS_PER_APPLICATION_MAX;
            if is_capped || !has_room(own, open.values().sum(), SUBSCRIPTIONS_MAX) {
                let whose = if *owner == ShareOwner::Administrator {
                    "this peer serves"
                } else {
                    "an application may have"
                };
                let message = format!(
                    "{own} subscriptions are open, as many as {whose}: close one, or read pages with GET /v1/transactions"
                );
                return Err(ApiError::new(ErrorKind::Busy, message));
            }
            open.insert(owner.clone(), own + 1);
        }
        Ok(SubscriptionSlot { registry: self, cursor: None, share })
    }

    /// Whether the cursor has a reader, and the generation of the current or last one.
    pub(super) fn reader(&self, cursor: &str) -> (bool, u64) {
        self.lock()
            .cursors
            .get(cursor)
            .map_or((false, 0), |reader| (reader.ended.is_none(), reader.generation))
    }

    /// Records the acknowledgement of `position`, and returns everything that the cursor has acknowledged.
    pub(super) fn acknowledge(
        &self,
        cursor: &str,
        generation: u64,
        position: u64,
    ) -> Result<(CursorState, Option<Tenure>), ApiError> {
        let (progress, tenure) = self.progress_of(cursor, generation)?;
        let mut progress = lock(&progress);
        let last = progress.last_delivered();
        progress
            .acknowledge(position)
            .map(|state| (state.clone(), tenure))
            .ok_or_else(|| not_delivered(position, last))
    }

    /// The progress of the current or last reader of a cursor, which must be of this generation.
    fn progress_of(
        &self,
        cursor: &str,
        generation: u64,
    ) -> Result<(SharedProgress, Option<Tenure>), ApiError> {
        let inner = self.lock();
        let reader = inner.cursors.get(cursor);
        let progress = reader
            .filter(|it| it.generation == generation)
            .and_then(|it| Some((it.progress.clone()?, it.tenure)));
        progress.ok_or_else(|| {
            let message = match reader {
                Some(reader) if reader.generation != generation => format!(
                    "generation {generation} of cursor '{cursor}' has ended, and generation {} has taken over: stop reading, or subscribe again",
                    reader.generation
                ),
                _ => format!(
                    "generation {generation} of cursor '{cursor}' is not known in this run of the peer: subscribe again and acknowledge with the new one"
                ),
            };
            ApiError::new(ErrorKind::Fenced, message)
        })
    }

    /// Records what a consumer of a shared cursor has processed, and returns everything that the cursor has acknowledged.
    pub(super) fn acknowledge_each(
        &self,
        cursor: &str,
        generation: u64,
        runs: &[Run],
    ) -> Result<CursorState, ApiError> {
        Ok(lock(&self.progress_of(cursor, generation)?.0).acknowledge_each(runs).clone())
    }

    /// Ends the reader of a deleted cursor.
    pub(super) fn remove(&self, cursor: &str) {
        if let Some(reader) = self.lock().cursors.remove(cursor) {
            reader.fence.cancel();
        }
    }
}

/// Locks the progress of one subscription.
pub(super) fn lock(progress: &SharedProgress) -> MutexGuard<'_, Progress> {
    progress.lock().unwrap_or_else(PoisonError::into_inner)
}

pub(super) fn not_delivered(position: u64, last: u64) -> ApiError {
    let message = format!("position {position} is not delivered yet: the last one delivered is {last}");
    ApiError::invalid("position", message)
}

impl SubscriptionSlot<'_> {
    /// Makes this subscription the only reader of the cursor. Returns a token that is cancelled when another one takes over, and the
    /// generation.
    pub(super) fn take_cursor(
        &mut self,
        cursor: &str,
        client: ClientKind,
    ) -> Result<(CancellationToken, u64), ApiError> {
        let fence = CancellationToken::new();
        let mut inner = self.registry.lock();
        let present = inner.cursors.get(cursor).filter(|reader| reader.ended.is_none());
        if present.is_some_and(|reader| !client.may_take_over(reader.client)) {
            let message = format!(
                "a program reads cursor '{cursor}', and the browser does not say which site this page is from: use another cursor, or serve the page by HTTPS"
            );
            return Err(ApiError::new(ErrorKind::Forbidden, message));
        }
        inner.generation += 1;
        let generation = inner.generation;
        let reader =
            Reader { generation, fence: fence.clone(), ended: None, client, progress: None, tenure: None };
        if let Some(former) = inner.cursors.insert(cursor.to_owned(), reader) {
            former.fence.cancel();
        }
        if inner.cursors.len() > ENDED_MAX {
            inner.evict_oldest_ended();
        }
        self.cursor = Some((cursor.to_owned(), generation));
        Ok((fence, generation))
    }

    /// Enables acknowledgements, once the start position is known.
    pub(super) fn set_progress(&self, progress: &SharedProgress, tenure: Option<Tenure>) {
        if let Some(reader) = self.reader(&mut self.registry.lock()) {
            (reader.progress, reader.tenure) = (Some(Arc::clone(progress)), tenure);
        }
    }

    /// The entry of its cursor, unless another reader has taken over.
    fn reader<'a>(&self, inner: &'a mut Inner) -> Option<&'a mut Reader> {
        let (cursor, generation) = self.cursor.as_ref()?;
        inner.cursors.get_mut(cursor).filter(|reader| reader.generation == *generation)
    }
}

impl Drop for SubscriptionSlot<'_> {
    fn drop(&mut self) {
        let mut inner = self.registry.lock();
        if let Share::Stream(owner) = &self.share {
            inner.open.entry(owner.clone()).and_modify(|open| *open -= 1);
            inner.open.retain(|_, open| *open > 0);
        }
        if let Some(reader) = self.reader(&mut inner) {
            reader.ended = Some(Instant::now());
        }
    }
}

#[cfg(test)]
mod tests {
    use sorcha_peer_core::delivery::AckMode;

    use super::*;

    fn take_over(slot: &mut SubscriptionSlot<'_>, cursor: &str) -> (CancellationToken, u64) {
        slot.take_cursor(cursor, ClientKind::Program).expect("programs take over")
    }

    fn progress(position: u64) -> SharedProgress {
        let state = CursorState { position, ahead: Vec::new() };
        Arc::new(Mutex::new(Progress::new(state, AckMode::Cumulative)))
    }

    #[test]
    fn a_cursor_has_one_reader_and_a_dropped_slot_is_free_again() {
        let subscriptions = SubscriptionRegistry::new(1);
        let mut first = subscriptions.open(Share::Stream(ShareOwner::Administrator)).expect("free");
        let (token, _) = take_over(&mut first, "a");
        let mut second = subscriptions.open(Share::Stream(ShareOwner::Administrator)).expect("free");
        let (newer, generation) = take_over(&mut second, "a");
        assert!(token.is_cancelled() && !newer.is_cancelled());
        drop(first);
        assert_eq!(subscriptions.reader("a"), (true, generation), "the newer reader keeps its cursor");
        drop(second);
        assert_eq!(subscriptions.reader("a"), (false, generation));
        let slots: Vec<_> = (0..SUBSCRIPTIONS_MAX)
            .map(|_| subscriptions.open(Share::Stream(ShareOwner::Administrator)).expect("free"))
            .collect();
        assert_eq!(
            subscriptions.open(Share::Stream(ShareOwner::Administrator)).expect_err("full").kind,
            ErrorKind::Busy
        );
        drop(slots);
    }

    #[test]
    fn one_application_leaves_streams_for_the_others() {
        let subscriptions = SubscriptionRegistry::new(1);
        let open =
            |name: &str| subscriptions.open(Share::Stream(ShareOwner::PortApplication(name.to_owned())));
        let slots: Vec<_> = std::iter::from_fn(|| open("greedy").ok()).collect();
        assert_eq!(slots.len(), SUBSCRIPTIONS_PER_APPLICATION_MAX);
        assert!(open("modest").is_ok());
    }

    #[test]
    fn generations_grow_with_each_start_and_fit_a_json_number() {
        let of = |incarnation| {
            take_over(
                &mut SubscriptionRegistry::new(incarnation)
                    .open(Share::Stream(ShareOwner::Administrator))
                    .expect("free"),
                "a",
            )
            .1
        };
        let now = 1_800_000_000_000;
        assert!(of(now) < of(now + 1) && of(now + 1) < 1 << 53);
    }

    #[test]
    fn only_the_last_reader_acknowledges_also_after_its_end() {
        let subscriptions = SubscriptionRegistry::new(1);
        let mut first = subscriptions.open(Share::Stream(ShareOwner::Administrator)).expect("free");
        let (_, old) = take_over(&mut first, "a");
        let shared = progress(0);
        first.set_progress(&shared, None);
        lock(&shared).add_delivered(1).expect("few");
        drop(first);
        assert_eq!(subscriptions.acknowledge("a", old, 1).expect("the last reader").0.position, 1);
        assert_eq!(
            subscriptions.acknowledge("a", old, 2).expect_err("not delivered").kind,
            ErrorKind::InvalidInput
        );
        let mut second = subscriptions.open(Share::Stream(ShareOwner::Administrator)).expect("free");
        let (_, new) = take_over(&mut second, "a");
        assert!(new > old);
        second.set_progress(&progress(1), None);
        let fenced = subscriptions.acknowledge("a", old, 1).expect_err("taken over");
        assert!(fenced.kind == ErrorKind::Fenced && fenced.message.contains("has taken over"), "{fenced}");
        assert_eq!(subscriptions.acknowledge("a", new, 1).expect("it stands there").0.position, 1);
        assert_eq!(subscriptions.acknowledge("b", 1, 1).expect_err("unknown").kind, ErrorKind::Fenced);
    }

    #[test]
    fn the_oldest_ended_readers_are_evicted_at_the_limit() {
        let subscriptions = SubscriptionRegistry::new(1);
        for number in 0..2 * ENDED_MAX {
            take_over(
                &mut subscriptions.open(Share::Stream(ShareOwner::Administrator)).expect("free"),
                &format!("{number}"),
            );
        }
        assert!(subscriptions.lock().cursors.len() <= ENDED_MAX);
        let is_known = |number: usize| subscriptions.reader(&number.to_string()).1 > 0;
        assert!((ENDED_MAX + 100..2 * ENDED_MAX).all(is_known), "the latest readers can still acknowledge");
    }
}
