//! Keeps a replica up to date. Receives the home's dockets and passes them to `DocketWriter`. Also compares
//! the home's latest height and hash with the replica's, to detect missing dockets and forks.

use std::convert::Infallible;
use std::time::Duration;

use futures::StreamExt as _;
use sorcha_cli::text::now_unix_ms;
use tokio::time::{Instant, sleep};

use super::cause::find_cause;
use super::home_head::HomeHead;
use super::reporter::ProgressReporter;
use super::requester::DocketRequester;
use crate::installation::docket::Docket;
use crate::network::channel::Topic;
use crate::network::messages::{Cause, DocketMessage, Fork, Recall, Withdrawal};
use crate::network::subscription::Message;
use crate::registers::agreement::{Chain, compare};
use crate::tasks::context::{RegisterContext, TaskError};
use crate::tasks::tracking::apply_outcome;
use crate::tasks::writer::{DocketWriter, Rejection};

pub(in crate::tasks) const CURSOR: &str = "replica";
/// How often the home's note is looked at.
const TICK: Duration = Duration::from_millis(250);
/// A recall that is older was for an earlier run of the home's command.
const RECALL_AGE_MAX_MS: u64 = 10 * 60_000;

pub(super) struct Follower<'a> {
    context: &'a RegisterContext,
    writer: DocketWriter,
    head: Option<HomeHead>,
    has_note: bool,
    /// The height and hash of the home that were last compared with the replica.
    compared: Option<(u64, String)>,
    withdrawals: Vec<Withdrawal>,
    fork: Option<Fork>,
    /// The number of the first docket that the home lacks, and where that docket has come from.
    cause: Option<(u64, Cause)>,
    /// Why the next docket of the home was refused.
    refusal: Option<String>,
    requester: DocketRequester,
    /// The peer has reported missing messages, and no later docket would reveal that the newest is among
    /// them.
    has_gap: bool,
    reporter: ProgressReporter,
    /// When a new name was last tried.
    renamed_at: Option<Instant>,
}

impl<'a> Follower<'a> {
    pub(super) async fn run(context: &'a RegisterContext) -> Result<Infallible, TaskError> {
        let mut follower = Self {
            context,
            writer: DocketWriter::open(context).await?,
            head: None,
            has_note: false,
            compared: None,
            withdrawals: Vec::new(),
            fork: None,
            cause: None,
            refusal: None,
            requester: DocketRequester::default(),
            has_gap: false,
            reporter: ProgressReporter::default(),
            renamed_at: None,
        };
        follower.follow().await
    }

    async fn follow(&mut self) -> Result<Infallible, TaskError> {
        let RegisterContext { bridge, register, channel } = self.context;
        register.observed.lock().next = self.writer.next;
        let labels = channel.labels(&[Topic::Dockets, Topic::Outcomes]);
        let mut messages = bridge.peer.follow(channel.cursor(CURSOR), &labels).await?;
        let mut has_caught_up = false;
        loop {
            self.read_note();
            tokio::select! {
                message = messages.next() => match message? {
                    Some(message) => {
                        self.handle(&message).await?;
                        // Acknowledge nothing while dockets are parked, so that the peer delivers them again
                        // after a restart.
                        if !self.writer.has_parked() {
                            messages.acknowledge(message.header.position).await?;
                        }
                    }
                    None => has_caught_up = true,
                },
                () = register.changed.notified() => self.check_record().await?,
                () = sleep(TICK) => {}
            }
            self.has_gap |= messages.take_gap();
            self.compare_head().await?;
            self.explain_difference().await?;
            self.show(has_caught_up);
            if has_caught_up {
                self.has_gap &=
                    !self.requester.request(self.context, self.first_wanted(), self.head.is_none()).await?;
                self.follow_name().await;
            }
            self.reporter.report(self.context, self.chain()).await;
        }
    }

    fn read_note(&mut self) {
        let notes = self.context.bridge.notes.borrow();
        let Some((entry, head)) = notes.head(&self.context.channel, self.context.home()) else { return };
        self.has_note = true;
        if self.withdrawals != head.withdrawals {
            self.withdrawals.clone_from(&head.withdrawals);
            self.writer.drop_parked();
        }
        let noted = HomeHead::from_note(entry.note.unix_ms, head);
        match &mut self.head {
            Some(known) => known.apply_note(noted),
            None => self.head = Some(noted),
        }
    }

