//! `ban` and `unban`: in `spec.bans` of the SorchaPeerNetwork object, or temporarily at the running peers.
//!
//! `spec.bans` is a set in which each field manager owns its entries. This program uses a field manager of
//! its own, so that it and `kubectl apply` do not undo each other's changes.

use std::collections::BTreeSet;
use std::time::Duration;

use clap::Args;
use kube::ResourceExt as _;
use kube::api::{Patch, PatchParams};
use serde_json::{Value, json};
use sorcha_cli::confirm::{ConfirmArgs, Effect};
use sorcha_cli::text::long_duration;
use sorcha_cli::{Console, Failure, escape, text};
use sorcha_client::PeerConnector as _;
use sorcha_client::bans::{describe_ban, describe_unban, doubt_ban, is_connected_peer, is_network};
use sorcha_operator_kube::StoredManifest;
use sorcha_operator_plan::denied::describe_mistaken_name;
use sorcha_proto::v1::{BanRequest, UnbanRequest};

use super::cluster::{Cluster, Network};
use super::{MANAGER, PROGRAM};

#[derive(Debug, Clone, Args)]
pub(super) struct BanArgs {
    /// Peer, IP address or CIDR range to ban. For a peer, give its pod name, the end of that name (such as
    /// peers-3 or 3), or its SPIFFE URI
    who: String,
    /// Ban only for this long, such as 1h. A temporary ban is sent to the peers that are running now, and is
    /// not added to the manifest
    #[arg(long = "for", value_name = "TIME", value_parser = long_duration)]
    duration: Option<Duration>,
    /// Reason for the ban, which is sent to the banned peer. Requires --for
    #[arg(long, value_name = "TEXT", default_value = "", requires = "duration")]
    reason: String,
    /// Print the lines to add to the manifest, without changing anything. Use this if you keep the manifest
    /// in Git
    #[arg(long, conflicts_with = "duration")]
    print: bool,
    #[command(flatten)]
    confirm: ConfirmArgs,
}

#[derive(Debug, Clone, Args)]
pub(super) struct UnbanArgs {
    /// Peer, IP address or CIDR range, in the same format as for `ban`
    who: String,
    #[command(flatten)]
    confirm: ConfirmArgs,
}

/// Converts the argument to its form in `spec.bans`: an abbreviated peer name is completed; addresses, ranges
/// and URIs stay as they are.
async fn resolve_target(cluster: &Cluster, network: &str, who: &str) -> Result<String, Failure> {
    if is_network(who) || who.contains("://") {
        return Ok(who.to_owned());
    }
    cluster.full_peer_name(network, who).await
}

pub(super) async fn ban(cluster: &Cluster, args: &BanArgs, console: &mut Console<'_>) -> Result<(), Failure> {
    let network = cluster.network().await?;
    let who = resolve_target(cluster, &network.name_any(), &args.who).await?;
    // The operator would hold the network because of this entry.
    if args.duration.is_none()
        && let Ok(manifest) = StoredManifest::read(network.clone()).validate()
        && let Some(mistake) = describe_mistaken_name(&manifest, &who)
    {
        return Err(Failure::Refused(mistake));
    }
    if args.print {
        return console.print(&format!("spec:\n  bans:\n  - {}\n", json!(who)));
    }
    let enforcers = format!("all peers of {}", network.name_any());
    let effect = if args.duration.is_some() || is_network(&who) {
        describe_ban(&who, &enforcers, args.duration)
    } else {
        Effect::new(format!(
            "disconnect {who} from {enforcers} until you lift the ban, and end its roles in the private registers that they own"
        ))
    };
    // A ban in the manifest also works while no peer runs.
    let peers = cluster.all_peers().await.unwrap_or_default();
    let doubt = doubt_ban(peers.iter().map(|(_, connection)| connection), &who).await;
    if args.confirm.confirm(console, &effect.with_doubts(doubt))?.is_dry_run() {
        return Ok(());
    }
    if let Some(duration) = args.duration {
        return ban_temporarily(cluster, args, &who, duration, console).await;
    }
    let mut own = own_bans(&network);
    own.insert(who.clone());
    let bans = apply(cluster, &network, &own).await?;
    let shown = escape::text(&who);
    let count = bans.len();
    Ok(writeln!(
        console.out,
        "{shown} is banned from {}, which now has {count} {}; `{PROGRAM} unban {shown}` lifts the ban",
        escape::text(&network.name_any()),
        if count == 1 { "ban" } else { "bans" }
    )?)
}

