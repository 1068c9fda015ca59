//! Creates, claims, moves or deletes one cursor. Such a change is a *transition*, and other requests for the
//! cursor wait until it ends.
//!
//! A transition has up to three steps: it finds the start position, writes the change, and waits until
//! another keeper has stored it. After a takeover from a running keeper, a subscription also waits for that
//! keeper's last acknowledgements.
//!
//! The store merges a change into the replica if both have the same *identity*, which tells cursors of one
//! name apart. A change with a greater identity replaces the cursor, and one with a lesser is ignored.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use sorcha_peer_core::types::{Time, WallTime};

use crate::delivery::{CursorState, Run};
use crate::effects::{Context, ReadPurpose, WritePurpose};
use crate::error::CursorError;
use crate::event::{Notice, RequestId};
use crate::failover::{
    CursorChange, CursorIdentity, CursorReplica, FilterHistory, SILENCE_MAX, Selection, SharedFilter, TrackId,
};
use crate::filter::Filter;
use crate::former_start::{find_former_start, lacks_start, record_former_start};
use crate::hidden_registers::count_unknown_register;
use crate::keeper::Keeper;
use crate::limits::{CURSORS_PER_APPLICATION_MAX, fails_over, has_room, owner_of};
use crate::request::{ClientKind, ConsumerRequest, Request, Subscription};
use crate::start_times::{copy_start_times, record_start};
use crate::storage::{CursorWrite, LogRead, Start};

#[derive(Debug)]
pub(crate) enum Goal {
    Subscribe(Subscription, Subscriber),
    Move(Start),
    Delete,
}

/// The client for which a cursor is claimed.
#[derive(Debug, Clone)]
pub(crate) enum Subscriber {
    Stream(ClientKind),
    Consumer(Box<ConsumerRequest>),
}

/// The start of a cursor that has to be created.
#[derive(Debug, Clone, Copy)]
struct NewCursor {
    /// What the client has asked for.
    start: Start,
    /// The position that the store has found for `start`.
    position: u64,
}

#[derive(Debug)]
pub(crate) struct Transition {
    name: Arc<str>,
    /// The request that began the transition; `None` if its client has gone.
    pub(crate) id: Option<RequestId>,
    pub(crate) goal: Goal,
    /// The requests that wait for the end of the transition.
    pub(crate) queued: VecDeque<(RequestId, Request)>,
    /// Positions that the client has named as its start, and that this store never assigned.
    pub(crate) unassigned: Option<Run>,
    /// Whether the cursor existed at this peer when the transition began.
    pub(crate) has_existed: bool,
    /// How long a subscription waits for the previous keeper's last acknowledgements.
    pub(crate) report_wait: Duration,
    /// The end of that wait.
    reported_by: Time,
    began: WallTime,
    /// The writes that are still to be requested, each after the previous one has succeeded.
    writes: VecDeque<CursorWrite>,
    /// The identity and the claim that the cursor has afterwards.
    result: CursorReplica,
    /// Whether the transition waits until another keeper has stored the cursor. A keeper that did not know of
    /// this start would create the cursor again, with a later start.
    needs_confirmation: bool,
    /// The deadline for another keeper's confirmation. `None` until all writes have succeeded.
    confirm_until: Option<Time>,
}