    async fn handle(&mut self, message: &Message) -> Result<(), TaskError> {
        let context = self.context;
        let header = &message.header;
        // Any peer can compute the hashes of a docket, so only messages that the home's peer has signed are
        // trusted.
        let is_from_home = header.origin == context.home();
        let is_outcome_label = header.register == context.channel.label(Topic::Outcomes);
        match serde_json::from_slice::<DocketMessage>(&message.body) {
            Ok(docket) if is_from_home => return self.handle_docket(docket, message).await,
            // This installation has published it while it was the home.
            Ok(_) if header.origin == context.bridge.view().uri => {}
            Ok(DocketMessage { docket, .. }) => {
                tracing::warn!(
                    register = context.id(),
                    from = header.origin,
                    "a docket was refused: its sender is not the register's home"
                );
                context.bridge.metrics.refused_dockets.with_label_values(&[context.id()]).inc();
                context.register.observed.lock().refused = Some((docket.number, header.origin.clone()));
            }
            Err(_) if !is_from_home || is_outcome_label && apply_outcome(context, message) => {}
            Err(_) if is_outcome_label => {
                if let Some(recall) =
                    message.parse().filter(|_| header.received_unix_ms + RECALL_AGE_MAX_MS > now_unix_ms())
                {
                    self.return_dockets(&recall).await?;
                }
            }
            Err(error) => {
                self.refusal =
                    Some(format!("the register's home published data that is not a docket: {error}"));
            }
        }
        Ok(())
    }

    async fn handle_docket(&mut self, docket: DocketMessage, message: &Message) -> Result<(), TaskError> {
        let number = docket.docket.number;
        let unix_ms = message.header.published_unix_ms;
        if self.withdrawals.iter().any(|withdrawal| withdrawal.covers(number, unix_ms)) {
            return Ok(());
        }
        self.context.register.observed.lock().heard_unix_ms = message.header.received_unix_ms;
        let after = number.saturating_add(1);
        let height = docket.register.height;
        let named = HomeHead {
            unix_ms,
            height: height.max(after),
            hash: (after >= height).then(|| docket.docket.hash.clone()),
            name: docket.register.name.clone(),
        };
        match &mut self.head {
            Some(known) => known.apply_docket(named, self.has_note),
            None => self.head = Some(named),
        }
        if self.fork.is_some() {
            return self.narrow_fork(&docket.docket).await;
        }
        let before = self.writer.next;
        match self.writer.add(docket, message.body.len()).await? {
            Some(Rejection::Differs(at)) => self.fork = Some(Fork { at, is_exact: at == 0 }),
            Some(Rejection::Invalid(error)) => self.refusal = Some(error.to_string()),
            None if after >= before && after <= self.writer.next => self.refusal = None,
            None => {}
        }
        Ok(())
    }

    /// Finds the first docket that differs, from those that the home sends again.
    async fn narrow_fork(&mut self, docket: &Docket) -> Result<(), TaskError> {
        if self.fork.is_some_and(|fork| !fork.is_exact && docket.number <= fork.at)
            && self.context.hash_at(docket.number + 1).await?.is_some_and(|hash| hash != docket.hash)
        {
            let before = self.context.hash_at(docket.number).await?;
            let is_exact = before.as_deref() == Some(docket.previous_hash.as_deref().unwrap_or_default());
            self.fork = Some(Fork { at: docket.number, is_exact });
        }
        Ok(())
    }

    /// Compares the home's last docket with the replica's of that number, once.
    async fn compare_head(&mut self) -> Result<(), TaskError> {
        let Some(HomeHead { height, hash: Some(hash), .. }) = &self.head else { return Ok(()) };
        if *height > self.writer.next
            || self.compared.as_ref().is_some_and(|it| (&it.0, &it.1) == (height, hash))
        {
            return Ok(());
        }
        let is_last = *height == self.writer.next;
        let here = if is_last {
            Some(self.writer.previous_hash.clone())
        } else {
            self.context.hash_at(*height).await?
        };
        if here.is_none_or(|here| here == *hash) {
            self.fork = self.fork.filter(|fork| fork.at >= *height);
        } else if self.fork.is_none_or(|fork| fork.at >= *height) {
            self.fork = Some(Fork { at: height.saturating_sub(1), is_exact: *height <= 1 });
        }
        self.compared = Some((*height, hash.clone()));
        Ok(())
    }

    /// Looks for the cause if the replica has forked or is ahead, once for each docket.
    async fn explain_difference(&mut self) -> Result<(), TaskError> {
        let ahead_from = self
            .head
            .as_ref()
            .map(|head| head.height)
            .filter(|height| self.has_note && *height < self.writer.next);
        let first = self.fork.map(|fork| fork.at).or(ahead_from);
        self.cause = self.cause.filter(|(number, _)| Some(*number) == first);
        if let (Some(number), None) = (first, self.cause)
            && self.context.bridge.view().has_caught_up_on(&self.context.channel)
        {
            self.cause = Some((number, find_cause(self.context, number).await?));
        }
        Ok(())
    }

