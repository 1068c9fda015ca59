//! Reads the transactions of an export from a subscription, and writes each as a line.
//!
//! A subscription does not deliver strictly in the order of the store, so no single position says what has
//! been written. After a broken connection, the download therefore subscribes from the same start again, and
//! skips as many transactions as it has written. A checksum of their ids shows that they are the same ones.

use std::io::Write;
use std::ops::Range;

use bytes::Bytes;
use futures::{FutureExt as _, StreamExt as _, stream};
use sorcha_cli::Failure;
use sorcha_content::export_line::write_line;
use sorcha_content::signed_line::write_signed_line;
use sorcha_proto::v1::subscribe_event::Event;
use sorcha_proto::v1::subscribe_request::Request;
use sorcha_proto::v1::{Delivery, SubscribeEvent, SubscribeOpen, SubscribeRequest, Transaction};
use tonic::Streaming;

use super::omissions::Omissions;
use crate::client::Client;
use crate::meter::Meter;
use crate::reconnect::StreamError;
use crate::terms::TermFilter;

/// A set of transactions, in constant memory.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
struct Checksum {
    count: u64,
    /// The exclusive or of their ids, which are hashes.
    ids: [u8; 32],
}

impl Checksum {
    fn add(&mut self, id: &[u8]) {
        self.count += 1;
        for (sum, byte) in self.ids.iter_mut().zip(id) {
            *sum ^= byte;
        }
    }
}

/// The state of an export, which outlasts its connections.
#[derive(Debug)]
pub(super) struct Download {
    request: SubscribeOpen,
    /// The times of publication to export, in milliseconds since 1970.
    period: Range<u64>,
    filter: TermFilter,
    written: Checksum,
    /// How many of the written lines are of erased transactions.
    erased: u64,
    omissions: Omissions,
}

impl Download {
    pub(super) fn new(request: SubscribeOpen, period: Range<u64>, filter: TermFilter) -> Self {
        Self {
            request,
            period,
            filter,
            written: Checksum::default(),
            erased: 0,
            omissions: Omissions::default(),
        }
    }

    /// The number of lines written.
    pub(super) fn written(&self) -> u64 {
        self.written.count
    }

    /// The number of lines without a body, which only a signed export has.
    pub(super) fn erased(&self) -> u64 {
        self.erased
    }

    /// The gaps that the last subscription has reported.
    pub(super) fn omissions(&self) -> &Omissions {
        &self.omissions
    }

    /// Writes the transactions that earlier calls have not written.
    pub(super) async fn run(
        &mut self,
        client: &Client,
        output: &mut impl Write,
        meter: &Meter,
    ) -> Result<(), StreamError> {
        let mut events = subscribe(client, self.request.clone()).await?;
        let mut skipped = Checksum::default();
        let mut to_skip = self.written.count;
        self.omissions = Omissions::default();
        loop {
            let delivery = match next_event(client, &mut events).await? {
                Event::Delivery(delivery) => delivery,
                Event::CaughtUp(_) if to_skip > 0 => return Err(cannot_continue()),
                Event::CaughtUp(_) => return self.fill_gaps(client).await,
                Event::Gap(_) => {
                    self.omissions.note_removed();
                    continue;
                }
                Event::OriginGap(gap) => {
                    self.omissions.note_unreceived(gap);
                    continue;
                }
                // These include the further parts of a body that is not exported.
                _ => continue,
            };
            let Delivery { transaction: Some(mut transaction), more, .. } = delivery else { continue };
            if !self.period.contains(&transaction.published_unix_ms) {
                continue;
            }
            if more {
                transaction.body = read_whole_body(client, &mut events, &transaction).await?;
            }
            if !self.filter.matches(&transaction) {
                continue;
            }
            if to_skip > 0 {
                to_skip -= 1;
                skipped.add(&transaction.id);
                if to_skip == 0 && skipped != self.written {
                    return Err(cannot_continue());
                }
                continue;
            }
            transaction.position = delivery.position;
            let written = match &delivery.envelope {
                Some(envelope) => write_signed_line(output, &transaction, envelope),
                None if self.request.signed => return Err(cannot_sign()),
                None => write_line(output, &transaction),
            };
            written.map_err(Failure::from)?;
            self.written.add(&transaction.id);
            self.erased += u64::from(transaction.erased);
            meter.set(self.written.count);
        }
    }

    /// Takes out of the reported gaps what the peer holds after all. A peer that has copied a long history
    /// stores some transactions too far behind their successors for a subscription to wait for them. They may
    /// be in any register, because all open registers share their sequence numbers.
    async fn fill_gaps(&mut self, client: &Client) -> Result<(), StreamError> {
        if !self.omissions.has_unreceived() {
            return Ok(());
        }
        let all = SubscribeOpen {
            registers: Vec::new(),
            register_patterns: Vec::new(),
            headers_only: true,
            ..self.request.clone()
        };
        let mut events = subscribe(client, all).await?;
        loop {
            match next_event(client, &mut events).await? {
                Event::Delivery(Delivery { transaction: Some(held), .. }) => self.omissions.note_held(held),
                Event::CaughtUp(_) => return Ok(()),
                _ => {}
            }
        }
    }
}

fn cannot_continue() -> StreamError {
    let message = "the peer's transactions changed while the connection was broken, for example by retention or an erasure";
    Failure::Failed(message.to_owned()).into()
}

fn cannot_sign() -> StreamError {
    let message = "this peer gives no signatures: upgrade it to 0.5.0 or later, or export at another peer";
    Failure::Refused(message.to_owned()).into()
}

async fn subscribe(client: &Client, open: SubscribeOpen) -> Result<Streaming<SubscribeEvent>, StreamError> {
    let first = SubscribeRequest { request: Some(Request::Open(open)) };
    let requests = stream::iter([first]).chain(stream::pending());
    let mut node = client.node();
    let opened = client.while_progressing(client.timeout(), node.subscribe(requests)).await;
    let opened = opened.map_err(StreamError::Broken)?;
    Ok(opened.map_err(|status| StreamError::from_status(client, &status))?.into_inner())
}

/// Waits for as long as the peer answers other requests. A subscription is silent while the peer searches a
/// large store, or waits for a transaction that has been overtaken.
async fn next_event(client: &Client, events: &mut Streaming<SubscribeEvent>) -> Result<Event, StreamError> {
    loop {
        // Most events have arrived already, and need no timer.
        let message = if let Some(message) = events.message().now_or_never() {
            message
        } else if let Ok(message) = client.while_progressing(client.timeout(), events.message()).await {
            message
        } else {
            client.status().await.map_err(StreamError::Broken)?;
            continue;
        };
        match message.map_err(|status| StreamError::from_status(client, &status))? {
            Some(SubscribeEvent { event: Some(event) }) => return Ok(event),
            // An unknown event of a later version.
            Some(SubscribeEvent { event: None }) => {}
            None => {
                return Err(StreamError::Broken(Failure::failed("the peer ended the subscription")));
            }
        }
    }
}

/// Joins the beginning of a transaction's body with the parts that follow.
async fn read_whole_body(
    client: &Client,
    events: &mut Streaming<SubscribeEvent>,
    transaction: &Transaction,
) -> Result<Bytes, StreamError> {
    let mut body = transaction.body.to_vec();
    loop {
        if let Event::BodyPart(part) = next_event(client, events).await? {
            body.extend_from_slice(&part.body);
            if !part.more {
                return Ok(body.into());
            }
        }
    }
}
