//! The gRPC service `sorcha.peer.v1.Operate` on the peer port. Through it the operator reads the peer's
//! state, reloads its certificates, drains it, declares private registers and submits test transactions.
//!
//! Each method first checks that the caller's certificate is that of the operator.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, OnceLock};

use axum::Router;
use bytes::Bytes;
use jiff::Timestamp;
use prost::Message as _;
use sorcha_peer_core::types::PeerId;
use sorcha_peer_core::view::RegisterView;
use sorcha_peer_identity::tls::TlsState;
use sorcha_peer_net::transport::{PeerInfo, Transport};
use sorcha_peer_node::assembly::TEST_REGISTER;
use sorcha_peer_node::handle::NodeHandle;
use sorcha_peer_node::partners::Partners;
use sorcha_peer_node::registers::DECODED_MAX;
use sorcha_peer_node::telemetry::readiness::Readiness;
use sorcha_proto::v1::operate_server::{Operate, OperateServer};
use sorcha_proto::{declaration, v1};
use sorcha_registers::{Role, trust_domain_of};
use tonic::server::NamedService;
use tonic::{Request, Response, Status};

use crate::auth::actor::find_actor;
use crate::error::{ApiError, ErrorKind, GrpcResult};
use crate::manage::outbox::parse_id;
use crate::manage::{drain, partners};
use crate::store_reads::read_store;
use crate::view;

/// Links in a report (`operate.proto`).
const LINKS_MAX: usize = 4_096;
/// Origins of quarantined transactions in a report (`operate.proto`).
const ORIGINS_MAX: usize = 64;
/// Failed dials in a report (`operate.proto`).
const FAILED_DIALS_MAX: usize = 32;
/// Registers in one page of a report, and declarations in one request (`operate.proto`).
const REGISTERS_MAX: usize = 32;
/// Owners of one register in a report (`operate.proto`).
const OWNERS_MAX: usize = 16;
/// Registers that a report searches for absent owners. The main loop has to decode each (a guess).
const SEARCHED_MAX: usize = 1_024;
/// Peers of other trust domains in a report (`operate.proto`).
const FOREIGN_PEERS_MAX: usize = 10_000;
const TEST_BODY: &[u8] = b"A test of the network: how soon do all peers have this?";
/// Enough for the longest list of leaving peers in a drain, with URIs of usual length.
const REQUEST_BYTES_MAX: usize = 4 * 1024 * 1024;

/// The service and its access to the peer.
#[derive(Debug, Clone)]
pub(super) struct OperateService {
    pub(super) node: NodeHandle,
    pub(super) tls: Arc<TlsState>,
    pub(super) readiness: Readiness,
    pub(super) partners: Partners,
    /// SHA-256 of the configuration file in use.
    pub(super) config_sha256: [u8; 32],
    /// Set after the transport has started, because the transport needs this service's routes to start.
    pub(super) transport: Arc<OnceLock<Transport>>,
}

impl OperateService {
    pub(super) fn router(self) -> Router {
        let service = OperateServer::new(self).max_decoding_message_size(REQUEST_BYTES_MAX);
        Router::new().route_service(&format!("/{}/{{*method}}", OperateServer::<Self>::NAME), service)
    }

    /// Fails unless the certificate of the caller is that of the operator.
    fn authorize<T>(&self, request: Request<T>) -> Result<T, Status> {
        let own = self.tls.current();
        let operator = format!("spiffe://{}/{}/operator", own.uri.trust_domain(), own.uri.network());
        match request.extensions().get::<PeerInfo>() {
            Some(info) if info.peer.uri == operator => Ok(request.into_inner()),
            Some(info) => {
                let message =
                    format!("only {operator} may make this request, but the caller is {}", info.peer.uri);
                Err(Status::permission_denied(message))
            }
            None => Err(Status::unauthenticated("the connection carries no certificate")),
        }
    }

    /// The digests of the root certificates that open links depend on. Runs on a blocking thread, because
    /// with several roots it verifies the certificates of all links.
    async fn link_roots(&self) -> Vec<Bytes> {
        let transport = Arc::clone(&self.transport);
        let roots = move || transport.get().map_or_default(Transport::roots_in_use);
        let roots = tokio::task::spawn_blocking(roots).await.unwrap_or_default();
        roots.iter().map(|root| Bytes::copy_from_slice(root)).collect()
    }

