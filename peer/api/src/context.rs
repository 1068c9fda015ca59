//! The context of one request to the local API: the peer that serves it, and the rights of its caller.

use std::ops::Deref;
use std::sync::Arc;

use http::Extensions;
use sorcha_peer_node::admin_log::{Actor, Entry};
use sorcha_peer_node::handle::NodeHandle;
use sorcha_peer_node::members::{Inheritance, RosterBackup};
use sorcha_pki::SpiffeId;

use crate::auth::access::Access;
use crate::auth::actor::RequestOrigin;
use crate::error::{ApiError, ErrorKind};
use crate::state::LocalApi;

/// What the functions behind REST and gRPC need for a request. It dereferences to the state that all requests
/// share. Cheap to clone.
#[derive(Debug, Clone)]
pub(crate) struct RequestContext {
    api: Arc<LocalApi>,
    /// The rights of the caller.
    pub(crate) access: Access,
    origin: RequestOrigin,
    /// Set if the peer takes over the private registers of an earlier machine.
    pub(crate) inheritance: Option<Inheritance>,
    /// Some machine of the network belongs to a private register, which this one may not know of.
    pub(crate) has_private_registers: bool,
}

impl Deref for RequestContext {
    type Target = LocalApi;

    fn deref(&self) -> &LocalApi {
        &self.api
    }
}

impl RequestContext {
    /// Authentication has left the caller's rights in the request's `extensions`.
    pub(crate) fn new(api: &Arc<LocalApi>, extensions: &Extensions) -> Self {
        Self {
            api: Arc::clone(api),
            access: Access::of(extensions),
            origin: RequestOrigin::of(extensions),
            inheritance: api.roster.as_ref().and_then(RosterBackup::inheritance),
            has_private_registers: api.roster.as_ref().is_some_and(RosterBackup::has_private_registers),
        }
    }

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
