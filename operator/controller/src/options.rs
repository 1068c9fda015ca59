//! The arguments of `sorcha-operator run`, except those of its log.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use sorcha_cli::text::seconds;
use sorcha_text::environment::split_list;
use sorcha_text::{parse_boolean, parse_listen_address};

/// Run the operator, which manages the networks in a Kubernetes cluster.
#[derive(Debug, Clone, clap::Args)]
pub struct Options {
    /// Namespace in which to manage networks. For several namespaces, repeat the flag or separate them with
    /// commas [default: all].
    #[arg(short, long = "namespace", value_name = "NS", env = "SORCHA_WATCH_NAMESPACES")]
    namespaces: Vec<String>,

    /// Peer image for new networks whose manifest does not set `spec.image`.
    #[arg(long, value_name = "IMAGE", env = "SORCHA_PEER_IMAGE", default_value = sorcha_operator_plan::observed::IMAGE_DEFAULT)]
    pub peer_image: String,

    /// CPU architectures that the peer image supports, separated by commas, or `any`. Peers are scheduled
    /// only on matching nodes. A manifest can override this by setting `kubernetes.io/arch` in
    /// `spec.placement.nodeSelector` [default: any].
    #[arg(long, value_name = "NAMES", env = "SORCHA_PEER_ARCHITECTURES")]
    peer_architectures: Vec<String>,

    /// Namespaces whose pods may read the peers' metrics, separated by commas. Include the operator's own. A
    /// manifest can override this with `spec.networkPolicy.metricsFrom` [default: all].
    #[arg(long, value_name = "NAMES", env = "SORCHA_PEER_METRICS_NAMESPACES")]
    peer_metrics_namespaces: Vec<String>,

    /// Address on which to serve /metrics, /healthz and /readyz.
    #[arg(long, value_name = "ADDRESS", env = "SORCHA_METRICS_ADDRESS", default_value = "[::]:7461", value_parser = listen_address)]
    pub metrics_address: SocketAddr,

    /// Address on which to accept certificate requests from peers (enrolment), or `off`. With `off`, you
    /// cannot use join tokens or `spec.tls.delivery: enrol`.
    #[arg(long, value_name = "ADDRESS", env = "SORCHA_ENROLMENT_ADDRESS", default_value = "[::]:7460")]
    pub enrolment_address: AddressOrOff,

    /// Address that the peers' pods connect to for enrolment. If you omit this flag, pods cannot enrol, and
    /// new networks default to `spec.tls.delivery: secret`.
    #[arg(long, value_name = "HOST:PORT", env = "SORCHA_ENROLMENT_SERVER")]
    pub enrolment_server: Option<String>,

    /// Loopback address on which to serve the dashboard, or `off`.
    #[arg(long, value_name = "ADDRESS", env = "SORCHA_DASHBOARD_ADDRESS", default_value = "127.0.0.1:7462")]
    pub dashboard_address: AddressOrOff,

    /// Whether the operator's replicas elect a leader. With `off`, this replica acts as the leader
    /// immediately. Use `off` only if you run a single replica.
    #[arg(long, value_name = "on|off", env = "SORCHA_LEADER_ELECT", default_value = "on",
          value_parser = |text: &str| parse_boolean(text).map_err(|_| "write on or off"),
          action = clap::ArgAction::Set)]
    pub leader_elect: bool,

    /// Namespace of the Lease for leader election [default: the pod's namespace, or the namespace of the
    /// kubeconfig context].
    #[arg(long, value_name = "NS", env = "SORCHA_NAMESPACE")]
    pub lease_namespace: Option<String>,

    /// Name of the Lease for leader election.
    #[arg(long, value_name = "NAME", env = "SORCHA_LEASE", default_value = "sorcha-operator")]
    pub lease_name: String,

    /// How long the Lease is valid without renewal, in seconds. If the leader crashes, another replica takes
    /// over when the Lease expires. A leader that cannot renew the Lease for two thirds of this time steps
    /// down.
    #[arg(long = "lease-seconds", value_name = "SECONDS", env = "SORCHA_LEASE_SECONDS", default_value = "15",
          value_parser = |text: &str| seconds(text, 5..=300))]
    pub lease_duration: Duration,

    /// Name of this replica in the Lease and in Events. The operator adds a random suffix [default: the host
    /// name].
    #[arg(long, value_name = "NAME", env = "SORCHA_POD_NAME")]
    pub identity: Option<String>,

    /// The kubeconfig to use [default: $KUBECONFIG, then ~/.kube/config, then the pod's own ServiceAccount].
    #[arg(long, value_name = "FILE")]
    pub kubeconfig: Option<PathBuf>,

    /// The kubeconfig context to use [default: the current context].
    #[arg(long, value_name = "NAME", env = "SORCHA_KUBE_CONTEXT")]
    pub context: Option<String>,

    /// Maximum number of networks to reconcile at the same time.
    #[arg(long, value_name = "N", env = "SORCHA_CONCURRENCY", default_value_t = 16,
          value_parser = clap::value_parser!(u16).range(1..=256))]
    pub concurrency: u16,

    /// Maximum number of requests per second to the Kubernetes API server. Watches do not count.
    #[arg(long, value_name = "N", env = "SORCHA_REQUESTS_PER_SECOND", default_value_t = 500,
          value_parser = clap::value_parser!(u16).range(1..=10_000))]
    pub requests_per_second: u16,

    /// How often to reconcile a network that has not changed, in seconds.
    #[arg(long, value_name = "SECONDS", env = "SORCHA_RESYNC_SECONDS", default_value = "600",
          value_parser = |text: &str| seconds(text, 10..=86_400))]
    pub resync: Duration,
}

impl Options {
    /// The namespaces to watch; empty means all.
    pub fn namespaces(&self) -> Vec<String> {
        self.namespaces.iter().flat_map(|list| split_list(list)).map(str::to_owned).collect()
    }

    /// The namespaces that may read the peers' metrics by default; empty means all.
    pub fn peer_metrics_namespaces(&self) -> Vec<String> {
        self.peer_metrics_namespaces.iter().flat_map(|list| split_list(list)).map(str::to_owned).collect()
    }

    /// Architectures that peers are restricted to; empty if they may run on every node.
    pub fn peer_architectures(&self) -> Vec<String> {
        let named = self.peer_architectures.iter().flat_map(|names| split_list(names));
        let named: Vec<String> = named.map(str::to_ascii_lowercase).collect();
        if named.iter().any(|name| name == "any") { Vec::new() } else { named }
    }
}

/// A listen address, or `off`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct AddressOrOff(pub Option<SocketAddr>);

impl std::str::FromStr for AddressOrOff {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        if parse_boolean(text) == Ok(false) {
            return Ok(Self(None));
        }
        listen_address(text).map(|address| Self(Some(address))).map_err(|why| format!("{why}; or write off"))
    }
}

fn listen_address(text: &str) -> Result<SocketAddr, String> {
    parse_listen_address(text).map_err(|error| error.advice().to_owned())
}