impl Transition {
    /// Begins a transition by requesting its first read or write. Fails without any effect if the goal cannot
    /// be reached.
    pub(crate) fn begin(
        cx: &mut Context<'_>,
        keeper: &Keeper,
        name: &Arc<str>,
        id: RequestId,
        goal: Goal,
    ) -> Result<Self, CursorError> {
        let exists = cx.store.cursor_positions(name)?.is_some();
        // The start whose position has to be looked up first. An existing cursor needs one only if it is
        // moved, or if a release before 0.5.0 has created it without storing its start.
        let start = match &goal {
            Goal::Subscribe(Subscription { start: Start::Position(_), .. }, _)
            | Goal::Move(Start::Position(_))
                if fails_over(name) =>
            {
                return Err(CursorError::PositionAsStart);
            }
            Goal::Subscribe(subscription, _) if !exists => {
                check_room(cx, name)?;
                Some(subscription.start)
            }
            _ if !exists => return Err(CursorError::NotFound(Arc::clone(name))),
            Goal::Move(start) => Some(*start),
            Goal::Subscribe(..) => {
                let cursor = cx.store.replicated_cursor(name).filter(|cursor| lacks_start(name, cursor));
                cursor.and_then(|cursor| find_former_start(name, &cursor.replica))
            }
            Goal::Delete => None,
        };
        let report_wait = match &goal {
            Goal::Subscribe(subscription, _) => {
                // The service has already redirected the subscriber to a live keeper with the claim, if that
                // keeper can serve it (`check_route` in `service.rs`). So unless the subscriber has asked for
                // a takeover, a live keeper that has the claim now is no member of the subscriber's private
                // registers. It may still have acknowledgements to report.
                let replaces_outsider = !subscription.takes_over && keeper.is_served_elsewhere(cx, name);
                keeper.takeovers.find_wait(name, replaces_outsider)
            }
            Goal::Move(_) | Goal::Delete => Duration::ZERO,
        };
        let mut transition = Self {
            name: Arc::clone(name),
            id: Some(id),
            goal,
            queued: VecDeque::new(),
            unassigned: None,
            has_existed: exists,
            report_wait,
            reported_by: cx.now.time + report_wait,
            began: cx.now.wall,
            writes: VecDeque::new(),
            result: CursorReplica::default(),
            needs_confirmation: false,
            confirm_until: None,
        };
        match start {
            Some(start) => cx.read(name, LogRead::Start(start), ReadPurpose::Transition),
            None => transition.write(cx, keeper, None)?,
        }
        Ok(transition)
    }

    /// Plans the writes, and requests the first. `position` is where the cursor starts if it is created or
    /// moved, or if its start was not stored.
    pub(crate) fn write(
        &mut self,
        cx: &mut Context<'_>,
        keeper: &Keeper,
        position: Option<u64>,
    ) -> Result<(), CursorError> {
        let known = cx.store.replica(&self.name);
        match &self.goal {
            Goal::Subscribe(Subscription { filter, start, .. }, _) => {
                let filter = Arc::clone(filter);
                let start = *start;
                if self.has_existed {
                    self.plan_former_start(cx, position.unwrap_or(0));
                }
                let position = position.filter(|_| !self.has_existed);
                let new = position.map(|position| NewCursor { start, position });
                if fails_over(&self.name) {
                    self.plan_claim(cx, keeper, &filter, new)?;
                } else {
                    self.plan_local_open(cx, keeper, &filter, new);
                }
            }
            Goal::Move(start) => self.plan_move(cx, keeper, *start, position.unwrap_or(0)),
            Goal::Delete => {
                // The store replaces a cursor when the identity of its replica changes. A cursor without a
                // replica has no identity to compare, so it is deleted explicitly.
                if known.is_none() {
                    self.writes.push_back(CursorWrite::Delete);
                }
                // The deletion is stored, so that neither another keeper nor a backup revives the cursor.
                self.writes
                    .push_back(CursorReplica::empty(known.unwrap_or_default().identity.deleted()).into());
            }
        }
        self.write_next(cx);
        Ok(())
    }

    /// Plans the write that stores the start of an older cursor, if it lacks one (see `lacks_start`). The
    /// track `TrackId::START` holds what lies before the cursor's start, and counts for every filter.
    /// `TrackId::FIRST` is the track of the cursor's first filter.
    fn plan_former_start(&mut self, cx: &Context<'_>, position: u64) {
        let cursor = cx.store.replicated_cursor(&self.name);
        let Some(cursor) = cursor.filter(|cursor| lacks_start(&self.name, cursor)) else { return };
        // A wrong clock must not put the start beyond what the cursor has passed.
        let positions = CursorState::at(position.min(cursor.positions.first.position));
        let update = record_former_start(cx.store, &cursor.replica);
        self.writes.push_back(CursorChange { track: TrackId::START, positions, ..update.into() }.into());
    }

