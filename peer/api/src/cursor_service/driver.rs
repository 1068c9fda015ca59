//! Passes inputs to the cursor service and carries out its outputs. Each caller does so under one lock, and
//! each disk access gets a task.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

use futures::FutureExt as _;
use parking_lot::{Mutex, MutexGuard};
use sorcha_peer_core::types::{PeerId, Time};
use sorcha_peer_cursors::failover::ExchangeMessage;
use sorcha_peer_cursors::{
    CursorError, CursorService, CursorStatus, Input, Output, Reply, Request, RequestId,
};
use sorcha_peer_net::transport::Transport;
use sorcha_peer_node::handle::{Duty, Failover, NodeHandle};
use sorcha_peer_node::telemetry::metrics::Metrics;
use sorcha_peer_system::clock::Clock;
use sorcha_peer_wire::exchange_to_proto;
use sorcha_proto::v1;
use sorcha_tasks::spawn_essential;
use tokio::runtime::Handle;
use tokio::sync::{Notify, mpsc};

use super::reports::{log_notice, to_api_error};
use super::storage::CursorStorage;
use crate::error::ApiError;

/// A request gets its reply, and a stream also the error that ends it.
const ANSWERS_MAX: usize = 2;

type Answer = Result<Reply, CursorError>;

/// The cursor service of this peer.
pub(crate) struct CursorDriver {
    pub(super) node: NodeHandle,
    pub(crate) storage: CursorStorage,
    pub(crate) clock: Clock,
    pub(crate) metrics: OnceLock<Metrics>,
    pub(super) transport: OnceLock<Transport>,
    runtime: Handle,
    state: Mutex<State>,
    last_request: AtomicU64,
    /// A copy of the service's value, because every response of the port for applications needs it.
    is_alone: AtomicBool,
    /// Even if this peer is alone, its clients would find no better keeper.
    pub(super) keeps_clients_alone: AtomicBool,
    /// Tells [`Self::run`] that it must wait for something else.
    wake: Notify,
}

struct State {
    service: CursorService,
    clients: BTreeMap<RequestId, mpsc::Sender<Answer>>,
    /// What the service was last told.
    failover: Failover,
    duty: Duty,
    /// What [`CursorDriver::run`] waits for.
    deadline: Option<Time>,
    watches_log: bool,
}

impl std::fmt::Debug for CursorDriver {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        out.debug_struct("CursorDriver").finish_non_exhaustive()
    }
}

impl CursorDriver {
    pub(crate) fn new(node: NodeHandle) -> Arc<Self> {
        let state = State {
            service: CursorService::new(PeerId::of_uri(&node.identity().uri), node.identity().incarnation),
            clients: BTreeMap::new(),
            failover: Failover::Unknown,
            duty: Duty::Serving,
            deadline: None,
            watches_log: false,
        };
        Arc::new(Self {
            storage: CursorStorage::new(node.clone()),
            node,
            clock: Clock::start(),
            metrics: OnceLock::new(),
            transport: OnceLock::new(),
            runtime: Handle::current(),
            state: Mutex::new(state),
            last_request: AtomicU64::new(0),
            is_alone: AtomicBool::new(false),
            keeps_clients_alone: AtomicBool::new(false),
            wake: Notify::new(),
        })
    }

    /// Tells the service of timeouts, new transactions and changed settings, for ever.
    pub(crate) async fn run(self: Arc<Self>) {
        let serving = self.node.serving();
        let mut head = self.node.store().head();
        let mut failover = serving.failover.subscribe();
        let mut duty = serving.duty.subscribe();
        loop {
            let (deadline, watches_log) = {
                let mut state = self.lock();
                state.deadline = state.service.poll_deadline();
                state.watches_log = state.service.has_consumers();
                (state.deadline, state.watches_log)
            };
            let timeout = tokio::time::sleep_until(self.clock.instant(deadline.unwrap_or_default()).into());
            tokio::select! {
                () = timeout, if deadline.is_some() => self.handle(Input::Timeout),
                Ok(()) = head.changed(), if watches_log => self.handle(Input::LogGrew),
                _ = failover.changed() => {}
                _ = duty.changed() => {}
                () = self.wake.notified() => {}
            }
        }
    }

    /// Sends a request, which is cancelled when the result is dropped.
    pub(crate) fn send(self: &Arc<Self>, cursor: &str, request: Request) -> PendingRequest {
        let id = RequestId(self.last_request.fetch_add(1, Ordering::Relaxed));
        let cursor = Arc::from(cursor);
        let (sender, answers) = mpsc::channel(ANSWERS_MAX);
        let mut state = self.lock();
        state.clients.insert(id, sender);
        self.apply(&mut state, Input::Request { id, cursor: Arc::clone(&cursor), request });
        PendingRequest { driver: Arc::clone(self), id, cursor, answers }
    }

    /// Sends a request, and waits for its reply.
    pub(crate) async fn ask(self: &Arc<Self>, cursor: &str, request: Request) -> Result<Reply, ApiError> {
        self.send(cursor, request).next_answer().await
    }

    pub(crate) fn handle(self: &Arc<Self>, input: Input) {
        self.apply(&mut self.lock(), input);
    }

    pub(crate) fn inspect<T>(self: &Arc<Self>, read: impl FnOnce(&CursorService) -> T) -> T {
        read(&self.lock().service)
    }

    pub(crate) fn status(self: &Arc<Self>, cursor: &str) -> CursorStatus {
        self.inspect(|service| service.status(cursor, self.clock.now().time, &self.storage))
    }

    /// Fails at a serving peer that keeps no cursors, and names one that does.
    pub(crate) fn check_keeps(self: &Arc<Self>) -> Result<(), ApiError> {
        self.lock().service.check_keeps().map_err(|error| to_api_error(&self.node, error))
    }

