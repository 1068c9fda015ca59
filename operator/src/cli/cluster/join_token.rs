//! `sorcha-operator join-token`: creates a token with which a peer outside the cluster can join a network once.

use std::io::Write as _;
use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use jiff::Timestamp;
use serde_json::json;
use sorcha_cli::runtime::block_on;
use sorcha_operator_kube::join_token;
use sorcha_operator_services::enrolment::{enrol_hint, expiry, parse_validity};
use sorcha_pki::enrolment::{JoinToken, NetworkRef};

use super::{ClusterArgs, Failure};

/// Create a token with which a peer outside the cluster gets its certificate, once.
#[derive(Debug, Args)]
#[command(after_long_help = NOTES)]
pub(in crate::cli) struct JoinTokenArgs {
    /// The network in a cluster: `metadata.name` of its manifest.
    #[arg(required_unless_present = "file", conflicts_with = "file")]
    network: Option<String>,

    /// The manifest of a network that `sorcha-operator local` runs on this machine; `-` reads standard input.
    #[arg(short, long, value_name = "FILE")]
    file: Option<PathBuf>,

    /// The state directory of `sorcha-operator local`, if it is not the default one.
    #[arg(long, value_name = "DIR", requires = "file")]
    state_dir: Option<PathBuf>,

    /// Name of the peer, unique in the network, such as laptop-1.
    #[arg(long, value_name = "NAME")]
    peer: String,

    /// Namespace of the network; with `--file` it must not contradict the manifest [default: that of the kubeconfig's context].
    #[arg(short, long, value_name = "NS")]
    namespace: Option<String>,

    /// How long an unused token is valid, such as 15m; at most 7 days.
    #[arg(long, value_name = "TIME", value_parser = parse_validity, default_value = "1h")]
    valid_for: Duration,

    /// Form of the output.
    #[arg(short, long, value_name = "FORM", default_value = "table")]
    output: Form,

    #[command(flatten)]
    cluster: ClusterArgs,
}

/// Form of the output.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
enum Form {
    /// The token alone, with a hint on standard error.
    Table,
    /// One object.
    Json,
}

const NOTES: &str = "\
Needs the rights to get the network and its ConfigMap, and to create Secrets, in the one namespace. At the peer:
  sorcha-peer enrol --server HOST:7460 --token-file FILE
To withdraw all unused tokens of a network: kubectl delete secrets -n NS -l sorcha.org/join=NETWORK";

/// Runs the verb.
pub(super) fn run(args: &JoinTokenArgs) -> Result<(), Failure> {
    let now = Timestamp::now();
    let until = expiry(args.valid_for, now);
    let print_token =
        |token, server: Option<&str>| print(&token, until, server, args.output).map_err(Failure::failed);
    if let Some(file) = &args.file {
        let (namespace, state) = (args.namespace.as_deref(), args.state_dir.as_deref());
        let (token, server) =
            sorcha_operator_local::join_token(file, namespace, state, &args.peer, args.valid_for, now)?;
        return print_token(token, Some(&server));
    }
    let token = block_on(async {
        let (client, default_namespace) = args.cluster.connect().await?;
        let namespace = args.namespace.clone().unwrap_or(default_namespace);
        let network = args.network.as_deref().unwrap_or_default();
        let network = NetworkRef::new(&namespace, network).map_err(Failure::usage)?;
        join_token::create(&client, &network, &args.peer, args.valid_for, now).await
    })?;
    print_token(token, None)
}

fn print(token: &JoinToken, until: Timestamp, server: Option<&str>, form: Form) -> std::io::Result<()> {
    let (text, mut out) = (token.to_text(), std::io::stdout().lock());
    match form {
        Form::Table => {
            writeln!(out, "{text}")?;
            writeln!(std::io::stderr().lock(), "{}", enrol_hint(token, until, server))
        }
        Form::Json => {
            let expires = format!("{until:.0}");
            writeln!(
                out,
                "{}",
                json!({ "token": text, "uri": token.uri.as_str(), "expires": expires, "server": server })
            )
        }
    }
}
