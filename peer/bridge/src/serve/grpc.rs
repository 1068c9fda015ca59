//! The gRPC services of Sorcha's Peer Service, which the bridge replaces. Sorcha's validator calls them to
//! list peers and to announce dockets. The service for docket synchronisation only reports that it is
//! unavailable.

use std::sync::Arc;

use axum::Router;
use futures::stream::BoxStream;
use sorcha_cli::text::now_unix_ms;
use tonic::service::Routes;
use tonic::{Request, Response, Status, async_trait};

use super::peers::host_and_port;
use crate::bridge::Bridge;
use crate::protocol::communication::peer_communication_server::{PeerCommunication, PeerCommunicationServer};
use crate::protocol::communication::{MessageAck, PeerMessage};
use crate::protocol::discovery::peer_discovery_server::{PeerDiscovery, PeerDiscoveryServer};
use crate::protocol::discovery::{PeerInfo, PeerListRequest, PeerListResponse};
use crate::protocol::docket_sync_service_server::{DocketSyncService, DocketSyncServiceServer};
use crate::protocol::{LatestRequest, LatestResponse, SyncDocketEntry, SyncRequest};

/// A validator's message holds a whole docket.
const MESSAGE_BYTES_MAX: usize = 32 << 20;
/// Most peers in a response, if the request names no limit.
const PEERS_MAX: usize = 100;

struct SorchaCalls(Arc<Bridge>);

pub(super) fn routes(bridge: &Arc<Bridge>) -> Router {
    let calls = || SorchaCalls(Arc::clone(bridge));
    Routes::new(PeerDiscoveryServer::new(calls()))
        .add_service(PeerCommunicationServer::new(calls()).max_decoding_message_size(MESSAGE_BYTES_MAX))
        .add_service(DocketSyncServiceServer::new(calls()))
        .into_axum_router()
}

#[async_trait]
impl PeerDiscovery for SorchaCalls {
    async fn get_peer_list(
        &self,
        request: Request<PeerListRequest>,
    ) -> Result<Response<PeerListResponse>, Status> {
        self.0.metrics.validator_calls.inc();
        let limit = usize::try_from(request.into_inner().max_peers).ok().filter(|max| *max > 0);
        let view = self.0.view();
        let linked = view.peers.iter().filter(|peer| peer.linked);
        let entry = |peer: &sorcha_proto::v1::PeerInfo| {
            let (address, port) = host_and_port(&peer.address);
            PeerInfo {
                peer_id: peer.name.clone(),
                address: address.to_owned(),
                port: port.into(),
                supported_protocols: vec!["GrpcStream".to_owned()],
                last_seen: (peer.last_seen_unix_ms / 1000).cast_signed(),
            }
        };
        let total_peers = linked.clone().count() as i32;
        let peers = linked.take(limit.unwrap_or(PEERS_MAX)).map(entry).collect();
        Ok(Response::new(PeerListResponse { peers, total_peers }))
    }
}

#[async_trait]
impl PeerCommunication for SorchaCalls {
    /// The validator is about to write a docket, or has. The message is not signed, so it only wakes the task
    /// that reads the register.
    async fn send_message(&self, request: Request<PeerMessage>) -> Result<Response<MessageAck>, Status> {
        #[derive(serde::Deserialize)]
        #[serde(rename_all = "camelCase")]
        struct Announced {
            register_id: String,
            docket_number: Option<u64>,
        }
        if let Ok(Announced { register_id, docket_number }) =
            serde_json::from_slice(&request.get_ref().payload)
            && let Some(register) = self.0.register(&register_id)
            && docket_number.is_none_or(|number| number >= register.observed.lock().next)
        {
            register.announced.notify_one();
        }
        Ok(Response::new(MessageAck { received: true, timestamp: now_unix_ms().cast_signed() }))
    }
}

/// Sorcha stores nothing of what this service returns, so replicas are written through the Register Service
/// instead.
#[async_trait]
impl DocketSyncService for SorchaCalls {
    async fn get_latest_docket_number(
        &self,
        _: Request<LatestRequest>,
    ) -> Result<Response<LatestResponse>, Status> {
        Ok(Response::new(LatestResponse { network_available: false, ..LatestResponse::default() }))
    }

    type SyncDocketsStream = BoxStream<'static, Result<SyncDocketEntry, Status>>;

    async fn sync_dockets(
        &self,
        _: Request<SyncRequest>,
    ) -> Result<Response<Self::SyncDocketsStream>, Status> {
        Err(Status::unavailable("the bridge writes dockets through the Register Service"))
    }
}
