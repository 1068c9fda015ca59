//! Keeps the list of this installation's submissions for a replica.

use sorcha_cli::text::now_unix_ms;

use crate::installation::submitted::Submitted;
use crate::network::channel::{Channel, Topic};
use crate::network::error::PeerError;
use crate::network::subscription::Message;
use crate::tasks::context::{RegisterContext, TaskError};

/// Submissions are remembered across a restart for this long.
const READ_BACK_MS: u64 = 24 * 60 * 60_000;

/// Applies a message of the home if it says what became of a submission.
pub(super) fn apply_outcome(context: &RegisterContext, message: &Message) -> bool {
    let Some(outcome) = message.parse() else { return false };
    context.register.submissions.lock().update(outcome, message.header.received_unix_ms);
    true
}

/// Remembers what was submitted here before the task started, and is not sealed.
pub(super) async fn read_back(context: &RegisterContext) -> Result<(), TaskError> {
    let RegisterContext { bridge, register, channel } = context;
    let (view, since) = (bridge.view(), now_unix_ms() - READ_BACK_MS);
    let former = if channel.is_private() {
        Channel::open(context.id())
    } else {
        Channel::private(context.id(), context.home())
    };
    if !former.is_private() || view.shares.contains_key(&former) {
        match refuse_all_on(context, &former, since).await {
            // The peer does not hold that label, so nothing was submitted under it.
            Err(PeerError::Refused(_)) => {}
            read => read?,
        }
    }
    let labels = channel.labels(&[Topic::Submissions, Topic::Outcomes]);
    let mut messages =
        bridge.peer.read_since(since, labels, vec![view.uri.clone(), context.home().to_owned()]).await?;
    while let Some(message) = messages.next().await? {
        if message.header.origin == context.home() {
            apply_outcome(context, &message);
        } else if let Some(submitted) = Submitted::parse(&message.body) {
            register.submissions.lock().add(&submitted.transaction_id, message.header.published_unix_ms);
        }
    }
    let ids: Vec<String> = register.submissions.lock().ids().cloned().collect();
    for id in ids {
        if context.sealed_in(&id, READ_BACK_MS).await?.is_some() {
            register.submissions.lock().remove(&id);
        }
    }
    Ok(())
}

/// Lists the submissions on a channel that the home no longer reads as refused.
async fn refuse_all_on(
    context: &RegisterContext,
    channel: &Channel,
    since_unix_ms: u64,
) -> Result<(), PeerError> {
    let (labels, origins) =
        (vec![channel.label(Topic::Submissions)], vec![context.bridge.view().uri.clone()]);
    let mut messages = context.bridge.peer.read_since(since_unix_ms, labels, origins).await?;
    while let Some(message) = messages.next().await? {
        let Some(Submitted { transaction_id: id, .. }) = Submitted::parse(&message.body) else { continue };
        let (mut submissions, at) = (context.register.submissions.lock(), message.header.published_unix_ms);
        if submissions.add(&id, at) {
            submissions.refuse(
                &id,
                "the home has changed how it shares the register: submit it again".to_owned(),
                at,
            );
        }
    }
    Ok(())
}
