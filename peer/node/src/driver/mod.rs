//! The main loop of a peer. It waits for an input, hands it to the core, and carries out the outputs: replies
//! to API callers, events, and effects such as sending a frame or writing to the store.
//!
//! Nothing here blocks. Effects run on other threads, except the signing of headers and a few verifications,
//! and their results come back as inputs. The loop works in turns: a turn handles the inputs that wait before
//! it starts a signature or a commit, so that many transactions share one.

mod completions;
mod effects;
mod refusal_filter;
mod room_watch;

use std::collections::BTreeMap;
use std::pin::Pin;
use std::time::{Duration, Instant};

use sorcha_peer_core::event::{Accepted, Event, Privacy, RestoreOutcome, SubmitRefused};
use sorcha_peer_core::peer::Peer;
use sorcha_peer_core::types::{Now, WallTime};
use sorcha_peer_core::{Input, Output};
use sorcha_peer_net::transport::printable;
use sorcha_peer_system::clock::Clock;
use sorcha_peer_system::processor_pressure::ProcessorPressure;
use tokio::sync::{mpsc, oneshot};
use tokio::time::Sleep;
use tokio_util::sync::CancellationToken;

pub use self::completions::Completions;
pub(crate) use self::effects::{Batch, Effects};
use self::refusal_filter::RefusalFilter;
use self::room_watch::RoomWatch;
use crate::awaited_origins::AwaitedOrigins;
use crate::handle::history::{EventHistory, NodeEvent};
use crate::handle::{Command, InspectedPeer, NodeHandle, SubmissionSeries};
use crate::telemetry::log_event;

/// Inputs that one turn takes from the network, so that a flood does not delay local commands (guess; each
/// takes microseconds).
const NETWORK_INPUTS_PER_TURN: usize = 256;
/// The loop yields to tokio after this many inputs, so that subscribers keep up with a busy peer. A
/// transaction takes three inputs (it arrives, is signed or verified, is stored), so at most 42 are added
/// between two yields, while a subscription sends up to 64.
pub const INPUTS_PER_YIELD: usize = 128;
/// Frames and results of effects that share one reading of the clocks (guess: together they take far less
/// than a millisecond).
const INPUTS_PER_CLOCK_READ: usize = 16;
/// How often subscriptions learn which backlogs are on their way (guess: well within their shortest wait).
const AWAITED_ORIGINS_INTERVAL: Duration = Duration::from_millis(100);
/// Longest sleep before the next deadline is read again, so that a clock error cannot stall the peer (guess).
const SLEEP_MAX: Duration = Duration::from_secs(60);
/// The part of the shutdown deadline that is reserved for closing links (guess: a few round trips on a slow
/// line).
const CLOSE_LINKS_TIME: Duration = Duration::from_secs(1);

/// The channels from which the driver gets its inputs.
#[derive(Debug)]
pub(crate) struct InputChannels {
    /// Frames and changes of links. The channel is bounded, so that sockets slow down when the core is busy.
    pub(crate) network: mpsc::Receiver<Input>,
    /// Requests of the local APIs.
    pub(crate) commands: mpsc::Receiver<Command>,
    /// Resolves when the process is to stop.
    pub(crate) stop: oneshot::Receiver<Stop>,
    /// Cancelled when the process is to stop at once, without waiting for anything.
    pub(crate) stop_now: CancellationToken,
}

/// How a peer stops.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Stop {
    /// The peer leaves the network for good: the other peers forget it.
    pub leaving: bool,
}

/// The caller of a submission that the core has not answered yet.
struct Submitter {
    sender: oneshot::Sender<Result<Accepted, SubmitRefused>>,
    series: Option<SubmissionSeries>,
}