    async fn links(&self) -> Result<Vec<v1::ReportedLink>, ApiError> {
        let peers = self.node.network().peers().await?;
        let linked = peers
            .iter()
            .map(|known| view::peer(&self.node, known))
            .filter(|peer| peer.linked)
            .take(LINKS_MAX);
        Ok(linked
            .map(|peer| v1::ReportedLink {
                uri: peer.uri,
                rtt_us: u32::try_from(peer.rtt_us).unwrap_or(u32::MAX),
                transport: peer.transport,
            })
            .collect())
    }

    async fn arrival(&self, id: &[u8]) -> Result<Option<v1::Arrival>, ApiError> {
        let id = parse_id("arrival_of", id)?;
        let stored = read_store(self.node.store(), move |store| store.transaction(&id)).await?;
        Ok(stored.map(|stored| v1::Arrival {
            published_unix_ms: stored.envelope.header().published.as_unix_ms(),
            received_unix_ms: stored.received.as_unix_ms(),
        }))
    }

    /// The URIs of the peers that published the quarantined transactions, without duplicates.
    async fn quarantined_origins(&self) -> Result<Vec<String>, ApiError> {
        let quarantined = self.node.transactions().quarantine().await?;
        let origins: BTreeSet<String> = quarantined.iter().map(|it| view::origin_uri(&it.envelope)).collect();
        Ok(origins.into_iter().take(ORIGINS_MAX).collect())
    }

    /// The private registers of this peer's trust domain whose names sort after `after`. Stops once it has
    /// more than one page, which tells the caller that another page follows. Registers of other organisations
    /// are not shown to the operator.
    async fn own_registers(&self, after: &str) -> Result<Vec<RegisterView>, ApiError> {
        let mut names = self.node.registers().names().await?;
        let domain = trust_domain_of(&self.node.identity().uri);
        names.retain(|name| **name > *after && trust_domain_of(name) == domain);
        let mut registers = Vec::new();
        for part in names.chunks(REGISTERS_MAX + 1) {
            let views = self.node.registers().find_all(part).await?;
            registers.extend(views.into_iter().filter(|it| it.is_member || it.declaration.is_of_operator()));
            if registers.len() > REGISTERS_MAX {
                break;
            }
        }
        Ok(registers)
    }

    /// The owners of the registers that have no owner online. Only the operator knows whether those peers
    /// will return.
    async fn absent_owners(&self) -> Result<Vec<v1::RegisterOwners>, ApiError> {
        let own = &self.node.identity().uri;
        let mut registers = self.node.registers().names().await?;
        registers.retain(|name| trust_domain_of(name) == trust_domain_of(own));
        registers.truncate(SEARCHED_MAX);
        let name_in_network = |uri: &str| {
            let name = sorcha_text::peer_name(uri, own);
            (name != uri).then(|| name.to_owned())
        };
        let mut lists = BTreeSet::new();
        for part in registers.chunks(DECODED_MAX) {
            for view in self.node.registers().find_all(part).await? {
                if view.is_member && !view.participation.is_withdrawn() && !view.is_owner_present {
                    let names: Option<Vec<String>> =
                        view.declaration.with_role(Role::Owner).map(name_in_network).collect();
                    lists.extend(names.filter(|names| (1..=OWNERS_MAX).contains(&names.len())));
                }
            }
        }
        Ok(lists.into_iter().take(REGISTERS_MAX).map(|names| v1::RegisterOwners { names }).collect())
    }

    async fn report_register(&self, register: &RegisterView) -> Result<v1::ReportedRegister, ApiError> {
        let id = register.id;
        let merged = &register.declaration;
        let name = merged.name.clone();
        let founder = merged.founder.to_string();
        if !merged.is_of_operator() {
            return Ok(v1::ReportedRegister { name, founder, ..v1::ReportedRegister::default() });
        }
        let numbers = read_store(self.node.store(), move |store| store.last_numbers(id)).await?;
        let counts = read_store(self.node.store(), move |store| store.count_private(&[id])).await?;
        let numbers: BTreeMap<_, _> = numbers.into_iter().collect();
        let last_numbers = merged.peers().filter_map(|uri| {
            let last = numbers.get(&PeerId::of_uri(uri))?;
            Some(v1::ReportedNumber {
                writer: uri.to_owned(),
                incarnation: last.incarnation,
                sequence: last.sequence,
            })
        });
        Ok(v1::ReportedRegister {
            name,
            founder,
            declarations: register
                .signed
                .iter()
                .map(|signed| declaration::to_proto(signed).encode_to_vec().into())
                .collect(),
            member: register.is_member,
            caught_up: register.is_caught_up,
            linked: !register.linked.is_empty(),
            last_numbers: last_numbers.collect(),
            pending_removals: Some(register.removals.encode(merged)),
            transactions: counts.first().copied(),
        })
    }