    /// The replica as its home is told of it. A docket of the local validator is reported as a fork, so that
    /// the home still shows the fork after it has sealed further dockets.
    fn chain(&self) -> Chain {
        let cause = self.cause.map_or_default(|(_, cause)| cause);
        let chain = Chain { height: self.writer.next, fork: self.fork, cause };
        let home_height = self.head.as_ref().map_or(chain.height, |head| head.height);
        Chain { fork: compare(chain, home_height, None).fork(), ..chain }
    }

    /// Notices when the register was changed by others: deleted, restored, or raised by a validator of its
    /// own.
    async fn check_record(&mut self) -> Result<(), TaskError> {
        let height = self.context.record().await?.map(|record| record.height);
        let is_unchanged = height == self.writer.has_record.then_some(self.writer.next)
            && self.context.hash_at(self.writer.next).await?.as_ref() == Some(&self.writer.previous_hash);
        if !is_unchanged {
            self.writer = DocketWriter::open(self.context).await?;
            self.compared = None;
            self.fork = None;
            self.cause = None;
            self.requester = DocketRequester::default();
        }
        Ok(())
    }

    fn show(&self, has_caught_up: bool) {
        let RegisterContext { bridge, register, channel } = self.context;
        if bridge.view().is_reader(channel) {
            register.submissions.lock().refuse_all("this installation may now only read the register");
        }
        match &self.refusal {
            Some(refusal) => register.set_error("dockets", refusal),
            None if has_caught_up => register.clear_error("dockets"),
            None => {}
        }
        let head = self.head.as_ref().map(|head| head.height);
        let next = self.writer.next;
        let mut observed = register.observed.lock();
        let is_ahead = head.is_some_and(|head| head < next);
        observed.ahead_since_unix_ms =
            is_ahead.then(|| observed.ahead_since_unix_ms.unwrap_or_else(now_unix_ms));
        // Until the stored messages are read, a later docket may be among them.
        observed.head = head.filter(|head| has_caught_up || *head > next);
        observed.next = next;
        observed.fork = self.fork;
        observed.cause = self.chain().cause;
    }

    /// The first docket that the home should publish again.
    fn first_wanted(&self) -> Option<u64> {
        let next = self.writer.next;
        match (&self.head, self.fork) {
            (_, Some(Fork { is_exact: true, .. })) => None,
            // Each step back doubles the distance from the head.
            (_, Some(Fork { at, .. })) => Some(at.saturating_sub(2 * next.saturating_sub(at).max(1))),
            // Without the home's note, only a docket tells its head.
            (None, None) => Some(next.saturating_sub(1)),
            // It may name an earlier height while it publishes dockets again.
            (Some(head), None) if head.height < next && !self.has_note => Some(next - 1),
            (Some(head), None) => {
                (head.height > next || self.has_gap || self.refusal.is_some() || self.writer.has_parked())
                    .then_some(next)
            }
        }
    }

    async fn follow_name(&mut self) {
        let RegisterContext { bridge, register, .. } = self.context;
        let Some(HomeHead { name, .. }) = self.head.as_ref().filter(|head| !head.name.is_empty()) else {
            return;
        };
        let is_renamed = register.observed.lock().record.as_ref().is_some_and(|record| record.name != *name);
        if is_renamed && self.renamed_at.is_none_or(|at| at.elapsed() > bridge.config.heartbeat) {
            let renamed = bridge.services.rename_register(register.id(), name).await;
            self.renamed_at = renamed.is_err().then(Instant::now);
            if let Some(record) = register.observed.lock().record.as_mut().filter(|_| renamed.is_ok()) {
                record.name.clone_from(name);
            }
            register
                .warn_of("name", renamed.map_err(|error| format!("the copy keeps its old name: {error}")));
        }
    }

    /// Sends the home the dockets that it has lost.
    async fn return_dockets(&self, recall: &Recall) -> Result<(), TaskError> {
        let RegisterContext { bridge, channel, .. } = self.context;
        let record =
            if recall.recall_from == bridge.view().uri { self.context.record().await? } else { None };
        let Some(register) = record else { return Ok(()) };
        let mut dockets = self.context.read_dockets(recall.first..register.height, None);
        while let Some(docket) = dockets.next().await {
            let message = DocketMessage { register: register.clone(), docket: docket? };
            bridge.peer.send(channel, Topic::Requests, &message).await?;
        }
        Ok(())
    }
}
