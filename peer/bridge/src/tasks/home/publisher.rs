//! Publishes each new docket of a home to the peer network. Also publishes the head note, which tells
//! replicas the register's height and latest hash.
//!
//! The publisher controls the *gate*, at which the home's other tasks wait. The gate is open only while
//! Sorcha's database contains every docket that was published. This keeps a home that was restored from a
//! backup from forking the register.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures::StreamExt as _;
use tokio::time::{Instant, sleep};

use super::blueprints::BlueprintKeeper;
use super::history::History;
use super::recovery;
use crate::installation::services::Register;
use crate::network::channel::Topic;
use crate::network::error::PeerError;
use crate::network::messages::{DocketMessage, Fork, Head, NoteContent};
use crate::registers::problems::describe_rewritten_home;
use crate::registers::shared::{Gate, PublishedHead, Repair};
use crate::tasks::backoff::Backoff;
use crate::tasks::context::{RegisterContext, TaskError};

/// How often the notes of replicas are looked at.
const TICK: Duration = Duration::from_millis(250);
/// The validator announces a docket before it writes it. The record is then polled for so long: first at the
/// shortest interval, and later at a tenth of the time that has passed.
const ANNOUNCED_WAIT: Duration = Duration::from_secs(5);
const ANNOUNCED_POLL_MIN: Duration = Duration::from_millis(10);
/// A linked peer that has not caught up after so long is not waited for.
const CATCH_UP_WAIT: Duration = Duration::from_secs(30);
/// Characters of a text in a note.
const TEXT_CHARS_MAX: usize = 600;

pub(super) struct Publisher {
    context: RegisterContext,
    blueprints: Arc<BlueprintKeeper>,
    history: History,
    /// Where the register differs from what was published, and its docket's hash there.
    fork: Option<(Fork, Option<String>)>,
    /// Why nothing is published; empty: there is no problem.
    problem: String,
    noted: Option<(Instant, Head)>,
    /// When the last note was refused.
    refused_at: Option<Instant>,
    /// The time of the latest claim of a replica that has caused a search.
    searched_claim_unix_ms: u64,
    /// Since when the peer has had links.
    linked_since: Option<Instant>,
}

impl Publisher {
    pub(super) fn new(context: RegisterContext, blueprints: Arc<BlueprintKeeper>) -> Self {
        Self {
            context,
            blueprints,
            history: History::default(),
            fork: None,
            problem: String::new(),
            noted: None,
            refused_at: None,
            searched_claim_unix_ms: 0,
            linked_since: None,
        }
    }

    pub(super) async fn run(mut self) {
        let RegisterContext { bridge, register, .. } = self.context.clone();
        // A peer that was restored too gets its dockets back from other peers first.
        drop(bridge.view.subscribe().wait_for(|view| view.is_settled()).await);
        let mut backoff = Backoff::new(&bridge);
        loop {
            let result = self.reconcile().await;
            match &result {
                Ok(()) => register.clear_error("dockets"),
                Err(error) => register.set_error("dockets", error),
            }
            // Replicas notice an outage by the missing heartbeats.
            let lasting = result.as_ref().err().filter(|error| {
                !matches!(
                    error,
                    TaskError::Peer(PeerError::Unreachable(_) | PeerError::Ended) | TaskError::Moved
                )
            });
            self.problem = lasting.map_or_default(|error| shorten(&error.to_string()));
            register.observed.lock().fork = self.fork.as_ref().map(|(fork, _)| *fork);
            self.publish_note().await;
            if matches!(result, Ok(()) | Err(TaskError::Stuck(_))) {
                backoff.reset();
                self.await_change().await;
            } else {
                tokio::select! {
                    () = backoff.wait() => {}
                    () = register.changed.notified() => {}
                }
            }
        }
    }

    async fn await_change(&mut self) {
        let register = Arc::clone(&self.context.register);
        loop {
            tokio::select! {
                () = register.changed.notified() => return,
                () = register.announced.notified() => return self.await_announced().await,
                () = sleep(TICK) => self.publish_note().await,
            }
            let caught_up = self.caught_up_incarnation();
            let claim_unix_ms = self.latest_claim();
            let has_caught_up =
                caught_up.is_some_and(|incarnation| incarnation != *register.searched_incarnation.borrow());
            if has_caught_up || claim_unix_ms > self.searched_claim_unix_ms {
                self.searched_claim_unix_ms = claim_unix_ms.max(self.searched_claim_unix_ms);
                register.request_repair(Repair::Search);
            }
        }
    }

    async fn await_announced(&self) {
        let began = Instant::now();
        let is_unchanged = |record: Register| record.height == self.history.head.height;
        while began.elapsed() < ANNOUNCED_WAIT
            && self.context.record().await.is_ok_and(|record| record.is_some_and(is_unchanged))
        {
            sleep((began.elapsed() / 10).max(ANNOUNCED_POLL_MIN)).await;
        }
    }