    pub(crate) fn is_alone(&self) -> bool {
        self.is_alone.load(Ordering::Relaxed)
    }

    /// Whether clients should look for another peer.
    pub(crate) fn is_cut_off(&self) -> bool {
        self.is_alone() && !self.keeps_clients_alone.load(Ordering::Relaxed)
    }

    /// The service learns of changed settings first, so that no request is answered by outdated ones.
    fn lock(self: &Arc<Self>) -> MutexGuard<'_, State> {
        let mut state = self.state.lock();
        let serving = self.node.serving();
        let failover = serving.failover.borrow().clone();
        let duty = *serving.duty.borrow();
        if state.failover != failover {
            let only_this = || vec![PeerId::of_uri(&self.node.identity().uri)];
            let keepers = failover.peers().map_or_else(only_this, |peers| peers.keepers().collect());
            state.failover = failover;
            self.apply(&mut state, Input::Keepers(keepers));
        }
        if std::mem::replace(&mut state.duty, duty) != duty {
            self.apply(&mut state, if duty == Duty::Serving { Input::Resume } else { Input::HandOver });
        }
        state
    }

    fn apply(self: &Arc<Self>, state: &mut State, input: Input) {
        let now = self.clock.now();
        state.service.handle(now, input, &self.storage);
        while let Some(output) = state.service.poll_output() {
            if let Some(result) = self.carry_out(state, output) {
                state.service.handle(now, result, &self.storage);
            }
        }
        self.is_alone.store(state.service.is_alone(now.time), Ordering::Relaxed);
        let is_earlier =
            state.service.poll_deadline().is_some_and(|due| state.deadline.is_none_or(|set| due < set));
        if is_earlier || state.watches_log != state.service.has_consumers() {
            self.wake.notify_one();
        }
    }

    /// Returns the result of an effect that needed no waiting.
    fn carry_out(self: &Arc<Self>, state: &mut State, output: Output) -> Option<Input> {
        match output {
            Output::Reply(id, answer) => state.answer(id, answer),
            Output::EndStream(id, error) => state.answer(id, Err(error)),
            Output::Read(operation, read) => {
                return self.start(self.storage.clone().read(read).map(move |it| Input::Read(operation, it)));
            }
            Output::Write(operation, cursor, write) => {
                return self.start(
                    self.storage.clone().write(cursor, write).map(move |it| Input::Written(operation, it)),
                );
            }
            Output::CheckDisclosure(keepers, registers) => {
                let node = self.node.clone();
                return self.start(async move {
                    Input::Disclosable(
                        node.registers().disclosable(keepers, registers).await.unwrap_or_default(),
                    )
                });
            }
            Output::Send(keeper, message) => self.send_message(&keeper, &message),
            Output::HandedOver => {
                state.duty = Duty::HandedOver;
                // Never undoes a `resume` that has come meanwhile.
                let finish = |duty: &mut Duty| {
                    let is_closing = *duty == Duty::Closing;
                    if is_closing {
                        *duty = Duty::HandedOver;
                    }
                    is_closing
                };
                if self.node.serving().duty.send_if_modified(finish) {
                    tracing::info!(target: super::reports::FAILOVER_TARGET, "the cursors of applications are handed over");
                }
            }
            Output::Notice(notice) => log_notice(notice, self.metrics.get()),
        }
        None
    }

    /// Polls an effect once under the lock, which puts writes into the store's queue in their order. A task
    /// waits for the rest.
    fn start(self: &Arc<Self>, effect: impl Future<Output = Input> + Send + 'static) -> Option<Input> {
        let mut effect = effect.boxed();
        let _entered = self.runtime.enter();
        let result = (&mut effect).now_or_never();
        if result.is_none() {
            let this = Arc::clone(self);
            spawn_essential("cursors", effect.map(move |result| this.handle(result)));
        }
        result
    }

    fn send_message(&self, keeper: &PeerId, message: &ExchangeMessage) {
        if let Some(transport) = self.transport.get() {
            let settings = self.node.serving().port.borrow().settings_hash;
            transport.send_cursors(keeper, v1::CursorExchange { settings, ..exchange_to_proto(message) });
        }
    }
}

impl State {
    fn answer(&mut self, id: RequestId, answer: Answer) {
        let is_last = !matches!(answer, Ok(Reply::Stream { .. }));
        if let Some(client) = self.clients.get(&id)
            && (client.try_send(answer).is_err() || is_last)
        {
            self.clients.remove(&id);
        }
    }
}

/// A request that the service works on, or the stream that it has opened.
#[derive(Debug)]
pub(crate) struct PendingRequest {
    driver: Arc<CursorDriver>,
    id: RequestId,
    cursor: Arc<str>,
    answers: mpsc::Receiver<Answer>,
}

impl PendingRequest {
    /// The reply. After [`Reply::Stream`], a second call returns the error that ends the stream.
    pub(crate) async fn next_answer(&mut self) -> Result<Reply, ApiError> {
        let answer = self.answers.recv().await.ok_or_else(ApiError::draining)?;
        answer.map_err(|error| to_api_error(&self.driver.node, error))
    }

    /// Cancels the request. Returns its reply if that has come and was not read.
    pub(crate) fn cancel(&mut self) -> Option<Reply> {
        if !self.answers.is_closed() {
            let mut state = self.driver.lock();
            state.clients.remove(&self.id);
            self.driver.apply(&mut state, Input::Cancel { id: self.id, cursor: Arc::clone(&self.cursor) });
        }
        self.answers.try_recv().ok()?.ok()
    }
}

impl Drop for PendingRequest {
    fn drop(&mut self) {
        self.cancel();
    }
}
