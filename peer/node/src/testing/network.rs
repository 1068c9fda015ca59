//! Runs peers in a test's process. They are assembled as `sorcha-peer run` does it, without the APIs and the
//! background tasks.

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use axum::Router;
use jiff::Timestamp;
use sorcha_config::{DENIED_FILE, Mode, Surroundings};
use sorcha_peer_core::view::StatusView;
use sorcha_pki::authority::ROOT_VALIDITY;
use sorcha_pki::{Authority, IssueRequest, SpiffeId, files};
use tokio::sync::oneshot;
use tokio::task::JoinHandle;
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;

use crate::assembly::{MainLoop, OpenStore, Parts, PeerPortParts, SavedState, connect_parts};
use crate::certificates::sources::CertificateSources;
use crate::driver::Stop;

/// The limit of each wait. Guess: far longer than any takes on a busy machine.
const WAIT_MAX: Duration = Duration::from_secs(60);

/// A CA, and a temporary directory with a folder for each peer.
pub struct TestNetwork {
    /// Issues the peers' certificates.
    pub authority: Authority,
    trust_domain: &'static str,
    network_id: &'static str,
    directory: tempfile::TempDir,
}

impl TestNetwork {
    /// Creates a network without peers.
    pub fn new(trust_domain: &'static str, network_id: &'static str) -> Self {
        let authority = Authority::generate(trust_domain, Timestamp::now(), ROOT_VALIDITY).expect("a CA");
        Self { authority, trust_domain, network_id, directory: tempfile::tempdir().expect("a directory") }
    }

    /// Holds `NAME/tls`, `NAME/state` and `NAME/denied` of each peer.
    pub fn directory(&self) -> &Path {
        self.directory.path()
    }

    /// Writes a new certificate for a peer. Returns the peer's identity, and the folder with the files.
    pub fn issue_certificate(&self, name: &str) -> (SpiffeId, PathBuf) {
        let own = SpiffeId::new(self.trust_domain, self.network_id, name).expect("an identity");
        let issued = self.authority.issue(&IssueRequest::new(own.clone(), Timestamp::now())).expect("issued");
        let folder = self.directory().join(name).join("tls");
        files::write_identity(&folder, &issued, self.authority.certificate_pem()).expect("written");
        (own, folder)
    }

    /// Assembles a peer that listens on loopback. `settings`: further lines of its configuration file.
    pub async fn assemble(
        &self,
        name: &str,
        settings: &str,
        open_store: OpenStore,
        services: impl FnOnce(PeerPortParts) -> Router,
    ) -> (Parts, MainLoop) {
        let Self { trust_domain, network_id, .. } = self;
        let folder = self.directory().join(name);
        let (own, _) = self.issue_certificate(name);
        let text = format!(
            "trustDomain: {trust_domain}\nnetworkId: {network_id}\nname: {name}\nlisten: {{peer: '127.0.0.1:0'}}\n\
             tls: {{directory: '{0}/tls'}}\nstate: {{directory: '{0}/state'}}\n{settings}",
            folder.display()
        );
        let config = sorcha_config::load(&text, &Surroundings::default(), Mode::Lenient)
            .expect("valid settings")
            .config;
        let sources = CertificateSources::open(&config, &own).expect("certificates in files");
        let tls = sources.load_tls(&config, Some(folder.join(DENIED_FILE))).expect("valid files");
        let state = SavedState::open(&config, &own, open_store).await.expect("the store opens");
        connect_parts(&config, tls, None, state, services).expect("a free port")
    }
}

/// A peer whose main loop runs. Dropping it aborts the loop and closes the store.
pub struct RunningNode {
    /// Its handle, its transport and the other shared parts.
    pub parts: Parts,
    stop: Option<oneshot::Sender<Stop>>,
    main_loop: JoinHandle<Instant>,
}

impl RunningNode {
    /// `links_deadline`: how long a stop waits for the links to close.
    pub fn start(parts: Parts, main_loop: MainLoop, links_deadline: Duration) -> Self {
        let (stop, stopped) = oneshot::channel();
        let main_loop = tokio::spawn(main_loop.run(stopped, CancellationToken::new(), links_deadline));
        Self { parts, stop: Some(stop), main_loop }
    }

    /// Waits until the status is as wanted. `condition` describes that for the panic at the timeout.
    pub async fn until(&self, condition: &str, holds: impl Fn(&StatusView) -> bool) {
        let waited = timeout(WAIT_MAX, async {
            while !holds(&self.parts.node.status().await.expect("it runs")) {
                sleep(Duration::from_millis(5)).await;
            }
        });
        waited.await.unwrap_or_else(|_| panic!("{condition} was awaited"));
    }

    /// Stops the peer as SIGTERM does.
    pub async fn stop(&mut self) {
        self.stop.take().expect("not stopped yet").send(Stop { leaving: false }).expect("it runs");
        self.await_end().await;
    }

    /// Waits until the main loop has ended.
    pub async fn await_end(&mut self) {
        timeout(WAIT_MAX, &mut self.main_loop).await.expect("it ends").expect("without a panic");
    }
}

impl Drop for RunningNode {
    fn drop(&mut self) {
        self.main_loop.abort();
        self.parts.node.store().close();
    }
}
