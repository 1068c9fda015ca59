//! The commands `bans`, `ban` and `unban`. With `--all` they call every peer of a local network, one that
//! `sorcha-operator local` runs on this machine; calls to a single peer are in `sorcha_client::bans`.

use clap::Args;
use serde::Serialize;
use sorcha_cli::confirm::ConfirmArgs;
use sorcha_cli::text::is_end_of;
use sorcha_cli::{Cell, Console, Failure, Format, Tone};
use sorcha_client::bans::{self, BanArgs};
use sorcha_proto::v1::Bans;

use super::options::GlobalOptions;

/// The peers that `--all` calls, for a sentence.
const ALL_PEERS: &str = "all peers of the local network";

#[derive(Debug, Clone, Args)]
pub(super) struct LocalBanArgs {
    #[command(flatten)]
    ban: BanArgs,
    /// Apply the ban on every peer of a local-mode network
    #[arg(long)]
    pub(super) all: bool,
}

#[derive(Debug, Clone, Args)]
pub(super) struct LocalUnbanArgs {
    /// Peer, IP address or IP range to unban, in any form that `ban` accepts
    who: String,
    /// Lift the ban on every peer of a local-mode network
    #[arg(long)]
    pub(super) all: bool,
    #[command(flatten)]
    confirm: ConfirmArgs,
}

/// Whether one of several peers has changed its bans.
#[derive(Debug, Serialize)]
struct PeerResult {
    peer: String,
    done: bool,
    #[serde(skip_serializing_if = "String::is_empty")]
    error: String,
}

/// The bans of one of several peers.
#[derive(Debug, Serialize)]
struct PeerBans {
    peer: String,
    #[serde(flatten)]
    bans: Bans,
}

/// `bans --all`: the bans of every peer of the local network.
pub(super) async fn list_all(options: &GlobalOptions, console: &mut Console<'_>) -> Result<(), Failure> {
    let mut peers = Vec::new();
    for (peer, options) in options.for_each_peer()? {
        peers.push(PeerBans { peer, bans: bans::fetch_bans(&options).await? });
    }
    if options.output != Format::Table {
        return console.value(options.output, &peers);
    }
    if peers.iter().all(|peer| peer.bans.bans.is_empty()) {
        return Ok(writeln!(console.out, "none of the {} peers has a ban", peers.len())?);
    }
    let rows = peers.iter().flat_map(|PeerBans { peer, bans }| {
        bans.bans.iter().map(move |ban| [vec![Cell::new(peer)], bans::row(ban)].concat())
    });
    console.table(&["PEER", "WHO", "BY", "SINCE", "UNTIL", "REASON"], rows)
}

pub(super) async fn ban(
    options: &GlobalOptions,
    args: &LocalBanArgs,
    console: &mut Console<'_>,
) -> Result<(), Failure> {
    if args.all {
        let peers = options.for_each_peer()?;
        let doubt = bans::doubt_ban(peers.iter().map(|(_, options)| options), &args.ban.who).await;
        let effect = bans::describe_ban(&args.ban.who, ALL_PEERS, args.ban.length).with_doubts(doubt);
        if args.ban.confirm.confirm(console, &effect)?.is_dry_run() {
            return Ok(());
        }
        return change_all(options, &args.ban.who, "banned", console, async |options| {
            bans::ban_peer(&options, &args.ban).await.map(drop)
        })
        .await;
    }
    bans::ban(options, &args.ban, console).await?;
    let message = "only this peer enforces the ban; for all peers, use --all in a local network, spec.bans of the manifest in a cluster, or the file `denied` of each peer";
    Ok(writeln!(console.err, "{}: {message}", console.program)?)
}

pub(super) async fn unban(
    options: &GlobalOptions,
    args: &LocalUnbanArgs,
    console: &mut Console<'_>,
) -> Result<(), Failure> {
    if args.all {
        if args.confirm.confirm(console, &bans::describe_unban(&args.who, ALL_PEERS))?.is_dry_run() {
            return Ok(());
        }
        return change_all(options, &args.who, "unbanned", console, async |options| {
            bans::lift_ban(&options, &args.who).await.map(drop)
        })
        .await;
    }
    bans::unban(options, &args.who, args.confirm, console).await
}

/// Calls all peers except the banned one.
async fn change_all(
    options: &GlobalOptions,
    who: &str,
    done: &str,
    console: &mut Console<'_>,
    change: impl AsyncFn(GlobalOptions) -> Result<(), Failure>,
) -> Result<(), Failure> {
    let mut results = Vec::new();
    for (peer, options) in options.for_each_peer()? {
        if peer == who || is_end_of(who, &peer) || bans::is_connected_peer(&options, who).await {
            continue;
        }
        let result = change(options).await;
        let error = result.as_ref().err().map_or_default(ToString::to_string);
        results.push(PeerResult { peer, done: result.is_ok(), error });
    }
    if options.output == Format::Table {
        let row = |result: &PeerResult| {
            let (text, tone) = if result.done { (done, Tone::Good) } else { ("failed", Tone::Warning) };
            vec![Cell::new(&result.peer), Cell::toned(text, tone), Cell::new(&result.error)]
        };
        console.table(&["PEER", "RESULT", "ERROR"], results.iter().map(row))?;
    } else {
        console.value(options.output, &results)?;
    }
    match results.iter().filter(|result| !result.done).count() {
        0 => Ok(()),
        failed => {
            Err(Failure::Refused(format!("{failed} of {} peers failed: see their errors", results.len())))
        }
    }
}
