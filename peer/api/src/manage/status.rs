//! Reads the status of the peer, the peers that it knows, its quarantine and its events, as far as the caller
//! may see them.

use futures::StreamExt as _;
use futures::stream::BoxStream;
use sorcha_peer_node::handle::{NodeHandle, ProblemBoard};
use sorcha_peer_system::clock::wall_now;
use sorcha_proto::v1;
use tokio_stream::wrappers::BroadcastStream;
use tokio_stream::wrappers::errors::BroadcastStreamRecvError;

use crate::auth::access::Access;
use crate::context::RequestContext;
use crate::error::ApiError;
use crate::view;

pub(crate) async fn peers(context: &RequestContext) -> Result<v1::ListPeersResponse, ApiError> {
    let mut peers: Vec<v1::PeerInfo> =
        context.node.network().peers().await?.iter().map(|known| view::peer(&context.node, known)).collect();
    if !context.access.is_full() {
        // The byte counts include registers that the caller may not read.
        for peer in &mut peers {
            peer.sent_bytes = 0;
            peer.received_bytes = 0;
        }
    }
    Ok(v1::ListPeersResponse { peers })
}

/// The transactions that are set aside because their signer is not trusted. With `retry` they are checked
/// again first.
pub(crate) async fn quarantine(node: &NodeHandle, retry: bool) -> Result<v1::Quarantine, ApiError> {
    if retry {
        node.transactions().retry_quarantine().await?;
    }
    Ok(view::quarantine(&node.transactions().quarantine().await?))
}

pub(crate) async fn status(context: &RequestContext) -> Result<v1::Status, ApiError> {
    if context.access.is_full() {
        context.node.network().reach().note_status_read();
    }
    let status = view::status(&context.node, &context.node.status().await?, &context.readiness);
    let status = match context.access {
        Access::Full => v1::Status { application_warnings: application_warnings(context), ..status },
        // An application may see the position, because its deliveries reveal positions anyway.
        Access::Application(..) => v1::Status { position: status.position, ..view::restrict(status) },
        Access::Anonymous => view::restrict(status),
    };
    let v1::Problems { problems, health, .. } = read_problems(context).await.unwrap_or_default();
    Ok(v1::Status { problems, health, ..status })
}

/// Only an administrator causes a new check, so that other callers cannot keep the peer busy with checks.
async fn read_problems(context: &RequestContext) -> Option<v1::Problems> {
    let node = &context.node;
    if !context.access.is_full() {
        let name = &node.identity().name;
        return node.problems().latest().map(|all| view::problems::for_restricted_caller(&all, name));
    }
    node.problems().refresh(ProblemBoard::REQUEST_WAIT).await;
    node.problems().latest().map(|all| view::problems::for_administrator(&all))
}

fn application_warnings(context: &RequestContext) -> Vec<String> {
    let cursors = &context.cursors;
    let names: Vec<String> =
        cursors.inspect(|service| service.consumed_cursors().map(str::to_owned).collect());
    let stuck = names.iter().filter_map(|name| {
        Some(format!("cursor '{name}' is stuck: {}", cursors.status(name).consumers.stuck?))
    });
    let alone =
        "this peer is alone: it hears no other serving peer, so clients go to another one if they can";
    cursors.is_alone().then(|| alone.to_owned()).into_iter().chain(stuck).collect()
}

/// Stops counting the transactions that the disk has lost as missing.
pub(crate) async fn accept_loss(context: &RequestContext) -> Result<v1::AcceptedLoss, ApiError> {
    let stats = context.node.store().stats();
    let transactions = stats.damaged_missing;
    let uncounted = stats.is_damage_uncounted;
    if transactions > 0 || uncounted {
        context.node.store().accept_loss().await?;
        let more = if uncounted { ", and of an unknown number of others" } else { "" };
        context
            .record("loss.accepted", format!("accepted the loss of {transactions} transactions{more}"))
            .await;
        tracing::warn!(
            transactions,
            uncounted,
            "an administrator has accepted the loss of damaged transactions"
        );
    }
    Ok(v1::AcceptedLoss { transactions, uncounted })
}

/// The latest `recent` events, and with `follow` new ones until the peer stops. A slow reader gets an event
/// with the number that it has missed.
pub(crate) fn events(context: &RequestContext, recent: usize, follow: bool) -> BoxStream<'static, v1::Event> {
    let (past, new) = context.node.history().follow(recent);
    let past = futures::stream::iter(past).map(|event| view::event(&event));
    if !follow {
        return past.boxed();
    }
    let new = BroadcastStream::new(new)
        .map(|next| match next {
            Ok(event) => view::event(&event),
            Err(BroadcastStreamRecvError::Lagged(missed)) => v1::Event {
                at_unix_ms: wall_now().as_unix_ms(),
                kind: "events.missed".to_owned(),
                peer: String::new(),
                message: format!("{missed} events are missing, because the client reads too slowly"),
            },
        })
        .take_until(context.shutdown.clone().cancelled_owned());
    past.chain(new).boxed()
}
