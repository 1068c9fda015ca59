//! Settings of `sorcha-operator run`.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

/// Settings from the command line.
#[derive(Debug, Clone)]
pub struct Options {
    /// Namespaces to watch; empty: all.
    pub namespaces: Vec<String>,
    /// Image of new networks whose manifest names none.
    pub peer_image: String,
    /// CPU architectures of `peer_image`; empty: all.
    pub peer_architectures: Vec<String>,
    /// Address of metrics and probes.
    pub metrics_address: SocketAddr,
    /// Listening address of the enrolment server, which issues certificates to peers; none if it is turned off.
    pub enrolment_address: Option<SocketAddr>,
    /// Address of the dashboard; none if it is turned off.
    pub dashboard_address: Option<SocketAddr>,
    /// `host:port` at which pods reach the enrolment server.
    pub enrolment_server: String,
    /// Whether replicas elect a leader.
    pub leader_elect: bool,
    /// Namespace of the Lease.
    pub lease_namespace: Option<String>,
    /// Name of the Lease.
    pub lease_name: String,
    /// How long the Lease is valid without renewal.
    pub lease_duration: Duration,
    /// Name of this replica; empty: that of the host. [`crate::run`] adds a random suffix.
    pub identity: String,
    /// The kubeconfig.
    pub kubeconfig: Option<PathBuf>,
    /// The context in the kubeconfig.
    pub context: Option<String>,
    /// Networks that are reconciled at the same time.
    pub concurrency: usize,
    /// Maximum requests per second to the API server.
    pub requests_per_second: u16,
    /// Longest time between two reconciles of a network.
    pub resync: Duration,
}
