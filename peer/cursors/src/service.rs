//! The interface of the cursor service, and the dispatch of each input to the part that handles it.
//!
//! A request that subscribes to, moves or deletes a cursor begins a `Transition`, and other requests for that
//! cursor wait until the transition ends. A subscription then has a `Session`, which tracks the
//! acknowledgements.

use std::collections::BTreeMap;
use std::sync::Arc;

use sorcha_peer_core::event::StoreFault;
use sorcha_peer_core::types::{Now, PeerId, Time, TxId};

use crate::awaited_workers::{ListSource, WorkerLists};
use crate::delivery::AckMode;
use crate::diagnosis::GroupStatus;
use crate::effects::{Context, Effects, PendingWrite, ReadPurpose, WritePurpose};
use crate::error::CursorError;
use crate::event::{Input, OperationId, Output, RequestId};
use crate::failover::CursorExchange;
use crate::filter::Filter;
use crate::group::ConsumerGroup;
use crate::inbox::{Inbox, write_new_replica};
use crate::keeper::Keeper;
use crate::limits::{fails_over, owner_of};
use crate::new_disks::NewDisks;
use crate::parking::set_parked;
use crate::replication::Replication;
use crate::request::{ClientKind, ConsumerRequest, Reply, Request, Subscription};
use crate::resumption::{Resumption, name_subscription};
use crate::session::Session;
use crate::sessions::{OpenStream, Sessions};
use crate::storage::{LogData, StoreView, is_deleted};
use crate::transition::{Goal, Subscriber, Transition};
use crate::unserved::UnservedCursors;

/// What only the peer that serves a cursor knows about it.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct CursorStatus {
    pub is_subscribed: bool,
    pub has_stream: bool,
    /// A consumer waits for a batch, or was heard lately.
    pub has_active_consumer: bool,
    /// The number of the current or last subscription; 0 if there was none.
    pub generation: u64,
    pub consumers: GroupStatus,
}

/// All cursors of one peer.
#[derive(Debug)]
pub struct CursorService {
    effects: Effects,
    parts: Parts,
}

/// The state of the service. It is separate from `Effects`, so that its methods can take a `Context` that
/// borrows the effects.
#[derive(Debug)]
struct Parts {
    keeper: Keeper,
    sessions: Sessions,
    /// The transitions in progress, by the name of the cursor.
    transitions: BTreeMap<Arc<str>, Transition>,
    replication: Replication,
    inbox: Inbox,
    unserved: UnservedCursors,
    new_disks: NewDisks,
    worker_lists: WorkerLists,
}

impl CursorService {
    /// Creates the service for this incarnation of the peer `me`.
    pub fn new(me: PeerId, incarnation: u64) -> Self {
        let parts = Parts {
            keeper: Keeper::new(me, incarnation),
            sessions: Sessions::new(incarnation),
            transitions: BTreeMap::new(),
            replication: Replication::default(),
            inbox: Inbox::default(),
            unserved: UnservedCursors::default(),
            new_disks: NewDisks::default(),
            worker_lists: WorkerLists::default(),
        };
        Self { effects: Effects::default(), parts }
    }

    /// Takes an input. Call [`Self::poll_output`] afterwards until it returns nothing.
    pub fn handle(&mut self, now: Now, input: Input, store: &dyn StoreView) {
        let has_started = self.has_started();
        let parts = &mut self.parts;
        let cx = &mut Context { now, store, effects: &mut self.effects };
        parts.worker_lists.note_running(has_started, now.time);
        parts.replication.own_disk.update(cx, &parts.keeper);
        parts.dispatch(cx, input);
        // Any input may make a message to the other keepers due, or complete a transition.
        parts.replication.advance(cx, &mut parts.keeper, &mut parts.sessions);
        parts.complete_transitions(cx);
    }

    /// The next thing for the caller to do.
    pub fn poll_output(&mut self) -> Option<Output> {
        self.effects.outputs.pop_front()
    }

    /// When [`Input::Timeout`] is due.
    pub fn poll_deadline(&self) -> Option<Time> {
        let Parts { keeper, sessions, replication, .. } = &self.parts;
        sessions.deadline().into_iter().chain(replication.deadline(keeper)).min()
    }

