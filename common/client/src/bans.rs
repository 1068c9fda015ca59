//! The commands `bans`, `ban` and `unban`: list, add and lift the bans of one running peer. A ban makes that
//! peer refuse connections of another peer, an IP address or an IP network.

use std::collections::BTreeSet;
use std::time::Duration;

use clap::Args;
use sorcha_cli::confirm::{ConfirmArgs, Effect};
use sorcha_cli::text::{self, long_duration};
use sorcha_cli::{Cell, Console, Failure, Format, escape};
use sorcha_proto::v1::{BanEntry, BanRequest, Bans, ListBansRequest, PeerInfo, UnbanRequest};
use sorcha_text::peer_name;

use crate::client::{Client, PeerConnector};
use crate::name_hints::doubt_unknown_peers;
use crate::{links, print_list};

/// Known peers that an error message lists.
const LISTED_MAX: usize = 10;

/// `ban`.
#[derive(Debug, Clone, Args)]
pub struct BanArgs {
    /// Peer, IP address or IP range (10.0.0.0/8) to ban. Identify a peer by its name, the end of its name
    /// (peers-3 or 3), its id or its SPIFFE URI. To ban a peer that is not known yet, give its full SPIFFE
    /// URI
    pub who: String,
    /// Reason, shown in `bans` and sent to the banned peer
    #[arg(long, value_name = "TEXT", default_value = "", allow_hyphen_values = true)]
    pub reason: String,
    /// Duration of the ban, such as 1h [default: until you lift the ban]
    #[arg(long = "for", value_name = "TIME", value_parser = long_duration)]
    pub length: Option<Duration>,
    #[command(flatten)]
    pub confirm: ConfirmArgs,
}

/// `bans`.
pub async fn list(connector: &impl PeerConnector, console: &mut Console<'_>) -> Result<(), Failure> {
    show(connector, console, &fetch_bans(connector).await?)
}

/// Returns the bans of one peer.
pub async fn fetch_bans(connector: &impl PeerConnector) -> Result<Bans, Failure> {
    let client = connector.connect().await?;
    client.answer(client.node().list_bans(ListBansRequest {})).await
}

/// `ban`.
pub async fn ban(
    connector: &impl PeerConnector,
    args: &BanArgs,
    console: &mut Console<'_>,
) -> Result<(), Failure> {
    let client = connector.connect().await?;
    let request = resolve_ban(&client, args).await?;
    let doubt = doubt_ban([connector], &args.who).await;
    let effect = describe_ban(&request.who, "this peer", args.length).with_doubts(doubt);
    if args.confirm.confirm(console, &effect)?.is_dry_run() {
        return Ok(());
    }
    show(connector, console, &client.answer(client.node().ban(request)).await?)
}

/// The doubt about a SPIFFE URI or id that none of these peers knows, because a mistyped ban has no effect.
/// Peers that do not answer are ignored, so that they cannot hold a ban up.
pub async fn doubt_ban<'a, C: PeerConnector + 'a>(
    connectors: impl IntoIterator<Item = &'a C>,
    who: &str,
) -> Option<String> {
    let mut doubt = None;
    for connector in connectors.into_iter().filter(|_| is_identity(who)) {
        let Ok(client) = connector.connect().await else { continue };
        match doubt_unknown_peers(&client, &[who.to_owned()]).await {
            Ok(doubts) if doubts.is_empty() => return None,
            Ok(mut doubts) => doubt = doubts.pop(),
            Err(_) => {}
        }
    }
    doubt
}

/// The effect of a ban. `enforcers` names the peers that enforce it.
pub fn describe_ban(who: &str, enforcers: &str, length: Option<Duration>) -> Effect {
    let end = length.map_or_else(
        || "until you lift the ban".to_owned(),
        |length| format!("for {}", text::span(length.as_millis() as u64)),
    );
    Effect::new(format!("disconnect {who} from {enforcers} {end}"))
}

/// The effect of lifting a ban. `enforcers` names the peers that have enforced it.
pub fn describe_unban(who: &str, enforcers: &str) -> Effect {
    Effect::new(format!("let {who} connect to {enforcers} and receive transactions"))
}

/// Bans a peer or network at one peer, and returns all bans of that peer.
pub async fn ban_peer(connector: &impl PeerConnector, args: &BanArgs) -> Result<Bans, Failure> {
    let client = connector.connect().await?;
    let request = resolve_ban(&client, args).await?;
    client.answer(client.node().ban(request)).await
}

async fn resolve_ban(client: &Client, args: &BanArgs) -> Result<BanRequest, Failure> {
    let duration_ms = args.length.map_or(0, |length| length.as_millis() as u64);
    let who = resolve_target(&links::known(client).await?, &client.own_uri().await?, &args.who)?;
    Ok(BanRequest { who, reason: args.reason.clone(), duration_ms })
}

