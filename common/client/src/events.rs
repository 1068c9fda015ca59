//! The command `events`: prints what happens at a peer (links going up or down, bans, faults), one event per
//! line. With `--admin` it prints the log of administrative actions.

use std::collections::BTreeMap;
use std::time::Duration;

use clap::Args;
use sorcha_cli::{Cell, Console, Failure, Format, Tone, escape, text};
use sorcha_proto::v1::{AdminEvent, Event, ListAdminEventsRequest, WatchEventsRequest};
use sorcha_text::peer_name;
use tokio::time::Instant;

use crate::client::{Client, PeerConnector};
use crate::{links, print_list, wait_until};

/// Unknown peer ids are looked up at most this often.
const LOOKUP_INTERVAL: Duration = Duration::from_secs(5);
/// The answer with a whole log of administrative actions, which has at most 4 MiB on disk and 1 MiB in
/// memory.
const ADMIN_LOG_BYTES_MAX: usize = 8 * 1024 * 1024;

/// `events`.
#[derive(Debug, Clone, Args)]
pub struct EventsArgs {
    /// Number of past events to print first. Past events about individual transactions are not available
    #[arg(long, value_name = "N", default_value_t = 10, default_value_if("admin", "true", "100"))]
    pub recent: u32,
    /// Print only events whose kind starts with this prefix, such as `link`, `peer.joined`, `transaction`,
    /// `ban`, `sync` or `evidence` (protocol violations) [default: all kinds except `sync`]
    #[arg(long = "kind", value_name = "KIND")]
    pub kinds: Vec<String>,
    /// Exit after this many events
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..))]
    pub count: Option<u64>,
    /// Print the past events and exit, without waiting for new ones
    #[arg(long, conflicts_with = "count")]
    pub no_follow: bool,
    /// Print who has admitted, removed, banned, erased or restored what, and exit. This log survives
    /// restarts. `--recent` then defaults to 100
    #[arg(long, conflicts_with = "count")]
    pub admin: bool,
}

/// `events`.
pub async fn events(
    connector: &impl PeerConnector,
    args: &EventsArgs,
    console: &mut Console<'_>,
) -> Result<(), Failure> {
    let client = connector.connect().await?;
    if args.admin {
        return print_admin_log(&client, args, connector.output(), console).await;
    }
    let end = connector.timeout().map(|timeout| Instant::now() + timeout);
    let request = WatchEventsRequest { recent: args.recent, past_only: args.no_follow };
    let mut events = client.answer(client.node().watch_events(request)).await?;
    let own = client.own_uri().await?;
    let mut printed = 0;
    let mut names = PeerNames::default();
    while args.count.is_none_or(|count| printed < count) {
        let message = wait_until(end, events.message()).await;
        let mut event = match message.ok_or_else(|| late(printed, args.count))? {
            Ok(Some(event)) => event,
            Ok(None) if args.no_follow => return Ok(()),
            Ok(None) => return Err(Failure::Failed("the peer ended the stream".to_owned())),
            Err(status) => return Err(client.failure(&status)),
        };
        // Events of `sync` come every few seconds and are rarely of interest.
        let is_wanted = match args.kinds.as_slice() {
            [] => !event.kind.starts_with("sync"),
            kinds => kinds.iter().any(|kind| event.kind.starts_with(kind.as_str())),
        };
        if !is_wanted {
            continue;
        }
        if connector.output() == Format::Table {
            names.resolve(&client, &mut event).await;
        }
        print(&event, &own, connector.output(), console)?;
        console.out.flush()?;
        printed += 1;
    }
    Ok(())
}

async fn print_admin_log(
    client: &Client,
    args: &EventsArgs,
    format: Format,
    console: &mut Console<'_>,
) -> Result<(), Failure> {
    let request = ListAdminEventsRequest { recent: Some(args.recent), kinds: args.kinds.clone() };
    let mut node = client.node().max_decoding_message_size(ADMIN_LOG_BYTES_MAX);
    let log = client.answer(node.list_admin_events(request)).await?;
    let own = client.own_uri().await?;
    let row = |event: &AdminEvent| {
        vec![
            Cell::toned(text::second(event.at_unix_ms), Tone::Dim),
            Cell::new(&event.kind),
            Cell::new(peer_name(&event.actor, &own)),
            Cell::toned(&event.stated_user, Tone::Dim),
            Cell::new(&event.message),
        ]
    };
    let head = ["TIME", "KIND", "ACTOR", "UNVERIFIED NAME", "ACTION"];
    print_list(console, format, &log, &log.events, "no administrative action matches", &head, row)?;
    if format == Format::Table && log.earlier > 0 {
        let all = args.recent.saturating_add(log.earlier);
        writeln!(console.err, "{}: there are earlier entries: `--recent {all}` prints all", console.program)?;
    }
    if !log.warning.is_empty() {
        console.warn(&log.warning);
    }
    Ok(())
}

/// URIs of peers, for events that contain only their ids.
#[derive(Debug, Default)]
struct PeerNames {
    by_id: BTreeMap<String, String>,
    asked: Option<Instant>,
}

impl PeerNames {
    async fn resolve(&mut self, client: &Client, event: &mut Event) {
        if event.peer.is_empty() || event.peer.contains('/') {
            return;
        }
        let is_old = self.asked.is_none_or(|asked| asked.elapsed() > LOOKUP_INTERVAL);
        if is_old && !self.by_id.contains_key(&event.peer) {
            self.asked = Some(Instant::now());
            // Without an answer the event is shown with the id.
            let known = links::known(client).await.unwrap_or_default();
            self.by_id.extend(known.into_iter().map(|peer| (hex::encode(peer.peer_id), peer.uri)));
        }
        if let Some(name) = self.by_id.get(&event.peer) {
            event.peer.clone_from(name);
        }
    }
}

fn print(event: &Event, own_uri: &str, format: Format, console: &mut Console<'_>) -> Result<(), Failure> {
    if format != Format::Table {
        return console.stream_value(format, event);
    }
    let tone = match event.kind.as_str() {
        "link.up" | "store.recovered" | "clock.recovered" | "peer.joined" => Tone::Good,
        "dial.failed" | "store.fault" | "clock.fault" | "evidence" | "identity.duplicate" | "ban.began" => {
            Tone::Bad
        }
        "link.down" | "peer.left" | "events.missed" | "origin.equivocation" | "quarantine.dropped" => {
            Tone::Warning
        }
        _ => Tone::Dim,
    };
    let time = console.tone(Tone::Dim, &text::time(event.at_unix_ms));
    let kind = console.tone(tone, &format!("{:<20}", escape::text(&event.kind)));
    let peer = peer_name(&event.peer, own_uri);
    let peer = if peer.is_empty() { String::new() } else { format!("{}: ", escape::text(peer)) };
    console.record(&format!("{time}  {kind}"), &format!("{peer}{}", escape::text(&event.message)))
}

fn late(printed: u64, count: Option<u64>) -> Failure {
    let wanted = count.map_or_default(|count| format!(" of {count}"));
    Failure::TimedOut(format!("{printed}{wanted} events came before --timeout"))
}