    /// Whether [`Input::LogGrew`] can have an effect.
    pub fn has_consumers(&self) -> bool {
        !self.parts.sessions.groups.is_empty()
    }

    /// Whether this peer has lost contact with all other serving peers. It keeps serving, but clients should
    /// prefer another peer.
    pub fn is_alone(&self, now: Time) -> bool {
        self.parts.keeper.is_alone(now)
    }

    /// Whether this peer has heard the other keepers and has caught up, or needs neither.
    pub fn has_started(&self) -> bool {
        self.parts.keeper.exchange.as_ref().is_none_or(CursorExchange::is_settled)
    }

    /// The keepers with which this peer exchanges cursors.
    pub fn other_keepers(&self) -> Vec<PeerId> {
        self.parts.keeper.remotes()
    }

    /// Fails at a serving peer that keeps no cursors, and names one that does.
    pub fn check_keeps(&mut self) -> Result<(), CursorError> {
        self.parts.keeper.check_keeps()
    }

    /// The subscription of a cursor at this peer.
    pub fn status(&self, name: &str, now: Time, store: &dyn StoreView) -> CursorStatus {
        let sessions = &self.parts.sessions;
        let group = sessions.groups.get(name).filter(|group| group.session().is_current(store));
        CursorStatus {
            is_subscribed: group.is_some() || sessions.streams.contains_key(name),
            has_stream: sessions.streams.contains_key(name),
            has_active_consumer: group
                .is_some_and(|group| group.has_waiters() || group.has_active_consumer(now)),
            generation: sessions.get(name).map_or(0, |session| session.generation),
            consumers: group.map_or_default(|group| group.status(now)),
        }
    }

    /// The names of the cursors that have consumers at this peer.
    pub fn consumed_cursors(&self) -> impl Iterator<Item = &str> {
        self.parts.sessions.groups.keys().map(|name| &**name)
    }

    /// The filter of a cursor's consumers.
    pub fn consumer_filter(&self, name: &str) -> Option<Arc<Filter>> {
        self.parts.sessions.groups.get(name).map(|group| Arc::clone(&group.session().filter))
    }

    /// The transactions of a cursor that have failed and are being retried.
    pub fn failing_transactions(&self, name: &str) -> Vec<TxId> {
        let group = self.parts.sessions.groups.get(name);
        group.into_iter().flat_map(|group| group.pending.failing_ids()).collect()
    }
}

impl Parts {
    fn dispatch(&mut self, cx: &mut Context<'_>, input: Input) {
        match input {
            Input::Request { id, cursor, request } => self.accept(cx, &cursor, id, request),
            Input::Cancel { id, cursor } => self.cancel(cx, &cursor, id),
            Input::Streamed { cursor, generation, mark } => {
                // The mark is ignored if another subscription has replaced the stream.
                let Ok(session) = self.sessions.find(&cursor, generation) else { return };
                match session.record(mark) {
                    Ok(()) => session.save_closed_holes(cx),
                    Err(error) => self.sessions.end(cx, &cursor, Some(error)),
                }
            }
            Input::Read(operation, result) => self.finish_read(cx, operation, result),
            Input::Written(operation, result) => self.finish_write(cx, operation, result),
            Input::LogGrew => {
                self.sessions
                    .groups
                    .values_mut()
                    .filter(|group| group.has_waiters())
                    .for_each(|group| group.advance(cx));
            }
            Input::Timeout => self.sessions.handle_timeout(cx, &self.keeper),
            Input::Keepers(keepers) => {
                self.keeper.set_keepers(keepers, cx.now.time);
                self.replication.announce();
            }
            Input::Health(health) => {
                if self.keeper.update_health(health) {
                    self.replication.announce();
                }
            }
            Input::Message(from, mut message) => {
                if self.keeper.remotes().contains(&from) {
                    // After a takeover, this peer will wait for the workers that the sender lists.
                    let source = ListSource::Keeper { id: from, incarnation: message.incarnation };
                    self.worker_lists.insert(source, std::mem::take(&mut message.workers), cx.now.time);
                    self.new_disks.receive(cx, &mut self.keeper, from, &message);
                }
                self.inbox.receive(cx, &mut self.keeper, from, message);
                self.replication.announce();
            }
            Input::Disclosable(registers) => {
                self.replication.send_messages(cx, &mut self.keeper, &self.sessions, registers);
            }
            Input::Unserved(cursors) => self.unserved.update(cx, &mut self.keeper, cursors),
            Input::HandOver => {
                self.replication.begin_hand_over(cx, &mut self.keeper);
                self.sessions.end_lost_claims(cx, &mut self.keeper);
            }
            Input::Resume => self.replication.resume(cx.now.time, &mut self.keeper),
        }
    }

