//! Holds the subscriptions of all cursors, each with its `Session`. A cursor has one subscription at a time:
//! either a stream, or a group of consumers.
//!
//! A new subscription gets a higher number, its *generation*, and ends the previous one. The deliveries of a
//! stream can still be acknowledged after it has ended, until another subscription replaces it. A
//! subscription also ends when another keeper claims the cursor.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use sorcha_peer_core::types::Time;

use crate::effects::Context;
use crate::error::CursorError;
use crate::event::{Output, RequestId};
use crate::group::ConsumerGroup;
use crate::hand_over::HandOver;
use crate::keeper::Keeper;
use crate::limits::{SUBSCRIPTIONS_MAX, SUBSCRIPTIONS_PER_APPLICATION_MAX, fails_over, has_room, owner_of};
use crate::request::ClientKind;
use crate::session::Session;
use crate::storage::StoreView;

/// How many ended sessions are remembered for late acknowledgements: twice as many as can be open. All
/// callers together can have `2 * SUBSCRIPTIONS_MAX` streams, and as many groups.
const ENDED_MAX: usize = 8 * SUBSCRIPTIONS_MAX;
/// Generations reserved for each incarnation, because the next incarnation may be only 1 higher.
const GENERATIONS_PER_INCARNATION: u64 = 1 << 10;
/// How often groups are checked for expired leases and idleness while no consumer waits.
const SWEEP_INTERVAL: Duration = Duration::from_secs(15);

#[derive(Debug)]
pub(crate) struct OpenStream {
    pub(crate) session: Session,
    /// The request that has opened it.
    pub(crate) id: RequestId,
    pub(crate) client: ClientKind,
}

/// The session of a subscription that has ended. It still accepts late acknowledgements.
#[derive(Debug)]
struct EndedSession {
    session: Session,
    ended_at: Time,
}

/// The sessions, by the name of their cursor. Each cursor is in at most one of the maps.
#[derive(Debug)]
pub(crate) struct Sessions {
    pub(crate) groups: BTreeMap<Arc<str>, ConsumerGroup>,
    pub(crate) streams: BTreeMap<Arc<str>, OpenStream>,
    ended: BTreeMap<Arc<str>, EndedSession>,
    last_generation: u64,
    /// When all groups are next checked for expired leases and idleness.
    next_sweep: Time,
}

impl Sessions {
    /// Generations grow with the incarnation, which is a time in Unix ms. They stay below 2^53 until the year
    /// 2248, as numbers in JSON must for most parsers (RFC 8259 § 6).
    pub(crate) fn new(incarnation: u64) -> Self {
        Self {
            groups: BTreeMap::new(),
            streams: BTreeMap::new(),
            ended: BTreeMap::new(),
            last_generation: incarnation.saturating_mul(GENERATIONS_PER_INCARNATION),
            next_sweep: Time::ZERO + SWEEP_INTERVAL,
        }
    }

    pub(crate) fn next_generation(&mut self) -> u64 {
        self.last_generation += 1;
        self.last_generation
    }

    /// The current or last session of a cursor.
    pub(crate) fn get(&self, name: &str) -> Option<&Session> {
        let of_stream = self.streams.get(name).map(|stream| &stream.session);
        let open = of_stream.or_else(|| self.groups.get(name).map(|group| &group.pending.session));
        open.or_else(|| self.ended.get(name).map(|ended| &ended.session))
    }

    pub(crate) fn get_mut(&mut self, name: &str) -> Option<&mut Session> {
        let of_stream = self.streams.get_mut(name).map(|stream| &mut stream.session);
        let open = of_stream.or_else(|| self.groups.get_mut(name).map(|group| &mut group.pending.session));
        open.or_else(|| self.ended.get_mut(name).map(|ended| &mut ended.session))
    }

    /// The current or last session of a cursor, which must be of this generation.
    pub(crate) fn find(&mut self, name: &Arc<str>, generation: u64) -> Result<&mut Session, CursorError> {
        match self.get_mut(name) {
            Some(session) if session.generation == generation => Ok(session),
            Some(session) => Err(CursorError::GenerationEnded {
                cursor: Arc::clone(name),
                ended: generation,
                current: session.generation,
            }),
            None => Err(CursorError::GenerationUnknown { cursor: Arc::clone(name), generation }),
        }
    }

    /// Ends the subscription of a cursor. Its clients get the error, if there is one.
    pub(crate) fn end(&mut self, cx: &mut Context<'_>, name: &Arc<str>, error: Option<CursorError>) {
        let session = if let Some(mut group) = self.groups.remove(name) {
            group.refuse_waiters(cx, &error.unwrap_or_else(|| CursorError::ClaimEnded(Arc::clone(name))));
            group.pending.session
        } else if let Some(stream) = self.streams.remove(name) {
            cx.effects.outputs.extend(error.map(|error| Output::EndStream(stream.id, error)));
            stream.session
        } else {
            return;
        };
        self.ended.insert(Arc::clone(name), EndedSession { session, ended_at: cx.now.time });
        if self.ended.len() > ENDED_MAX
            && let Some((oldest, _)) =
                self.ended.iter().min_by_key(|(_, ended)| (ended.ended_at, ended.session.generation))
        {
            self.ended.remove(&Arc::clone(oldest));
        }
    }

