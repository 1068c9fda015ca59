//! The context of one request to the local API: the peer that serves it, and the rights of its caller.

use std::sync::Arc;

use sorcha_peer_node::admin_log::{Actor, Entry};
use sorcha_peer_node::handle::NodeHandle;
use sorcha_peer_node::members::Inheritance;
use sorcha_peer_node::telemetry::metrics::Metrics;
use sorcha_peer_node::telemetry::readiness::Readiness;
use sorcha_pki::SpiffeId;
use tokio_util::sync::CancellationToken;

use crate::auth::access::Access;
use crate::auth::actor::RequestOrigin;
use crate::cursor_service::driver::CursorDriver;
use crate::error::{ApiError, ErrorKind};
use crate::shares::Shares;

/// What the functions behind REST and gRPC need for a request. Cheap to clone.
#[derive(Debug, Clone)]
pub(crate) struct RequestContext {
    pub(crate) node: NodeHandle,
    /// The rights of the caller.
    pub(crate) access: Access,
    pub(crate) origin: RequestOrigin,
    pub(crate) readiness: Readiness,
    pub(crate) cursors: Arc<CursorDriver>,
    /// The submissions that are not durable yet.
    pub(crate) submissions: Shares,
    /// Set if the peer takes over the private registers of an earlier machine.
    pub(crate) inheritance: Option<Inheritance>,
    /// Some machine of the network belongs to a private register, which this one may not know of.
    pub(crate) has_private_registers: bool,
    pub(crate) metrics: Metrics,
    /// Cancelled when the peer stops, which ends all streams.
    pub(crate) shutdown: CancellationToken,
}

impl RequestContext {
    pub(crate) fn actor(&self) -> Actor {
        self.origin.to_actor(&self.access)
    }

    /// Adds an action of the caller to the log of administrative actions. Only an administrator's request
    /// waits for the disk, so that applications cannot occupy the peer's threads with syncs.
    pub(crate) async fn record(&self, kind: &'static str, message: String) {
        let log = self.node.admin_log();
        let entry = Entry::new(self.actor(), kind, message);
        if self.access.is_full() {
            log.record(entry).await;
        } else {
            log.add(entry);
        }
    }
}

/// The identity of this peer. A peer name in a request is expanded to a URI with this identity's trust domain
/// and network.
pub(crate) fn own_identity(node: &NodeHandle) -> Result<SpiffeId, ApiError> {
    let uri = &node.identity().uri;
    uri.parse().map_err(|_| ApiError::new(ErrorKind::Unavailable, "this peer has no URI"))
}
