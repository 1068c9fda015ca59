//! Writes missing dockets back to a home that was restored from a backup. They come from the home's own peer,
//! or from the replica that the user names with `sorcha-bridge recover --from`.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::time::Duration;

use super::history::History;
use crate::network::channel::{Topic, peer_name};
use crate::network::messages::{DocketMessage, Fork, Recall};
use crate::tasks::context::{CLOCK_MARGIN_MS, RegisterContext, TaskError};
use crate::tasks::writer::{DocketWriter, Rejection};

/// The beginning of a fork is looked for among so many of the last dockets.
const FORK_SEARCH_MAX: u64 = 10_000;
/// How long a replica may take for each recalled docket.
const RECALL_TIMEOUT: Duration = Duration::from_secs(30);
/// How often the register is read while a recalled docket is awaited. Guess: as quick as the publisher
/// otherwise notices a restore.
const RECALL_CHECK_INTERVAL: Duration = Duration::from_millis(500);

/// Writes the published dockets that the register lacks, as far as the peer holds them. Returns the fork if
/// the register has others.
pub(super) async fn write_back(
    context: &RegisterContext,
    history: &History,
) -> Result<Option<Fork>, TaskError> {
    let mut writer = DocketWriter::open(context).await?;
    // What the register lacks was published after its last docket was sealed, so older ones need not be read.
    let last = context.bridge.services.docket(context.id(), writer.next.saturating_sub(1)).await?;
    let sealed = last.and_then(|docket| docket.sealed_unix_ms());
    if let Some(since) = sealed.and_then(|sealed| sealed.checked_sub(CLOCK_MARGIN_MS)) {
        let fork = write_since(context, history, &mut writer, since).await?;
        if fork.map_or(writer.next >= history.head.height, |fork| fork.is_exact) {
            return Ok(fork);
        }
    }
    write_since(context, history, &mut writer, 0).await
}

async fn write_since(
    context: &RegisterContext,
    history: &History,
    writer: &mut DocketWriter,
    since_unix_ms: u64,
) -> Result<Option<Fork>, TaskError> {
    let head = &history.head;
    let compared_height = writer.next.min(history.head.height);
    let compared = compared_height.saturating_sub(FORK_SEARCH_MAX)..=compared_height;
    // By the height at which each is the last docket's.
    let mut hashes = BTreeMap::from([(0, String::new()), (head.height, head.hash.clone())]);
    let mut dockets = history.read(context, since_unix_ms).await?;
    let mut differs_at = None;
    while let Some((message, bytes)) = dockets.next().await? {
        let docket = &message.docket;
        if compared.contains(&docket.number) {
            hashes.insert(docket.number, docket.previous_hash.clone().unwrap_or_default());
        }
        if differs_at.is_none()
            && let Some(Rejection::Differs(number)) = writer.add(message, bytes).await?
        {
            differs_at = Some(number);
        }
    }
    let mut fork = differs_at.map(|at| Fork { at, is_exact: false });
    let mut height = differs_at.unwrap_or(writer.next.min(head.height));
    while let Some(published) = hashes.get(&height) {
        if height == 0 || context.hash_at(height).await?.as_ref() == Some(published) {
            return Ok(fork.map(|fork| Fork { is_exact: true, ..fork }));
        }
        height -= 1;
        fork = Some(Fork { at: height, is_exact: false });
    }
    Ok(fork)
}

/// Has a replica (SPIFFE URI) send the dockets that the register lacks, and writes them.
pub(super) async fn recall(context: &RegisterContext, replica: &str) -> Result<(), TaskError> {
    let RegisterContext { bridge, channel, .. } = context;
    let mut writer = DocketWriter::open(context).await?;
    let reported = bridge
        .notes
        .borrow()
        .progress(channel, context.home())
        .find(|it| it.0.origin == replica)
        .map(|it| it.1.height);
    let mut height = reported.unwrap_or(writer.next + 1);
    // The home's own peer may have supplied the dockets since the command was given.
    if height <= writer.next {
        return Ok(());
    }
    let mut messages = bridge.peer.read_new(&[channel.label(Topic::Requests)], &[replica]).await?;
    let recall = Recall { recall_from: replica.to_owned(), first: writer.next };
    bridge.peer.send(channel, Topic::Outcomes, &recall).await?;
    let failure = |problem: String| {
        TaskError::Stuck(format!("the copy at {} {problem}", peer_name(replica, context.home())))
    };
    while writer.next < height {
        let received = tokio::select! {
            received = tokio::time::timeout(RECALL_TIMEOUT, messages.next()) => received,
            Err(error) = fail_on_other_height(context, &writer) => return Err(error),
        };
        let Ok(message) = received else {
            return Err(failure(format!(
                "has not sent docket {}: see its status, and repeat the command",
                writer.next
            )));
        };
        let Some((Some(docket), bytes)) = message?.map(|it| (it.parse::<DocketMessage>(), it.body.len()))
        else {
            continue;
        };
        height = docket.register.height;
        match writer.add(docket, bytes).await? {
            Some(Rejection::Differs(number)) => {
                return Err(failure(format!("differs from this installation at docket {number}")));
            }
            Some(Rejection::Invalid(error)) => return Err(failure(format!("is damaged: {error}"))),
            None => {}
        }
    }
    Ok(())
}

/// Fails when a restore or the validator changes the register's height. The publisher must then tell the
/// replicas, which would otherwise say `current` until the recall has timed out.
async fn fail_on_other_height(
    context: &RegisterContext,
    writer: &DocketWriter,
) -> Result<Infallible, TaskError> {
    loop {
        tokio::time::sleep(RECALL_CHECK_INTERVAL).await;
        if !writer.expects_height(context.record().await?.map_or(0, |record| record.height)) {
            return Err(TaskError::Moved);
        }
    }
}
