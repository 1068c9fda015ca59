//! The subcommands of `sorcha-operator` that are built with the feature `cluster`, and the flags with which
//! they find a Kubernetes cluster.

mod log;
mod metrics;
mod run;
mod smoke;

use std::path::PathBuf;

use clap::{Args, Subcommand};
use sorcha_operator_kube::client;
use sorcha_operator_services::error_chain;

use super::{Failure, check_written, print};

#[derive(Debug, Subcommand)]
pub(super) enum Verb {
    /// Run the operator, which manages the networks in a Kubernetes cluster.
    Run(Box<run::RunArgs>),
    /// Test the operator in a cluster by creating a temporary network and sending a transaction through it.
    Smoke(smoke::SmokeArgs),
    /// List the operator's Prometheus metrics with their types and descriptions.
    Metrics(metrics::MetricsArgs),
}

// No doc comment: clap would show it in the help of the commands that have these flags.
#[derive(Debug, Args)]
pub(super) struct ClusterArgs {
    /// The kubeconfig to use [default: $KUBECONFIG, then ~/.kube/config, then the pod's own ServiceAccount].
    #[arg(long, value_name = "FILE")]
    kubeconfig: Option<PathBuf>,

    /// The kubeconfig context to use [default: the current context].
    #[arg(long, value_name = "NAME")]
    context: Option<String>,
}

impl ClusterArgs {
    /// Creates a client of the API server, and returns it with the namespace of the kubeconfig's context.
    pub(super) async fn connect(&self) -> Result<(kube::Client, String), Failure> {
        let config = client::config(self.kubeconfig.as_ref(), self.context.as_deref()).await;
        let config = config.map_err(Failure::usage)?;
        let namespace = config.default_namespace.clone();
        let client = kube::Client::try_from(config).map_err(|error| Failure::Failed(error_chain(&error)))?;
        Ok((client, namespace))
    }
}

pub(super) fn run(verb: Verb) -> Result<(), Failure> {
    match verb {
        Verb::Run(args) => run::run(&args),
        Verb::Smoke(args) => smoke::run(&args),
        Verb::Metrics(args) => metrics::run(&args),
    }
}