    /// Serves a request, or queues it while its cursor is in a transition.
    fn accept(&mut self, cx: &mut Context<'_>, name: &Arc<str>, id: RequestId, request: Request) {
        if let Some(transition) = self.transitions.get_mut(name) {
            transition.queued.push_back((id, request));
        } else if let Err(error) = self.serve(cx, name, id, request) {
            cx.reply(id, Err(error));
        }
    }

    /// Unless this fails, the request gets its reply now or later.
    fn serve(
        &mut self,
        cx: &mut Context<'_>,
        name: &Arc<str>,
        id: RequestId,
        request: Request,
    ) -> Result<(), CursorError> {
        self.check_route(cx, name, &request)?;
        let group = self.sessions.groups.get_mut(name);
        match request {
            Request::OpenStream(subscription, client) => {
                // The kind of client that reads the cursor now. Consumers count as programs.
                let reader = match group {
                    Some(_) => Some(ClientKind::Program),
                    None => self.sessions.streams.get(name).map(|stream| stream.client),
                };
                if reader.is_some_and(|reader| !client.may_take_over(reader)) {
                    return Err(CursorError::ReadByProgram(Arc::clone(name)));
                }
                self.begin_transition(
                    cx,
                    name,
                    id,
                    Goal::Subscribe(subscription, Subscriber::Stream(client)),
                )?;
            }
            Request::Acknowledge { generation, positions } => {
                let session = self.sessions.find(name, generation);
                // If another keeper serves the cursor by now, the client gets a redirect instead.
                let session =
                    session.map_err(|error| self.keeper.check_serves(cx, name).err().unwrap_or(error))?;
                positions.into_iter().try_for_each(|position| session.acknowledge_through(position))?;
                session.save(cx, Some((id, Reply::Done)));
            }
            Request::Take(subscription, take) => {
                self.join_consumers(cx, name, id, subscription, ConsumerRequest::Take(take))?;
            }
            // Unlike a request for a batch, this one must not bring a deleted cursor back.
            Request::ResumeLeases(_, _, held) if is_deleted(cx.store, name)? => {
                cx.reply(id, Ok(Reply::Resumed { lost: held.iter().map(|batch| batch.id).collect() }));
            }
            Request::ResumeLeases(subscription, take, held) => {
                self.join_consumers(cx, name, id, subscription, ConsumerRequest::ResumeLeases(take, held))?;
            }
            Request::Settle { batch, results, reason, then } => match group {
                Some(group) => group.settle(cx, id, batch, &results, &reason, then),
                None => cx.reply(id, Ok(Reply::Settled(false))),
            },
            Request::Release => {
                if let Some(group) = group {
                    group.release(cx);
                }
                cx.reply(id, Ok(Reply::Done));
            }
            Request::SetAside(action, ids) => match group {
                Some(group) => group.set_aside(cx, id, action, &ids),
                None => cx.reply(id, Ok(Reply::SetAside { count: 0, remaining: 0 })),
            },
            Request::SetParked(entries) => set_parked(cx, name, id, entries)?,
            Request::Move(to) => self.begin_transition(cx, name, id, Goal::Move(to))?,
            Request::Delete => self.begin_transition(cx, name, id, Goal::Delete)?,
        }
        Ok(())
    }

