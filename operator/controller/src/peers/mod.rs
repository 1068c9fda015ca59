//! The controller's gRPC calls to running peers, with bounded concurrency: read a peer's report, make it
//! reload its files, and start or cancel a drain. Reconciles use the reports as input of the plan.

use std::sync::Arc;
use std::time::Duration;

use jiff::Timestamp;
use sorcha_operator_plan::observed::{ObservedNetwork, ObservedPeer};
use sorcha_operator_plan::step::PeerAddress;
use sorcha_operator_services::error_chain;
use sorcha_operator_services::peers::{Connections, PeerError, printable, read_report};
use sorcha_operator_services::registers::Declarer;
use sorcha_proto::v1::operate_client::OperateClient;
use sorcha_proto::v1::{DrainRequest, DrainResponse, GetReportRequest, ReloadRequest, ResumeRequest};
use tokio::sync::Semaphore;
use tonic::transport::Channel;
use tonic::{Response, Status};

use crate::ca::{Authorities, CaScope};

#[cfg(test)]
mod tests;

/// Maximum number of concurrent calls. Each needs a connection and about 1 ms of CPU time, so 500 networks of
/// three peers are called within seconds (guess).
const CALLS_MAX: usize = 64;
/// Maximum number of concurrent drains. They have their own limit because they take long (guess).
const DRAINS_MAX: usize = 16;
/// Timeout of all other calls, which peers answer from memory (guess).
const CALL_TIMEOUT: Duration = Duration::from_secs(5);
/// Maximum response size. A report has about 500 bytes, and up to a kilobyte more for each partner and each
/// failed dial.
const ANSWER_BYTES_MAX: usize = 256 * 1024;

/// Calls the peers of all networks.
pub(crate) struct Peers {
    /// Declares private registers, over connections of its own.
    pub(crate) declarer: Declarer,
    authorities: Arc<Authorities>,
    connections: Connections,
    calls: Semaphore,
    drains: Semaphore,
    port: u16,
}

impl Peers {
    /// Calls peers on this port, and authenticates with certificates from these authorities.
    pub(crate) fn new(authorities: Arc<Authorities>, port: u16) -> Self {
        Self {
            declarer: Declarer::default(),
            authorities,
            connections: Connections::default(),
            calls: Semaphore::new(CALLS_MAX),
            drains: Semaphore::new(DRAINS_MAX),
            port,
        }
    }

    /// Asks every peer that has an address for its report, all at once.
    pub(crate) async fn collect_reports(&self, scope: &CaScope, observed: &mut ObservedNetwork) {
        let pods = observed.pools.values_mut().flat_map(|pool| pool.pods.values_mut());
        let mut calls = Vec::new();
        for pod in pods.filter(|pod| pod.can_be_called()) {
            let Some(peer) = PeerAddress::of(pod, scope.peer_uri(&pod.name)) else { continue };
            calls.push(async move {
                pod.peer = Some(self.report(scope, &peer).await.map_err(|error| error_chain(&error)));
            });
        }
        futures::future::join_all(calls).await;
    }

    async fn report(&self, scope: &CaScope, peer: &PeerAddress) -> Result<ObservedPeer, PeerError> {
        let request = GetReportRequest { partners: true, ..GetReportRequest::default() };
        let answer = self.call(scope, peer, &self.calls, CALL_TIMEOUT, async |mut client| {
            client.get_report(request).await
        });
        read_report(peer, &answer.await?)
    }

    /// Tells a peer to reload its files. `denied` is the new content of its file of bans and revocations.
    pub(crate) async fn reload(
        &self,
        scope: &CaScope,
        peer: &PeerAddress,
        denied: &str,
    ) -> Result<ObservedPeer, PeerError> {
        let request = ReloadRequest { denied: Some(denied.to_owned()) };
        let answer = self
            .call(scope, peer, &self.calls, CALL_TIMEOUT, async |mut client| client.reload(request).await);
        read_report(peer, &answer.await?)
    }

    /// Tells a peer to accept no more transactions and to hand over all it holds to peers other than
    /// `leaving`. Returns when that is done or `wait` has passed. With `leave` the other
    /// peers forget it afterwards.
    pub(crate) async fn drain(
        &self,
        scope: &CaScope,
        peer: &PeerAddress,
        leaving: &[String],
        leave: bool,
        wait: Duration,
    ) -> Result<DrainResponse, PeerError> {
        let request = DrainRequest {
            wait_ms: u32::try_from(wait.as_millis()).unwrap_or(u32::MAX),
            leaving: leaving.to_vec(),
            leave,
            force: true,
        };
        let answer = self.call(scope, peer, &self.drains, wait + CALL_TIMEOUT, async |mut client| {
            client.drain(request).await
        });
        let answer: DrainResponse = answer.await?;
        Ok(DrainResponse { reason: printable(&answer.reason), ..answer })
    }

    pub(crate) async fn resume(
        &self,
        scope: &CaScope,
        peer: &PeerAddress,
    ) -> Result<ObservedPeer, PeerError> {
        let answer = self.call(scope, peer, &self.calls, CALL_TIMEOUT, async |mut client| {
            client.resume(ResumeRequest {}).await
        });
        read_report(peer, &answer.await?)
    }

    async fn call<T>(
        &self,
        scope: &CaScope,
        peer: &PeerAddress,
        calls: &Semaphore,
        within: Duration,
        ask: impl AsyncFnOnce(OperateClient<Channel>) -> Result<Response<T>, Status> + Clone,
    ) -> Result<T, PeerError> {
        let identity = self.authorities.identity(scope, Timestamp::now()).await;
        let identity = identity.map_err(|error| PeerError::NoIdentity(error.to_string()))?;
        let _permit = calls.acquire().await;
        let ask = async |client: OperateClient<Channel>| {
            ask(client.max_decoding_message_size(ANSWER_BYTES_MAX)).await
        };
        self.connections.call(peer, self.port, &identity, within, ask).await
    }
}
