//! Sends the records of a checked file through one gRPC stream, with many of them in flight (the window).
//!
//! The peer publishes and answers in the order of the stream, and accepts nothing after a temporary refusal.
//! After such a refusal or a broken connection, the upload sends the unanswered records again on a new
//! stream. Their idempotency keys keep the peer from publishing one twice.

use std::collections::{BTreeSet, HashSet, VecDeque};

use sha2::{Digest as _, Sha256};
use sorcha_cli::{Console, Failure, escape};
use sorcha_proto::v1::submit_part::Part;
use sorcha_proto::v1::{SubmitEnd, SubmitPart, SubmitResponse, SubmitStart};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Streaming};

use super::args::SubmitArgs;
use super::call::{PART_BYTES, answer_timeout, check_copies};
use super::records::{Record, RecordReader};
use crate::client::{Client, PeerConnector, is_key_reused};
use crate::meter::Meter;
use crate::reconnect::{Retries, StreamError, reword};

/// The most records in flight: the largest window that a peer accepts.
const WINDOW_MAX: usize = 1024;
/// No further record is read while the bodies in flight have this many bytes (guess).
const WINDOW_BYTES_MAX: usize = 4 << 20;
/// Parts that wait for the connection: a full window of small records.
const PARTS_QUEUED_MAX: usize = 3 * WINDOW_MAX;
/// Different warnings that are shown. The peer repeats a warning in every answer.
const WARNINGS_MAX: usize = 8;

/// What the check of the file has decided.
pub(super) struct UploadPlan<'a> {
    pub(super) args: &'a SubmitArgs,
    /// The value of `--idempotency-key`, or a random one that stands in for it.
    pub(super) run_key: Option<&'a str>,
    /// Of the whole file.
    pub(super) digest: [u8; 32],
    /// The lines to leave out.
    pub(super) erased_lines: HashSet<u64>,
    /// Whether the peer must refuse every record whose register is not private.
    pub(super) is_private: bool,
    /// The peer that knows the idempotency keys. Other peers do not.
    pub(super) peer_uri: String,
}

impl UploadPlan<'_> {
    /// The idempotency key of a record. Equal lines get different keys, and so do different registers.
    ///
    /// With a run key, it does not depend on the content, so that the peer refuses other content under the
    /// same run key. Without one, the file's digest identifies the run.
    fn derive_key(&self, record: &Record) -> String {
        let digest = match self.run_key {
            Some(run_key) => Sha256::new()
                .chain_update(record.number.to_be_bytes())
                .chain_update((run_key.len() as u64).to_be_bytes())
                .chain_update(run_key)
                .chain_update(self.args.register_name()),
            None => Sha256::new()
                .chain_update(self.digest)
                .chain_update(record.line.to_be_bytes())
                .chain_update([u8::from(self.args.import)])
                .chain_update(0_u64.to_be_bytes())
                .chain_update(&record.register),
        };
        hex::encode(digest.finalize())
    }

    /// The messages of a record. `level` has the fields that all records share.
    fn split(&self, record: &Record, level: &SubmitStart) -> VecDeque<Part> {
        let body = &record.body;
        let mut parts = VecDeque::with_capacity(body.len() / PART_BYTES + 3);
        parts.push_back(Part::Start(SubmitStart {
            register: record.register.clone(),
            idempotency_key: self.derive_key(record),
            body_bytes: body.len() as u64,
            headers: record.headers.clone(),
            ..level.clone()
        }));
        parts.extend(body.chunks(PART_BYTES).map(|chunk| Part::Body(body.slice_ref(chunk))));
        parts.push_back(Part::End(SubmitEnd {}));
        parts
    }
}

/// What the peer has answered so far.
#[derive(Debug, Default)]
pub(super) struct UploadCounts {
    /// The records that the peer has confirmed.
    pub(super) transactions: u64,
    /// How many of them it had before.
    pub(super) duplicates: u64,
    /// Whether records were sent again after a broken connection.
    pub(super) has_resent: bool,
    /// Whether the peer knows a record's key with other content, so that a repeated run would fail too.
    pub(super) has_other_content: bool,
}