    /// Fails if the request belongs to another keeper.
    fn check_route(&mut self, cx: &Context<'_>, name: &str, request: &Request) -> Result<(), CursorError> {
        match request {
            _ if !fails_over(name) => Ok(()),
            Request::OpenStream(subscription, _)
            | Request::Take(subscription, _)
            | Request::ResumeLeases(subscription, ..) => {
                self.keeper.check_serves_subscriber(cx, name, &subscription.members, subscription.takes_over)
            }
            Request::Release | Request::SetAside(..) | Request::Move(_) => self.keeper.check_serves(cx, name),
            // Any keeper can answer that the cursor does not exist.
            Request::Delete if cx.store.replicated_cursor(name).is_none() => self.keeper.check_keeps(),
            Request::Acknowledge { .. }
            | Request::Settle { .. }
            | Request::SetParked(_)
            | Request::Delete => self.keeper.check_accepts_progress(cx, name),
        }
    }

    /// Adds a consumer to the cursor's group. A new group begins if there is none, if the group has lost the
    /// cursor, or if the filter differs. A different filter is refused while the group has consumers, unless
    /// only their rights have changed.
    fn join_consumers(
        &mut self,
        cx: &mut Context<'_>,
        name: &Arc<str>,
        id: RequestId,
        subscription: Subscription,
        request: ConsumerRequest,
    ) -> Result<(), CursorError> {
        if let Some(group) =
            self.sessions.groups.get_mut(name).filter(|group| group.session().is_current(cx.store))
        {
            if group.session().filter.is_equivalent(&subscription.filter) {
                group.serve(cx, id, request, subscription.wants_erasures);
                return Ok(());
            }
            let has_consumers = group.has_waiters() || group.has_active_consumer(cx.now.time);
            if has_consumers && !group.session().filter.differs_only_by_rights(&subscription.filter) {
                let (ConsumerRequest::Take(take) | ConsumerRequest::ResumeLeases(take, _)) = &request;
                group.refusals.note(take.worker.as_ref(), subscription.filter, cx.now.time);
                return Err(CursorError::OtherFilter(name[owner_of(name).len()..].into()));
            }
        }
        if let Some(group) = self.sessions.groups.get(name) {
            // The new group must wait until the old group's workers have said what they are running.
            let source = ListSource::Subscription { generation: group.session().generation };
            self.worker_lists.insert(source, group.list_workers(cx, false), cx.now.time);
        }
        self.sessions.make_room(cx, name)?;
        let subscriber = Subscriber::Consumer(Box::new(request));
        self.begin_transition(cx, name, id, Goal::Subscribe(subscription, subscriber))
    }

    /// Forgets a request whose client has gone. A transition that the request has begun continues, but sends
    /// no reply.
    fn cancel(&mut self, cx: &mut Context<'_>, name: &Arc<str>, id: RequestId) {
        if let Some(transition) = self.transitions.get_mut(name) {
            transition.id.take_if(|own| *own == id);
            transition.queued.retain(|(queued, _)| *queued != id);
        } else if let Some(group) = self.sessions.groups.get_mut(name) {
            group.cancel(cx, id);
        } else if self.sessions.streams.get(name).is_some_and(|stream| stream.id == id) {
            self.sessions.end(cx, name, None);
        }
    }

    /// Begins a transition, and ends the cursor's current subscription with an error that says why.
    fn begin_transition(
        &mut self,
        cx: &mut Context<'_>,
        name: &Arc<str>,
        id: RequestId,
        goal: Goal,
    ) -> Result<(), CursorError> {
        let error = match goal {
            Goal::Move(_) => CursorError::Moved,
            Goal::Subscribe(_, Subscriber::Consumer(_)) if self.sessions.groups.contains_key(name) => {
                CursorError::ClaimEnded
            }
            Goal::Subscribe(..) | Goal::Delete => CursorError::TakenOver,
        };
        self.transitions.insert(Arc::clone(name), Transition::begin(cx, &self.keeper, name, id, goal)?);
        self.sessions.remove(cx, name, error(Arc::clone(name)));
        Ok(())
    }

    fn complete_transitions(&mut self, cx: &mut Context<'_>) {
        while let Some((name, _)) =
            self.transitions.iter().find(|(_, transition)| transition.is_complete(&self.keeper, cx.now.time))
        {
            self.end_transition(cx, &Arc::clone(name), Ok(()));
        }
    }

