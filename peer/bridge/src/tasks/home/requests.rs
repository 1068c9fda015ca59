//! Publishes dockets again that a replica lacks.

use std::convert::Infallible;

use futures::StreamExt as _;
use sorcha_cli::text::now_unix_ms;

use super::gate::await_open;
use crate::installation::services::Register;
use crate::network::channel::Topic;
use crate::network::messages::{DocketMessage, DocketRequest};
use crate::registers::shared::Repair;
use crate::tasks::context::{RegisterContext, TaskError};

pub(super) async fn answer(context: &RegisterContext) -> Result<Infallible, TaskError> {
    let RegisterContext { bridge, register, channel } = context;
    context.await_publishing().await;
    let mut requests =
        bridge.peer.follow(channel.cursor("requests"), vec![channel.label(Topic::Requests)]).await?;
    // Of the last answer: the number of its first docket, and when it was finished. It also covers requests that arrived before then.
    let mut answered: Option<(u64, u64)> = None;
    loop {
        let Some(message) = requests.next().await? else {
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
                    "dockets are published again"
                );
                match publish_again(context, next, height).await {
                    // A retry would publish the dockets before it again. The replica asks for the rest.
                    Err(error @ (TaskError::Damaged(_) | TaskError::NoDocket(_))) => {
                        register.set_error("old dockets", &error);
                    }
                    published => published.map(|()| register.clear_error("old dockets"))?,
                }
                answered = Some((next, now_unix_ms()));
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

async fn publish_again(context: &RegisterContext, first: u64, height: u64) -> Result<(), TaskError> {
    let mut dockets = context.read_dockets(first..height, None);
    while let Some(docket) = dockets.next().await {
        // A replica takes the height in the latest message for the home's, so it must not be that of a while ago.
        let (record, published) = {
            let observed = context.register.observed.lock();
            (observed.record.clone().ok_or(TaskError::Moved)?, observed.next)
        };
        let message =
            DocketMessage { register: Register { height: published.max(height), ..record }, docket: docket? };
        context.bridge.peer.send(&context.channel, Topic::Dockets, &message).await?;
    }
    Ok(())
}
