//! One run of a keeper, from its start until it stops or crashes. It passes inputs to the real
//! [`CursorService`] and carries out the outputs, with the delays and faults of a disk. It decides nothing
//! about cursors.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::rc::Rc;
use std::sync::Arc;

use sorcha_peer_core::clock_trust::TimeBounds;
use sorcha_peer_core::config::INCARNATION_SPREAD_MS;
use sorcha_peer_core::delivery::position_before_start;
use sorcha_peer_core::event::StoreFault;
use sorcha_peer_core::failover::Claim;
use sorcha_peer_core::types::{Now, PeerId, Time};
use sorcha_peer_cursors::{
    CursorError, CursorService, CursorWrite, Input, LogRead, Notice, OperationId, Output, PeerHealth, Reply,
    Request, RequestId, StoreView,
};

use super::disk::{Disk, Tenure};
use super::environment::Environment;
use super::executor::{MS, SECOND};
use super::origins::PRIVATE_ID;
use crate::queue::Micros;

/// A reply, and the tenure of the cursor's subscription at that moment.
pub(super) type Answer = Result<(Reply, Tenure), CursorError>;

/// Something that takes time.
enum Pending {
    Input(Input),
    Write(OperationId, Arc<str>, CursorWrite),
    Health,
}

/// A request in progress, or an open stream.
struct Client {
    cursor: &'static str,
    task: usize,
    answers: VecDeque<Answer>,
}

pub(super) struct Process {
    pub(super) environment: Rc<Environment>,
    pub(super) index: usize,
    pub(super) disk: Rc<RefCell<Disk>>,
    pub(super) service: RefCell<CursorService>,
    pub(super) is_running: Cell<bool>,
    pub(super) has_handed_over: Cell<bool>,
    started: Micros,
    caught_up_at: Micros,
    /// Until then its store counts as failing.
    faulty_until: Cell<Micros>,
    /// When the last write that has begun will be durable.
    written_at: Cell<Micros>,
    /// By the time at which it is due, and a serial number.
    pending: RefCell<BTreeMap<(Micros, u64), Pending>>,
    clients: RefCell<BTreeMap<RequestId, Client>>,
    last_serial: Cell<u64>,
    /// The generation and the tenure of each cursor's last subscription, for the checker.
    subscriptions: RefCell<BTreeMap<&'static str, (u64, Tenure)>>,
}

impl Process {
    pub(super) fn start(environment: &Rc<Environment>, index: usize, disk: Rc<RefCell<Disk>>) -> Rc<Self> {
        let wall = environment.wall_at(index);
        let started = environment.now();
        let incarnation = {
            let mut disk = disk.borrow_mut();
            disk.log.head = position_before_start(disk.log.head, wall, 0);
            disk.incarnation =
                disk.incarnation.max(wall.as_unix_ms()) + 1 + environment.draw(0..INCARNATION_SPREAD_MS);
            disk.incarnation
        };
        let process = Rc::new(Self {
            environment: Rc::clone(environment),
            index,
            disk,
            service: RefCell::new(CursorService::new(environment.ids[index], incarnation)),
            is_running: Cell::new(true),
            has_handed_over: Cell::new(false),
            started,
            caught_up_at: started + environment.draw(0..2 * SECOND),
            faulty_until: Cell::new(0),
            written_at: Cell::new(0),
            pending: RefCell::default(),
            clients: RefCell::default(),
            last_serial: Cell::new(0),
            subscriptions: RefCell::default(),
        });
        environment.inboxes[index].messages.borrow_mut().clear();
        environment.inboxes[index].task.set(environment.executor.spawn(Rc::clone(&process).run()));
        process.handle(Input::Keepers(environment.ids.clone()));
        process.report_health();
        process
    }

    /// Writes that are not durable are lost, and the connections of clients break.
    pub(super) fn kill(&self) {
        self.is_running.set(false);
        for client in self.clients.borrow().values() {
            self.environment.executor.wake(client.task);
        }
    }

    /// By this keeper's clocks.
    pub(super) fn now(&self) -> Now {
        Now {
            time: Time::from_micros(self.environment.now() - self.started),
            wall: self.environment.wall_at(self.index),
        }
    }

    /// Whether the cursor's last claim was made in this run.
    pub(super) fn has_claimed(&self, name: &str) -> bool {
        self.subscriptions
            .borrow()
            .get(name)
            .is_some_and(|(_, it)| self.disk.borrow().tenure(name) == Some(*it))
    }

