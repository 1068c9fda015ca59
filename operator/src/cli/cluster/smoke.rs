//! `sorcha-operator smoke`, an end-to-end test of an installed operator. This file has the arguments and
//! prints the progress; `steps` runs the test.

mod peer;
mod steps;

use std::io::Write as _;
use std::time::Duration;

use clap::Args;
use sorcha_cli::runtime::block_on;
use sorcha_cli::text::seconds;

use super::{ClusterArgs, Failure};

/// Test the operator in a cluster by creating a temporary network and sending a transaction through it.
#[derive(Debug, Args)]
#[command(after_long_help = NOTES)]
pub(in crate::cli) struct SmokeArgs {
    /// Namespace for the test network. The operator must be watching this namespace.
    #[arg(short, long, value_name = "NS", default_value = "default")]
    namespace: String,

    /// Name of the test network. If an earlier test left a network with this name, that network is deleted
    /// first.
    #[arg(long, value_name = "NAME", default_value = "smoke-test")]
    name: String,

    /// Number of peers in the test network.
    #[arg(long, value_name = "N", default_value_t = 3, value_parser = clap::value_parser!(u32).range(2..=9))]
    peers: u32,

    /// Container image of the peers [default: the operator's default peer image].
    #[arg(long, value_name = "IMAGE")]
    image: Option<String>,

    /// Size of each peer's volume.
    #[arg(long, value_name = "SIZE", default_value = "64Mi")]
    storage_size: String,

    /// StorageClass of the volumes [default: the cluster's default class].
    #[arg(long, value_name = "CLASS")]
    storage_class: Option<String>,

    /// Timeout for the whole test, in seconds. On timeout, the command deletes the network and exits with
    /// code 5.
    #[arg(long, value_name = "SECONDS", default_value = "240", value_parser = |text: &str| seconds(text, 10..=3600))]
    deadline: Duration,

    /// Keep the network for troubleshooting if the test fails.
    #[arg(long)]
    keep_failed: bool,

    #[command(flatten)]
    cluster: ClusterArgs,
}

const NOTES: &str = "\
In the test namespace, you need permission to create, get and delete SorchaPeerNetworks, to list pods, and to create and \
get pods/portforward. `helm test` runs this command in a pod that has exactly these permissions.";

pub(super) fn run(args: &SmokeArgs) -> Result<(), Failure> {
    block_on(async {
        let (client, _) = args.cluster.connect().await?;
        let began = tokio::time::Instant::now();
        steps::run(client, args, &|line| {
            let seconds = began.elapsed().as_secs_f64();
            // The test continues if its output is closed.
            let _ = writeln!(sorcha_cli::terminal::stdout(), "{seconds:>6.1} s  {line}");
        })
        .await
    })
}
