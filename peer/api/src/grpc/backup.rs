//! The gRPC service `sorcha.peer.v1.Backup`. The local API serves it to the administrator, and the peer port
//! to the backup that an operator runs. Both check the caller before a message is read. The peer's own backup
//! writer calls it without a socket.

use std::sync::Arc;

use axum::Router;
use axum::middleware::{Next, from_fn};
use http::Extensions;
use hyper_util::rt::{TokioExecutor, TokioIo};
use hyper_util::server::conn::auto;
use hyper_util::service::TowerToHyperService;
use parking_lot::Mutex;
use sorcha_peer_net::transport::PeerInfo;
use sorcha_peer_node::admin_log::Entry;
use sorcha_peer_node::handle::{Admission, BackupOwner, NodeHandle};
use sorcha_peer_node::members::RosterBackup;
use sorcha_peer_node::partners::Partners;
use sorcha_peer_system::clock::wall_now;
use sorcha_proto::v1::backup_server::{Backup, BackupServer, SERVICE_NAME};
use sorcha_proto::v1::read_records_request::Kind;
use sorcha_proto::{BACKUP_MESSAGE_BYTES_MAX, v1};
use sorcha_registers::{backup_uri, trust_domain_of};
use tokio::io::DuplexStream;
use tonic::{Request, Response, Status};

use crate::auth::actor::find_actor;
use crate::backup::cursors::{self, NumbersCache};
use crate::backup::{locations, partition, read, restore, restore_state};
use crate::error::{ApiError, ErrorKind, GrpcResult};
use crate::manage::outbox::parse_id;
use crate::state::LocalApi;
use crate::store_reads::read_store;

/// Bytes of a report, which every status repeats: room for the names of all registers.
const REPORT_BYTES_MAX: usize = 3 * 1024 * 1024;
/// What the log of administrative actions says of all requests of one restore.
const RESTORING: &str = "sent the content of a backup to this peer";

/// The service and its access to the peer.
#[derive(Debug, Clone)]
pub struct BackupService {
    node: NodeHandle,
    partners: Partners,
    /// Who runs the writers that call.
    caller: BackupOwner,
    numbers: Arc<Mutex<NumbersCache>>,
    /// Only on the local API, in a network that `init` created.
    roster: Option<RosterBackup>,
}

impl BackupService {
    /// The service of this peer.
    pub fn new(node: NodeHandle) -> Self {
        let partners = Partners::default();
        Self { node, partners, caller: BackupOwner::Administrator, numbers: Arc::default(), roster: None }
    }

    /// The service with the members of a network that `init` created.
    pub fn of_local_api(api: &LocalApi) -> Self {
        Self { roster: api.roster.clone(), partners: api.partners.clone(), ..Self::new(api.node.clone()) }
    }

    /// Serves one connection of the peer's own backup writer, which needs no token.
    pub async fn serve_own_writer(self, connection: DuplexStream) {
        let service = TowerToHyperService::new(Self { caller: BackupOwner::Peer, ..self }.router());
        let builder = auto::Builder::new(TokioExecutor::new());
        // The writer reports a broken connection.
        let _broken = builder.serve_connection(TokioIo::new(connection), service).await;
    }

    /// The routes for the local API, which checks the permission.
    pub(crate) fn router(self) -> Router {
        let service = BackupServer::new(self).max_decoding_message_size(BACKUP_MESSAGE_BYTES_MAX);
        Router::new().route_service(&format!("/{SERVICE_NAME}/{{*method}}"), service)
    }

    /// The routes for the peer port.
    pub(super) fn peer_port_router(node: NodeHandle, partners: Partners) -> Router {
        let identity = node.identity();
        let allowed: Arc<str> = backup_uri(trust_domain_of(&identity.uri), &identity.network).into();
        let routes = Self { caller: BackupOwner::Operator, partners, ..Self::new(node) }.router();
        routes.route_layer(from_fn(move |request: axum::extract::Request, next: Next| {
            let allowed = Arc::clone(&allowed);
            async move {
                if request.extensions().get::<PeerInfo>().is_some_and(|caller| caller.peer.uri == *allowed) {
                    next.run(request).await
                } else {
                    Status::permission_denied(format!("only {allowed} may make this request")).into_http()
                }
            }
        }))
    }

    async fn record(&self, request: &Extensions, kind: &str, action: &str) {
        self.node.admin_log().record_once(Entry::new(find_actor(request), kind, action.to_owned())).await;
    }

    async fn describe_briefly(&self) -> GrpcResult<v1::BackupSource> {
        Ok(Response::new(read::describe(&self.node, v1::DescribeSourceRequest::default()).await?))
    }
}

#[tonic::async_trait]
impl Backup for BackupService {
    async fn describe(&self, request: Request<v1::DescribeSourceRequest>) -> GrpcResult<v1::BackupSource> {
        let with_roster = request.get_ref().with_roster;
        let mut source = read::describe(&self.node, request.into_inner()).await?;
        partition::note_absences(&self.node, &self.partners, &mut source).await?;
        // The roster is read after the head, so that it has the roots of all transactions up to the head.
        if with_roster && let Some(roster) = &self.roster {
            source.roster = roster.export().await.into();
        }
        if with_roster {
            source.rollbacks = restore_state::read(&self.node).await.rollbacks;
        }
        Ok(Response::new(source))
    }

