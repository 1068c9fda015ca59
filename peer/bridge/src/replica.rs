//! The bridge's task for a replica: this installation's copy of a Sorcha register (ledger) that another installation, the home, writes. The
//! task receives the home's dockets (numbered blocks) through the peer, writes each to the local Register Service once and in order, and
//! reads it back to check it. It parks (buffers) dockets that arrive early, and asks the home for missing ones.
//!
//! The Register Service holds the only durable state: after any crash or loss, the task continues after the latest docket stored there.

mod parked;

use std::convert::Infallible;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use sorcha_cli::text::now_unix_ms;
use tokio::time::{Instant, sleep, timeout};

use crate::bridge::{Bridge, Retries};
use crate::docket::{Docket, DocketError};
use crate::messages::{DocketMessage, DocketRequest, Topic};
use crate::peer_api::{Message, PeerError};
use crate::registers::SharedRegister;
use crate::services::{Register, ServiceError};
use crate::submitted::Submitted;
use parked::ParkedDockets;

/// How often a quiet replica compares the height of its register with what it wrote.
const CHECK_INTERVAL: Duration = Duration::from_secs(5);
/// How long missing dockets may take to arrive by themselves, and how often the home is asked for them.
const ARRIVE_WITHIN: Duration = Duration::from_secs(2);
const ASK_INTERVAL: Duration = Duration::from_secs(30);
/// Attempts to write a docket before the error is shown, and the pause between them.
const WRITES_MAX: u32 = 3;
const WRITE_PAUSE: Duration = Duration::from_millis(200);
/// Submissions are remembered across a restart for this long.
const SUBMISSIONS_READ_BACK_MS: u64 = 24 * 60 * 60_000;

#[derive(Debug, thiserror::Error)]
enum ReplicaError {
    #[error(transparent)]
    Service(#[from] ServiceError),
    #[error(transparent)]
    Peer(#[from] PeerError),
    #[error(transparent)]
    Docket(#[from] DocketError),
    #[error(
        "docket {number} here has the hash {here}, and at the home {home}: the two have gone different ways. Delete the register here (DELETE /api/registers/{id}), and it is copied again"
    )]
    Diverged { id: String, number: u64, here: String, home: String },
    #[error("the Register Service confirmed docket {0}, but did not store it")]
    NotStored(u64),
    #[error("the Register Service stored something else than it was given: {0}. Look at its database")]
    Altered(DocketError),
    #[error(
        "the Register Service makes a first docket of its own for every register: set its ServiceClients__ValidatorService__Address to this bridge"
    )]
    OtherValidator,
    #[error("the register has {1} dockets after {0} were written: it is read again")]
    Moved(u64, u64),
}

/// Copies a register of another installation, until the process ends.
pub(crate) fn start(bridge: &Arc<Bridge>, register: &Arc<SharedRegister>) {
    let (bridge, register) = (Arc::clone(bridge), Arc::clone(register));
    tokio::spawn(async move {
        let mut retries = Retries::new(&register, "submissions");
        while let Err(error) = read_back_submissions(&bridge, &register).await {
            retries.wait(error).await;
        }
        register.clear_error("submissions");
        let mut is_subscribed = register.is_subscribed.subscribe();
        // The sender is in `register`, so the waits do not fail.
        while is_subscribed.wait_for(|is_subscribed| *is_subscribed).await.is_ok() {
            tokio::select! {
                () = copy(&bridge, &register) => {}
                _ = is_subscribed.wait_for(|is_subscribed| !is_subscribed) => {}
            }
        }
    });
}

async fn copy(bridge: &Bridge, register: &SharedRegister) {
    let mut retries = Retries::new(register, "dockets");
    loop {
        let Err(error) = Replica::run(bridge, register).await;
        retries.wait(error).await;
    }
}

/// Remembers a submission of this installation, or what became of it.
fn remember(register: &SharedRegister, message: &Message) {
    let Message { header, body } = message;
    if header.register == Topic::Submissions.label(&register.id) {
        if let Some(submitted) = Submitted::parse(body) {
            register.submissions.lock().add(&submitted.transaction_id, header.published_unix_ms);
        }
    } else if let Ok(outcome) = serde_json::from_slice(body) {
        register.submissions.lock().update(outcome, header.received_unix_ms);
    }
}

/// Remembers what was submitted here before the bridge started, and is not sealed.
async fn read_back_submissions(bridge: &Bridge, register: &SharedRegister) -> Result<(), ReplicaError> {
    let since = now_unix_ms().saturating_sub(SUBMISSIONS_READ_BACK_MS);
    let own = bridge.peer.status().await?.uri;
    let labels = [Topic::Submissions, Topic::Outcomes].map(|topic| topic.label(&register.id)).to_vec();
    let mut messages = bridge.peer.read_since(since, labels, vec![own, register.home.clone()]).await?;
    while let Some(message) = messages.next().await? {
        remember(register, &message);
    }
    let ids: Vec<String> = register.submissions.lock().ids().cloned().collect();
    for id in ids {
        if bridge.services.has_transaction(&register.id, &id).await? {
            register.submissions.lock().remove(&id);
        }
    }
    Ok(())
}

