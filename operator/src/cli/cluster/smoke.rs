//! `sorcha-operator smoke`, an end-to-end test of an installed operator. This file has the arguments and prints the progress; `steps` runs
//! the test.

mod peer;
mod steps;

use std::io::Write as _;
use std::time::Duration;

use clap::Args;
use sorcha_cli::runtime::block_on;
use sorcha_cli::text::seconds;

use super::{ClusterArgs, Failure};

/// Test the operator of a cluster: create a network, send a transaction through it, and delete it.
#[derive(Debug, Args)]
#[command(after_long_help = NOTES)]
pub(in crate::cli) struct SmokeArgs {
    /// Namespace of the network; the operator must run the networks of this namespace.
    #[arg(short, long, value_name = "NS", default_value = "default")]
    namespace: String,

    /// Name of the network; one from an earlier test is deleted first.
    #[arg(long, value_name = "NAME", default_value = "smoke-test")]
    name: String,

    /// Peers of the network.
    #[arg(long, value_name = "N", default_value_t = 3, value_parser = clap::value_parser!(u32).range(2..=9))]
    peers: u32,

    /// Image of the peers [default: the operator's choice].
    #[arg(long, value_name = "IMAGE")]
    image: Option<String>,

    /// Volume of each peer, as a Quantity.
    #[arg(long, value_name = "SIZE", default_value = "64Mi")]
    storage_size: String,

    /// StorageClass of the volumes [default: the cluster's default class].
    #[arg(long, value_name = "CLASS")]
    storage_class: Option<String>,

    /// Timeout of the whole test, in seconds; then the network is deleted and the exit code is 5.
    #[arg(long, value_name = "SECONDS", default_value = "240", value_parser = |text: &str| seconds(text, 10..=3600))]
    deadline: Duration,

    /// Keep a network that failed, for troubleshooting.
    #[arg(long)]
    keep_failed: bool,

    #[command(flatten)]
    cluster: ClusterArgs,
}

const NOTES: &str = "\
Needs the rights to create, get and delete SorchaPeerNetworks, to list pods and to forward ports to them (create and
get pods/portforward), all in the one namespace. `helm test` runs this in a pod with just these.";

/// Runs the verb.
pub(super) fn run(args: &SmokeArgs) -> Result<(), Failure> {
    block_on(async {
        let (client, _) = args.cluster.connect().await?;
        let began = tokio::time::Instant::now();
        steps::run(client, args, &|line| {
            let seconds = began.elapsed().as_secs_f64();
            // The test continues if its output is closed.
            let _ = writeln!(std::io::stdout().lock(), "{seconds:>6.1} s  {line}");
        })
        .await
    })
}