    async fn run(self: Rc<Self>) {
        let environment = &self.environment;
        let inbox = &environment.inboxes[self.index].messages;
        while self.is_running.get() {
            let due = self.next_due();
            let received = inbox.borrow_mut().pop_front();
            if let Some((from, message)) = received {
                self.handle(Input::Message(environment.ids[from], message));
            } else if due <= environment.now() {
                self.finish_next();
            } else {
                environment.executor.wait(due, || !inbox.borrow().is_empty() || self.next_due() < due).await;
            }
        }
    }

    fn next_due(&self) -> Micros {
        let timeout =
            self.service.borrow().poll_deadline().map_or(Micros::MAX, |it| self.started + it.as_micros());
        self.pending.borrow().first_key_value().map_or(timeout, |((due, _), _)| timeout.min(*due))
    }

    fn finish_next(&self) {
        let due = self.pending.borrow_mut().extract_if(..(self.environment.now() + 1, 0), |_, _| true).next();
        match due.map(|(_, pending)| pending) {
            Some(Pending::Input(input)) => self.handle(input),
            Some(Pending::Write(operation, name, write)) => {
                // The store shows a change a little before the service learns of it.
                self.handle_within(200, Input::Written(operation, self.write(&name, &write)));
            }
            Some(Pending::Health) => self.report_health(),
            None => self.handle(Input::Timeout),
        }
    }

    fn next_serial(&self) -> u64 {
        self.last_serial.replace(self.last_serial.get() + 1)
    }

    fn schedule(&self, due: Micros, pending: Pending) {
        self.pending.borrow_mut().insert((due, self.next_serial()), pending);
    }

    fn handle_within(&self, delay_max: Micros, input: Input) {
        self.schedule(self.environment.now() + self.environment.draw(1..delay_max), Pending::Input(input));
    }

    fn report_health(&self) {
        let now = self.environment.now();
        self.handle(Input::Health(PeerHealth {
            is_caught_up: now >= self.caught_up_at,
            knows_keeper: true,
            has_links: self.environment.isolated.get() != Some(self.index),
            has_store_fault: now < self.faulty_until.get(),
        }));
        // Skipped time stands for time that has really passed, so it is no jump.
        let wall = self.now().wall;
        self.handle(Input::Time(TimeBounds { earliest: wall, latest: wall, is_steady: true }));
        self.schedule(
            now + if self.service.borrow().has_started() { SECOND } else { 200 * MS },
            Pending::Health,
        );
    }

    /// Does nothing once the process has ended.
    pub(super) fn handle(&self, input: Input) {
        if !self.is_running.get() {
            return;
        }
        self.service.borrow_mut().handle(self.now(), input, &*self.disk.borrow());
        for output in std::iter::from_fn(|| self.service.borrow_mut().poll_output()) {
            self.carry_out(output);
        }
        self.environment.executor.wake(self.environment.inboxes[self.index].task.get());
    }

    fn carry_out(&self, output: Output) {
        let environment = &self.environment;
        if matches!(output, Output::Read(_, LogRead::Window(_)) | Output::Reply(_, Ok(Reply::Stream { .. })))
        {
            self.note_subscriptions();
        }
        match output {
            Output::Reply(id, result) => self.answer(id, result),
            Output::EndStream(id, error) => self.answer(id, Err(error)),
            Output::Read(operation, read) => {
                let disk = self.disk.borrow();
                let result =
                    self.draw_fault("failed reads").map(|()| disk.log.read(&read, disk.is_partial()));
                self.handle_within(
                    if environment.fault(0.01) { 300 * MS } else { MS },
                    Input::Read(operation, result),
                );
            }
            Output::Write(operation, name, write) => {
                self.note_start(&name, &write);
                let duration_max = match () {
                    () if environment.fault(0.0005) => 6 * SECOND,
                    () if environment.fault(0.02) => 300 * MS,
                    () => 4 * MS,
                };
                self.written_at.set(
                    (environment.now() + environment.draw(100..duration_max)).max(self.written_at.get() + 1),
                );
                self.schedule(self.written_at.get(), Pending::Write(operation, name, write));
            }
            Output::Send(keeper, message) => {
                environment.send(self.index, environment.index_of(keeper), &message);
            }
            Output::CheckDisclosure(keepers, registers) => {
                let shared = |keeper: PeerId| -> BTreeSet<_> {
                    let is_member = environment.mix.is_member(environment.index_of(keeper));
                    registers.iter().copied().filter(|id| is_member && *id == PRIVATE_ID).collect()
                };
                self.handle_within(200, Input::Disclosable(keepers.into_iter().map(shared).collect()));
            }
            Output::HandedOver => self.has_handed_over.set(true),
            Output::Notice(notice) => environment.count(match notice {
                Notice::TookOver(_) => "takeovers",
                Notice::Parked(..) => "parked",
                Notice::HoldsBack(_) => "subscriptions that held transactions back",
                Notice::Passes(_) => "subscriptions that stopped holding back",
                Notice::SteppedBack => "keepers that stepped back",
                Notice::ReplicationFailed(_) => "failures of the replication",
            }),
        }
    }