/// Owns the core, and the callers that wait for its replies.
pub(crate) struct Driver {
    core: Peer,
    clock: Clock,
    effects: Effects,
    history: EventHistory,
    awaited_origins: AwaitedOrigins,
    origins_due: Instant,
    refusals: RefusalFilter,
    room: RoomWatch,
    pressure: ProcessorPressure,
    /// Reset only when the next deadline changes, because setting a timer may take a system call.
    timer: Pin<Box<Sleep>>,
    inputs_since_yield: usize,
    last_token: u64,
    /// Callers that wait for a reply of the core, by token. The core bounds their number.
    submissions: BTreeMap<u64, Submitter>,
    holders: BTreeMap<u64, oneshot::Sender<u32>>,
    pings: BTreeMap<u64, oneshot::Sender<Option<Duration>>>,
    admissions: BTreeMap<u64, oneshot::Sender<Result<(), String>>>,
    restores: BTreeMap<u64, oneshot::Sender<Vec<RestoreOutcome>>>,
}

impl Driver {
    /// Creates a driver, which does nothing until [`Driver::run`]. Needs a runtime.
    pub(crate) fn new(core: Peer, clock: Clock, effects: Effects, node: &NodeHandle) -> Self {
        effects.connect_store();
        Self {
            core,
            clock,
            effects,
            history: node.history().clone(),
            awaited_origins: node.sync().awaited_origins().clone(),
            origins_due: Instant::now(),
            refusals: RefusalFilter::default(),
            room: RoomWatch::new(),
            pressure: ProcessorPressure::default(),
            timer: Box::pin(tokio::time::sleep(SLEEP_MAX)),
            inputs_since_yield: 0,
            last_token: 0,
            submissions: BTreeMap::new(),
            holders: BTreeMap::new(),
            pings: BTreeMap::new(),
            admissions: BTreeMap::new(),
            restores: BTreeMap::new(),
        }
    }

    /// Runs until a stop is requested and all links are closed, but no longer than `deadline` after the stop.
    /// Returns the time of the stop.
    pub(crate) async fn run(mut self, mut inputs: InputChannels, deadline: Duration) -> Instant {
        self.handle_outputs(self.clock.now().wall);
        let stop = loop {
            if let Some(stop) = self.handle_next(&mut inputs, Instant::now() + SLEEP_MAX).await {
                break stop;
            }
        };
        let stopped = Instant::now();
        let reserved = CLOSE_LINKS_TIME.min(deadline / 4);
        self.hand_over(&mut inputs, stopped + deadline.saturating_sub(reserved)).await;
        self.close_links(&mut inputs, stop, stopped + deadline).await;
        stopped
    }

    /// Refuses submissions, and waits until a linked peer has all transactions that only this one holds, but
    /// no longer than `until`: the disk may be deleted after the stop.
    async fn hand_over(&mut self, inputs: &mut InputChannels, until: Instant) {
        if !self.core.view().can_hand_over() {
            return;
        }
        if self.core.view().status().drain.is_none() {
            self.handle(Input::Drain { leaving: Vec::new(), leave: false });
        }
        while self.core.view().can_hand_over() && Instant::now() < until && !inputs.stop_now.is_cancelled() {
            self.handle_next(inputs, until).await;
        }
        let status = self.core.view().status();
        if status.outbox > 0 {
            tracing::warn!(
                transactions = status.outbox,
                "stopping with transactions that no other peer is known to hold: keep this peer's disk until it runs again"
            );
        } else if status.undelivered > 0 {
            tracing::warn!(
                transactions = status.undelivered,
                "stopping with transactions that have not reached a peer that keeps them: keep this peer's disk until it runs again"
            );
        }
    }

    async fn close_links(&mut self, inputs: &mut InputChannels, stop: Stop, until: Instant) {
        tracing::info!(leaving = stop.leaving, "stopping: closing all links");
        self.effects.transport.stop_new_links();
        self.handle(Input::Shutdown { leaving: stop.leaving });
        loop {
            // The core forgets a link once its closing frame is queued; the transport still has to send that
            // frame.
            let links = self.effects.transport.link_count();
            if links == 0 && self.core.view().status().submissions_pending == 0 {
                return;
            }
            if Instant::now() >= until {
                tracing::warn!(links, "stopping with open links: the shutdown deadline has passed");
                return;
            }
            if inputs.stop_now.is_cancelled() {
                return;
            }
            self.handle_next(inputs, until).await;
        }
    }

