//! Drains the peer, or takes it out of the network. The last owner of a private register leaves only by
//! force, because only an owner can change the register's members.

use std::time::Duration;

use sorcha_peer_core::types::PeerId;
use sorcha_peer_core::view::DrainView;
use sorcha_peer_node::admin_log::{Actor, Entry};
use sorcha_peer_node::handle::NodeHandle;
use sorcha_peer_node::registers::registers_without_other_owner;
use sorcha_proto::v1;

use crate::error::{ApiError, ErrorKind};

/// Longest wait for the end of a drain that one request may ask for, in milliseconds.
pub(crate) const DRAIN_WAIT_MS_MAX: u64 = 60_000;
/// Other leaving peers in one drain request.
const LEAVING_MAX: usize = 10_000;

/// Starts or continues a drain, in which the peer refuses submissions and hands its transactions to other
/// peers. Waits up to `wait_ms` for the end, and returns the progress.
pub(crate) async fn drain(
    node: &NodeHandle,
    actor: Actor,
    request: v1::DrainRequest,
) -> Result<v1::DrainResponse, ApiError> {
    let v1::DrainRequest { wait_ms, leaving, leave, force } = request;
    if u64::from(wait_ms) > DRAIN_WAIT_MS_MAX {
        let message = format!("wait {wait_ms} is too long: at most {DRAIN_WAIT_MS_MAX} ms, and ask again");
        return Err(ApiError::invalid("wait", message));
    }
    if leaving.len() > LEAVING_MAX {
        let message = format!("{} peers are too many to leave at once: at most {LEAVING_MAX}", leaving.len());
        return Err(ApiError::invalid("leaving", message));
    }
    let leaving: Vec<PeerId> = leaving.iter().map(|uri| PeerId::of_uri(uri)).collect();
    if leave && !force {
        check_owners(node, &leaving).await?;
    }
    let action =
        if leave { "asked this peer to drain and leave the network" } else { "asked this peer to drain" };
    node.admin_log().record_once(Entry::new(actor, "drain.began", action.to_owned())).await;
    let progress = node.lifecycle().drain(leaving, leave, Duration::from_millis(wait_ms.into())).await?;
    let DrainView { drained, remaining, reason } = progress;
    Ok(v1::DrainResponse { drained, remaining, reason })
}

/// Ends a drain.
pub(crate) async fn resume(node: &NodeHandle, actor: Actor) -> Result<(), ApiError> {
    node.lifecycle().resume().await?;
    let action = "asked this peer to accept submissions again";
    node.admin_log().record_once(Entry::new(actor, "drain.ended", action.to_owned())).await;
    Ok(())
}

/// Fails if a register would be left without an owner. `leaving`: other peers that leave too.
async fn check_owners(node: &NodeHandle, leaving: &[PeerId]) -> Result<(), ApiError> {
    let Some(registers) = registers_without_other_owner(node, leaving).await? else { return Ok(()) };
    let message = format!(
        "this peer is the only owner of {registers} that is known to stay, and without an owner a register cannot be changed: run \
         `sorcha-peer register add NAME PEER --owner` or start another owner first, or leave with --force (force=true)"
    );
    Err(ApiError::new(ErrorKind::Conflict, message))
}

/// Begins to leave the network permanently.
pub(crate) async fn leave(node: &NodeHandle, actor: Actor, force: bool) -> Result<(), ApiError> {
    if !force {
        check_owners(node, &[]).await?;
    }
    node.admin_log()
        .record(Entry::new(actor, "member.left", "asked this peer to leave the network".to_owned()))
        .await;
    Ok(node.lifecycle().leave().await?)
}
