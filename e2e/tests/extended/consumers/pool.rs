//! Real peers that serve the application `shop` at their ports for applications, and take over from each
//! other.

use std::fmt::Write as _;
use std::path::PathBuf;

use anyhow::Context as _;
use serde_json::Value;
use sorcha_e2e::peer::Solo;
use sorcha_e2e::process::Process;
use sorcha_e2e::{peers, ports, wait};

use crate::consumers::STEP_MAX;
use crate::consumers::client::Client;
use crate::consumers::once::administer;
use crate::consumers::tls_mock::Root;

pub(crate) const TOKEN: &str = "token-of-the-application-shop";

/// The files of the peers `pool-0`, `pool-1` and so on.
pub(crate) struct Pool {
    pub(crate) peers: Vec<Solo>,
    pub(crate) root: Root,
    ports: [u16; 3],
}

impl Pool {
    /// Prepares up to three peers, which find each other.
    pub(crate) fn prepare(size: usize) -> anyhow::Result<Self> {
        let peers = peers::prepare(&["pool-0", "pool-1", "pool-2"][..size])?;
        let pool = Self { peers, root: Root::new()?, ports: ports::free_ports()? };
        let (certificate, key) = pool.root.issue()?;
        std::fs::create_dir(pool.directory())?;
        std::fs::write(pool.directory().join("tls.crt"), certificate.pem())?;
        std::fs::write(pool.directory().join("tls.key"), key.serialize_pem())?;
        std::fs::write(pool.directory().join("failover.key"), "0123456789abcdef".repeat(3))?;
        pool.accept_tokens(&[TOKEN])?;
        pool.configure(true)?;
        Ok(pool)
    }

    /// Writes the configurations, with or without the addresses of the other peers.
    pub(crate) fn configure(&self, is_linked: bool) -> anyhow::Result<()> {
        peers::configure_serving(&self.peers, &self.ports, &self.directory(), is_linked)
    }

    /// Gives `shop` the first token. Further ones belong to applications with the same rights.
    pub(crate) fn accept_tokens(&self, tokens: &[&str]) -> anyhow::Result<()> {
        let mut text = "applications:\n".to_owned();
        for (name, token) in ["shop", "next"].iter().zip(tokens) {
            writeln!(
                text,
                "- {{name: {name}, token: {token}, write: [events, solo.test/pay], read: [events]}}"
            )?;
        }
        text += "failover:\n  keyFile: failover.key\n  peers:\n";
        for index in 0..self.peers.len() {
            writeln!(text, "    pool-{index}: '{}'", self.address(index))?;
        }
        let fresh = self.peers[0].path().join("applications.yaml");
        std::fs::write(&fresh, text)?;
        Ok(std::fs::rename(fresh, self.directory().join("applications.yaml"))?)
    }

    /// Starts all peers, and waits for their links.
    pub(crate) fn start(&self) -> anyhow::Result<Vec<Process>> {
        peers::start_all(&self.peers)
    }

    /// The port for applications of a peer, as `HOST:PORT`.
    pub(crate) fn address(&self, index: usize) -> String {
        format!("127.0.0.1:{}", self.ports[index])
    }

    /// The client whose variables name all peers, beginning with `first`.
    pub(crate) fn connect(&self, client: &Client, first: usize) -> Client {
        let size = self.peers.len();
        let urls: Vec<String> =
            (0..size).map(|step| format!("https://{}", self.address((first + step) % size))).collect();
        client
            .with("SORCHA_API", &urls.join(","))
            .with("SORCHA_CA", &self.root.pem)
            .with("SORCHA_TOKEN", TOKEN)
    }

    /// The index of the peer that serves the only cursor.
    pub(crate) fn find_server(&self) -> anyhow::Result<usize> {
        let named = |peer: &Solo| {
            let listed: Value = administer(peer, "GET", "/v1/cursors", "").ok()?.json();
            listed["cursors"][0]["servedBy"].as_str()?.rsplit('-').next()?.parse::<usize>().ok()
        };
        let found = wait::until("the peers agree which serves the cursor", STEP_MAX, || {
            let first = named(&self.peers[0])?;
            self.peers.iter().all(|peer| named(peer) == Some(first)).then_some(first)
        });
        found.with_context(|| self.peers[0].log())
    }

    fn directory(&self) -> PathBuf {
        self.peers[0].path().join("applications")
    }
}
