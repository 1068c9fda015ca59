//! The subcommands of `sorcha-operator` that are built with the feature `cluster`, and the flags with which they find a Kubernetes cluster.

mod join_token;
mod log;
mod metrics;
mod run;
mod smoke;

use std::path::PathBuf;

use clap::{Args, Subcommand};
use sorcha_operator_kube::client;
use sorcha_operator_services::error_chain;

use super::{Failure, print};

#[derive(Debug, Subcommand)]
pub(super) enum Verb {
    /// Run the networks of a Kubernetes cluster: the operator's main program.
    Run(Box<run::RunArgs>),
    /// Test the operator of a cluster: create a network, send a transaction through it, and delete it.
    Smoke(smoke::SmokeArgs),
    /// Create a token with which a peer outside the cluster gets its certificate, once.
    JoinToken(join_token::JoinTokenArgs),
    /// List the operator's Prometheus metrics: names, types and meanings.
    Metrics(metrics::MetricsArgs),
}

// No doc comment: clap would show it in the help of the commands that have these flags.
#[derive(Debug, Args)]
struct ClusterArgs {
    /// The kubeconfig to use [default: $KUBECONFIG, then ~/.kube/config, then the pod's own ServiceAccount].
    #[arg(long, value_name = "FILE")]
    kubeconfig: Option<PathBuf>,

    /// The context of the kubeconfig [default: its current one].
    #[arg(long, value_name = "NAME")]
    context: Option<String>,
}

impl ClusterArgs {
    /// Creates a client of the API server, and returns it with the namespace of the kubeconfig's context.
    async fn connect(&self) -> Result<(kube::Client, String), Failure> {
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
        Verb::JoinToken(args) => join_token::run(&args),
        Verb::Metrics(args) => metrics::run(&args),
    }
}