    /// When the last report of a replica came that has more dockets than this home knows to have published;
    /// 0: there is none. Any peer can claim that, so it only causes a search.
    fn latest_claim(&self) -> u64 {
        let notes = self.context.bridge.notes.borrow();
        let reports = notes.progress(&self.context.channel, self.context.home());
        let claims = reports.filter(|(_, progress)| progress.height > self.history.head.height);
        claims.map(|(entry, _)| entry.received_unix_ms).max().unwrap_or_default()
    }

    /// The number of the peer's start, once it has caught up.
    fn caught_up_incarnation(&mut self) -> Option<u64> {
        let view = self.context.bridge.view();
        self.linked_since = view.has_links().then(|| self.linked_since.unwrap_or_else(Instant::now));
        let is_overdue = self.linked_since.is_some_and(|since| since.elapsed() > CATCH_UP_WAIT);
        (view.has_caught_up_on(&self.context.channel) || is_overdue).then_some(view.incarnation)
    }

    /// Makes the register and what is published agree.
    async fn reconcile(&mut self) -> Result<(), TaskError> {
        let context = self.context.clone();
        let repair = self.context.register.take_repair();
        if repair.is_some() || !self.history.is_searched() {
            let caught_up = self.caught_up_incarnation();
            self.history.search(&context).await?;
            // The gate stays closed until the register is compared with what was found.
            let is_outdated = |gate: &Gate| matches!(gate, Gate::Open(open, _) if *open != self.history.head);
            context.register.set_gate_if(is_outdated, Gate::Held);
            if let Some(incarnation) = caught_up {
                context.register.searched_incarnation.send_replace(incarnation);
            }
        }
        let mut record = context.record().await?;
        if let (Some(record), Some(Repair::Keep)) = (&record, &repair) {
            self.withdraw_lost_dockets(record).await?;
        }
        let head = self.history.head.clone();
        let is_recovered = matches!(repair, Some(Repair::Recover { .. }));
        if is_recovered || !self.has_published(record.as_ref()).await? {
            self.hold_submissions(record.as_ref());
            if record.is_some() || is_recovered {
                let written = self.write_back(repair).await;
                record = context.record().await?;
                match written {
                    // A copy that does not send what it has claimed must not hold the home.
                    Err(TaskError::Stuck(problem)) if self.has_published(record.as_ref()).await? => {
                        tracing::warn!(register = context.id(), "{problem}");
                    }
                    written => written?,
                }
            }
        }
        let Some(record) = record else {
            let id = context.id();
            self.fork = None;
            return Err(TaskError::Stuck(if head.height == 0 {
                "this installation does not have the register: correct its id or its home, or unshare it"
                    .to_owned()
            } else {
                format!(
                    "this installation does not have the register any more: restore it, run `sorcha-bridge recover {id}`, or unshare it"
                )
            }));
        };
        if record.height < head.height {
            return Err(TaskError::Stuck(format!(
                "the register has {} of {} published dockets, and the peer no longer has the others: run `sorcha-bridge recover {} --from COPY`, or with --keep if no copy has them",
                record.height,
                head.height,
                context.id()
            )));
        }
        self.fork = None;
        if head.height == 0
            && context.register.assignment.is_advertised
            && context.bridge.is_copy(&record).await?
        {
            return Err(TaskError::Stuck(
                "it is marked as advertised, but is a copy: subscribe to it, or unshare it".to_owned(),
            ));
        }
        self.publish_dockets(record).await
    }

    async fn has_published(&self, record: Option<&Register>) -> Result<bool, TaskError> {
        let PublishedHead { height, hash } = &self.history.head;
        Ok(record.map_or(0, |record| record.height) >= *height
            && self.context.hash_at(*height).await?.as_ref() == Some(hash))
    }

    fn hold_submissions(&self, record: Option<&Register>) {
        self.context.register.gate.send_replace(Gate::Held);
        let mut observed = self.context.register.observed.lock();
        observed.head = Some(self.history.head.height);
        observed.next = record.map_or(0, |record| record.height);
    }

    async fn write_back(&mut self, repair: Option<Repair>) -> Result<(), TaskError> {
        let is_known_fork = match &self.fork {
            Some((fork, hash)) => self.context.hash_at(fork.at + 1).await? == *hash,
            None => false,
        };
        if !is_known_fork {
            self.fork = None;
            tracing::warn!(
                register = self.context.id(),
                "the register lacks published dockets: the bridge is writing them back"
            );
            let mut fork = recovery::write_back(&self.context, &self.history).await?;
            if let (None, Some(Repair::Recover { from: Some(replica) })) = (fork, repair) {
                recovery::recall(&self.context, &replica).await?;
                fork = recovery::write_back(&self.context, &self.history).await?;
            }
            if let Some(fork) = fork {
                self.fork = Some((fork, self.context.hash_at(fork.at + 1).await?));
            }
        }
        self.fork.as_ref().map_or(Ok(()), |(fork, _)| {
            Err(TaskError::Stuck(describe_rewritten_home(self.context.id(), *fork)))
        })
    }