struct Replica<'a> {
    bridge: &'a Bridge,
    register: &'a SharedRegister,
    /// Whether the register exists in the local Register Service.
    has_record: bool,
    /// Number of the next docket.
    next: u64,
    /// Hash of the docket before it; empty if it is the first.
    previous_hash: String,
    /// Dockets that arrived early, and wait for docket `next`.
    parked: ParkedDockets,
    /// An invalid docket of the home was refused, so the home is asked to publish it again.
    has_refused: bool,
    /// Since when a missing or refused docket has blocked progress.
    gap_since: Option<Instant>,
    /// When the home was last asked for missing dockets.
    asked_at: Option<Instant>,
}

impl<'a> Replica<'a> {
    async fn run(bridge: &'a Bridge, register: &'a SharedRegister) -> Result<Infallible, ReplicaError> {
        Self::open(bridge, register).await?.follow().await
    }

    /// Finds out what the Register Service holds.
    async fn open(bridge: &'a Bridge, register: &'a SharedRegister) -> Result<Self, ReplicaError> {
        let record = bridge.services.register(&register.id).await?;
        let mut next = record.as_ref().map_or(0, |record| record.height);
        // The height (number of dockets) is too low if the Register Service ended between storing a docket and raising the height.
        while record.is_some() && bridge.services.docket_hash(&register.id, next).await?.is_some() {
            next += 1;
        }
        if let Some(record) = &record {
            register.set_name(&record.name);
            if next > record.height {
                raise_height(bridge, register, next).await?;
            }
        }
        let previous_hash = match next.checked_sub(1) {
            None => String::new(),
            Some(latest) => bridge.services.docket_hash(&register.id, latest).await?.unwrap_or_default(),
        };
        register.set_next(next);
        Ok(Self {
            bridge,
            register,
            has_record: record.is_some(),
            next,
            previous_hash,
            parked: ParkedDockets::default(),
            has_refused: false,
            gap_since: None,
            asked_at: None,
        })
    }

    /// Writes dockets as they arrive.
    async fn follow(mut self) -> Result<Infallible, ReplicaError> {
        let id = &self.register.id;
        let labels = [Topic::Dockets, Topic::Outcomes].map(|topic| topic.label(id)).to_vec();
        let mut messages = self.bridge.peer.follow(format!("bridge.{id}.replica"), labels).await?;
        let mut has_caught_up = false;
        loop {
            let wait = if self.parked.is_empty() { CHECK_INTERVAL } else { ARRIVE_WITHIN };
            match timeout(wait, messages.next()).await {
                Ok(message) => match message? {
                    Some(message) => {
                        self.handle(&message).await?;
                        // Acknowledge nothing while dockets are parked, so that the peer delivers them again after a restart.
                        if self.parked.is_empty() {
                            messages.acknowledge(message.header.position).await?;
                        }
                    }
                    None => has_caught_up = true,
                },
                Err(_) => self.check_height().await?,
            }
            if messages.take_gap() {
                // Ask the home at once: the newest docket may be among the missing messages, and no later docket would reveal that.
                self.asked_at = None;
            }
            if has_caught_up {
                self.ask_for_missing().await?;
            }
        }
    }

    async fn handle(&mut self, message: &Message) -> Result<(), ReplicaError> {
        // Any peer can compute the hashes of a docket, so only messages that the home's peer has signed are trusted.
        let (origin, is_from_home) = (&message.header.origin, message.header.origin == self.register.home);
        if message.header.register != Topic::Dockets.label(&self.register.id) {
            if is_from_home {
                remember(self.register, message);
            }
            return Ok(());
        }
        let DocketMessage { register: record, docket } = match serde_json::from_slice(&message.body) {
            Ok(message) => message,
            Err(_) if !is_from_home => return Ok(()),
            Err(error) => {
                self.refuse(&format!("what the home published is no docket: {error}"));
                return Ok(());
            }
        };
        if !is_from_home {
            tracing::warn!(
                register = self.register.id,
                from = origin,
                "a docket was refused: this peer is not the home"
            );
            self.bridge.metrics.refused_dockets.with_label_values(&[&self.register.id]).inc();
            self.register.set_refused(origin, docket.number);
            return Ok(());
        }
        self.register.raise_head(docket.number + 1);
        self.register.set_name(&record.name);
        if !self.has_record {
            self.create_record(&record).await?;
        }
        if docket.number + 1 == self.next && docket.hash != self.previous_hash {
            let (here, home) = (self.previous_hash.clone(), docket.hash);
            return Err(ReplicaError::Diverged {
                id: self.register.id.clone(),
                number: docket.number,
                here,
                home,
            });
        }
        self.parked.add(docket, message.body.len(), self.next);
        while let Some(docket) = self.parked.take(self.next) {
            match self.write(&docket).await {
                Err(ReplicaError::Docket(error)) => {
                    self.refuse(&error.to_string());
                    break;
                }
                written => written?,
            }
        }
        Ok(())
    }

