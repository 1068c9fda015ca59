//! `sorcha-operator run`: its arguments.

use std::net::SocketAddr;
use std::ops::RangeInclusive;
use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use sorcha_operator_controller::RunError;
use sorcha_operator_services::error_chain;
use sorcha_text::environment::split_list;
use sorcha_text::{parse_boolean, parse_duration, parse_listen_address};

use super::log::{self, LogFormat};
use super::{Failure, block_on};

/// Run the networks of a Kubernetes cluster: the operator's main program.
#[derive(Debug, Args)]
#[command(after_long_help = NOTES)]
pub(in crate::cli) struct RunArgs {
    /// Namespace whose networks this operator runs; repeatable, or several with commas [default: all].
    #[arg(short, long = "namespace", value_name = "NS", env = "SORCHA_WATCH_NAMESPACES")]
    pub namespaces: Vec<String>,

    /// Image of the peers of new networks whose manifest names none.
    #[arg(long, value_name = "IMAGE", env = "SORCHA_PEER_IMAGE", default_value = sorcha_operator_plan::observed::IMAGE_DEFAULT)]
    pub peer_image: String,

    /// Processor architectures that the peers' image supports, separated by commas, or `any`. Peers are scheduled only on such
    /// nodes, unless spec.placement.nodeSelector sets kubernetes.io/arch [default: any].
    #[arg(long, value_name = "NAMES", env = "SORCHA_PEER_ARCHITECTURES")]
    pub peer_architectures: Vec<String>,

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
    #[arg(long, value_name = "SECONDS", env = "SORCHA_LEASE_SECONDS", default_value_t = 15,
          value_parser = |text: &str| seconds(text, 5..=300))]
    pub lease_seconds: u32,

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
    #[arg(long, value_name = "SECONDS", env = "SORCHA_RESYNC_SECONDS", default_value_t = 600,
          value_parser = |text: &str| seconds(text, 10..=86_400))]
    pub resync: u32,

    /// How much is logged: `error`, `warn`, `info`, `debug`, `trace`, or a filter such as
    /// `info,sorcha_operator::apply=debug`.
    #[arg(long, value_name = "LEVEL", env = "SORCHA_LOG", default_value = "info")]
    pub log_level: String,

    /// Form of a log line, on standard error.
    #[arg(
        long,
        value_name = "FORMAT",
        env = "SORCHA_LOG_FORMAT",
        default_value = "text",
        ignore_case = true
    )]
    pub log_format: LogFormat,
}

/// A listen address, or `off`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::cli) struct AddressOrOff(Option<SocketAddr>);

impl std::str::FromStr for AddressOrOff {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        if parse_boolean(text) == Ok(false) {
            return Ok(Self(None));
        }
        listen_address(text).map(|address| Self(Some(address))).map_err(|why| format!("{why}; or write off"))
    }
}

const NOTES: &str = "\
Signals: SIGINT (Ctrl-C) and SIGTERM end what is under way, release the Lease and end with exit code 0 within 20 s; a
second one ends at once with 130.
While the API server cannot be reached, the definition is missing or a permission is, the process stays, says so in
its log and at /readyz, and tries again.";

/// Runs the verb.
pub(super) fn run(args: &RunArgs) -> Result<(), Failure> {
    sorcha_cli::limits::raise_open_files();
    log::init(&args.log_level, args.log_format)?;
    for namespace in namespaces(args) {
        if !is_label(namespace) {
            return Err(Failure::Usage(format!(
                "--namespace {namespace:?} is no namespace: use lower-case letters, digits and hyphens."
            )));
        }
    }
    if let Some(wrong) = architectures(args).iter().find(|name| !is_label(name)) {
        return Err(Failure::Usage(format!(
            "--peer-architectures {wrong:?} is no architecture: write names such as amd64,arm64, or any."
        )));
    }
    if let Some(address) = args.dashboard_address.0.filter(|address| !address.ip().is_loopback()) {
        return Err(Failure::Usage(format!(
            "--dashboard-address {address} can be reached from elsewhere, and the dashboard asks for no password: use \
             127.0.0.1:{}, and forward the port (`kubectl port-forward`).",
            address.port()
        )));
    }
    let outcome = block_on(sorcha_operator_controller::run(options(args)))?;
    outcome.map_err(|error| match error {
        RunError::Client(_) => Failure::Usage(error_chain(&error)),
        RunError::Listen { .. } | RunError::Serve(_) => Failure::Failed(error_chain(&error)),
        RunError::Interrupted => Failure::Interrupted(error_chain(&error)),
    })
}

