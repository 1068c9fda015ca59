//! Takes a transaction from a local application through these steps: check the limits, wait for flow control,
//! look up its idempotency key (if it has one), number it, sign it, store it durably, and reply. The driver
//! performs the lookup, the signing and the write; `Peer` passes each result back here, and publishes the
//! stored transaction.
//!
//! A submission takes the lowest free sequence number when it is signed. If the submission fails, the number
//! is freed for the next one. A gap remains if no further submission follows before the peer restarts, or if
//! the store cannot tell whether anything was written.
//!
//! *Flow control* delays submissions while the linked peers have too many sent transactions to acknowledge.
//! An *idempotency key* lets a caller repeat a submission without creating a second transaction.

mod flow_control;
mod numbers;
mod permission;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use self::flow_control::FlowControl;
use self::numbers::{Numbering, Numbers};
use self::permission::Permissions;
use crate::context::{Context, Operations, Phase};
use crate::data::envelope::{Envelope, Header, SyncKey};
use crate::event::{Accepted, Output, Privacy, StoreFault, Submit, SubmitRefused};
use crate::types::bounds::{BODY_BYTES_MAX, IDEMPOTENCY_KEY_BYTES_MAX, REGISTER_BYTES_MAX};
use crate::types::{OpId, TxId};

/// Further submissions that may wait on the same idempotency key; the next one is refused as busy.
const FOLLOWERS_MAX: usize = 64;
/// Retry delay suggested to a submission that is refused as busy: a few group commits. Guess.
const RETRY_AFTER: Duration = Duration::from_millis(100);

/// The transaction, if any, that the store has under an idempotency key.
type KeyLookup = Result<Option<TxId>, StoreFault>;

/// One submission under way.
#[derive(Debug)]
pub(crate) struct Submission {
    submit: Submit,
    privacy: Privacy,
    /// Assigned at signing.
    numbers: Option<Numbers>,
    /// Set once it is signed.
    envelope: Option<Arc<Envelope>>,
    /// The tokens of later submissions with the same idempotency key. They are answered together with this
    /// one.
    followers: Vec<u64>,
}

#[derive(Debug, Default)]
pub(crate) struct Submissions {
    /// All submissions under way. Each is stored under the id of the effect that it waits for, or the id with
    /// which it is queued in `flow_control` or `ordered_lookups`.
    pub(crate) waiting: Operations<Box<Submission>>,
    /// How many callers of the `waiting` submissions will also wait until other peers have stored the
    /// transaction.
    pub(crate) wanting_holders: usize,
    flow_control: FlowControl,
    pub(crate) permissions: Permissions,
    /// The submission under way for each idempotency key.
    keys: BTreeMap<String, OpId>,
    /// Submissions with `is_ordered` must be numbered in the order of their arrival, which is the order of
    /// these ids. The value is `None` while the submission's key is being looked up. With a result, it waits
    /// for the earlier submissions.
    ordered_lookups: BTreeMap<OpId, Option<KeyLookup>>,
    numbering: Numbering,
}

impl Submissions {
    /// Starts, delays or refuses a submission. `backlog`: the sent transactions that most linked peers have
    /// yet to acknowledge.
    pub(crate) fn submit(&mut self, submit: Submit, privacy: Privacy, backlog: usize, ctx: &mut Context) {
        let token = submit.token;
        match self.admit(submit, privacy, ctx) {
            Err(refused) => ctx.output(Output::SubmitReply { token, result: Err(refused) }),
            Ok(None) => {}
            Ok(Some(new)) if self.flow_control.must_delay(backlog, ctx) => {
                let op = self.wait(new, ctx);
                self.flow_control.delay(op, ctx);
            }
            Ok(Some(new)) => self.start(new, ctx),
        }
    }

    /// Whether a submission to the register of this name is under way.
    pub(crate) fn has_any_for(&self, register: &str) -> bool {
        self.waiting.has_any(|submission| submission.submit.register == register)
    }

    /// How long flow control delays submissions at present.
    pub(crate) fn longest_delay(&self, ctx: &Context) -> Duration {
        self.flow_control.longest_delay(ctx.now.time)
    }

    /// How many of the waiting submissions are not delayed.
    pub(crate) fn count_started(&self) -> usize {
        self.waiting.len().saturating_sub(self.flow_control.len())
    }

    /// Starts the delayed submissions for which the links have room. Runs on `Timer::FlowControl`.
    pub(crate) fn start_delayed(&mut self, backlog: usize, ctx: &mut Context) {
        let started = self.count_started();
        for op in self.flow_control.release(started, backlog, ctx) {
            if let Some(submission) = self.take(op) {
                self.start(submission, ctx);
            }
        }
    }