    /// Plans the write that claims a cursor which fails over. `new` is `None` if the cursor exists.
    fn plan_claim(
        &mut self,
        cx: &mut Context<'_>,
        keeper: &Keeper,
        filter: &Filter,
        mut new: Option<NewCursor>,
    ) -> Result<(), CursorError> {
        let replica = match (cx.store.replica(&self.name), new) {
            // Another keeper may have sent the cursor while its start was looked up.
            (Some(known), _) if !known.identity.is_deleted() => {
                new = None;
                known
            }
            (known, Some(NewCursor { start, .. })) => {
                self.needs_confirmation = start != Start::Earliest;
                let identity = CursorIdentity::created(
                    known.map(|replica| replica.identity),
                    self.started_unix_ms(start),
                );
                Arc::new(CursorReplica::empty(identity))
            }
            (_, None) => return Err(CursorError::ClaimEnded(Arc::clone(&self.name))),
        };
        if replica.claim.is_some_and(|claim| claim.server != keeper.me) {
            cx.notify(Notice::TookOver(Arc::clone(&self.name)));
        }
        let shared = share_filter(&filter.selection, filter.encoded.clone());
        self.result = keeper.takeovers.claim_for_subscriber(keeper.me, &self.name, &replica, shared);
        let history = self.adopt_filter(cx, keeper, &replica, &filter.selection);
        let mut change = self.change_track(cx, history, &filter.selection);
        if change.track != TrackId::FIRST {
            // Start times are stored as sequence numbers of a reserved stream, so that they are sent and
            // merged like progress (`start_times.rs`). A keeper learns from these numbers that the track
            // exists, even if the filter is too long to be sent.
            change.update.add_numbers(change.track, &copy_start_times(&replica));
        }
        if let Some(NewCursor { start, position }) = new {
            change.start = position;
            record_start(cx.store, cx.now.wall, keeper.is_caught_up(), start, &mut change.update);
        }
        self.writes.push_back(change.into());
        Ok(())
    }

    /// Plans the writes that open a cursor which only this peer stores. `new` is `None` if the cursor exists.
    fn plan_local_open(
        &mut self,
        cx: &Context<'_>,
        keeper: &Keeper,
        filter: &Filter,
        new: Option<NewCursor>,
    ) {
        let position = new.map_or(0, |new| new.position);
        let mut replica = cx.store.replica(&self.name).unwrap_or_default();
        if let Some(new) = new.filter(|_| replica.identity.is_deleted()) {
            let identity = CursorIdentity::created(Some(replica.identity), self.started_unix_ms(new.start));
            replica = Arc::new(CursorReplica::empty(identity));
        }
        self.result = CursorReplica::empty(replica.identity);
        let history = self.adopt_filter(cx, keeper, &replica, &filter.selection);
        if history != replica.history {
            let change = self.change_track(cx, history, &filter.selection);
            self.writes.push_back(CursorChange { start: position, ..change }.into());
        }
        self.writes.push_back(CursorWrite::Open { position, filter: filter.encoded.clone() });
    }

    /// The change that stores the history. Its current track takes over the positions of each track whose
    /// filter covers `selection`.
    fn change_track(&self, cx: &Context<'_>, history: FilterHistory, selection: &Selection) -> CursorChange {
        let mut positions = CursorState::default();
        if let Ok(Some(stored)) = cx.store.cursor_positions(&self.name) {
            let earlier = history.earlier_tracks(&stored);
            for covering in earlier.iter().filter(|earlier| earlier.selection.covers(selection)) {
                positions.merge(&covering.state);
            }
        }
        let track = history.current_track();
        CursorChange { track, positions, ..CursorReplica { history, ..self.result.clone() }.into() }
    }

    /// Returns the cursor's filter history with `selection` as the current filter. An empty history first
    /// gets the filter that the store has for the cursor.
    fn adopt_filter(
        &self,
        cx: &Context<'_>,
        keeper: &Keeper,
        replica: &CursorReplica,
        selection: &Selection,
    ) -> FilterHistory {
        let mut history = count_unknown_register(replica, selection);
        // A number that differs between peers, and between the starts of one peer.
        let author = keeper.me.prefix() ^ keeper.incarnation.rotate_left(32);
        if history.uses.is_empty() {
            if replica.further.keys().any(|track| *track != TrackId::START) {
                // The filter has changed, but no keeper could send the filters. So the first track is of
                // an unknown filter. It gets `Selection::default()`, which selects no transaction.
                history.adopt(&Selection::default(), author, cx.now.wall);
            } else if let Some((stored, _)) = cx.store.cursor_filter(&self.name) {
                history.adopt(&stored, author, cx.now.wall);
            }
        }
        history.adopt(selection, author, cx.now.wall);
        history.identify_private_registers(|register| cx.store.private_id(register));
        history
    }

