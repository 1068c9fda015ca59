//! Tells the list of transactions which of its bodies have been erased or removed since it has read them.

use axum::Json;
use axum::extract::State;
use sorcha_peer_core::types::TxId;

use crate::error::{ApiError, JsonResult};
use crate::state::LocalApi;
use crate::store_reads::{is_erased, read_store};

/// The rows of the longest page.
const IDS_MAX: usize = 250;

/// For each id, `erased`, `removed`, or nothing if the peer still has the body.
pub(super) async fn check(
    State(api): State<LocalApi>,
    Json(ids): Json<Vec<String>>,
) -> JsonResult<Vec<Option<&'static str>>> {
    let ids: Option<Vec<TxId>> = ids.iter().map(|id| TxId::from_slice(&hex::decode(id).ok()?)).collect();
    let ids = ids
        .filter(|ids| ids.len() <= IDS_MAX)
        .ok_or_else(|| ApiError::invalid("id", format!("send at most {IDS_MAX} whole ids")))?;
    let reading = read_store(api.node.store(), move |store| {
        let states = store.transactions(&ids, 0)?.into_iter().map(|stored| match stored {
            Some(stored) => is_erased(store, &stored).then_some("erased"),
            None => Some("removed"),
        });
        Ok(states.collect())
    });
    Ok(Json(reading.await?))
}