    /// Looks up the submission's idempotency key, or signs it at once if it has none. An ordered submission
    /// without a key still waits for the lookups of earlier ordered ones.
    fn start(&mut self, submission: Box<Submission>, ctx: &mut Context) {
        let has_key = !submission.submit.idempotency_key.is_empty();
        let is_ordered = submission.submit.is_ordered;
        let would_overtake = is_ordered && !self.ordered_lookups.is_empty();
        if !has_key && !would_overtake {
            return self.sign(submission, ctx);
        }
        let idempotency_key = submission.submit.idempotency_key.clone();
        let op = self.wait(submission, ctx);
        if is_ordered {
            // Without a key there is nothing to look up, so the result is known at once: no duplicate.
            self.ordered_lookups.insert(op, (!has_key).then_some(Ok(None)));
        }
        if has_key {
            ctx.output(Output::LookupIdempotencyKey { op, idempotency_key });
        }
    }

    /// Admits or refuses a submission. Returns `Ok(None)` if a submission with the same idempotency key is
    /// under way; both are then answered together.
    fn admit(
        &mut self,
        submit: Submit,
        privacy: Privacy,
        ctx: &Context,
    ) -> Result<Option<Box<Submission>>, SubmitRefused> {
        if ctx.lifecycle.phase != Phase::Running || ctx.lifecycle.is_draining {
            return Err(SubmitRefused::Draining);
        }
        let bytes = submit.body.bytes().len() as u64;
        let max = ctx.config.limits.body_bytes_max.min(BODY_BYTES_MAX);
        if bytes > max {
            return Err(SubmitRefused::BodyTooLarge { bytes, max });
        }
        if submit.register.len() > REGISTER_BYTES_MAX || submit.register.chars().any(char::is_control) {
            let register = submit.register.escape_debug().take(80).collect();
            return Err(SubmitRefused::BadRegister { register });
        }
        if submit.idempotency_key.len() > IDEMPOTENCY_KEY_BYTES_MAX {
            return Err(SubmitRefused::BadKey { bytes: submit.idempotency_key.len() });
        }
        self.permissions.check(&submit, privacy, ctx)?;
        let pending = self.waiting.len();
        let busy = SubmitRefused::Busy { pending, retry_after: RETRY_AFTER };
        if let Some(first) = self.keys.get(&submit.idempotency_key).and_then(|op| self.waiting.get_mut(*op)) {
            if first.followers.len() >= FOLLOWERS_MAX {
                return Err(busy);
            }
            first.followers.push(submit.token);
            return Ok(None);
        }
        if pending >= ctx.config.limits.submissions_max {
            return Err(busy);
        }
        Ok(Some(Box::new(Submission {
            submit,
            privacy,
            numbers: None,
            envelope: None,
            followers: Vec::new(),
        })))
    }

    /// Adds a submission to `waiting`. Returns the id with which `take` gets it back.
    fn wait(&mut self, submission: Box<Submission>, ctx: &mut Context) -> OpId {
        let key = Some(&submission.submit.idempotency_key).filter(|key| !key.is_empty()).cloned();
        self.wanting_holders += usize::from(submission.submit.holders_wanted > 0);
        let op = self.waiting.begin(submission, ctx);
        if let Some(key) = key {
            self.keys.insert(key, op);
        }
        op
    }

    fn take(&mut self, op: OpId) -> Option<Box<Submission>> {
        let submission = self.waiting.end(op)?;
        self.wanting_holders -= usize::from(submission.submit.holders_wanted > 0);
        self.keys.remove(&submission.submit.idempotency_key);
        Some(submission)
    }

    /// Handles the store's answer about which transaction, if any, was accepted under an idempotency key. An
    /// ordered submission goes on only once all earlier ordered ones have their answers.
    pub(crate) fn key_looked_up(&mut self, op: OpId, result: KeyLookup, ctx: &mut Context) {
        let Some(lookup) = self.ordered_lookups.get_mut(&op) else {
            return self.sign_unless_duplicate(op, result, ctx);
        };
        *lookup = Some(result);
        while self.ordered_lookups.values().next().is_some_and(Option::is_some)
            && let Some((op, Some(result))) = self.ordered_lookups.pop_first()
        {
            self.sign_unless_duplicate(op, result, ctx);
        }
    }

    fn sign_unless_duplicate(&mut self, op: OpId, result: KeyLookup, ctx: &mut Context) {
        let Some(submission) = self.take(op) else { return };
        match result {
            Ok(Some(id)) => {
                let is_private = ctx.registers.named(&submission.submit.register).is_some();
                let may_be_isolated = may_be_isolated(&submission, ctx);
                let accepted =
                    Accepted { id, duplicate: true, published_unix_ms: 0, is_private, may_be_isolated };
                answer(&submission, Ok(accepted), ctx);
            }
            Ok(None) => self.sign(submission, ctx),
            // Continuing could create a duplicate transaction.
            Err(fault) => answer(&submission, Err(SubmitRefused::Store(fault)), ctx),
        }
    }

