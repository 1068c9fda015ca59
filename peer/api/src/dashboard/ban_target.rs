//! Resolves the name in the dialog for a ban, with the code of `sorcha-peer ban`.

use axum::Json;
use axum::extract::{Query, State};
use serde::{Deserialize, Serialize};
use sorcha_client::bans::{is_network, resolve_target};
use sorcha_proto::v1;

use crate::error::{ApiError, JsonResult};
use crate::state::LocalApi;
use crate::view;

#[derive(Debug, Deserialize)]
pub(super) struct TargetQuery {
    who: String,
}

#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct BanTarget {
    /// As `/v1/bans` takes it.
    who: String,
    /// No known peer has this URI or id, so it may be mistyped.
    is_doubtful: bool,
}

pub(super) async fn resolve(
    State(api): State<LocalApi>,
    Query(typed): Query<TargetQuery>,
) -> JsonResult<BanTarget> {
    let node = &api.node;
    let known: Vec<v1::PeerInfo> =
        node.network().peers().await?.iter().map(|peer| view::peer(node, peer)).collect();
    let who = resolve_target(&known, &node.identity().uri, typed.who.trim())
        .map_err(|refusal| ApiError::invalid("who", refusal.to_string()))?;
    let is_doubtful = !is_network(&who) && known.iter().all(|peer| peer.uri != who);
    Ok(Json(BanTarget { who, is_doubtful }))
}