    /// Answers the request that began the transition, and then serves the requests that were queued behind
    /// it.
    fn end_transition(&mut self, cx: &mut Context<'_>, name: &Arc<str>, result: Result<(), CursorError>) {
        let transition = self.transitions.remove(name).expect("a transition ends once");
        if result.is_ok() && !transition.report_wait.is_zero() {
            self.keeper.takeovers.finish(name);
        }
        if let Some(id) = transition.id
            && let Err(error) = result.and_then(|()| self.reach_goal(cx, name, id, &transition))
        {
            cx.reply(id, Err(error));
        }
        for (id, request) in transition.queued {
            self.accept(cx, name, id, request);
        }
    }

    /// Replies to the request of a transition that has succeeded. For a subscription, it first checks that
    /// this peer still has the cursor, and starts the session.
    fn reach_goal(
        &mut self,
        cx: &mut Context<'_>,
        name: &Arc<str>,
        id: RequestId,
        transition: &Transition,
    ) -> Result<(), CursorError> {
        let Goal::Subscribe(subscription, subscriber) = &transition.goal else {
            cx.reply(id, Ok(Reply::Done));
            return Ok(());
        };
        // The positions are read before the replica. If the cursor is replaced between the two reads, the
        // replica then has another identity, and the check below fails.
        let positions = cx.store.cursor_positions(name)?;
        let replica = cx.store.replica(name).unwrap_or_default();
        // Another keeper may have given the cursor a different filter since the transition wrote this one.
        let is_adopted = replica.history.find_track(&subscription.filter.selection).is_some();
        let Some(positions) = positions.filter(|_| transition.has_prevailed(&replica) && is_adopted) else {
            return Err(self.keeper.explain_lost_claim(cx, name));
        };
        self.keeper.check_serves(cx, name)?;
        let generation = self.sessions.next_generation();
        let mode = if matches!(subscriber, Subscriber::Stream(_)) {
            AckMode::Cumulative
        } else {
            AckMode::Individual
        };
        let session = Session::new(
            Arc::clone(name),
            generation,
            Arc::clone(&subscription.filter),
            &replica,
            &positions,
            mode,
        );
        let position = session.acknowledged().position;
        let reader = session.start_reader(&positions, transition.unassigned, cx.store);
        match subscriber.clone() {
            Subscriber::Stream(client) => {
                self.sessions.streams.insert(Arc::clone(name), OpenStream { session, id, client });
                let reader = Box::new(reader.with_erasures(subscription.wants_erasures));
                cx.reply(id, Ok(Reply::Stream { generation, position, reader }));
            }
            Subscriber::Consumer(request) => {
                self.sessions.make_room(cx, name)?;
                // Two peers that start together have similar generations, and must not take each other's
                // batches for their own.
                let peer = if fails_over(name) { self.keeper.me.prefix() } else { 0 };
                let resumption = Resumption::new(
                    name_subscription(generation ^ peer, replica.identity),
                    transition.has_existed || fails_over(name),
                );
                let awaited = self.worker_lists.begin_wait(
                    name,
                    transition.has_existed,
                    transition.report_wait,
                    cx.now.time,
                );
                let mut group = ConsumerGroup::new(session, reader, resumption, awaited, cx.now.time);
                group.serve(cx, id, *request, subscription.wants_erasures);
                self.sessions.groups.insert(Arc::clone(name), group);
            }
        }
        Ok(())
    }

