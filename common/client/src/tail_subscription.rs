//! The subscription of `tail`: receives the events, and acknowledges what is safely printed.
//!
//! The output is buffered. The subscription flushes it before it waits for the peer, and before each
//! acknowledgement.

use std::collections::{HashSet, VecDeque};
use std::error::Error as _;
use std::io::Write;

use bytes::Bytes;
use futures::FutureExt as _;
use sorcha_cli::Failure;
use sorcha_cli::terminal::OutputKind;
use sorcha_proto::v1::subscribe_event::Event;
use sorcha_proto::v1::{
    SubscribeAck, SubscribeEvent, SubscribeOpen, SubscribeRequest, Transaction, subscribe_request,
};
use tokio::sync::mpsc::{self, error::SendTimeoutError};
use tokio::time::Instant;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Code, Streaming};

use crate::client::Client;
use crate::wait_until;

/// Acknowledgements that wait to be sent.
const ACKS_QUEUED_MAX: usize = 64;
/// Printed transactions whose acknowledgement is not durable yet; that takes a second or two.
const UNSETTLED_MAX: usize = 65_536;
/// Transactions that share one acknowledgement, and one sync of the output file, while more keep arriving
/// (guess).
const UNSYNCED_MAX: usize = 1_000;

/// Printed transactions that may be delivered again after a reconnect.
#[derive(Debug, Default)]
pub(crate) struct PrintedTransactions {
    /// Number of printed transactions.
    pub(crate) count: u64,
    /// Positions and ids whose acknowledgement is not known to be durable.
    unsettled: VecDeque<(u64, Bytes)>,
    unsettled_ids: HashSet<Bytes>,
    /// The id of a partly written body, and the number of its written bytes.
    partial: Option<(Bytes, u64)>,
    /// Whether the user has been told that bodies are cut.
    pub(crate) has_warned: bool,
}

impl PrintedTransactions {
    pub(crate) fn has(&self, id: &Bytes) -> bool {
        self.unsettled_ids.contains(id)
    }

    /// Counts a transaction that is printed completely.
    pub(crate) fn add(&mut self) {
        self.count += 1;
        self.partial = None;
    }

    /// Keeps a transaction from being printed again after a reconnect.
    pub(crate) fn remember(&mut self, position: u64, id: &[u8]) {
        if self.unsettled.len() == UNSETTLED_MAX {
            self.forget_oldest();
        }
        // A copy, because a slice of the received message would keep its body in memory.
        let id = Bytes::copy_from_slice(id);
        self.unsettled_ids.insert(id.clone());
        self.unsettled.push_back((position, id));
    }

    /// Forgets transactions up to this position, which will not be delivered again.
    pub(crate) fn settle(&mut self, position: u64) {
        while self.unsettled.front().is_some_and(|(printed, _)| *printed <= position) {
            self.forget_oldest();
        }
    }

    fn forget_oldest(&mut self) {
        if let Some((_, id)) = self.unsettled.pop_front() {
            self.unsettled_ids.remove(&id);
        }
    }
}

pub(crate) struct Subscription {
    pub(crate) client: Client,
    requests: mpsc::Sender<SubscribeRequest>,
    events: Streaming<SubscribeEvent>,
    end: Option<Instant>,
    pub(crate) named: bool,
    output: OutputKind,
    /// The last printed position that is not acknowledged yet, and the number of such positions.
    unsynced: Option<(u64, usize)>,
    /// Position of the last acknowledgement that was sent. Positions need not ascend.
    acknowledged: u64,
    /// Position of the last acknowledgement that the peer has confirmed as durable.
    durable: u64,
    /// The connection has ended, and a new subscription may continue.
    pub(crate) is_broken: bool,
}

impl Subscription {
    pub(crate) async fn open(
        client: Client,
        open: SubscribeOpen,
        output: OutputKind,
        end: Option<Instant>,
    ) -> Result<Self, Failure> {
        let named = !open.cursor.is_empty();
        let (requests, queued) = mpsc::channel(ACKS_QUEUED_MAX);
        let first = SubscribeRequest { request: Some(subscribe_request::Request::Open(open)) };
        requests.try_send(first).expect("the queue is new");
        let events = client.answer(client.node().subscribe(ReceiverStream::new(queued))).await?;
        Ok(Self {
            client,
            requests,
            events,
            end,
            named,
            output,
            unsynced: None,
            acknowledged: 0,
            durable: 0,
            is_broken: false,
        })
    }