fn listen_address(text: &str) -> Result<SocketAddr, String> {
    parse_listen_address(text).map_err(|error| error.advice().to_owned())
}

/// Whole seconds, as a number or a duration: `15`, `15s`, `10m`.
pub(super) fn seconds(text: &str, range: RangeInclusive<u32>) -> Result<u32, String> {
    let duration = parse_duration(text).map_err(|error| error.advice().to_owned())?;
    let seconds = u32::try_from(duration.as_secs()).ok().filter(|seconds| range.contains(seconds));
    let whole = seconds.filter(|_| duration.subsec_nanos() == 0);
    whole.ok_or_else(|| format!("write whole seconds from {} to {}", range.start(), range.end()))
}

fn namespaces(args: &RunArgs) -> impl Iterator<Item = &str> {
    args.namespaces.iter().flat_map(|namespaces| split_list(namespaces))
}

fn options(args: &RunArgs) -> sorcha_operator_controller::Options {
    sorcha_operator_controller::Options {
        namespaces: namespaces(args).map(str::to_owned).collect(),
        peer_image: args.peer_image.clone(),
        peer_architectures: architectures(args),
        metrics_address: args.metrics_address,
        enrolment_address: args.enrolment_address.0,
        dashboard_address: args.dashboard_address.0,
        enrolment_server: args.enrolment_address.0.and(args.enrolment_server.clone()).unwrap_or_default(),
        leader_elect: args.leader_elect,
        lease_namespace: args.lease_namespace.clone(),
        lease_name: args.lease_name.clone(),
        lease_duration: Duration::from_secs(args.lease_seconds.into()),
        identity: args.identity.clone().unwrap_or_default(),
        kubeconfig: args.kubeconfig.clone(),
        context: args.context.clone(),
        concurrency: args.concurrency.into(),
        requests_per_second: args.requests_per_second,
        resync: Duration::from_secs(args.resync.into()),
    }
}

/// Architectures that peers are restricted to; empty if they may run on every node.
fn architectures(args: &RunArgs) -> Vec<String> {
    let named = args.peer_architectures.iter().flat_map(|names| split_list(names));
    let named: Vec<String> = named.map(str::to_ascii_lowercase).collect();
    if named.iter().any(|name| name == "any") { Vec::new() } else { named }
}

fn is_label(text: &str) -> bool {
    let inner = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit() || byte == b'-';
    !text.is_empty()
        && text.len() <= 63
        && text.bytes().all(inner)
        && !text.starts_with('-')
        && !text.ends_with('-')
}

#[cfg(test)]
mod tests {
    use clap::{Args as _, FromArgMatches as _};

    use super::*;

    fn parsed(args: &[&str]) -> Result<RunArgs, clap::Error> {
        let command = RunArgs::augment_args(clap::Command::new("run"));
        let matches = command.try_get_matches_from([&["run"], args].concat())?;
        RunArgs::from_arg_matches(&matches)
    }

    #[test]
    fn values_are_read_as_those_of_peers_and_manifests() {
        for args in [
            &[
                "--namespace=a,b",
                "--lease-seconds=15",
                "--resync=600",
                "--leader-elect=off",
                "--dashboard-address=off",
            ][..],
            &[
                "--namespace=a b",
                "--lease-seconds=15s",
                "--resync=10m",
                "--leader-elect=false",
                "--dashboard-address=Off",
            ],
            &[
                "-n",
                "a;b",
                "--lease-seconds=0:00:15",
                "--resync=10 min",
                "--leader-elect=No",
                "--dashboard-address=0",
            ],
        ] {
            let args = parsed(args).expect("it can be read");
            assert_eq!(namespaces(&args).collect::<Vec<_>>(), ["a", "b"]);
            assert_eq!((args.lease_seconds, args.resync, args.leader_elect), (15, 600, false));
            assert_eq!(args.dashboard_address, AddressOrOff(None));
        }
        let args =
            parsed(&["--metrics-address=:7461", "--peer-architectures=AMD64 arm64"]).expect("it can be read");
        assert_eq!(args.metrics_address, "[::]:7461".parse().expect("an address"));
        assert_eq!(architectures(&args), ["amd64", "arm64"]);
        for (arg, says) in [
            ("--lease-seconds=4s", "write whole seconds from 5 to 300"),
            ("--lease-seconds=soon", "such as 30s"),
            ("--leader-elect=perhaps", "write on or off"),
            ("--metrics-address=7461", "the port is missing"),
        ] {
            let error = parsed(&[arg]).expect_err(arg).to_string();
            assert!(error.contains(says), "{error}");
        }
    }
}