    async fn report(&self) -> Result<v1::PeerReport, Status> {
        let status = self.node.status().await.map_err(ApiError::from)?;
        let quarantined_origins =
            if status.quarantined == 0 { Vec::new() } else { self.quarantined_origins().await? };
        let has_operator_registers = status.registers.of_operator > 0;
        let has_other_registers = status.registers.held > status.registers.of_operator;
        let absent_owners = if has_other_registers { self.absent_owners().await? } else { Vec::new() };
        let failed_dials = partners::failed_dials(&status).into_iter().take(FAILED_DIALS_MAX).collect();
        let link_root_digests = self.link_roots().await;
        let sync = self.node.sync().state().await.map_err(ApiError::from)?;
        let identity = self.node.identity();
        let tls = self.tls.current();
        let store = self.node.store().stats();
        let list =
            self.node.problems().latest().map(|all| view::problems::for_operator(&all, &identity.name));
        let v1::Problems { problems, health, .. } = list.unwrap_or_default();
        Ok(v1::PeerReport {
            problems,
            health,
            mutes: self.node.problems().shared_mutes(),
            uri: identity.uri.clone(),
            incarnation: identity.incarnation,
            software: concat!("sorcha-peer/", env!("CARGO_PKG_VERSION")).to_owned(),
            uptime_ms: self.readiness.uptime_ms(),
            state: status.state.as_str().to_owned(),
            peers_known: status.peers_known as u32,
            peers_linked: status.peers_linked as u32,
            transactions_held: store.transactions,
            outbox: status.outbox,
            caught_up: status.caught_up,
            synced: Some(sync.lag_cause().is_none()),
            store_fault: status.store_fault.unwrap_or_default(),
            config_digest: self.config_sha256.to_vec().into(),
            bundle_digest: tls.bundle_sha256.to_vec().into(),
            certificate_digest: tls.certificate_sha256.to_vec().into(),
            issuer_digest: tls.issuer_sha256.to_vec().into(),
            certificate_not_before_unix_ms: tls.not_before.as_millisecond(),
            certificate_not_after_unix_ms: tls.not_after.as_millisecond(),
            reload_fault: self.tls.fault().unwrap_or_default(),
            draining: status.drain.is_some(),
            denied_digest: tls.deny_list.sha256.to_vec().into(),
            link_root_digests,
            row: status.row,
            rows: status.rows,
            site: identity.site.clone(),
            links: Vec::new(),
            arrival: None,
            quarantined_origins,
            has_operator_registers,
            private_transactions: store.transactions.saturating_sub(store.open_transactions),
            partial: self.node.registers().is_partial(),
            own_peers: None,
            partners: Vec::new(),
            duplicate: status.duplicate.as_ref().map_or_default(ToString::to_string),
            causes: Some(v1::ReportedCauses {
                displaced: status.duplicate.as_ref().is_some_and(|duplicate| duplicate.is_displaced),
                duplicate_fact: status.duplicate.map_or_default(|duplicate| duplicate.fact),
                renewal_fails: self.tls.is_renewal_failing(),
            }),
            failed_dials,
            absent_owners,
            backup: self.node.backups().of_operator(),
            foreign_registers_digest: status.registers.foreign_digest.to_be_bytes().to_vec().into(),
        })
    }
}

#[tonic::async_trait]
impl Operate for OperateService {
    async fn get_report(&self, request: Request<v1::GetReportRequest>) -> GrpcResult<v1::PeerReport> {
        let v1::GetReportRequest { links, arrival_of, partners } = self.authorize(request)?;
        let mut report = self.report().await?;
        if partners && let Some(transport) = self.transport.get() {
            let credentials = self.tls.current();
            let (own, others) = partners::report(&self.node, &self.partners, transport, &credentials).await?;
            report.own_peers = Some(own);
            report.partners = others;
        }
        if links {
            report.links = self.links().await?;
        }
        if !arrival_of.is_empty() {
            report.arrival = self.arrival(&arrival_of).await?;
        }
        Ok(Response::new(report))
    }