    /// Records that a docket of the home is invalid. `ask_for_missing` then requests it again.
    fn refuse(&mut self, error: &str) {
        tracing::warn!(register = self.register.id, "refused: {error}");
        self.register.set_error("dockets", error.to_owned());
        self.has_refused = true;
    }

    /// Creates the register in the local Register Service, from the home's record of it.
    async fn create_record(&mut self, record: &Register) -> Result<(), ReplicaError> {
        let record = Register { id: self.register.id.clone(), ..record.clone() };
        self.register.has_genesis.store(false, Ordering::Relaxed);
        self.bridge.services.create_register(&record).await?;
        if !self.register.has_genesis.load(Ordering::Relaxed) {
            // The genesis transaction went to a real validator, not to this bridge. That validator would seal a first docket of its own
            // within seconds, and the home's dockets would no longer fit.
            self.bridge.services.delete_register(&record).await?;
            return Err(ReplicaError::OtherValidator);
        }
        self.has_record = true;
        Ok(())
    }

    /// Writes the next docket.
    async fn write(&mut self, docket: &Docket) -> Result<(), ReplicaError> {
        let (id, number) = (&self.register.id, docket.number);
        let root = docket.verify(id, Some(&self.previous_hash)).map_err(|error| match error {
            DocketError::Predecessor(_, home, here) if number > 0 => {
                ReplicaError::Diverged { id: id.clone(), number: number - 1, here, home }
            }
            error => error.into(),
        })?;
        let mut attempts = 0;
        while !self.write_once(docket).await? {
            attempts += 1;
            if attempts == WRITES_MAX {
                return Err(ReplicaError::NotStored(number));
            }
            sleep(WRITE_PAUSE * attempts).await;
        }
        let mut submissions = self.register.submissions.lock();
        docket.transaction_ids.iter().for_each(|id| submissions.remove(id));
        drop(submissions);
        self.register.add_docket(number, docket.transaction_ids.len(), root.is_none());
        self.register.clear_error("dockets");
        self.has_refused = false;
        (self.next, self.previous_hash) = (number + 1, docket.hash.clone());
        self.gap_since = None;
        Ok(())
    }

    /// Writes a docket, reads it back, and returns whether it is stored. The HTTP status is not reliable: the Register Service may answer
    /// 201 for a docket that it dropped, and 500 for a docket that it stored.
    async fn write_once(&self, docket: &Docket) -> Result<bool, ReplicaError> {
        let (id, services) = (&self.register.id, &self.bridge.services);
        let number = docket.number;
        let written = services.write_docket(id, docket).await;
        let Some(stored) = services.docket(id, number).await? else {
            return written.map(|()| false).map_err(Into::into);
        };
        if stored.hash != docket.hash {
            let (here, home) = (stored.hash, docket.hash.clone());
            return Err(ReplicaError::Diverged { id: id.clone(), number, here, home });
        }
        stored.verify(id, None).map_err(ReplicaError::Altered)?;
        // The height is set last, so a write that failed may have stored the docket without it.
        Ok(written.is_ok() || services.register(id).await?.is_some_and(|record| record.height > number))
    }

    /// Notices when the register is changed by others: deleted, restored, or raised by a validator of its own.
    async fn check_height(&self) -> Result<(), ReplicaError> {
        let height =
            self.bridge.services.register(&self.register.id).await?.map_or(0, |record| record.height);
        if height != self.next {
            return Err(ReplicaError::Moved(self.next, height));
        }
        if !self.has_refused {
            self.register.clear_error("dockets");
        }
        Ok(())
    }

    /// Asks the home for dockets that do not arrive: retention has removed them everywhere, or they were sealed while its bridge was away.
    async fn ask_for_missing(&mut self) -> Result<(), ReplicaError> {
        let has_gap = self.has_refused || !self.parked.is_empty();
        self.gap_since = has_gap.then(|| self.gap_since.unwrap_or_else(Instant::now));
        let is_due = match (self.asked_at, self.gap_since) {
            (None, _) => true,
            (Some(_), None) => false,
            (Some(asked_at), Some(since)) => {
                since.elapsed() > ARRIVE_WITHIN && (asked_at < since || asked_at.elapsed() > ASK_INTERVAL)
            }
        };
        if is_due {
            let request = serde_json::to_vec(&DocketRequest { next: self.next }).expect("a number");
            self.bridge.peer.publish(&Topic::Requests.label(&self.register.id), "", request.into()).await?;
            self.asked_at = Some(Instant::now());
        }
        Ok(())
    }
}

/// Writes the latest docket again, which sets the height.
async fn raise_height(bridge: &Bridge, register: &SharedRegister, next: u64) -> Result<(), ReplicaError> {
    let latest = next - 1;
    let docket =
        bridge.services.docket(&register.id, latest).await?.ok_or(ReplicaError::NotStored(latest))?;
    Ok(bridge.services.write_docket(&register.id, &docket).await?)
}
