//! Gets this peer's certificate from the operator and renews it, with a new key each time.
//!
//! The certificate is written to the directory that `tls` reads; until then the current one stays in use. It
//! is stored with its key in the state directory, so that a restart needs no operator, on another node
//! either.

mod files;
mod operator_client;

#[cfg(test)]
mod tests;

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use backon::{BackoffBuilder as _, ExponentialBackoff, ExponentialBuilder};
use files::{CertificateFiles, CertificateState, Roots};
use jiff::Timestamp;
use operator_client::OperatorClient;
use sorcha_config::Config;
use sorcha_config::proxy::Proxy;
use sorcha_peer_identity::tls::{TlsState, client_trusting};
use sorcha_peer_system::random;
use sorcha_pki::enrolment::{EnrolmentSource, JoinToken, SOURCE_FILE};
use sorcha_pki::{KeyWithRequest, SpiffeId, TrustBundle};
use sorcha_proto::v1::enrol_request::Proof;
use sorcha_proto::v1::{EnrolRequest, EnrolResponse, GetRootsRequest, GetRootsResponse};
use tokio::task::spawn_blocking;
use tokio::time::{Instant, sleep};

use super::interface::{CertificateSource, ReportFault, RunningPeer, SourceFuture};

const CHECK_INTERVAL: Duration = Duration::from_secs(2);
/// All peers learn of a new root at once, and request certificates within this time. Guess: a thousand peers
/// make 200 requests a second.
const REQUEST_JITTER_MAX: Duration = Duration::from_secs(5);
/// How often a peer outside of a cluster asks for the roots. In a cluster each stage of their replacement
/// takes a minute and more.
const ROOTS_INTERVAL: Duration = Duration::from_secs(60);
const BACKOFF_MIN: Duration = Duration::from_secs(1);
/// Longest backoff while the current certificate is usable.
const BACKOFF_MAX: Duration = Duration::from_secs(300);
/// Longest backoff while the peer has no usable certificate, and so no links. Guess: a thousand peers make 33
/// requests a second.
const BACKOFF_UNLINKED_MAX: Duration = Duration::from_secs(30);

/// Requests certificates for one peer.
#[derive(Debug)]
pub(super) struct Enrolment {
    files: Arc<CertificateFiles>,
    proxy: Option<Proxy>,
}

/// Why there is no new certificate. The current one stays in use.
#[derive(Debug, thiserror::Error)]
pub enum EnrolmentError {
    /// A file is missing or invalid.
    #[error("{0}")]
    File(String),
    /// No operator of this network answers.
    #[error("cannot reach {server}: {why}")]
    Unreachable {
        /// `host:port`.
        server: String,
        why: String,
    },
    /// The operator refuses the request.
    #[error("{server} refuses: {why}")]
    Refused {
        /// `host:port`.
        server: String,
        /// The operator's reason.
        why: String,
    },
    /// The answer has no valid certificate for this peer.
    #[error("the operator's answer cannot be used: {0}")]
    Answer(String),
}

fn file_error(error: impl std::fmt::Display) -> EnrolmentError {
    EnrolmentError::File(error.to_string())
}

fn answer_error(error: impl std::fmt::Display) -> EnrolmentError {
    EnrolmentError::Answer(error.to_string())
}

/// Spaces out failed requests. Logs an error only if it differs from the previous one.
#[derive(Debug)]
struct RequestRetries {
    delays: ExponentialBackoff,
    logged: String,
}

impl RequestRetries {
    fn new() -> Self {
        let delays = ExponentialBuilder::new().with_min_delay(BACKOFF_MIN).with_max_delay(BACKOFF_MAX);
        Self { delays: delays.without_max_times().build(), logged: String::new() }
    }

    fn next_delay(&mut self, error: &EnrolmentError, max: Duration) -> Duration {
        let error = error.to_string();
        if self.logged != error {
            tracing::warn!("cannot get a certificate, and will retry: {error}");
            self.logged = error;
        }
        // The jitter follows the limit, so that peers at the limit do not retry together.
        self.delays.next().unwrap_or(max).min(max).mul_f64(0.5 + random::fraction())
    }
}

