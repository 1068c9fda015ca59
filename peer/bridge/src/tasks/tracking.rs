//! Tracks the transactions that were submitted at a replica and forwarded to the home. Applies the outcomes
//! that the home reports, and rebuilds the list of pending transactions after a restart. A transaction that
//! went to an earlier home is listed as refused, also if this installation has become the home itself.

use std::collections::HashMap;
use std::sync::Arc;

use sorcha_cli::text::now_unix_ms;

use super::backoff::Backoff;
use super::context::{RegisterContext, TaskError};
use crate::installation::submitted::Submitted;
use crate::network::channel::{Channel, Topic};
use crate::network::error::PeerError;
use crate::network::messages::Outcome;
use crate::network::subscription::Message;
use crate::network::view::PeerView;
use crate::registers::plan::{Assignment, Role};
use crate::registers::shared::SharedRegister;
use crate::registers::submissions::{NOT_COPIED, OutcomeOrder, Submissions};

/// Submissions are remembered across a restart for this long.
const READ_BACK_MS: u64 = 24 * 60 * 60_000;

fn order_of(outcome: &Message) -> OutcomeOrder {
    (outcome.header.published_unix_ms, outcome.header.sequence)
}

/// Applies a message of the home if it says what became of a submission.
pub(super) fn apply_outcome(context: &RegisterContext, message: &Message) -> bool {
    let Some(outcome) = message.parse() else { return false };
    context.register.submissions.lock().apply(outcome, order_of(message));
    true
}

/// Whether a home reads what is submitted here.
fn is_following(assignment: &Assignment) -> bool {
    assignment.role == Role::Replica && assignment.channel().is_some()
}

/// Why a submission from before this assignment is listed as refused.
fn abandonment_reason(assignment: &Assignment) -> &'static str {
    match assignment.role {
        Role::Home => "it was sent to the former home, which this installation has replaced: submit it again",
        Role::Replica if is_following(assignment) => {
            "the register has a new home, or its home has changed how it shares the register: submit it again"
        }
        Role::Replica => NOT_COPIED,
    }
}

/// Keeps the submissions of a register whose assignment has changed. A replica of the same home reads their
/// states back instead.
pub(super) fn carry_over(before: &SharedRegister, register: &SharedRegister) {
    let assignment = &register.assignment;
    if !is_following(assignment) || assignment.home != before.assignment.home {
        let mut submissions = std::mem::take(&mut *before.submissions.lock());
        submissions.refuse_all(abandonment_reason(assignment));
        *register.submissions.lock() = submissions;
    }
}

/// Remembers what was submitted here before the task started, and is not sealed.
pub(super) async fn read_back(context: &RegisterContext) -> Result<(), TaskError> {
    let RegisterContext { bridge, register, channel } = context;
    let view = bridge.view();
    let since = now_unix_ms() - READ_BACK_MS;
    let mut earlier = Submissions::default();
    let mut abandoned = view.channels_of(context.id());
    let is_following = is_following(&register.assignment);
    if is_following {
        abandoned.retain(|former| former != channel);
    } else if bridge.notes.borrow().copied_until(context.id(), &view.uri) == 0 {
        return Ok(());
    }
    for former in &abandoned {
        match refuse_all_on(context, former, since, &mut earlier).await {
            // The peer does not hold that label, so nothing was submitted under it.
            Err(PeerError::Refused(_)) => {}
            read => read?,
        }
    }
    if is_following {
        read_with_outcomes(context, since, &mut earlier).await?;
    }
    for id in earlier.list().into_iter().map(|submission| submission.transaction_id) {
        // A transaction is taken off the list under this lock when its docket is written or published.
        let _writing = register.writing.lock().await;
        match context.sealed_in(&id, READ_BACK_MS).await? {
            Some(_) => register.submissions.lock().remove(&id),
            None => register.submissions.lock().adopt(&id, &earlier),
        }
    }
    Ok(())
}

/// Lists the submissions on the present channel, each as the home has last reported it.
async fn read_with_outcomes(
    context: &RegisterContext,
    since: u64,
    earlier: &mut Submissions,
) -> Result<(), PeerError> {
    let RegisterContext { bridge, channel, .. } = context;
    let labels = channel.labels(&[Topic::Submissions, Topic::Outcomes]);
    let mut messages = bridge.peer.read_since(since, &labels, &[&bridge.view().uri, context.home()]).await?;
    // Catching up may bring an outcome before its submission.
    let mut early_outcomes: HashMap<String, Vec<_>> = HashMap::new();
    while let Some(message) = messages.next().await? {
        let header = &message.header;
        if header.origin == context.home() {
            let Some(outcome) = message.parse::<Outcome>() else { continue };
            let order = order_of(&message);
            if earlier.contains(&outcome.transaction_id) {
                earlier.apply(outcome, order);
            } else {
                early_outcomes.entry(outcome.transaction_id.clone()).or_default().push((outcome, order));
            }
        } else if let Some(Submitted { transaction_id: id, .. }) = Submitted::parse(&message.body) {
            earlier.add(&id, header.published_unix_ms);
            for (outcome, order) in early_outcomes.remove(&id).unwrap_or_default() {
                earlier.apply(outcome, order);
            }
        }
    }
    Ok(())
}

/// A peer that was restored gets earlier submissions back from other peers only after the task has started.
pub(super) async fn read_back_once_caught_up(context: RegisterContext) {
    let mut views = context.bridge.view.subscribe();
    let mut backoff = Backoff::new(&context.bridge);
    // A new home may have no peer left to catch up with. A replica's own task makes this first attempt before
    // it follows its home.
    while !is_following(&context.register.assignment) && read_back(&context).await.is_err() {
        backoff.wait().await;
    }
    let mut read_incarnation = None;
    loop {
        let is_new = |view: &Arc<PeerView>| {
            view.has_caught_up_on(&context.channel) && read_incarnation != Some(view.incarnation)
        };
        let Ok(incarnation) = views.wait_for(is_new).await.map(|view| view.incarnation) else { return };
        match read_back(&context).await {
            Ok(()) => read_incarnation = Some(incarnation),
            Err(_) => backoff.wait().await,
        }
    }
}

/// Lists the submissions on a channel that the home no longer reads as refused.
async fn refuse_all_on(
    context: &RegisterContext,
    channel: &Channel,
    since_unix_ms: u64,
    submissions: &mut Submissions,
) -> Result<(), PeerError> {
    let labels = [channel.label(Topic::Submissions)];
    let mut messages =
        context.bridge.peer.read_since(since_unix_ms, &labels, &[&context.bridge.view().uri]).await?;
    while let Some(message) = messages.next().await? {
        let Some(Submitted { transaction_id: id, .. }) = Submitted::parse(&message.body) else { continue };
        if submissions.add(&id, message.header.published_unix_ms) {
            submissions.refuse(&id, abandonment_reason(&context.register.assignment).to_owned());
        }
    }
    Ok(())
}