    async fn read_transactions(
        &self,
        request: Request<v1::ReadTransactionsRequest>,
    ) -> GrpcResult<v1::TransactionBatch> {
        let request = request.into_inner();
        Ok(Response::new(
            read_store(self.node.store(), move |store| read::read_transactions(store, request)).await?,
        ))
    }

    async fn export_transaction(
        &self,
        request: Request<v1::ExportTransactionRequest>,
    ) -> GrpcResult<v1::TransactionBatch> {
        let id = parse_id("id", &request.into_inner().id)?;
        Ok(Response::new(read::export_transaction(self.node.store(), id).await?))
    }

    async fn read_records(&self, request: Request<v1::ReadRecordsRequest>) -> GrpcResult<v1::BackupRecords> {
        let request = request.into_inner();
        let Self { node, numbers, .. } = self.clone();
        let reading = read_store(self.node.store(), move |store| match request.kind() {
            Kind::Registers => read::read_registers(store, &node.identity().uri, &request.page),
            Kind::Erasures => Ok(read::read_erasures(store, request.page.parse().unwrap_or(0))),
            Kind::Cursors => {
                let cursors =
                    numbers.lock().export(&node)?.into_iter().map(|(_, encoded)| encoded.into()).collect();
                Ok(v1::BackupRecords { cursors, ..v1::BackupRecords::default() })
            }
        });
        Ok(Response::new(reading.await?))
    }

    async fn report(&self, request: Request<v1::BackupReport>) -> GrpcResult<v1::BackupReport> {
        let report = request.into_inner();
        if prost::Message::encoded_len(&report) > REPORT_BYTES_MAX {
            let message = format!("a report has at most {REPORT_BYTES_MAX} bytes");
            return Err(ApiError::new(ErrorKind::TooLarge, message).into());
        }
        Ok(Response::new(locations::record(self.node.backups(), report, self.caller).await))
    }

    async fn read_report(&self, request: Request<v1::BackupLocationRequest>) -> GrpcResult<v1::BackupReport> {
        Ok(Response::new(locations::find(self.node.backups(), &request.get_ref().location)?))
    }

    async fn retire_location(
        &self,
        request: Request<v1::BackupLocationRequest>,
    ) -> GrpcResult<v1::BackupReport> {
        if self.caller != BackupOwner::Administrator {
            return Err(Status::permission_denied("only an administrator may retire a backup location"));
        }
        let report = locations::retire(self.node.backups(), &request.get_ref().location).await?;
        let action = format!("retired the backup location {}", report.location);
        self.record(request.extensions(), "backup.retired", &action).await;
        Ok(Response::new(report))
    }

    async fn restore_records(&self, request: Request<v1::BackupRecords>) -> GrpcResult<v1::RestoreResult> {
        self.record(request.extensions(), "restore.began", RESTORING).await;
        let records = request.into_inner();
        // A roster can be restored alone, and no call then ends that restore.
        if records.roster.is_empty() {
            self.node.transactions().running_restore().note_records();
        }
        if let Some(roster) = self.roster.as_ref().filter(|_| !records.roster.is_empty()) {
            let restored = roster.restore(records.roster.to_vec()).await;
            restored.map_err(|error| ApiError::new(ErrorKind::Conflict, error.to_string()))?;
        }
        if !records.registers.is_empty() {
            self.node.transactions().running_restore().begin(wall_now());
        }
        Ok(Response::new(restore::restore_records(&self.node, records).await?))
    }

    async fn restore_transactions(
        &self,
        request: Request<v1::TransactionBatch>,
    ) -> GrpcResult<v1::RestoreResult> {
        let action = if request.get_ref().accept_revoked {
            "restored transactions regardless of revocations"
        } else {
            RESTORING
        };
        self.record(request.extensions(), "restore.began", action).await;
        self.node.transactions().running_restore().note_transactions();
        Ok(Response::new(restore::restore_transactions(&self.node, request.into_inner()).await?))
    }

    async fn finish_restore(
        &self,
        request: Request<v1::FinishRestoreRequest>,
    ) -> GrpcResult<v1::BackupSource> {
        cursors::skip_acknowledged(&self.node).await?;
        if let Some(roster) = &self.roster {
            roster.finish_restore(request.get_ref().partial);
        }
        self.node.transactions().running_restore().finish();
        let action =
            if request.get_ref().partial { "finished a partial restore" } else { "finished a restore" };
        self.record(request.extensions(), "restore.finished", action).await;
        self.describe_briefly().await
    }

    async fn read_restore_state(
        &self,
        _: Request<v1::ReadRestoreStateRequest>,
    ) -> GrpcResult<v1::RestoreState> {
        Ok(Response::new(restore_state::read(&self.node).await))
    }

    async fn save_restore_state(
        &self,
        request: Request<v1::RestoreState>,
    ) -> GrpcResult<v1::SaveRestoreStateResponse> {
        restore_state::save(&self.node, request.into_inner()).await?;
        Ok(Response::new(v1::SaveRestoreStateResponse {}))
    }

    async fn accept_expired(
        &self,
        request: Request<v1::AcceptExpiredRequest>,
    ) -> GrpcResult<v1::BackupSource> {
        let accepted =
            self.node.registers().admit(Admission::ExpiredTransactions).await.map_err(ApiError::from)?;
        accepted.map_err(|reason| ApiError::new(ErrorKind::Unavailable, reason))?;
        tracing::info!("accepting transactions again that have expired under an earlier retention");
        self.record(request.extensions(), "restore.began", "let this peer accept expired transactions").await;
        self.describe_briefly().await
    }
}
