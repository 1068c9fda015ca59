//! `replace`: gives a peer a new, empty volume. `risks` works out what that may lose, and `volume` deletes
//! the old volume and waits for the copy.

mod risks;
mod volume;

use std::time::Duration;

use clap::Args;
use kube::ResourceExt as _;
use sorcha_cli::confirm::require_consent;
use sorcha_cli::text::duration;
use sorcha_cli::{Console, Failure, escape};
use sorcha_crds::SorchaPeerNetworkStatus;
use sorcha_operator_plan::names;

use self::risks::ReplacementRisks;
use self::volume::VolumeReplacement;
use crate::cluster::{Cluster, Peer, pick, status_of};

#[derive(Debug, Args)]
pub(crate) struct ReplaceArgs {
    /// The peer to replace. Give its pod name or the end of that name, such as peers-1
    #[arg(value_name = "PEER")]
    name: String,
    /// How long to wait for the copy. The peer goes on copying afterwards
    #[arg(long, value_name = "TIME", default_value = "1h", value_parser = duration)]
    wait: Duration,
    /// Show what only this peer may hold, and change nothing
    #[arg(long)]
    dry_run: bool,
    /// Do not ask for confirmation
    #[arg(short, long)]
    yes: bool,
}

pub(super) async fn replace(
    cluster: &Cluster,
    args: &ReplaceArgs,
    console: &mut Console<'_>,
) -> Result<(), Failure> {
    let network = cluster.network().await?;
    let status = status_of(&network);
    let network = network.name_any();
    let peers = list_wanted_peers(&network, &status);
    let Some(Peer { name: peer, .. }) = pick(&peers, &args.name)? else {
        let known = peers.iter().map(|peer| peer.name.as_str()).collect::<Vec<_>>().join(", ");
        return Err(Failure::Usage(format!("{network} has no peer '{}'; it has {known}", args.name)));
    };
    let replacement = VolumeReplacement::prepare(cluster, &network, peer).await?;
    let risks = ReplacementRisks::survey(cluster, peer, &peers, &status.registers).await?;
    writeln!(console.out, "This deletes the volume claim {} and the pod {peer}.", replacement.claim_name())?;
    for line in risks.describe() {
        writeln!(console.out, "{}", escape::text(&line))?;
    }
    risks.refuse_needless_loss()?;
    if args.dry_run {
        return Ok(writeln!(console.out, "Nothing was changed.")?);
    }
    let mut answers = risks.peer_answers();
    if !args.yes {
        require_consent(console)?;
        // The user may have taken minutes.
        let risks = ReplacementRisks::survey(cluster, peer, &peers, &status.registers).await?;
        risks.refuse_needless_loss()?;
        answers = risks.peer_answers();
    }
    replacement.run(answers, args.wait).await?;
    Ok(writeln!(console.out, "{peer} has a new volume, and is a complete copy.")?)
}

/// The peers that the manifest asks for, including those without a pod.
fn list_wanted_peers(network: &str, status: &SorchaPeerNetworkStatus) -> Vec<Peer> {
    let names = status.pools.iter().flat_map(|pool| {
        (0..pool.wanted.unsigned_abs()).map(move |ordinal| names::peer(network, &pool.name, ordinal))
    });
    names.map(|name| Peer { name, is_ready: false }).collect()
}
