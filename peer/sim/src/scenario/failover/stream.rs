//! Runs a worker that is the only subscriber of its cursor, reads a stream, and acknowledges cumulatively.

use std::collections::VecDeque;
use std::rc::Rc;

use sorcha_peer_cursors::{
    ClientKind, CursorError, Event, Input, Mark, Reader, ReaderOutput, Reply, Request, RequestId, StoreView,
    fails_over,
};

use super::connection::Connection;
use super::executor::{MS, SECOND};
use super::worker::{Source, Worker};

/// Events that are sent and not handled yet.
const BUFFERED_MAX: usize = 256;

struct OpenStream<'a> {
    worker: &'a Worker,
    source: Source,
    id: RequestId,
    generation: u64,
    reader: Box<Reader>,
    buffered: VecDeque<Event>,
}

pub(super) async fn subscribe(worker: Rc<Worker>) {
    let mut connection = Connection::new(Rc::clone(&worker.cluster), fails_over(worker.cursor.name));
    worker.cluster.environment.pause(0..2 * SECOND).await;
    loop {
        let result = open_and_read(&worker, &mut connection).await;
        worker.server.set(None);
        if let Err(error) = result {
            connection.recover(error).await;
        }
    }
}

/// Succeeds if the worker itself ends the stream. The error is `None` if the connection has broken.
async fn open_and_read(worker: &Worker, connection: &mut Connection) -> Result<(), Option<CursorError>> {
    let process = connection.connect().await.ok_or(None)?;
    let registers = worker.registers_at(process.index);
    let subscription = worker.subscription(process.index, connection.takes_over);
    let id = process.send(worker.cursor.name, Request::OpenStream(subscription, ClientKind::Program));
    let result = match process.receive(id, 5 * SECOND).await {
        Some(Ok((Reply::Stream { generation, reader, .. }, tenure))) => {
            process.environment.count("streams");
            connection.note_success();
            worker.server.set(Some(process.index));
            let source = Source { process: Rc::clone(&process), tenure, registers };
            OpenStream { worker, source, id, generation, reader, buffered: VecDeque::new() }
                .run(connection)
                .await
        }
        refusal => Err(refusal.and_then(Result::err)),
    };
    process.close(id, true);
    result
}

impl OpenStream<'_> {
    async fn run(&mut self, connection: &mut Connection) -> Result<(), Option<CursorError>> {
        let worker = self.worker;
        let process = Rc::clone(&self.source.process);
        let environment = &process.environment;
        while !process.is_answered(self.id) {
            self.send_events();
            environment.pause(MS..if self.buffered.is_empty() { 300 * MS } else { 60 * MS }).await;
            let handled: Vec<Event> =
                self.buffered.drain(..environment.pick(self.buffered.len() + 1)).collect();
            for event in &handled {
                worker.handle(&self.source, event);
            }
            connection.connect().await.filter(|_| !environment.worker_fault(0.01)).ok_or(None)?;
            self.acknowledge(&handled).await?;
            // A keeper that is not a member serves only while it finds no member. Its subscribers have to
            // connect again to reach one.
            let tries_members = !environment.mix.is_member(process.index) && environment.is_healed.get();
            if worker.registers_at(process.index) != self.source.registers
                || tries_members
                || connection.leave_if_alone()
            {
                return Ok(());
            }
        }
        Err(process.receive(self.id, 0).await.and_then(Result::err))
    }

    /// The keeper's side: runs the reader until it waits, or the connection is full.
    fn send_events(&mut self) {
        let Source { process, tenure, .. } = &self.source;
        let name = self.worker.cursor.name;
        let environment = &process.environment;
        let disk = process.disk.borrow();
        let record =
            |mark| process.handle(Input::Streamed { cursor: name.into(), generation: self.generation, mark });
        while self.buffered.len() < BUFFERED_MAX && !process.is_answered(self.id) {
            match self.reader.poll_output(process.now().time, &*disk) {
                ReaderOutput::Read(read) => {
                    self.reader.handle(process.now(), disk.log.read(&read, disk.is_partial()), &*disk);
                }
                ReaderOutput::Deliver(event) => {
                    environment.checker().check_event(&disk, name, *tenure, &event, environment.now());
                    if let Some(mark) = event.mark() {
                        record(mark);
                    }
                    self.buffered.push_back(event);
                }
                ReaderOutput::Record(mark) => record(mark),
                ReaderOutput::Wait(_) => return,
            }
        }
    }

    async fn acknowledge(&self, handled: &[Event]) -> Result<(), Option<CursorError>> {
        let Some(Mark::Delivered(last) | Mark::Gap((_, last))) = handled.iter().rev().find_map(Event::mark)
        else {
            return Ok(());
        };
        let request = Request::Acknowledge { generation: self.generation, positions: vec![last] };
        self.source.process.ask(self.worker.cursor.name, request).await.ok_or(None)??;
        for event in handled {
            self.worker.note_acknowledged(&self.source, event);
        }
        Ok(())
    }
}
