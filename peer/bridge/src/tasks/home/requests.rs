//! Answers a replica's request for missing dockets by publishing them again.

use std::convert::Infallible;

use futures::StreamExt as _;
use tokio::time::timeout;

use super::gate::await_open;
use crate::installation::services::Register;
use crate::network::channel::Topic;
use crate::network::messages::{DocketMessage, DocketRequest};
use crate::registers::shared::Repair;
use crate::tasks::context::{RegisterContext, TaskError};

pub(super) const CURSOR: &str = "requests";

pub(super) async fn answer(context: &RegisterContext) -> Result<Infallible, TaskError> {
    let RegisterContext { bridge, register, channel } = context;
    context.await_publishing().await;
    let mut requests = bridge.peer.follow(channel.cursor(CURSOR), &[channel.label(Topic::Requests)]).await?;
    // Of the last answer: the number of its first docket, and when it was finished, by the peer's clock. It
    // also covers requests that arrived before then.
    let mut answered: Option<(u64, u64)> = None;
    // The docket at which the last answer has failed.
    let mut unreadable: Option<u64> = None;
    loop {
        let Ok(next) = timeout(bridge.config.heartbeat, requests.next()).await else {
            // A restore may have repaired it, and no replica need ask again.
            if let Some(number) = unreadable
                && is_readable(context, number).await
            {
                register.clear_error("old dockets");
                unreadable = None;
            }
            continue;
        };
        let Some(message) = next? else {
            register.clear_error("requests");
            continue;
        };
        if let Some(DocketRequest { next }) = message.parse()
            && answered.is_none_or(|(first, until)| next < first || message.header.received_unix_ms >= until)
        {
            let height = await_height(context).await?;
            if next > height {
                register.request_repair(Repair::Search);
            } else if next < height {
                tracing::info!(
                    register = context.id(),
                    from = message.header.origin,
                    next,
                    "republishing the dockets that a copy requested"
                );
                let mut number = next;
                let mut until = message.header.received_unix_ms;
                match publish_again(context, &mut number, height, &mut until).await {
                    // A retry would publish the dockets before it again. The replica asks for the rest.
                    Err(error @ (TaskError::Damaged(_) | TaskError::NoDocket(_))) => {
                        register.set_error("old dockets", &error);
                        unreadable = Some(number);
                    }
                    published => published.map(|()| register.clear_error("old dockets"))?,
                }
                answered = Some((next, until));
            }
        }
        requests.acknowledge(message.header.position).await?;
    }
}

/// The published height, once the first docket is out.
async fn await_height(context: &RegisterContext) -> Result<u64, TaskError> {
    loop {
        let mut gates = context.register.gate.subscribe();
        let height = await_open(&context.bridge, &context.register).await?.height;
        if height > 0 {
            return Ok(height);
        }
        drop(gates.changed().await);
    }
}

/// Whether a docket is whole and follows the one before it, or is no longer among the published ones.
async fn is_readable(context: &RegisterContext, number: u64) -> bool {
    let published = context.register.observed.lock().next;
    let mut dockets = context.read_dockets(number.saturating_sub(1)..published.min(number + 1), None);
    while let Some(docket) = dockets.next().await {
        if docket.is_err() {
            return false;
        }
    }
    true
}

/// Advances `next` and `published_unix_ms` with each docket that is published.
async fn publish_again(
    context: &RegisterContext,
    next: &mut u64,
    height: u64,
    published_unix_ms: &mut u64,
) -> Result<(), TaskError> {
    let mut dockets = context.read_dockets(*next..height, None);
    while let Some(docket) = dockets.next().await {
        // A replica that has no note takes the height in the latest message for the home's, so that height
        // must be current.
        let (record, published) = {
            let observed = context.register.observed.lock();
            (observed.record.clone().ok_or(TaskError::Moved)?, observed.next)
        };
        let message =
            DocketMessage { register: Register { height: published.max(height), ..record }, docket: docket? };
        *published_unix_ms = context.bridge.peer.send(&context.channel, Topic::Dockets, &message).await?;
        *next += 1;
    }
    Ok(())
}
