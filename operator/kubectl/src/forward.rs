//! Connects to a peer by a port forwarded through the API server. The peer treats this as a connection from
//! its own machine.

use std::error::Error;
use std::time::Duration;

use hyper_util::rt::TokioIo;
use k8s_openapi::api::core::v1::Pod;
use kube::Api;
use sorcha_cli::{Failure, Format, progress};
use sorcha_client::admin::Connected;
use sorcha_client::client::TIMEOUT_DEFAULT;
use sorcha_client::{Client, PeerConnector};
use sorcha_operator_plan::names::{PORT_ADMIN, PORT_API};
use sorcha_operator_services::error_chain;
use tokio::io::DuplexStream;
use tonic::transport::{Endpoint, Uri};

use super::failure::api_failure;

#[derive(Clone)]
pub(super) struct PeerConnection {
    pub(super) pods: Api<Pod>,
    pub(super) peer: String,
    pub(super) output: Format,
    pub(super) timeout: Option<Duration>,
}

impl PeerConnection {
    pub(super) async fn admin(&self) -> Result<Connected, Failure> {
        let stream = self.within(forward(&self.pods, &self.peer, PORT_ADMIN)).await?;
        Ok(Box::pin(stream))
    }

    pub(super) fn timeout_or_default(&self) -> Duration {
        self.timeout.unwrap_or(TIMEOUT_DEFAULT)
    }

    async fn within<T, E: Error + 'static>(
        &self,
        work: impl Future<Output = Result<T, E>>,
    ) -> Result<T, Failure> {
        let within = self.timeout_or_default();
        let what = format!("waiting for {}", self.peer);
        let waited = progress::shown(&what, tokio::time::timeout(within, work));
        match waited.await {
            Ok(done) => done.map_err(|error| self.failure(&error)),
            Err(_) => Err(Failure::TimedOut(format!(
                "{} was not reached within {within:?}: try a longer --timeout",
                self.peer
            ))),
        }
    }

    /// Why the peer could not be reached. A tonic error may wrap an error of the API server.
    fn failure(&self, error: &(dyn Error + 'static)) -> Failure {
        let mut causes = std::iter::successors(Some(error), |&error| error.source());
        match causes.find_map(|cause| cause.downcast_ref::<kube::Error>()) {
            Some(error) => api_failure(&format!("forwarding a port to {}", self.peer), error),
            None => Failure::Unreachable(format!("{} does not answer: {}", self.peer, error_chain(error))),
        }
    }
}

impl PeerConnector for PeerConnection {
    fn options(&self) -> String {
        format!(" --peer {}", self.peer)
    }

    fn output(&self) -> Format {
        self.output
    }

    fn timeout(&self) -> Option<Duration> {
        self.timeout
    }

    async fn connect(&self) -> Result<Client, Failure> {
        let pods = self.pods.clone();
        let peer = self.peer.clone();
        let connector = tower::service_fn(move |_: Uri| {
            let pods = pods.clone();
            let peer = peer.clone();
            async move { forward(&pods, &peer, PORT_API).await.map(TokioIo::new) }
        });
        let endpoint = Endpoint::from_static("http://localhost");
        let channel = self.within(endpoint.connect_with_connector(connector)).await?;
        Client::over(channel, self.peer.clone(), self.timeout_or_default()).check_version().await
    }
}

/// Connects to a port of a pod. Dropping the stream closes the connection.
pub(super) async fn forward(pods: &Api<Pod>, pod: &str, port: u16) -> Result<DuplexStream, kube::Error> {
    let mut forwarder = pods.portforward(pod, &[port]).await?;
    Ok(forwarder.take_stream(port).expect("the one port that was asked for"))
}