    /// Numbers the submission, builds its header, and asks the driver to sign it.
    fn sign(&mut self, mut submission: Box<Submission>, ctx: &mut Context) {
        // Checked again, because the register's members and writers may have changed while the submission
        // waited.
        let private = match self.permissions.check(&submission.submit, submission.privacy, ctx) {
            Ok(private) => private,
            Err(refused) => return answer(&submission, Err(refused), ctx),
        };
        let numbers = self.numbering.take(private, &submission.submit.register);
        submission.numbers = Some(numbers);
        let Submit { register, body, shared_key, headers, .. } = &submission.submit;
        let published = ctx.clock.own_date();
        let header = Header {
            network: ctx.config.network.clone(),
            origin: ctx.me,
            incarnation: ctx.incarnation,
            sequence: numbers.sequence,
            register: register.clone(),
            private,
            register_sequence: numbers.register_sequence,
            published,
            body_bytes: body.bytes().len() as u64,
            body_root: body.root(),
            shared_key: shared_key.as_ref().map(|key| key.for_header(published)),
            headers: headers.clone(),
        };
        let op = self.wait(submission, ctx);
        ctx.output(Output::Sign { op, header });
    }

    /// Handles the result of signing, and asks the driver to store the transaction. Returns the transaction's
    /// `SyncKey`; `None` if the submission has failed.
    pub(crate) fn signed(
        &mut self,
        op: OpId,
        result: Result<Arc<Envelope>, String>,
        ctx: &mut Context,
    ) -> Option<SyncKey> {
        let mut submission = self.take(op)?;
        match result {
            // This peer was removed as a writer meanwhile.
            Ok(envelope) if !ctx.registers.is_valid(envelope.header()) => {
                self.numbering.free(submission.numbers);
                let register = submission.submit.register.clone();
                answer(&submission, Err(SubmitRefused::NotAWriter { register }), ctx);
                None
            }
            Ok(envelope) => {
                let key = envelope.key();
                submission.envelope = Some(envelope.clone());
                let Submit { body, idempotency_key, .. } = &submission.submit;
                let body = body.clone();
                let submitted = Some(idempotency_key.clone());
                let op = self.wait(submission, ctx);
                ctx.output(Output::Persist { op, envelope, body, submitted });
                Some(key)
            }
            Err(reason) => {
                self.numbering.free(submission.numbers);
                answer(&submission, Err(SubmitRefused::Unsigned(reason)), ctx);
                None
            }
        }
    }

    /// Answers the submission of a transaction that has become durable. Returns the transaction, to be
    /// published.
    pub(crate) fn persisted(&mut self, op: OpId, ctx: &mut Context) -> Option<(Arc<Envelope>, Submit)> {
        let submission = self.take(op)?;
        let envelope = submission.envelope.clone()?;
        let published_unix_ms = envelope.header().published.as_unix_ms();
        let is_private = envelope.header().private.is_some();
        let may_be_isolated = is_private && may_be_isolated(&submission, ctx);
        answer(
            &submission,
            Ok(Accepted {
                id: envelope.id(),
                duplicate: false,
                published_unix_ms,
                is_private,
                may_be_isolated,
            }),
            ctx,
        );
        Some((envelope, submission.submit))
    }

    /// Refuses the submission of a transaction that could not be persisted. Returns its id.
    pub(crate) fn not_persisted(&mut self, op: OpId, fault: StoreFault, ctx: &mut Context) -> Option<TxId> {
        let submission = self.take(op)?;
        // After a device error the transaction may have been written anyway, and its number must not be used
        // twice.
        if !matches!(fault, StoreFault::Failed(_)) {
            self.numbering.free(submission.numbers);
        }
        answer(&submission, Err(SubmitRefused::Store(fault)), ctx);
        submission.envelope.map(|envelope| envelope.id())
    }
}

/// Refuses a submission because the network is overloaded. `pending`: the callers that are already waiting
/// for other peers.
pub(crate) fn refuse_as_busy(submit: &Submit, pending: usize, ctx: &mut Context) {
    let result = Err(SubmitRefused::Busy { pending, retry_after: RETRY_AFTER });
    ctx.output(Output::SubmitReply { token: submit.token, result });
}

/// Answers a submission and its followers. If it was accepted, the followers are told that they are
/// duplicates.
fn answer(submission: &Submission, result: Result<Accepted, SubmitRefused>, ctx: &mut Context) {
    let follower_result =
        result.clone().map(|first| Accepted { duplicate: true, published_unix_ms: 0, ..first });
    ctx.output(Output::SubmitReply { token: submission.submit.token, result });
    for token in &submission.followers {
        ctx.output(Output::SubmitReply { token: *token, result: follower_result.clone() });
    }
}