    /// Withdraws the published dockets that the register lacks. The note says so before any other docket is
    /// published under their numbers.
    async fn withdraw_lost_dockets(&mut self, record: &Register) -> Result<(), TaskError> {
        let height = self
            .fork
            .take()
            .map_or(record.height.min(self.history.head.height), |(fork, _)| fork.common_height());
        let hash =
            self.context.hash_at(height).await?.ok_or(TaskError::NoDocket(height.saturating_sub(1)))?;
        self.history.withdraw_after(PublishedHead { height, hash });
        self.problem.clear();
        let note = NoteContent::Head(self.build_note());
        Ok(self.context.bridge.publish_note(&self.context.channel, note).await?)
    }

    /// Of a register that is shared for the first time, only the newest docket is published. Replicas ask for
    /// the others.
    async fn publish_dockets(&mut self, record: Register) -> Result<(), TaskError> {
        let context = self.context.clone();
        let head = self.history.head.clone();
        let RegisterContext { bridge, register, channel } = &context;
        let is_first = head.height == 0;
        let first = if is_first { record.height.saturating_sub(1) } else { head.height };
        {
            let mut observed = register.observed.lock();
            observed.head = Some(record.height);
            observed.next = first;
        }
        let mut dockets = context.read_dockets(first..record.height, (!is_first).then(|| head.hash.clone()));
        let is_new = |gate: &Gate| !matches!(gate, Gate::Open(open, _) if *open == head);
        register.set_gate_if(is_new, Gate::Open(head.clone(), None));
        let offline = "nothing is published until the peer has caught up with another peer";
        if register.warn_of("offline", bridge.may_publish(channel).then_some(()).ok_or(offline)).is_none() {
            return Ok(());
        }
        while let Some(docket) = dockets.next().await {
            let message = DocketMessage { register: record.clone(), docket: docket? };
            let docket = &message.docket;
            self.blueprints.add_new(docket).await;
            bridge.peer.send(channel, Topic::Dockets, &message).await?;
            self.history.head = PublishedHead { height: docket.number + 1, hash: docket.hash.clone() };
            register.add_docket(docket.number, docket.transactions.len(), docket.is_partly_verified);
            let ids = Arc::new(docket.transaction_ids.iter().cloned().collect());
            register.gate.send_replace(Gate::Open(self.history.head.clone(), Some(ids)));
            // A home that was a copy lists what its former home has not sealed, until that is submitted
            // again.
            let _writing = register.writing.lock().await;
            docket.transaction_ids.iter().for_each(|id| register.submissions.lock().remove(id));
        }
        Ok(())
    }

    fn build_note(&self) -> Head {
        let RegisterContext { bridge, register, .. } = &self.context;
        // A register that was lost keeps its last name, under which it is created again.
        let earlier = self.context.head_note().map(|head| head.name);
        let observed = register.observed.lock();
        let description = observed.record.as_ref().and_then(|record| record.description.as_deref());
        let has_heartbeat = !bridge.is_heartbeat_refused.load(Ordering::Relaxed);
        Head {
            name: earlier.filter(|_| observed.name.is_empty()).unwrap_or_else(|| shorten(&observed.name)),
            description: description.map(shorten),
            height: self.history.head.height,
            hash: self.history.head.hash.clone(),
            problem: self.problem.clone(),
            fork: self.fork.as_ref().map(|(fork, _)| *fork),
            withdrawals: self.history.withdrawals.clone(),
            heartbeat_ms: if has_heartbeat { bridge.config.heartbeat.as_millis() as u64 } else { 0 },
            adds_blueprints: bridge.blueprints.is_some(),
            has_rival: !observed.rivals.is_empty(),
        }
    }

    /// Publishes the note if it has changed: for a new docket alone, at most four times in a heartbeat.
    async fn publish_note(&mut self) {
        let RegisterContext { bridge, register, channel } = &self.context;
        let note = self.build_note();
        let is_due = self.noted.as_ref().is_none_or(|(at, last)| {
            let is_only_higher =
                Head { height: last.height, hash: last.hash.clone(), ..note.clone() } == *last;
            *last != note && (!is_only_higher || at.elapsed() > bridge.config.heartbeat / 4)
        });
        // A register that has never been published is not offered while it fails.
        let is_offered = self.context.head_note().is_some();
        let is_due = is_due && (is_offered || note.height > 0 || note.problem.is_empty());
        let may_retry = self.refused_at.is_none_or(|at| at.elapsed() > bridge.config.heartbeat);
        // Before the search the head is not known, and the earlier note is the only record of it.
        if is_due && may_retry && self.history.is_searched() && bridge.may_publish(channel) {
            let published = bridge.publish_note(channel, NoteContent::Head(note.clone())).await;
            self.refused_at = matches!(published, Err(PeerError::Refused(_))).then(Instant::now);
            let published = published.map_err(|error| {
                format!("cannot announce the register's latest docket to its copies: {error}")
            });
            if register.warn_of("notes", published).is_some() {
                self.noted = Some((Instant::now(), note));
            }
        }
        let looks_healthy = bridge
            .notes
            .borrow()
            .offer(channel, self.context.home())
            .is_some_and(|head| head.problem.is_empty());
        register.observed.lock().is_note_outdated = looks_healthy && !self.problem.is_empty();
    }
}

fn shorten(text: &str) -> String {
    text.chars().take(TEXT_CHARS_MAX).collect()
}