/// Turns what a person has typed into the target of a ban at the peer `own_uri`, which knows the peers in
/// `known`. Refuses a name that none of them has, because such a ban would have no effect.
pub fn resolve_target(known: &[PeerInfo], own_uri: &str, typed: &str) -> Result<String, Failure> {
    let (who, is_known) = links::find_peer(known, typed)?;
    if is_known || is_network(&who) || is_identity(&who) {
        return Ok(who);
    }
    let own_name = peer_name(own_uri, own_uri);
    if own_name == who || text::is_end_of(&who, own_name) {
        return Err(Failure::Refused("a peer cannot ban itself".to_owned()));
    }
    let names: Vec<&str> = known.iter().take(LISTED_MAX).map(|peer| peer_name(&peer.uri, own_uri)).collect();
    let more = known.len().checked_sub(LISTED_MAX).filter(|more| *more > 0);
    let more = more.map_or_default(|more| format!(" and {more} more"));
    let who = escape::text(&who);
    let names = escape::text(&names.join(", "));
    Err(Failure::Usage(format!(
        "no peer '{who}' is known here; known: {names}{more}. To ban a peer that has never connected, give its full SPIFFE URI"
    )))
}

/// `unban`.
pub async fn unban(
    connector: &impl PeerConnector,
    who: &str,
    confirm: ConfirmArgs,
    console: &mut Console<'_>,
) -> Result<(), Failure> {
    let client = connector.connect().await?;
    let who = resolve_unban(&client, who).await?;
    let name = peer_name(&who, &client.own_uri().await?).to_owned();
    if confirm.confirm(console, &describe_unban(&name, "this peer"))?.is_dry_run() {
        return Ok(());
    }
    let left = client.answer(client.node().unban(UnbanRequest { who })).await?;
    if connector.output() == Format::Table {
        writeln!(console.out, "{} is no longer banned", escape::text(&name))?;
        if left.bans.is_empty() {
            return Ok(());
        }
    }
    show(connector, console, &left)
}

/// Lifts a ban at one peer. Returns the remaining bans.
pub async fn lift_ban(connector: &impl PeerConnector, who: &str) -> Result<Bans, Failure> {
    let client = connector.connect().await?;
    let who = resolve_unban(&client, who).await?;
    client.answer(client.node().unban(UnbanRequest { who })).await
}

async fn resolve_unban(client: &Client, who: &str) -> Result<String, Failure> {
    let (mut who, is_known) = links::resolve_peer(client, who).await?;
    if !is_known {
        // A banned peer may be known by its ban only.
        let bans = client.answer(client.node().list_bans(ListBansRequest {})).await?.bans;
        let uris: BTreeSet<String> =
            bans.into_iter().map(|ban| ban.who).filter(|who| who.contains("://")).collect();
        let peer = |uri: String| PeerInfo {
            name: uri.rsplit('/').next().unwrap_or_default().to_owned(),
            uri,
            ..PeerInfo::default()
        };
        let banned = uris.into_iter().map(peer);
        (who, _) = links::find_peer(&banned.collect::<Vec<_>>(), &who)?;
    }
    Ok(who)
}

/// Whether `who` is the SPIFFE URI or id of the peer that `connector` connects to. `false` if that peer does
/// not answer; the next request then reports the error.
pub async fn is_connected_peer(connector: &impl PeerConnector, who: &str) -> bool {
    if !is_identity(who) {
        return false;
    }
    let Ok(client) = connector.connect().await else { return false };
    let status = client.status().await;
    status.is_ok_and(|status| status.uri == who || hex::encode(status.peer_id) == who.to_ascii_lowercase())
}

/// A SPIFFE URI, or an id: 64 hexadecimal digits.
fn is_identity(who: &str) -> bool {
    who.contains("://") || who.len() == 64
}

/// Whether this is an IP address or network. No peer has such a name.
pub fn is_network(who: &str) -> bool {
    who.split('/').next().is_some_and(|address| address.parse::<std::net::IpAddr>().is_ok())
}

fn show(connector: &impl PeerConnector, console: &mut Console<'_>, bans: &Bans) -> Result<(), Failure> {
    let head = ["WHO", "BY", "SINCE", "UNTIL", "REASON"];
    print_list(console, connector.output(), bans, &bans.bans, "there are no bans", &head, row)
}

/// A ban as a table row.
pub fn row(ban: &BanEntry) -> Vec<Cell> {
    let time = text::second;
    let until = if ban.until_unix_ms == 0 { "no end".to_owned() } else { time(ban.until_unix_ms) };
    vec![
        Cell::new(&ban.who),
        Cell::new(&ban.by),
        Cell::new(time(ban.since_unix_ms)),
        Cell::new(until),
        Cell::new(&ban.reason),
    ]
}