/// Whether this peer may be cut off from the other members of the submission's private register.
fn may_be_isolated(submission: &Submission, ctx: &Context) -> bool {
    ctx.registers.may_be_isolated(&submission.submit.register, &ctx.uri)
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;
    use crate::config::{Identity, LimitsSection, ProtocolConfig};
    use crate::context::StoreStatus;
    use crate::data::headers::Headers;
    use crate::data::tree::Body;
    use crate::event::Privacy::Optional;
    use crate::types::{Now, WallTime};

    fn submit(token: u64, register: &str, bytes: usize, key: &str) -> Submit {
        let body = Arc::new(Body::new(Bytes::from(vec![0; bytes])));
        Submit {
            token,
            register: register.into(),
            body,
            idempotency_key: key.into(),
            holders_wanted: 0,
            shared_key: None,
            headers: Headers::default(),
            is_ordered: false,
        }
    }

    fn context(body_bytes_max: u64, submissions_max: usize) -> Context {
        let limits = LimitsSection { body_bytes_max, submissions_max, ..LimitsSection::default() };
        let config = ProtocolConfig { limits, ..ProtocolConfig::default() };
        let store = StoreStatus::new(0, WallTime::default());
        Context::new(config, Identity { uri: "me".into() }, 1, 1, store, Now::default())
    }

    #[test]
    fn a_submission_beyond_a_limit_is_refused_with_the_figures() {
        let mut submissions = Submissions::default();
        let mut ctx = context(10, 1);
        let mut refused =
            |submit, ctx: &Context| submissions.admit(submit, Optional, ctx).expect_err("refused");
        let too_large = refused(submit(1, "", 11, ""), &ctx);
        assert_eq!(too_large, SubmitRefused::BodyTooLarge { bytes: 11, max: 10 });
        let register = refused(submit(1, "a\nb", 1, ""), &ctx);
        assert_eq!(register, SubmitRefused::BadRegister { register: "a\\nb".into() });
        let key = refused(submit(1, "", 1, &"k".repeat(65)), &ctx);
        assert_eq!(key, SubmitRefused::BadKey { bytes: 65 });
        submissions.submit(submit(1, "r", 10, ""), Optional, 0, &mut ctx);
        let busy = submissions.admit(submit(2, "", 1, ""), Optional, &ctx).expect_err("refused");
        assert!(matches!(busy, SubmitRefused::Busy { pending: 1, .. }));
    }

    #[test]
    fn a_second_submission_with_the_key_follows_the_first() {
        let mut submissions = Submissions::default();
        let mut ctx = context(10, 9);
        submissions.submit(submit(1, "", 1, "key"), Optional, 0, &mut ctx);
        assert!(matches!(submissions.admit(submit(2, "", 1, "key"), Optional, &ctx), Ok(None)));
        let first = submissions.take(OpId(1)).expect("it waits");
        assert_eq!(first.followers, [2]);
        assert!(matches!(submissions.admit(submit(3, "", 1, "key"), Optional, &ctx), Ok(Some(_))));
    }

    #[test]
    fn ordered_submissions_are_numbered_in_order_whichever_lookup_ends_first() {
        let mut submissions = Submissions::default();
        let mut ctx = context(10, 9);
        for (bytes, key) in [(1, "first"), (2, ""), (3, "third")] {
            submissions.submit(
                Submit { is_ordered: true, ..submit(0, "", bytes, key) },
                Optional,
                0,
                &mut ctx,
            );
        }
        submissions.key_looked_up(OpId(3), Ok(None), &mut ctx);
        submissions.key_looked_up(OpId(1), Ok(None), &mut ctx);
        let signed = ctx.outputs.drain(..).filter_map(|output| match output {
            Output::Sign { header, .. } => Some((header.body_bytes, header.sequence)),
            _ => None,
        });
        assert_eq!(signed.collect::<Vec<_>>(), [(1, 1), (2, 2), (3, 3)]);
    }

    #[test]
    fn a_number_that_was_not_used_is_given_again() {
        let mut submissions = Submissions::default();
        let mut ctx = context(10, 9);
        let numbers = |submissions: &mut Submissions, ctx: &mut Context| {
            (0..2).for_each(|token| submissions.submit(submit(token, "", 1, ""), Optional, 0, ctx));
            let signed = ctx.outputs.drain(..).filter_map(|output| match output {
                Output::Sign { header, .. } => Some(header.sequence),
                _ => None,
            });
            signed.collect::<Vec<u64>>()
        };
        assert_eq!(numbers(&mut submissions, &mut ctx), [1, 2]);
        submissions.signed(OpId(1), Err("no key".into()), &mut ctx);
        assert_eq!(numbers(&mut submissions, &mut ctx), [1, 3]);
    }
}