pub(super) async fn unban(
    cluster: &Cluster,
    args: &UnbanArgs,
    console: &mut Console<'_>,
) -> Result<(), Failure> {
    let network = cluster.network().await?;
    let name = network.name_any();
    let who = resolve_target(cluster, &name, &args.who).await?;
    if args.confirm.confirm(console, &describe_unban(&who, &format!("all peers of {name}")))?.is_dry_run() {
        return Ok(());
    }
    let mut own = own_bans(&network);
    let was_ours = own.remove(&who);
    let left = if was_ours { apply(cluster, &network, &own).await? } else { bans_of(&network) };
    let shown = escape::text(&who);
    if left.contains(&who) {
        let owners = managers_of(&network, &who).join(", ");
        return Err(Failure::Refused(format!(
            "{shown} is banned by the manifest that {owners} applies: take it out of spec.bans there"
        )));
    }
    // Bans that running peers hold themselves: temporary ones, and those after misbehaviour.
    let mut at_peers = 0;
    let mut unreachable = Vec::new();
    for (peer, connection) in cluster.all_peers().await? {
        let asked = async {
            let client = connection.connect().await?;
            client.answer(client.node().unban(UnbanRequest { who: who.clone() })).await
        };
        match asked.await {
            Ok(_) => at_peers += 1,
            // The target is not banned at this peer, or the peer has not received the changed manifest yet.
            Err(Failure::Refused(_)) => {}
            Err(_) => unreachable.push(peer),
        }
    }
    if !unreachable.is_empty() {
        let unreachable = escape::text(&unreachable.join(", "));
        writeln!(console.err, "{PROGRAM}: these peers could not be reached: {unreachable}")?;
    }
    match (was_ours, at_peers) {
        (false, 0) if !unreachable.is_empty() => Err(Failure::Failed(format!(
            "spec.bans does not name {shown}, and some peers could not be checked for a temporary ban: try again"
        ))),
        (false, 0) => Err(Failure::Refused(format!(
            "{shown} is not banned in {}: `{PROGRAM} bans` lists the current bans",
            escape::text(&name)
        ))),
        _ => Ok(writeln!(console.out, "{shown} is no longer banned")?),
    }
}

/// Sends a temporary ban to every running peer.
async fn ban_temporarily(
    cluster: &Cluster,
    args: &BanArgs,
    who: &str,
    duration: Duration,
    console: &mut Console<'_>,
) -> Result<(), Failure> {
    let mut accepted = 0;
    let mut failed = Vec::new();
    for (peer, connection) in cluster.all_peers().await? {
        if peer == who || is_connected_peer(&connection, who).await {
            continue;
        }
        let request = BanRequest {
            who: who.to_owned(),
            reason: args.reason.clone(),
            duration_ms: u64::try_from(duration.as_millis()).unwrap_or(u64::MAX),
        };
        let asked = async {
            let client = connection.connect().await?;
            client.answer(client.node().ban(request)).await
        };
        match asked.await {
            Ok(_) => accepted += 1,
            Err(failure) => failed.push(format!("{peer}: {failure}")),
        }
    }
    let until = text::second(text::now_unix_ms().saturating_add(duration.as_millis() as u64));
    let shown = escape::text(who);
    if accepted > 0 {
        writeln!(
            console.out,
            "{accepted} peers ban {shown} until {until}; a peer that starts later does not"
        )?;
    }
    if failed.is_empty() {
        return Ok(());
    }
    Err(Failure::Failed(format!("some peers did not apply the ban of {shown}: {}", failed.join("; "))))
}

/// Replaces the entries that this program owns.
async fn apply(cluster: &Cluster, network: &Network, own: &BTreeSet<String>) -> Result<Vec<String>, Failure> {
    let name = network.name_any();
    let spec = if own.is_empty() { json!({}) } else { json!({ "bans": own }) };
    let wanted = json!({
        "apiVersion": sorcha_crds::API_VERSION,
        "kind": sorcha_crds::KIND,
        "metadata": { "name": name, "namespace": cluster.namespace },
        "spec": spec,
    });
    let networks = cluster.networks();
    let params = PatchParams::apply(MANAGER);
    let wanted = Patch::Apply(&wanted);
    let now = cluster.call("changing spec.bans", networks.patch(&name, &params, &wanted)).await?;
    Ok(bans_of(&now))
}

fn bans_of(network: &Network) -> Vec<String> {
    let bans = network.data["spec"]["bans"].as_array().into_iter().flatten();
    bans.filter_map(Value::as_str).map(str::to_owned).collect()
}

/// The entries of `spec.bans` that each field manager owns.
fn bans_by_manager(network: &Network) -> impl Iterator<Item = (String, BTreeSet<String>)> {
    network.managed_fields().iter().map(|entry| {
        let fields = entry.fields_v1.as_ref().map_or(&Value::Null, |fields| &fields.0);
        let bans = fields["f:spec"]["f:bans"].as_object().into_iter().flatten();
        let named = bans.filter_map(|(key, _)| serde_json::from_str(key.strip_prefix("v:")?).ok());
        (entry.manager.clone().unwrap_or_default(), named.collect())
    })
}

fn own_bans(network: &Network) -> BTreeSet<String> {
    bans_by_manager(network).filter(|(manager, _)| manager == MANAGER).flat_map(|(_, bans)| bans).collect()
}

fn managers_of(network: &Network, who: &str) -> Vec<String> {
    let mut owners: Vec<String> =
        bans_by_manager(network).filter(|(_, bans)| bans.contains(who)).map(|(manager, _)| manager).collect();
    if owners.is_empty() {
        owners.push("another program".to_owned());
    }
    owners
}