    /// Handles the next inputs, or waits for one until `until`. Returns how to stop, where that is requested;
    /// a stopping peer ignores it.
    async fn handle_next(&mut self, inputs: &mut InputChannels, until: Instant) -> Option<Stop> {
        let now = Instant::now();
        self.effects.flush(now);
        if now >= self.origins_due {
            self.origins_due = now + AWAITED_ORIGINS_INTERVAL;
            self.awaited_origins.set(self.core.view().awaited_origins(self.clock.now()));
        }
        while let Some(rest) = self.inputs_since_yield.checked_sub(INPUTS_PER_YIELD) {
            self.inputs_since_yield = rest;
            tokio::task::yield_now().await;
        }
        let wake = self
            .deadline()
            .into_iter()
            .chain(self.effects.signer.due_at(now))
            .chain(self.room.due_at())
            .chain((!self.awaited_origins.is_empty()).then_some(self.origins_due))
            .fold(until, Instant::min);
        if self.timer.deadline() != wake.into() {
            self.timer.as_mut().reset(wake.into());
        }
        let has_stopped = inputs.stop.is_terminated();
        let (input, command) = tokio::select! {
            Some(input) = inputs.network.recv() => (Some(input), None),
            Some(command) = inputs.commands.recv() => (None, Some(command)),
            () = self.effects.completions.wait() => (None, None),
            () = &mut self.timer => (None, None),
            stop = &mut inputs.stop, if !has_stopped => return Some(stop.unwrap_or(Stop { leaving: false })),
            () = inputs.stop_now.cancelled() => return Some(Stop { leaving: false }),
        };
        if let Some(delay) = self.effects.completions.take_delay() {
            self.pressure.note_delay(delay);
            self.effects.signer.note_processor_wait(self.pressure.wait());
            self.effects.transport.note_processor_wait(self.pressure.wait());
        }
        // While this guard lives the store starts no commit, so that the writes of this turn share one.
        let _one_group = self.effects.store.gather();
        if let Some(input) = self.room.poll(&self.effects.store, &self.core) {
            self.handle(input);
        }
        let network = input.into_iter().chain(std::iter::from_fn(|| inputs.network.try_recv().ok()));
        self.handle_all(self.effects.completions.take());
        self.handle_all(network.take(NETWORK_INPUTS_PER_TURN));
        // Handles every command that is queued now: the core can refuse submissions under overload only if it
        // sees them. The limit, with one for the command that `select!` may have taken, leaves commands that
        // arrive meanwhile to the next turn.
        let commands_max = 1 + inputs.commands.len();
        let commands = command.into_iter().chain(std::iter::from_fn(|| inputs.commands.try_recv().ok()));
        let stop = commands.take(commands_max).find_map(|command| self.handle_command(command));
        // Tick now, because the timer fires up to a millisecond late: frames that these inputs made due are
        // then sent with their other frames.
        if self.deadline().is_some_and(|deadline| deadline <= Instant::now()) {
            self.handle(Input::Tick);
        }
        stop
    }

    /// When the core wants its next tick.
    fn deadline(&self) -> Option<Instant> {
        self.core.poll_deadline().map(|(time, _)| self.clock.instant(time))
    }