    fn draw_fault(&self, what: &'static str) -> Result<(), StoreFault> {
        if !self.environment.fault(0.003) {
            return Ok(());
        }
        self.environment.count(what);
        Err(StoreFault::Failed(what.to_owned()))
    }

    fn write(&self, name: &str, write: &CursorWrite) -> Result<bool, StoreFault> {
        let environment = &self.environment;
        let now = self.environment.now();
        self.draw_fault("failed writes")
            .inspect_err(|_| self.faulty_until.set(now + environment.draw(0..3 * SECOND)))?;
        let mut disk = self.disk.borrow_mut();
        let cursor = disk.cursors.get(name).cloned();
        let replica = disk.replica(name);
        let applies = disk.write(name, write, now);
        if applies {
            environment.checker().check_write(&disk, name, cursor, replica.as_deref(), now);
        }
        Ok(applies)
    }

    /// Tells the checker if a client creates or moves a cursor here, which is when this keeper makes its
    /// first claim.
    fn note_start(&self, name: &str, write: &CursorWrite) {
        let (CursorWrite::Change(change), disk) = (write, self.disk.borrow()) else { return };
        let identity = change.update.identity;
        let server = self.environment.ids[self.index];
        if change.update.claim == Some(Claim { number: 1, server })
            && disk.tenure(name).is_none_or(|(known, _)| known != identity)
        {
            self.environment.checker().note_start(&disk, name, identity, self.now().wall);
        }
    }

    fn note_subscriptions(&self) {
        let disk = self.disk.borrow();
        let mut subscriptions = self.subscriptions.borrow_mut();
        for name in self.environment.mix.names() {
            let generation = self.service.borrow().status(name, self.now().time, &*disk).generation;
            if generation > subscriptions.get(name).map_or(0, |(known, _)| *known) {
                subscriptions.extend(disk.tenure(name).map(|tenure| (name, (generation, tenure))));
            }
        }
    }

    fn answer(&self, id: RequestId, result: Result<Reply, CursorError>) {
        let environment = &self.environment;
        let mut clients = self.clients.borrow_mut();
        let Some(client) = clients.get_mut(&id) else { return };
        let (_, tenure) = self.subscriptions.borrow().get(client.cursor).copied().unwrap_or_default();
        if let Ok(Reply::Batch(batch)) = &result {
            for event in &batch.events {
                environment.checker().check_event(
                    &self.disk.borrow(),
                    client.cursor,
                    tenure,
                    event,
                    environment.now(),
                );
            }
        }
        client.answers.push_back(result.map(|reply| (reply, tenure)));
        environment.executor.wake(client.task);
    }

    /// Begins a request of the current task, which must [`Self::close`] it.
    pub(super) fn send(&self, cursor: &'static str, request: Request) -> RequestId {
        let id = RequestId(self.next_serial());
        let task = self.environment.executor.current();
        self.clients.borrow_mut().insert(id, Client { cursor, task, answers: VecDeque::new() });
        self.handle(Input::Request { id, cursor: cursor.into(), request });
        id
    }

    /// Whether [`Self::receive`] would return at once.
    pub(super) fn is_answered(&self, id: RequestId) -> bool {
        !self.is_running.get() || !self.clients.borrow()[&id].answers.is_empty()
    }

    /// `None`: the process has ended, or has not answered in time.
    pub(super) async fn receive(&self, id: RequestId, timeout: Micros) -> Option<Answer> {
        self.environment.executor.wait(self.environment.now() + timeout, || self.is_answered(id)).await;
        self.clients.borrow_mut().get_mut(&id)?.answers.pop_front()
    }

    /// `is_open`: the service still works on the request, or serves its stream.
    pub(super) fn close(&self, id: RequestId, is_open: bool) {
        let client = self.clients.borrow_mut().remove(&id).expect("a request is closed once");
        if is_open {
            self.handle(Input::Cancel { id, cursor: client.cursor.into() });
        }
    }

    /// Sends a request, and waits for its only answer. A few clients give up at once.
    pub(super) async fn ask(&self, cursor: &'static str, request: Request) -> Option<Answer> {
        let id = self.send(cursor, request);
        let answer = self.receive(id, if self.environment.fault(0.01) { MS } else { 5 * SECOND }).await;
        self.close(id, answer.is_none());
        answer
    }
}