/// How a stream has ended without a failure.
enum StreamEnd {
    /// All records are answered.
    Complete,
    /// The peer has ended the stream at a record that an earlier run has submitted.
    Skipped,
}

/// The state of an upload, which outlasts its streams.
pub(super) struct Upload<'a> {
    plan: UploadPlan<'a>,
    records: RecordReader<'a>,
    meter: Meter,
    /// The records that are read and not answered, in order.
    unanswered: VecDeque<Record>,
    unanswered_bytes: usize,
    counts: UploadCounts,
    shown_warnings: BTreeSet<String>,
}

impl<'a> Upload<'a> {
    pub(super) fn new(plan: UploadPlan<'a>, records: RecordReader<'a>, meter: Meter) -> Self {
        Self {
            plan,
            records,
            meter,
            unanswered: VecDeque::new(),
            unanswered_bytes: 0,
            counts: UploadCounts::default(),
            shown_warnings: BTreeSet::new(),
        }
    }

    /// Removes the progress line.
    pub(super) fn finish(self) -> UploadCounts {
        self.counts
    }

    /// Submits all records.
    pub(super) async fn run(
        &mut self,
        connector: &impl PeerConnector,
        mut client: Client,
        console: &mut Console<'_>,
    ) -> Result<(), Failure> {
        let level = self.plan.args.to_start(connector.timeout());
        let mut retries = Retries::default();
        loop {
            match self.run_stream(&client, &level, console).await {
                Ok(StreamEnd::Complete) => return Ok(()),
                Ok(StreamEnd::Skipped) => {}
                Err(StreamError::Final(failure)) => return Err(failure),
                Err(StreamError::Busy(failure)) => {
                    retries.note_failure(self.counts.transactions);
                    self.warn_once(&format!("{failure}; trying again"), console);
                    if !retries.pause(connector).await {
                        return Err(failure);
                    }
                }
                Err(StreamError::Broken(failure)) => {
                    self.counts.has_resent |= !self.unanswered.is_empty();
                    retries.note_failure(self.counts.transactions);
                    self.warn_once(&format!("{failure}; going on when the peer answers"), console);
                    client = retries.reconnect(connector, &self.plan.peer_uri).await.ok_or(failure)?;
                }
            }
        }
    }

    async fn run_stream(
        &mut self,
        client: &Client,
        level: &SubmitStart,
        console: &mut Console<'_>,
    ) -> Result<StreamEnd, StreamError> {
        let (parts, queued) = mpsc::channel(PARTS_QUEUED_MAX);
        let mut answers = open_stream(client, self.plan.is_private, queued).await?;
        let timeout = answer_timeout(client, level);
        let mut unsent_parts = VecDeque::new();
        // How many records at the front of `unanswered` this stream has begun to send.
        let mut in_flight = 0;
        // The first record goes alone. If the peer refuses it for good, no later record overtakes it.
        let mut window = 1;
        loop {
            loop {
                if unsent_parts.is_empty() {
                    if in_flight >= window || in_flight == self.unanswered.len() && !self.read_record()? {
                        break;
                    }
                    unsent_parts = self.plan.split(&self.unanswered[in_flight], level);
                    in_flight += 1;
                }
                let Ok(slot) = parts.try_reserve() else { break };
                slot.send(SubmitPart { part: unsent_parts.pop_front() });
            }
            let Some(line) = self.unanswered.front().map(|record| record.line) else {
                return Ok(StreamEnd::Complete);
            };
            let next = async {
                tokio::select! {
                    biased;
                    answer = answers.message() => Some(answer),
                    Ok(_) = parts.reserve(), if !unsent_parts.is_empty() => None,
                }
            };
            match client.while_progressing(timeout, next).await.map_err(StreamError::Broken)? {
                None => {}
                Some(Ok(Some(answer))) if in_flight > 0 => {
                    self.accept_answer(&answer, console)?;
                    in_flight -= 1;
                    // While the file repeats an earlier run, the next record may differ from that run's. No
                    // later record must be stored before the peer has refused that one.
                    let may_differ = answer.duplicate && self.plan.args.idempotency_key.is_some();
                    window = if may_differ { 1 } else { WINDOW_MAX };
                }
                Some(Ok(_)) => {
                    return Err(StreamError::Broken(Failure::failed(
                        "the peer ended the call without an answer",
                    )));
                }
                Some(Err(status)) if is_key_reused(&status) => return Ok(self.accept_known_key()?),
                Some(Err(status)) => return Err(name_line(StreamError::from_status(client, &status), line)),
            }
        }
    }