    /// Handles a request of the local APIs. Returns how to stop, where the request asks for that.
    fn handle_command(&mut self, command: Command) -> Option<Stop> {
        self.last_token += 1;
        let token = self.last_token;
        match command {
            Command::Submit { mut submit, privacy, series, reply: sender } => {
                if let Some(refused) = series.as_ref().and_then(SubmissionSeries::refusal) {
                    self.effects.metrics.count_refusal(refused);
                    drop(sender.send(Err(refused.clone())));
                    return None;
                }
                self.submissions.insert(token, Submitter { sender, series });
                self.effects.signer.note_submissions(self.submissions.len());
                submit.token = token;
                self.handle(match privacy {
                    Privacy::Optional => Input::Submit(submit),
                    Privacy::Required => Input::SubmitPrivate(submit),
                });
            }
            Command::AwaitHolders { id, wanted, wait, reply: sender } => {
                self.holders.insert(token, sender);
                self.handle(Input::AwaitHolders { token, id, wanted, wait });
            }
            Command::AwaitHolderOutside { id, domain, wait, reply: sender } => {
                self.holders.insert(token, sender);
                self.handle(Input::AwaitHolderOutside { token, id, domain, wait });
            }
            Command::Inspect(inspection) => inspection.run(InspectedPeer {
                view: self.core.view(),
                now: self.clock.now(),
                transport: &self.effects.transport,
            }),
            Command::Ping(peer, sender) => {
                self.pings.insert(token, sender);
                self.handle(Input::Ping { token, peer });
            }
            Command::Handle(input, sender) => {
                self.handle(input);
                reply(sender, ());
            }
            Command::Admit(admission, sender) => {
                self.admissions.insert(token, sender);
                self.handle(admission.into_input(token));
            }
            Command::Restore(transactions, sender) => {
                self.restores.insert(token, sender);
                self.handle(Input::Restore { token, transactions });
            }
            Command::Drain { leaving, leave, reply: sender } => {
                self.handle(Input::Drain { leaving, leave });
                // The drain takes its first step in a timer, and only then knows what it waits for.
                self.handle(Input::Tick);
                if let Some(view) = self.core.view().status().drain {
                    reply(sender, view);
                }
            }
            Command::Leave(sender) => {
                reply(sender, ());
                return Some(Stop { leaving: true });
            }
        }
        None
    }

    fn handle(&mut self, input: Input) {
        self.handle_at(self.clock.now(), input);
    }

    fn handle_all(&mut self, inputs: impl IntoIterator<Item = Input>) {
        let mut last_read = None;
        for (index, input) in inputs.into_iter().enumerate() {
            if index.is_multiple_of(INPUTS_PER_CLOCK_READ) {
                last_read = None;
            }
            let now = *last_read.get_or_insert_with(|| self.clock.now());
            self.handle_at(now, input);
        }
    }

    fn handle_at(&mut self, now: Now, input: Input) {
        if let Input::Frame { bytes, .. } = &input {
            self.effects.metrics.count_received_frame(u64::from(*bytes));
        }
        self.inputs_since_yield += 1;
        self.core.handle(now, input);
        self.handle_outputs(now.wall);
    }

    fn handle_outputs(&mut self, now: WallTime) {
        while let Some(output) = self.core.poll_output() {
            match output {
                Output::Event(event) => self.publish(event, now),
                Output::SubmitReply { token, result } => {
                    if let Err(refused) = &result {
                        self.effects.metrics.count_refusal(refused);
                    }
                    let Some(Submitter { sender, series }) = self.submissions.remove(&token) else {
                        continue;
                    };
                    if let (Some(series), Err(refused)) = (series, &result) {
                        series.note_refusal(refused);
                    }
                    reply(sender, result);
                }
                Output::HoldersReply { token, holders } => reply(self.holders.remove(&token), holders),
                Output::PingReply { token, rtt } => reply(self.pings.remove(&token), rtt),
                Output::DeclareReply { token, result } => reply(self.admissions.remove(&token), result),
                Output::RestoreReply { token, outcomes } => reply(self.restores.remove(&token), outcomes),
                effect => self.effects.start(effect, now),
            }
        }
    }

    fn publish(&mut self, mut event: Event, now: WallTime) {
        self.effects.metrics.count_event(&event);
        if let Event::DeclarationRefused { register, from, reason } = &mut event {
            if !self.refusals.admit(register, *from, Instant::now()) {
                return;
            }
            // The reason may quote the remote peer's declaration or certificate, so it is made safe to print.
            *reason = printable(reason);
        }
        log_event(&event);
        self.history.publish(NodeEvent { at: now, event });
    }
}

/// Replies to a caller, which may be gone. A client that has submitted a transaction then learns the result
/// by its idempotency key.
fn reply<T>(sender: impl Into<Option<oneshot::Sender<T>>>, value: T) {
    drop(sender.into().map(|sender| sender.send(value)));
}