    /// Ends the subscription like [`Self::end`], and forgets its session, so that no more acknowledgements
    /// are accepted.
    pub(crate) fn remove(&mut self, cx: &mut Context<'_>, name: &Arc<str>, error: CursorError) {
        self.end(cx, name, Some(error));
        self.ended.remove(name);
    }

    /// Redirects the clients of cursors that this peer no longer serves. Streams end. A group only refuses
    /// its waiting consumers, so that leased batches can still be acknowledged.
    pub(crate) fn end_lost_claims(&mut self, cx: &mut Context<'_>, keeper: &mut Keeper) {
        let store = cx.store;
        let may_continue = keeper.keeps_subscriptions();
        let has_lost = |session: &Session| !may_continue || !session.is_current(store);
        for (name, group) in
            self.groups.iter_mut().filter(|(name, group)| fails_over(name) && group.has_waiters())
        {
            if keeper.hand_over != HandOver::NotBegun || has_lost(&group.pending.session) {
                let error = keeper.explain_lost_claim(cx, name);
                group.refuse_waiters(cx, &error);
            }
        }
        let lost = self.streams.iter().filter(|(name, stream)| fails_over(name) && has_lost(&stream.session));
        for name in lost.map(|(name, _)| Arc::clone(name)).collect::<Vec<_>>() {
            let error = keeper.explain_lost_claim(cx, &name);
            self.end(cx, &name, Some(error));
        }
    }

    /// Makes room for a group of consumers on this cursor, by ending idle groups until the cursor's owner is
    /// within its limits. The owner's own groups end first, in the order in which they would time out. Fails
    /// if no idle group can make room.
    pub(crate) fn make_room(&mut self, cx: &mut Context<'_>, name: &str) -> Result<(), CursorError> {
        let own_max = if fails_over(name) { SUBSCRIPTIONS_PER_APPLICATION_MAX } else { SUBSCRIPTIONS_MAX };
        let is_own = |other: &str| owner_of(other) == owner_of(name);
        loop {
            let others = || self.groups.iter().filter(|(other, _)| other.as_ref() != name);
            let own_count = others().filter(|(other, _)| is_own(other)).count();
            if own_count < own_max && has_room(own_count, others().count(), SUBSCRIPTIONS_MAX) {
                return Ok(());
            }
            // At its own limit, the owner gains nothing by ending the group of another owner.
            let candidates = others().filter(|(other, _)| own_count < own_max || is_own(other));
            let idle_groups = candidates.filter_map(|(other, group)| Some((other, group.idle_until()?)));
            let first_to_end = idle_groups.min_by_key(|(other, idle_until)| (!is_own(other), *idle_until));
            let (idle, _) = first_to_end.ok_or(CursorError::TooManyInUse(own_count))?;
            self.end(cx, &Arc::clone(idle), None);
        }
    }

    /// Advances the groups whose deadline has come. Once every `SWEEP_INTERVAL`, it also expires leases and
    /// ends idle groups.
    pub(crate) fn handle_timeout(&mut self, cx: &mut Context<'_>, keeper: &Keeper) {
        let now = cx.now.time;
        for group in self.groups.values_mut().filter(|group| group.deadline().is_some_and(|due| due <= now)) {
            group.advance(cx);
        }
        if now < self.next_sweep {
            return;
        }
        self.next_sweep = now + SWEEP_INTERVAL;
        let mut idle = Vec::new();
        for (name, group) in &mut self.groups {
            if keeper.hand_over.accepts_progress() || !fails_over(name) {
                group.expire(cx);
            }
            idle.extend(group.idle_until().filter(|until| *until <= now).map(|_| Arc::clone(name)));
        }
        for name in idle {
            self.end(cx, &name, None);
        }
    }

    /// When `handle_timeout` is due; `None` if there are no groups.
    pub(crate) fn deadline(&self) -> Option<Time> {
        self.groups
            .values()
            .map(|group| group.deadline().unwrap_or(self.next_sweep).min(self.next_sweep))
            .min()
    }

    /// Whether a consumer works on a batch of a cursor that fails over.
    pub(crate) fn has_failover_leases(&self) -> bool {
        self.groups.iter().any(|(name, group)| fails_over(name) && group.pending.has_leases())
    }

    /// Whether the cursor's last claim is that of a session at this peer, even of one that has ended.
    pub(crate) fn has_claim(&self, name: &str, store: &dyn StoreView) -> bool {
        self.get(name).is_some_and(|session| session.is_current(store))
    }

    /// Hashes of the workers for which the next server of their cursor must wait. `accepts_workers`: this
    /// peer still gives out batches.
    pub(crate) fn list_workers(&self, cx: &Context<'_>, accepts_workers: bool) -> Vec<u64> {
        let groups = self.groups.iter().filter(|(name, _)| fails_over(name)).map(|(_, group)| group);
        groups.flat_map(|group| group.list_workers(cx, accepts_workers)).collect()
    }

    /// The cursors that fail over and have active consumers.
    pub(crate) fn in_use(&self, now: Time) -> impl Iterator<Item = &str> {
        let active = self
            .groups
            .iter()
            .filter(move |(name, group)| fails_over(name) && group.has_active_consumer(now));
        active.map(|(name, _)| &**name)
    }
}
