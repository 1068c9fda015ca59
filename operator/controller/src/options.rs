//! The arguments of `sorcha-operator run`, except those of its log.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use sorcha_cli::text::seconds;
use sorcha_text::environment::split_list;
use sorcha_text::{parse_boolean, parse_listen_address};

/// Run the networks of a Kubernetes cluster: the operator's main program.
#[derive(Debug, Clone, clap::Args)]
pub struct Options {
    /// Namespace whose networks this operator runs; repeatable, or several with commas [default: all].
    #[arg(short, long = "namespace", value_name = "NS", env = "SORCHA_WATCH_NAMESPACES")]
    namespaces: Vec<String>,

    /// Image of the peers of new networks whose manifest names none.
    #[arg(long, value_name = "IMAGE", env = "SORCHA_PEER_IMAGE", default_value = sorcha_operator_plan::observed::IMAGE_DEFAULT)]
    pub peer_image: String,

    /// Processor architectures that the peers' image supports, separated by commas, or `any`. Peers are scheduled only on such
    /// nodes, unless spec.placement.nodeSelector sets kubernetes.io/arch [default: any].
    #[arg(long, value_name = "NAMES", env = "SORCHA_PEER_ARCHITECTURES")]
    peer_architectures: Vec<String>,

    /// Where /metrics, /healthz and /readyz are served.
    #[arg(long, value_name = "ADDRESS", env = "SORCHA_METRICS_ADDRESS", default_value = "[::]:7461", value_parser = listen_address)]
    pub metrics_address: SocketAddr,

    /// Where peers request certificates (spec.tls.delivery: enrol, join tokens), or `off`.
    #[arg(long, value_name = "ADDRESS", env = "SORCHA_ENROLMENT_ADDRESS", default_value = "[::]:7460")]
    pub enrolment_address: AddressOrOff,

    /// HOST:PORT at which peers' pods reach the enrolment address. Without it they get their certificates in Secrets,
    /// unless the manifest says otherwise.
    #[arg(long, value_name = "HOST:PORT", env = "SORCHA_ENROLMENT_SERVER")]
    pub enrolment_server: Option<String>,

    /// Where the dashboard of networks is served, an address of the loopback interface, or `off`.
    #[arg(long, value_name = "ADDRESS", env = "SORCHA_DASHBOARD_ADDRESS", default_value = "127.0.0.1:7462")]
    pub dashboard_address: AddressOrOff,

    /// Whether replicas elect a leader. With off, this process acts at once and must be the only one.
    #[arg(long, value_name = "on|off", env = "SORCHA_LEADER_ELECT", default_value = "on",
          value_parser = |text: &str| parse_boolean(text).map_err(|_| "write on or off"),
          action = clap::ArgAction::Set)]
    pub leader_elect: bool,

    /// Namespace of the Lease for leader election [default: the namespace of the pod, else of the kubeconfig's context].
    #[arg(long, value_name = "NS", env = "SORCHA_NAMESPACE")]
    pub lease_namespace: Option<String>,

    /// Name of the Lease for leader election.
    #[arg(long, value_name = "NAME", env = "SORCHA_LEASE", default_value = "sorcha-operator")]
    pub lease_name: String,

    /// How long the Lease is valid without renewal, in seconds: after a crash another replica takes over when it ends. The holder
    /// renews it five times in two thirds of this time, and stops if none of these renewals succeeds.
    #[arg(long = "lease-seconds", value_name = "SECONDS", env = "SORCHA_LEASE_SECONDS", default_value = "15",
          value_parser = |text: &str| seconds(text, 5..=300))]
    pub lease_duration: Duration,

    /// Name of this replica in the Lease and in Events, to which a random suffix is added [default: the host's name].
    #[arg(long, value_name = "NAME", env = "SORCHA_POD_NAME")]
    pub identity: Option<String>,

    /// The kubeconfig to use [default: $KUBECONFIG, then ~/.kube/config, then the pod's own ServiceAccount].
    #[arg(long, value_name = "FILE")]
    pub kubeconfig: Option<PathBuf>,

    /// The context of the kubeconfig [default: its current one].
    #[arg(long, value_name = "NAME", env = "SORCHA_KUBE_CONTEXT")]
    pub context: Option<String>,

    /// How many networks are reconciled at the same time.
    #[arg(long, value_name = "N", env = "SORCHA_CONCURRENCY", default_value_t = 16,
          value_parser = clap::value_parser!(u16).range(1..=256))]
    pub concurrency: u16,

    /// Requests to the API server a second at most; watches do not count.
    #[arg(long, value_name = "N", env = "SORCHA_REQUESTS_PER_SECOND", default_value_t = 500,
          value_parser = clap::value_parser!(u16).range(1..=10_000))]
    pub requests_per_second: u16,

    /// How often each network is reconciled without a change, in seconds.
    #[arg(long, value_name = "SECONDS", env = "SORCHA_RESYNC_SECONDS", default_value = "600",
          value_parser = |text: &str| seconds(text, 10..=86_400))]
    pub resync: Duration,
}

impl Options {
    /// The namespaces to watch; empty means all.
    pub fn namespaces(&self) -> Vec<String> {
        self.namespaces.iter().flat_map(|list| split_list(list)).map(str::to_owned).collect()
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