    async fn reload(&self, request: Request<v1::ReloadRequest>) -> GrpcResult<v1::PeerReport> {
        let v1::ReloadRequest { denied } = self.authorize(request)?;
        let tls = Arc::clone(&self.tls);
        let load = move || {
            if let Some(denied) = denied {
                tls.push_denied(denied.into_bytes())?;
            }
            tls.reload(Timestamp::now())
        };
        let loaded = tokio::task::spawn_blocking(load).await;
        let loaded =
            loaded.map_err(|_| ApiError::new(ErrorKind::Unavailable, "the reload ended early: try again"))?;
        loaded.map_err(|error| Status::failed_precondition(error.to_string()))?;
        self.report().await.map(Response::new)
    }

    async fn drain(&self, request: Request<v1::DrainRequest>) -> GrpcResult<v1::DrainResponse> {
        let actor = find_actor(request.extensions());
        // The manifest has removed this peer, so it leaves even if it is the last owner of a register.
        let request = v1::DrainRequest { force: true, ..self.authorize(request)? };
        Ok(Response::new(drain::drain(&self.node, actor, request).await?))
    }

    async fn resume(&self, request: Request<v1::ResumeRequest>) -> GrpcResult<v1::PeerReport> {
        let actor = find_actor(request.extensions());
        self.authorize(request)?;
        drain::resume(&self.node, actor).await?;
        self.report().await.map(Response::new)
    }

    async fn report_registers(
        &self,
        request: Request<v1::ReportRegistersRequest>,
    ) -> GrpcResult<v1::RegistersReport> {
        let v1::ReportRegistersRequest { after } = self.authorize(request)?;
        let mut registers = self.own_registers(&after).await?;
        let time = self.node.time_bounds().await.map_err(ApiError::from)?;
        let earliest_unix_ms = Some(time.earliest.as_unix_ms());
        let mut report = v1::RegistersReport { earliest_unix_ms, ..v1::RegistersReport::default() };
        if registers.len() > REGISTERS_MAX {
            registers.truncate(REGISTERS_MAX);
            report.next.clone_from(&registers[REGISTERS_MAX - 1].declaration.name);
        }
        for register in &registers {
            report.registers.push(self.report_register(register).await?);
        }
        if after.is_empty() {
            let peers = self.node.network().peers().await.map_err(ApiError::from)?;
            let domain = trust_domain_of(&self.node.identity().uri);
            let foreign =
                peers.into_iter().map(|it| it.peer.uri).filter(|uri| trust_domain_of(uri) != domain);
            report.foreign_peers = foreign.take(FOREIGN_PEERS_MAX).collect();
        }
        Ok(Response::new(report))
    }

    async fn declare_registers(
        &self,
        request: Request<v1::DeclareRegistersRequest>,
    ) -> GrpcResult<v1::DeclareRegistersResponse> {
        let v1::DeclareRegistersRequest { declarations } = self.authorize(request)?;
        if declarations.len() > REGISTERS_MAX {
            let message = format!(
                "{} register definitions are too many: send at most {REGISTERS_MAX} at once",
                declarations.len()
            );
            return Err(Status::invalid_argument(message));
        }
        let mut refusals = Vec::new();
        for encoded in declarations {
            let signed = v1::SignedDeclaration::decode(encoded)
                .map_err(|error| format!("the register definition is not a valid protobuf message: {error}"));
            let declared = match signed.and_then(|signed| declaration::from_proto(&signed)) {
                Ok(signed) => {
                    self.node.registers().declare(Arc::new(signed)).await.map_err(ApiError::from)?
                }
                Err(why) => Err(why),
            };
            refusals.extend(declared.err());
        }
        Ok(Response::new(v1::DeclareRegistersResponse { refusals }))
    }

    async fn test(&self, request: Request<v1::TestRequest>) -> GrpcResult<v1::TestResponse> {
        self.authorize(request)?;
        let register = TEST_REGISTER.to_owned();
        let body = Bytes::from_static(TEST_BODY);
        let accepted =
            self.node.transactions().submit(register, body, String::new()).await.map_err(ApiError::from)?;
        Ok(Response::new(v1::TestResponse { id: accepted.id.as_bytes().to_vec().into() }))
    }
}
