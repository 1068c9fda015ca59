//! Finds out why a copy has a docket that its home lacks.
//!
//! A docket does not say which installation has sealed it: all validators may have the same name. However,
//! every docket that the bridge writes has come through its peer. If the peer has never received the docket,
//! the local validator has sealed it.

use crate::installation::docket::Docket;
use crate::network::channel::{Channel, Topic};
use crate::network::error::PeerError;
use crate::network::messages::{Cause, DocketMessage};
use crate::tasks::context::{CLOCK_MARGIN_MS, RegisterContext, TaskError};

/// Where the copy's docket of this number has come from. The peer must have caught up.
pub(super) async fn find_cause(context: &RegisterContext, number: u64) -> Result<Cause, TaskError> {
    let Some(docket) = context.bridge.services.docket(context.id(), number).await? else {
        return Ok(Cause::Unknown);
    };
    let sealed = docket.sealed_unix_ms().unwrap_or_default();
    let view = context.bridge.view();
    let mut found = None;
    for channel in view.channels_of(context.id()) {
        match search(context, &channel, &docket, sealed.saturating_sub(CLOCK_MARGIN_MS)).await {
            Ok(Some(Cause::HomeRestored)) => return Ok(Cause::HomeRestored),
            // The peer does not hold that label.
            Err(PeerError::Refused(_)) if channel != context.channel => {}
            searched => found = found.or(searched?),
        }
    }
    if let Some(cause) = found {
        return Ok(cause);
    }
    Ok(if is_retained(context, sealed).await? { Cause::OwnValidator } else { Cause::Unknown })
}

/// `None` if no peer has published the docket on this channel.
async fn search(
    context: &RegisterContext,
    channel: &Channel,
    docket: &Docket,
    since_unix_ms: u64,
) -> Result<Option<Cause>, PeerError> {
    let mut messages =
        context.bridge.peer.read_since(since_unix_ms, &[channel.label(Topic::Dockets)], &[]).await?;
    let mut found = None;
    while let Some(message) = messages.next().await? {
        if message.parse::<DocketMessage>().is_some_and(|it| it.docket.hash == docket.hash) {
            if message.header.origin == context.home() {
                return Ok(Some(Cause::HomeRestored));
            }
            found = Some(Cause::OtherHome);
        }
    }
    Ok(found)
}

/// Whether the peer still holds all that the home has published since a time.
async fn is_retained(context: &RegisterContext, since_unix_ms: u64) -> Result<bool, PeerError> {
    let RegisterContext { bridge, channel, .. } = context;
    if !channel.is_private() {
        return Ok(bridge.view().floor_unix_ms < since_unix_ms);
    }
    // Retention removes the oldest messages of a private register first.
    let mut messages = bridge.peer.read_since(0, &[channel.label(Topic::Dockets)], &[]).await?;
    Ok(messages.next().await?.is_some_and(|oldest| oldest.header.published_unix_ms < since_unix_ms))
}
