//! `sorcha-operator join-token`: creates a token with which a peer outside the cluster can join a network
//! once.

use std::io::Write as _;
use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use jiff::Timestamp;
use serde_json::json;
use sorcha_cli::confirm::ConfirmArgs;
use sorcha_cli::{Console, Failure, terminal};
use sorcha_operator_services::enrolment::{describe_token, enrol_hint, expiry, parse_validity};
use sorcha_pki::enrolment::JoinToken;

/// Create a single-use token that lets a peer outside the cluster join a network.
#[derive(Debug, Args)]
#[command(after_long_help = NOTES)]
pub(super) struct JoinTokenArgs {
    /// Name of the network in the cluster (`metadata.name` in its manifest).
    #[arg(required_unless_present = "file", conflicts_with = "file")]
    network: Option<String>,

    /// Manifest of a network that runs under `sorcha-operator local` on this machine, or `-` for standard
    /// input. Use this option instead of NETWORK.
    #[arg(short, long, value_name = "FILE")]
    file: Option<PathBuf>,

    /// The state directory of `sorcha-operator local`, if it is not the default one.
    #[arg(long, value_name = "DIR", requires = "file")]
    state_dir: Option<PathBuf>,

    /// Name of the new peer, such as laptop-1. It must be unique in the network.
    #[arg(long, value_name = "NAME")]
    peer: String,

    /// Namespace of the network. If the manifest in `--file` also sets a namespace, the two must match
    /// [default: the namespace of the kubeconfig context].
    #[arg(short, long, value_name = "NS")]
    namespace: Option<String>,

    /// Time until the token expires, such as 15m. The maximum is 7 days.
    #[arg(long, value_name = "TIME", value_parser = parse_validity, default_value = "1h")]
    valid_for: Duration,

    /// Output format.
    #[arg(short, long, value_name = "FORM", default_value = "table")]
    output: Form,

    #[command(flatten)]
    confirm: ConfirmArgs,

    #[cfg(feature = "cluster")]
    #[command(flatten)]
    cluster: super::cluster::ClusterArgs,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
enum Form {
    /// Only the token, with instructions on standard error.
    Table,
    /// One JSON object.
    Json,
}

const NOTES: &str = "\
In the network's namespace, you need permission to get the network and its ConfigMap, and to create Secrets.
To use the token, run this on the new peer's machine:
  sorcha-peer enrol --server HOST:7460 --token-file FILE
To withdraw all unused tokens of a network: kubectl delete secrets -n NS -l sorcha.org/join=NETWORK";

pub(super) fn run(args: &JoinTokenArgs) -> Result<(), Failure> {
    let now = Timestamp::now();
    let until = expiry(args.valid_for, now);
    if let Some(file) = &args.file {
        let namespace = args.namespace.as_deref();
        let state = args.state_dir.as_deref();
        let draft = sorcha_operator_local::join_token(file, namespace, state, &args.peer)?;
        if is_dry_run(args, &draft.token, until)? {
            return Ok(());
        }
        draft.store(args.valid_for, now)?;
        return print(&draft.token, until, Some(&draft.server), args.output).map_err(Failure::failed);
    }
    create_in_cluster(args, args.network.as_deref().unwrap_or_default(), now)
}

fn is_dry_run(args: &JoinTokenArgs, token: &JoinToken, until: Timestamp) -> Result<bool, Failure> {
    let mut out = terminal::stdout();
    let mut err = terminal::stderr();
    let console = &mut Console::standard("sorcha-operator", &mut out, &mut err);
    Ok(args.confirm.confirm(console, &describe_token(token, until))?.is_dry_run())
}

#[cfg(feature = "cluster")]
fn create_in_cluster(args: &JoinTokenArgs, network: &str, now: Timestamp) -> Result<(), Failure> {
    use sorcha_operator_kube::join_token;
    use sorcha_pki::enrolment::NetworkRef;

    sorcha_cli::runtime::block_on(async {
        let (client, default_namespace) = args.cluster.connect().await?;
        let namespace = args.namespace.clone().unwrap_or(default_namespace);
        let network = NetworkRef::new(&namespace, network).map_err(Failure::usage)?;
        let (network, token) = join_token::draft(&client, &network, &args.peer).await?;
        let until = expiry(args.valid_for, now);
        if is_dry_run(args, &token, until)? {
            return Ok(());
        }
        join_token::store(&client, &network, &token, args.valid_for, now).await?;
        print(&token, until, None, args.output).map_err(Failure::failed)
    })
}

#[cfg(not(feature = "cluster"))]
fn create_in_cluster(_: &JoinTokenArgs, network: &str, _: Timestamp) -> Result<(), Failure> {
    Err(Failure::Usage(format!(
        "this build has no Kubernetes client, so it cannot reach the network {network} in a cluster: name the manifest of a local \
         network with --file, or use `kubectl sorcha join-token`"
    )))
}

fn print(token: &JoinToken, until: Timestamp, server: Option<&str>, form: Form) -> std::io::Result<()> {
    let text = token.to_text();
    let mut out = std::io::stdout().lock();
    match form {
        Form::Table => {
            writeln!(out, "{text}")?;
            writeln!(terminal::stderr(), "{}", enrol_hint(token, until, server))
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