    /// Plans the writes that move a cursor to the position `start`. Progress can only grow, so a new cursor
    /// replaces the old one, and inherits its filter and its parked transactions.
    fn plan_move(&mut self, cx: &Context<'_>, keeper: &Keeper, to: Start, start: u64) {
        let old = cx.store.replica(&self.name).unwrap_or_default();
        let filter = cx.store.cursor_filter(&self.name);
        self.result = CursorReplica::empty(CursorIdentity::created(
            Some(old.identity.deleted()),
            self.started_unix_ms(to),
        ));
        let history = filter
            .as_ref()
            .map_or_default(|(selection, _)| self.adopt_filter(cx, keeper, &self.result, selection));
        if fails_over(&self.name) {
            let filter = filter.map(|(selection, encoded)| share_filter(&selection, encoded));
            self.result = self.result.claimed_by(keeper.me, filter);
            self.needs_confirmation = true;
            let mut update = CursorReplica { history, parked: old.parked.clone(), ..self.result.clone() };
            record_start(cx.store, cx.now.wall, keeper.is_caught_up(), to, &mut update);
            self.writes.push_back(CursorChange { start, ..update.into() }.into());
        } else {
            // Without a replica, the store would see no change of identity and keep the old positions. So
            // this write first makes sure that the old cursor has a replica.
            self.writes.push_back(CursorReplica::empty(old.identity).into());
            let update = CursorReplica { history, parked: old.parked.clone(), ..self.result.clone() };
            self.writes.push_back(CursorChange { start, ..update.into() }.into());
            // The cursor exists by then, so `Open` only stores its filter, and ignores the position.
            self.writes.extend(filter.map(|(_, filter)| CursorWrite::Open { position: 0, filter }));
        }
    }

    /// The time from which the cursor wants transactions, for [`CursorIdentity::started_unix_ms`]. 0 means
    /// from the earliest.
    fn started_unix_ms(&self, start: Start) -> u64 {
        match start {
            Start::Earliest => 0,
            Start::Time(time) | Start::ReceivedFrom(time) => time.min(self.began).as_unix_ms(),
            Start::Latest | Start::Position(_) => self.began.as_unix_ms(),
        }
    }

    /// Requests the next write, or begins the wait for a confirmation if none is left.
    pub(crate) fn write_next(&mut self, cx: &mut Context<'_>) {
        if let Some(write) = self.writes.pop_front() {
            cx.write(&self.name, write, WritePurpose::Transition);
        } else {
            self.confirm_until = Some(cx.now.time + SILENCE_MAX);
        }
    }

    /// Whether all writes have succeeded, the previous keeper has had time to report, and a confirmation is
    /// not needed, has arrived or has timed out.
    pub(crate) fn is_complete(&self, keeper: &Keeper, now: Time) -> bool {
        // Only a keeper has the ticks that end this wait.
        if now < self.reported_by && keeper.exchange.is_some() {
            return false;
        }
        let is_confirmed = || {
            keeper
                .exchange
                .as_ref()
                .is_none_or(|exchange| exchange.is_known_elsewhere(&self.name, self.result.identity, now))
        };
        self.confirm_until.is_some_and(|until| !self.needs_confirmation || until <= now || is_confirmed())
    }

    /// Whether the stored cursor is still the one that this transition has written. `false`: another keeper
    /// has claimed or replaced it meanwhile.
    pub(crate) fn has_prevailed(&self, stored: &CursorReplica) -> bool {
        (stored.identity, stored.claim) == (self.result.identity, self.result.claim)
    }
}

fn share_filter(selection: &Selection, encoded: Bytes) -> SharedFilter {
    SharedFilter { encoded, private: selection.labels.values().flatten().copied().collect() }
}

/// Fails if the owner of a new cursor has used up its share of the store's cursors. An owner on the local API
/// gets at most half of them, so that the rest remains for other owners.
fn check_room(cx: &Context<'_>, name: &Arc<str>) -> Result<(), CursorError> {
    let mut names = cx.store.cursor_names()?;
    names.extend(cx.effects.cursors_in_transition().map(str::to_owned));
    names.sort_unstable();
    names.dedup();
    let own = names.iter().filter(|other| owner_of(other) == owner_of(name)).count();
    let cursor = Arc::clone(name);
    if fails_over(name) && own >= CURSORS_PER_APPLICATION_MAX {
        Err(CursorError::TooManyApplicationCursors { cursor, limit: CURSORS_PER_APPLICATION_MAX })
    } else if !fails_over(name) && !has_room(own, names.len(), cx.store.cursors_max() / 2) {
        Err(CursorError::TooManyCursors { cursor, limit: own })
    } else {
        Ok(())
    }
}
