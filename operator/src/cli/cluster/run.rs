//! `sorcha-operator run`: checks its arguments, starts the log, and runs the controller.

use clap::Args;
use sorcha_cli::runtime::block_on;
use sorcha_operator_controller::Options;
use sorcha_text::address::is_dns_label;

use super::Failure;
use super::log::{self, LogFormat};

/// Run the operator, which manages the networks in a Kubernetes cluster.
#[derive(Debug, Args)]
#[command(after_long_help = NOTES)]
pub(in crate::cli) struct RunArgs {
    #[command(flatten)]
    options: Options,

    /// Log level: `error`, `warn`, `info`, `debug`, `trace`, or a filter such as
    /// `info,sorcha_operator::apply=debug`.
    #[arg(long, value_name = "LEVEL", env = "SORCHA_LOG", default_value = "info")]
    pub log_level: String,

    /// Format of the log on standard error.
    #[arg(
        long,
        value_name = "FORMAT",
        env = "SORCHA_LOG_FORMAT",
        default_value = "text",
        ignore_case = true
    )]
    pub log_format: LogFormat,
}

const NOTES: &str = "\
Signals: on SIGINT (Ctrl-C) or SIGTERM, the operator finishes its current work, releases the Lease and exits with code 0 \
within 20 s. A second signal makes it exit immediately with code 130.
If the API server is unreachable, or the CRD or a permission is missing, the operator keeps running and retries. It \
reports the problem in its log and at /readyz.";

pub(super) fn run(args: &RunArgs) -> Result<(), Failure> {
    sorcha_cli::limits::raise_open_files();
    log::init(&args.log_level, args.log_format)?;
    let options = &args.options;
    if let Some(namespace) = options.namespaces().iter().find(|name| !is_dns_label(name)) {
        return Err(Failure::Usage(format!(
            "--namespace {namespace:?} is not a namespace: use lower-case letters, digits and hyphens."
        )));
    }
    if let Some(wrong) = options.peer_architectures().iter().find(|name| !is_dns_label(name)) {
        return Err(Failure::Usage(format!(
            "--peer-architectures {wrong:?} is not an architecture: write names such as amd64,arm64, or any."
        )));
    }
    if let Some(address) = options.dashboard_address.0.filter(|address| !address.ip().is_loopback()) {
        return Err(Failure::Usage(format!(
            "--dashboard-address {address} can be reached from elsewhere, and the dashboard asks for no password: use \
             127.0.0.1:{}, and forward the port (`kubectl port-forward`).",
            address.port()
        )));
    }
    block_on(sorcha_operator_controller::run(options.clone()))
}

#[cfg(test)]
mod tests {
    use clap::FromArgMatches as _;
    use sorcha_operator_controller::AddressOrOff;

    use super::*;

    fn parsed(args: &[&str]) -> Result<Options, clap::Error> {
        let command = RunArgs::augment_args(clap::Command::new("run"));
        let matches = command.try_get_matches_from([&["run"], args].concat())?;
        RunArgs::from_arg_matches(&matches).map(|args| args.options)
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
            assert_eq!(args.namespaces(), ["a", "b"]);
            assert_eq!(
                (args.lease_duration.as_secs(), args.resync.as_secs(), args.leader_elect),
                (15, 600, false)
            );
            assert_eq!(args.dashboard_address, AddressOrOff(None));
        }
        let args =
            parsed(&["--metrics-address=:7461", "--peer-architectures=AMD64 arm64"]).expect("it can be read");
        assert_eq!(args.metrics_address, "[::]:7461".parse().expect("an address"));
        assert_eq!(args.peer_architectures(), ["amd64", "arm64"]);
        for (arg, expected) in [
            ("--lease-seconds=4s", "write whole seconds from 5 to 300"),
            ("--lease-seconds=soon", "such as 30s"),
            ("--leader-elect=perhaps", "write on or off"),
            ("--metrics-address=7461", "the port is missing"),
        ] {
            let error = parsed(&[arg]).expect_err(arg).to_string();
            assert!(error.contains(expected), "{error}");
        }
    }
}