impl CertificateSource for Enrolment {
    fn request_first_certificate(&self) -> Option<SourceFuture<'_>> {
        Some(Box::pin(self.wait_for_certificate()))
    }

    fn obtains_certificates(&self) -> bool {
        true
    }

    fn keep_current<'a>(&'a self, peer: RunningPeer<'a>) -> SourceFuture<'a> {
        Box::pin(self.keep_renewed(Arc::clone(peer.tls), peer.report_fault))
    }
}

impl Enrolment {
    /// As configured, or as `sorcha-peer enrol` has set it up. `None` if the certificates are written by
    /// another program.
    pub(super) fn of(config: &Config, uri: &SpiffeId) -> Option<Self> {
        let tls = config.tls.directory.clone();
        let source =
            config.tls.enrolment.clone().or_else(|| tls.join(SOURCE_FILE).exists().then(|| tls.clone()))?;
        Some(Self::new(tls, source, uri.clone(), config.proxy.clone()))
    }

    fn new(tls: PathBuf, source: PathBuf, uri: SpiffeId, proxy: Option<Proxy>) -> Self {
        let files = Arc::new(CertificateFiles::new(tls, source, uri));
        Self { files, proxy }
    }

    /// Waits until the peer has a usable certificate.
    async fn wait_for_certificate(&self) {
        let mut retries = RequestRetries::new();
        while let CertificateState::Unusable(why) = self.files.state(false) {
            tracing::debug!(why, "requesting a certificate");
            let renewed = match self.renew().await {
                // Another program may write to the same directory.
                Ok(_) if matches!(self.files.state(false), CertificateState::Unusable(_)) => {
                    let directory = self.files.tls.display();
                    Err(answer_error(format!("the certificate did not stay in {directory}")))
                }
                renewed => renewed,
            };
            match renewed {
                Ok(until) => tracing::info!(%until, "the operator issued a certificate"),
                Err(error) => sleep(retries.next_delay(&error, BACKOFF_UNLINKED_MAX)).await,
            }
        }
    }

    /// Renews the certificate and keeps the roots up to date while the peer runs. Never ends. `report` gets
    /// the current error, if any.
    async fn keep_renewed(&self, tls: Arc<TlsState>, report: ReportFault<'_>) {
        let mut retries = RequestRetries::new();
        let mut next_request: Option<Instant> = None;
        let mut next_roots = Instant::now();
        loop {
            sleep(CHECK_INTERVAL).await;
            if self.files.needs_roots_from_operator() && Instant::now() >= next_roots {
                if let Err(error) = self.fetch_roots().await {
                    tracing::debug!("cannot get the roots: {error}");
                }
                next_roots = Instant::now() + ROOTS_INTERVAL.mul_f64(0.5 + random::fraction());
            }
            let files = Arc::clone(&self.files);
            let state = Arc::clone(&tls);
            let checking = spawn_blocking(move || {
                if let Err(error) = files.update_roots() {
                    tracing::debug!("cannot update the roots: {error}");
                }
                files.state(state.is_revoked())
            });
            let (why, is_usable) = match checking.await {
                Ok(CertificateState::Valid) => {
                    retries = RequestRetries::new();
                    next_request = None;
                    report(None);
                    continue;
                }
                Ok(CertificateState::RenewalDue(why)) => (why, true),
                Ok(CertificateState::Unusable(why)) => (why, false),
                Err(_) => continue,
            };
            let at = *next_request
                .get_or_insert_with(|| Instant::now() + REQUEST_JITTER_MAX.mul_f64(random::fraction()));
            if Instant::now() < at {
                continue;
            }
            match self.renew().await {
                Ok(until) => {
                    tracing::info!(why, %until, "the operator issued a new certificate");
                    retries = RequestRetries::new();
                    next_request = None;
                    report(None);
                    // `tls` reports an error of the reload.
                    let state = Arc::clone(&tls);
                    let _ = spawn_blocking(move || state.reload(Timestamp::now())).await;
                }
                Err(error) => {
                    let (text, max) = if is_usable {
                        (format!("the certificate is not renewed ({why}): {error}"), BACKOFF_MAX)
                    } else {
                        let text =
                            format!("the peer has no valid certificate ({why}) and cannot get one: {error}");
                        (text, BACKOFF_UNLINKED_MAX)
                    };
                    report(Some(text));
                    next_request = Some(Instant::now() + retries.next_delay(&error, max));
                }
            }
        }
    }