    fn finish_read(
        &mut self,
        cx: &mut Context<'_>,
        operation: OperationId,
        result: Result<LogData, StoreFault>,
    ) {
        let (name, purpose) = cx.effects.reads.remove(&operation).expect("each read has one result");
        match purpose {
            ReadPurpose::Transition => {
                let transition = self.transitions.get_mut(&name).expect("a transition waits for its read");
                let written = result.map_err(CursorError::from).and_then(|start| {
                    let (position, unassigned) = start.into_start();
                    transition.unassigned = unassigned;
                    self.keeper.check_accepts_progress(cx, &name)?;
                    transition.write(cx, &self.keeper, Some(position))
                });
                if written.is_err() {
                    self.end_transition(cx, &name, written);
                }
            }
            ReadPurpose::Group { generation, read } => {
                if let Some(group) = self
                    .sessions
                    .groups
                    .get_mut(&name)
                    .filter(|group| group.session().generation == generation)
                {
                    group.finish_read(cx, read, result);
                }
            }
            ReadPurpose::Translation(track) => {
                self.replication.translation.resume(cx, name, track, result.map(Some));
            }
            ReadPurpose::Update { message, update, start } => match result {
                Ok(found) => {
                    let (position, _) = found.into_start();
                    write_new_replica(cx, message, &name, *update, start, position);
                }
                Err(fault) => self.finish_update(cx, message, Some(fault)),
            },
        }
    }

    fn finish_write(
        &mut self,
        cx: &mut Context<'_>,
        operation: OperationId,
        result: Result<bool, StoreFault>,
    ) {
        let PendingWrite { cursor: name, purpose, replicated, .. } =
            cx.effects.writes.remove(&operation).expect("each write has one result");
        let is_disk_fault = matches!(result, Err(StoreFault::Full(_) | StoreFault::Failed(_)));
        // If the disk refuses a replicated write and other keepers exist, the client can continue at one of
        // them.
        let refused = replicated.filter(|_| is_disk_fault && !self.keeper.remotes().is_empty());
        let to_error = if refused.is_some() { CursorError::KeeperStore } else { CursorError::Store };
        if let Some(write) = refused {
            self.replication.note_refused_write(cx.now.time, &name, write);
        }
        match purpose {
            WritePurpose::Transition => match result {
                Ok(true) => {
                    self.transitions.get_mut(&name).expect("a transition waits for its write").write_next(cx);
                    self.replication.announce();
                }
                // The store has changed nothing, because the cursor was deleted or replaced meanwhile.
                Ok(false) => self.end_transition(cx, &name, Err(CursorError::ClaimEnded(Arc::clone(&name)))),
                Err(fault) => self.end_transition(cx, &name, Err(to_error(fault))),
            },
            WritePurpose::Progress(reply) => {
                self.finish_progress_write(cx, name, operation, result.map_err(to_error), reply);
            }
            WritePurpose::Translation(track) => {
                self.replication.translation.resume(cx, name, track, result.map(|_| None));
            }
            WritePurpose::Update { message } => self.finish_update(cx, message, result.err()),
            WritePurpose::Probe => self.replication.finish_probe(),
        }
    }

    /// Takes the result of storing acknowledgements or parked transactions, and sends the reply that has
    /// waited for it. `Ok(false)`: the store has changed nothing, because the cursor was deleted or replaced.
    fn finish_progress_write(
        &mut self,
        cx: &mut Context<'_>,
        name: Arc<str>,
        operation: OperationId,
        result: Result<bool, CursorError>,
        reply: Option<(RequestId, Reply)>,
    ) {
        if let Some(session) = self.sessions.get_mut(&name) {
            session.finish_write(operation, result.is_ok());
            if let Err(error) = &result
                && session.has_unsaved_changes()
            {
                // The session has acknowledged transactions whose parking was not stored. It ends, because
                // only a new subscription delivers them again.
                self.sessions.end(cx, &name, Some(error.clone()));
            }
        }
        let Some((id, reply)) = reply else { return };
        let answer = match result {
            Ok(true) => Ok(reply),
            Ok(false) if matches!(reply, Reply::Settled(_)) => Ok(Reply::Settled(false)),
            Ok(false) => Err(CursorError::Deleted(name)),
            Err(error) => Err(error),
        };
        cx.reply(id, answer);
    }

    /// Takes the result of storing one update from another keeper. After the last update of a message, it
    /// triggers a send, so that a confirmation does not wait for a tick.
    fn finish_update(&mut self, cx: &mut Context<'_>, message: u64, fault: Option<StoreFault>) {
        if self.inbox.finish_update(&mut self.keeper, message, fault.is_none()) {
            self.replication.announce();
        }
        if let Some(fault) = fault {
            self.replication.report(cx, fault);
        }
    }
}