    /// Adds the next record to `unanswered`. Returns `false` at the end of the file, and while the bodies in
    /// memory are at their limit.
    fn read_record(&mut self) -> Result<bool, Failure> {
        while self.unanswered_bytes < WINDOW_BYTES_MAX
            && let Some(record) = self.records.next_record()?
        {
            if !self.plan.erased_lines.contains(&record.line) {
                self.unanswered_bytes += record.body.len();
                self.unanswered.push_back(record);
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Takes the refusal of the oldest unanswered record's key. A key that comes from the file's digest
    /// proves that the content is the same, so the peer has only deleted the transaction since.
    fn accept_known_key(&mut self) -> Result<StreamEnd, Failure> {
        let record = self.unanswered.pop_front().expect("a record is unanswered");
        if self.plan.args.idempotency_key.is_some() {
            self.counts.has_other_content = true;
            return Err(describe_other_line(record.line, self.plan.args));
        }
        self.unanswered_bytes -= record.body.len();
        self.counts.transactions += 1;
        self.counts.duplicates += 1;
        self.meter.set(self.counts.transactions);
        Ok(StreamEnd::Skipped)
    }

    /// Takes the answer to the oldest unanswered record.
    fn accept_answer(&mut self, answer: &SubmitResponse, console: &mut Console<'_>) -> Result<(), Failure> {
        let record = self.unanswered.pop_front().expect("a record is in flight");
        let line = record.line;
        self.unanswered_bytes -= record.body.len();
        if !answer.warning.is_empty() {
            self.warn_once(&answer.warning, console);
        }
        // A peer before 0.5.0 reports a reused key in a response that looks like a success.
        if answer.other_body || answer.other_register.is_some() {
            self.counts.has_other_content = true;
            return Err(describe_other_line(line, self.plan.args));
        }
        let advice = || "check the links with `status`, or give a longer --wait".to_owned();
        check_copies(answer, &format_args!("line {line}"), advice)?;
        self.counts.transactions += 1;
        self.counts.duplicates += u64::from(answer.duplicate);
        self.meter.set(self.counts.transactions);
        Ok(())
    }

    fn warn_once(&mut self, warning: &str, console: &mut Console<'_>) {
        if self.shown_warnings.len() < WARNINGS_MAX && self.shown_warnings.insert(warning.to_owned()) {
            self.meter.suspend(|| console.warn(warning));
        }
    }
}

/// The failure for a line whose idempotency key the peer knows with another body.
fn describe_other_line(line: u64, args: &SubmitArgs) -> Failure {
    let Some(key) = &args.idempotency_key else {
        return Failure::Failed(format!("line {line} was changed while the file was being submitted"));
    };
    Failure::Refused(format!(
        "an earlier run with the idempotency key '{}' had other content at line {line}, or retention has deleted that line: \
         submit the lines that are new with a new key",
        escape::text(key)
    ))
}

/// Adds the number of the line to a refusal that another attempt would get too.
fn name_line(error: StreamError, line: u64) -> StreamError {
    match error {
        StreamError::Final(failure) => {
            reword(failure, |cause| format!("line {line} is refused: {cause}")).into()
        }
        temporary => temporary,
    }
}

async fn open_stream(
    client: &Client,
    is_private: bool,
    parts: mpsc::Receiver<SubmitPart>,
) -> Result<Streaming<SubmitResponse>, StreamError> {
    let mut request = Request::new(ReceiverStream::new(parts));
    request.metadata_mut().insert("sorcha-window", WINDOW_MAX.into());
    let mut node = client.node();
    let opening = async {
        if is_private { node.submit_private_stream(request).await } else { node.submit_stream(request).await }
    };
    let opened = client.while_progressing(client.timeout(), opening).await.map_err(StreamError::Broken)?;
    Ok(opened.map_err(|status| StreamError::from_status(client, &status))?.into_inner())
}