    /// Returns the next event. Unless that has a body, `out` is flushed, so that messages follow in order.
    pub(crate) async fn next(&mut self, out: &mut dyn Write) -> Result<Event, Failure> {
        loop {
            let mut message = self.events.message().now_or_never();
            if message.is_none() {
                self.flush(out).await?;
                message = wait_until(self.end, self.events.message()).await;
            }
            if let Some(Ok(Some(SubscribeEvent { event }))) = &mut message
                && let Some(event) =
                    event.take_if(|event| matches!(event, Event::Delivery(_) | Event::BodyPart(_)))
            {
                return Ok(event);
            }
            out.flush()?;
            match message.ok_or_else(|| Failure::TimedOut("no more came in time".to_owned()))? {
                Ok(Some(SubscribeEvent { event: Some(event) })) => {
                    if let Event::AckDurable(ack) = &event {
                        self.durable = ack.position;
                    }
                    return Ok(event);
                }
                // An unknown event of a later version.
                Ok(Some(SubscribeEvent { event: None })) => {}
                Ok(None) => {
                    self.is_broken = true;
                    return Err(Failure::Failed("the peer ended the subscription".to_owned()));
                }
                Err(status) => {
                    self.is_broken = status.code() == Code::Unavailable || status.source().is_some();
                    return Err(self.client.failure(&status));
                }
            }
        }
    }

    /// Reads the next part of a body. Other events may come in between.
    async fn part(&mut self, out: &mut dyn Write) -> Result<(Bytes, bool), Failure> {
        loop {
            if let Event::BodyPart(part) = self.next(out).await? {
                return Ok((part.body, part.more));
            }
        }
    }

    /// Writes a body, without the bytes that were written before a reconnect.
    pub(crate) async fn copy(
        &mut self,
        transaction: &Transaction,
        mut more: bool,
        printed: &mut PrintedTransactions,
        to: &mut dyn Write,
    ) -> Result<(), Failure> {
        let id = &transaction.id;
        let mut left = printed.partial.take().filter(|(partial, _)| partial == id).map_or(0, |it| it.1);
        let mut written = left;
        let mut part = transaction.body.clone();
        loop {
            let known = part.len().min(usize::try_from(left).unwrap_or(usize::MAX));
            to.write_all(&part[known..])?;
            left -= known as u64;
            written += (part.len() - known) as u64;
            printed.partial = Some((id.clone(), written));
            if !more {
                return Ok(());
            }
            (part, more) = self.part(to).await?;
        }
    }

    pub(crate) async fn skip(&mut self, mut more: bool, out: &mut dyn Write) -> Result<(), Failure> {
        while more {
            (_, more) = self.part(out).await?;
        }
        Ok(())
    }

    /// Acknowledges a position that is written to `out`. That waits until no event is ready, so that a
    /// backlog needs few writes and syncs.
    pub(crate) async fn acknowledge(&mut self, position: u64, out: &mut dyn Write) -> Result<(), Failure> {
        if !self.named {
            return Ok(());
        }
        let count = self.unsynced.map_or(1, |(_, count)| count + 1);
        self.unsynced = Some((position, count));
        if count == UNSYNCED_MAX {
            self.flush(out).await?;
        }
        Ok(())
    }

    /// Flushes and syncs the output, and then acknowledges the last printed position and with it all earlier
    /// ones.
    async fn flush(&mut self, out: &mut dyn Write) -> Result<(), Failure> {
        out.flush()?;
        if let Some((position, _)) = self.unsynced.take() {
            self.output.sync()?;
            let request = subscribe_request::Request::Ack(SubscribeAck { position });
            let request = SubscribeRequest { request: Some(request) };
            match self.requests.send_timeout(request, self.client.timeout()).await {
                Ok(()) => self.acknowledged = position,
                Err(SendTimeoutError::Timeout(_)) => return Err(self.client.late()),
                // The subscription has ended; the next event says why.
                Err(SendTimeoutError::Closed(_)) => {}
            }
        }
        Ok(())
    }

    /// Waits until all acknowledgements are durable, so that the next command continues after them.
    pub(crate) async fn settle(&mut self, out: &mut dyn Write) -> Result<(), Failure> {
        self.flush(out).await?;
        self.end = Some(Instant::now() + self.client.timeout());
        while self.durable != self.acknowledged {
            match self.next(out).await {
                Ok(_) => {}
                Err(Failure::TimedOut(_)) => return Err(self.client.late()),
                Err(failure) => return Err(failure),
            }
        }
        Ok(())
    }
}
