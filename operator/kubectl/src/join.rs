//! `join-token`: creates and prints a single-use token, with which a peer outside the cluster gets its
//! certificate from the operator and joins the network.

use std::time::Duration;

use clap::Args;
use jiff::Timestamp;
use kube::ResourceExt as _;
use serde_json::json;
use sorcha_cli::confirm::ConfirmArgs;
use sorcha_cli::{Console, Failure, Format, progress};
use sorcha_operator_kube::join_token;
use sorcha_operator_services::enrolment::{describe_token, enrol_hint, expiry, parse_validity};
use sorcha_pki::enrolment::NetworkRef;

use super::cluster::Cluster;

#[derive(Debug, Clone, Args)]
pub(super) struct JoinArgs {
    /// Name of the new peer, such as laptop-1. It must be unique in the network
    name: String,
    /// Time until the token expires, such as 15m. The maximum is 7 days
    #[arg(long, value_name = "TIME", value_parser = parse_validity, default_value = "1h")]
    valid_for: Duration,
    #[command(flatten)]
    confirm: ConfirmArgs,
}

pub(super) async fn token(
    cluster: &Cluster,
    args: &JoinArgs,
    console: &mut Console<'_>,
) -> Result<(), Failure> {
    let network = cluster.network().await?.name_any();
    let place = NetworkRef::new(&cluster.namespace, &network).map_err(Failure::usage)?;
    let now = Timestamp::now();
    let until = expiry(args.valid_for, now);
    let drafting = join_token::draft(&cluster.client, &place, &args.name);
    let (network, token) = progress::shown("waiting for the API server", drafting).await?;
    if args.confirm.confirm(console, &describe_token(&token, until))?.is_dry_run() {
        return Ok(());
    }
    let storing = join_token::store(&cluster.client, &network, &token, args.valid_for, now);
    progress::shown("waiting for the API server", storing).await?;
    let text = token.to_text();
    let uri = token.uri.as_str();
    if cluster.global.output != Format::Table {
        let value = json!({ "token": text, "uri": uri, "expires": format!("{until:.0}") });
        return console.value(cluster.global.output, &value);
    }
    writeln!(console.out, "{text}")?;
    Ok(writeln!(console.err, "{}", enrol_hint(&token, until, None))?)
}