    fn client<'a>(&'a self, source: &'a EnrolmentSource, server: &'a str) -> OperatorClient<'a> {
        OperatorClient { proxy: self.proxy.as_ref(), place: &source.place, server }
    }

    /// Gets the roots from the operator, where no other program writes them.
    async fn fetch_roots(&self) -> Result<(), EnrolmentError> {
        let (source, _) = self.files.source()?;
        let trust = self.files.trusted_roots()?;
        let uri = &self.files.uri;
        let mut last_error = file_error("it does not list a server");
        for server in &source.servers {
            let bundle = TrustBundle::from_pem(&trust).map_err(file_error)?;
            let config = client_trusting(bundle, uri.network(), None).map_err(file_error)?;
            let client = self.client(&source, server);
            match client.call(config, uri, async |mut api| api.get_roots(GetRootsRequest {}).await).await {
                Ok(GetRootsResponse { trust, retired }) => {
                    TrustBundle::from_pem(trust.as_bytes()).map_err(answer_error)?;
                    self.files.set_received_roots(Roots::new(trust, retired));
                    return Ok(());
                }
                Err(error) => last_error = error,
            }
        }
        Err(last_error)
    }

    /// Gets and writes a new certificate; returns the end of its validity.
    async fn renew(&self) -> Result<Timestamp, EnrolmentError> {
        let (source, text) = self.files.source()?;
        let proof = self.files.pod_token()?.map(Proof::PodToken);
        let trust = self.files.trusted_roots()?;
        // Without a token the current certificate is the proof.
        let identity = if proof.is_none() { self.files.client_identity()? } else { None };
        let mut last_error = file_error("it does not list a server");
        for server in &source.servers {
            let bundle = TrustBundle::from_pem(&trust).map_err(file_error)?;
            let identity = identity.as_ref().map(|(chain, key)| (chain.clone(), key.clone_key()));
            let client = self.client(&source, server);
            match self.request_certificate(&client, bundle, identity, proof.clone(), &text).await {
                Ok(until) => return Ok(until),
                Err(error) => last_error = error,
            }
        }
        Err(last_error)
    }

    /// `source`: the text of the file that names the servers.
    async fn request_certificate(
        &self,
        client: &OperatorClient<'_>,
        bundle: TrustBundle,
        identity: Option<sorcha_tls::Identity>,
        proof: Option<Proof>,
        source: &[u8],
    ) -> Result<Timestamp, EnrolmentError> {
        let uri = &self.files.uri;
        let KeyWithRequest { key_pem, request } = KeyWithRequest::generate().map_err(file_error)?;
        let config = client_trusting(bundle, uri.network(), identity).map_err(file_error)?;
        let request = EnrolRequest { uri: uri.to_string(), signing_request: request.into(), proof };
        let EnrolResponse { certificate, trust, retired } =
            client.call(config, uri, async |mut api| api.enrol(request).await).await?;
        self.files.store(&certificate, &key_pem, &Roots::new(trust, retired), source)
    }
}

/// Gets the first certificate of a peer outside of a cluster with a join token, and sets up its renewal in
/// the same directory. Returns the end of its validity.
pub async fn join(
    token: &JoinToken,
    server: &str,
    directory: PathBuf,
    proxy: Option<Proxy>,
) -> Result<Timestamp, EnrolmentError> {
    let source = EnrolmentSource { servers: vec![server.to_owned()], place: token.place.clone() };
    let enrolment = Enrolment::new(directory.clone(), directory, token.uri.clone(), proxy);
    let client = enrolment.client(&source, server);
    // The token is a secret, so it is sent only to a server whose certificate has the root that it names.
    let bundle = client.find_root(&token.root_sha256).await?;
    let proof = Some(Proof::JoinToken(token.to_text()));
    enrolment.request_certificate(&client, bundle, None, proof, source.to_string().as_bytes()).await
}
