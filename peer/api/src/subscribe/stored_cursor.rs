//! Writes to a cursor in the store: directly if only this peer has it, and through the keeper if it fails over.

use sorcha_peer_core::failover::{CursorReplica, ParkedEntry, ParkedSet};
use sorcha_peer_core::types::TxId;
use sorcha_peer_store::{CursorChange, CursorState};

use crate::context::RequestContext;
use crate::error::ApiError;
use crate::failover::keeper::{Tenure, fails_over};

/// The cursor of a subscription.
#[derive(Debug, Clone)]
pub(super) struct StoredCursor {
    /// As the store knows it.
    pub(super) name: String,
    /// Set if it fails over.
    pub(super) tenure: Option<Tenure>,
}

impl StoredCursor {
    /// Acknowledges positions, and returns when that is durable.
    pub(super) async fn advance(
        &self,
        context: &RequestContext,
        positions: CursorState,
    ) -> Result<(), ApiError> {
        let Some(Tenure { identity, .. }) = self.tenure else {
            return Ok(context.node.store().advance_cursor(&self.name, positions).await?);
        };
        context
            .keeper
            .advance(&self.name, CursorChange { positions, ..CursorReplica::empty(identity).into() })
            .await
    }

    /// Replaces entries of parked transactions, and returns when that is durable.
    pub(super) async fn set_parked(
        &self,
        context: &RequestContext,
        entries: Vec<(TxId, ParkedEntry)>,
    ) -> Result<(), ApiError> {
        let present = context.node.store().replica(&self.name).unwrap_or_default();
        let parked: ParkedSet =
            entries.into_iter().map(|(id, entry)| (id, present.parked.succeed(&id, entry))).collect();
        let identity = self.tenure.map_or(present.identity, |tenure| tenure.identity);
        let change = CursorReplica { parked, ..CursorReplica::empty(identity) }.into();
        if fails_over(&self.name) {
            context.keeper.advance(&self.name, change).await?;
            context.keeper.announce();
        } else if context.node.store().cursor(&self.name)?.is_some() {
            context.node.store().change_cursor(&self.name, change).await?;
        }
        Ok(())
    }
}
