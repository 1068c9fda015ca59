//! The command `trace`: shows how a transaction reached a peer from its origin, which other peers have it on
//! disk, and which cursors have passed it. Asks one peer, or with `--all` every peer.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use clap::Args;
use serde::Serialize;
use sorcha_cli::text::{self, duration};
use sorcha_cli::{Cell, Console, Failure, Format, Tone, escape, progress};
use sorcha_proto::v1::{GetRegisterRequest, ListMembersRequest, Trace, TraceRequest, Transaction};
use sorcha_settings::HOLDERS_MAX;
use sorcha_text::peer_name;

use crate::client::{Client, PeerConnector};
use crate::ids::TypedId;
use crate::links;

/// The longest wait that a peer accepts.
const WAIT_MAX: Duration = Duration::from_secs(3600);
/// Own peers through which `--all` asks the partners' peers, each for `--wait`. Guess: together they have a
/// link to each of those.
const ASKING_PEERS_MAX: usize = 3;

/// `trace`.
#[derive(Debug, Clone, Args)]
pub struct TraceArgs {
    /// Id of the transaction, or at least its first 8 digits, as shown by `tail`
    pub id: String,
    /// How long to wait for other peers to report whether they have the transaction
    #[arg(long, value_name = "TIME", value_parser = duration, default_value = "1s")]
    pub wait: Duration,
    /// Query every reachable peer, and show the full path that the transaction took. Partners' peers, and
    /// the other machines of a network without an operator, are asked only whether they have it
    #[arg(long)]
    pub all: bool,
}

/// The trace of one peer, or why there is none.
#[derive(Debug, Clone, Serialize)]
pub struct PeerTrace {
    pub peer: String,
    /// Whether the peer is known to hold the transaction.
    pub holds: bool,
    /// `None` if the peer has not answered, does not hold the transaction, or was asked only whether it does.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub trace: Option<Trace>,
    /// Why there is no trace.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub error: String,
}

/// What the own peers know of their partners, whose APIs this command cannot call.
#[derive(Debug, Default)]
struct Partners {
    /// The URI of an own peer; empty until one has been asked.
    own_uri: String,
    /// Whether each partner's peer, by URI, is known to hold the transaction.
    holding: BTreeMap<String, bool>,
    asked_peers: usize,
}

impl Partners {
    /// Has a peer that holds the transaction ask the partners' peers that have not confirmed it yet. Adds
    /// their answers to its trace.
    async fn ask_through(
        &mut self,
        client: &Client,
        trace: &mut Trace,
        wait: Duration,
    ) -> Result<(), Failure> {
        let transaction = header(trace);
        if self.own_uri.is_empty() {
            self.own_uri = client.own_uri().await?;
            let partners = links::list_partners(client, &self.own_uri).await?;
            self.holding.extend(partners.into_iter().map(|peer| (peer.uri, false)));
        }
        if self.asked_peers < ASKING_PEERS_MAX && self.holding.values().any(|holds| !holds) {
            self.asked_peers += 1;
            *trace = read_trace(client, transaction.id, wait).await?;
        }
        for (uri, holds) in &mut self.holding {
            *holds |= trace.holders.contains(uri) || *uri == transaction.origin;
        }
        Ok(())
    }

    /// For a private transaction only the holders are listed, because the other peers may not be members.
    fn rows(&self, is_private: bool) -> impl Iterator<Item = Vec<Cell>> {
        self.holding.iter().filter(move |(_, holds)| **holds || !is_private).map(|(uri, holds)| {
            let holds =
                if *holds { Cell::toned("yes", Tone::Good) } else { Cell::toned("unknown", Tone::Warning) };
            vec![Cell::new(uri), holds, Cell::new("-"), Cell::new("known only to the partner")]
        })
    }
}

/// `trace` at one peer.
pub async fn trace(
    connector: &impl PeerConnector,
    args: &TraceArgs,
    console: &mut Console<'_>,
) -> Result<(), Failure> {
    let id = TypedId::parse(&args.id)?;
    let client = connector.connect().await?;
    let asking = async { read_trace(&client, id.bytes(&client).await?, args.wait).await };
    let trace = progress::shown("asking which peers have the transaction", asking).await?;
    if connector.output() != Format::Table {
        return console.value(connector.output(), &trace);
    }
    let transaction = header(&trace);
    let own = client.own_uri().await?;
    let name = |uri: &str| escape::text(peer_name(uri, &own));
    let register =
        if transaction.register.is_empty() { "-".to_owned() } else { escape::text(&transaction.register) };
    let after = transaction.received_unix_ms.checked_sub(transaction.published_unix_ms);
    let after = after.map_or_default(|ms| format!(", {ms} ms later"));
    let from = name(&trace.from);
    let came = match trace.way.as_str() {
        "accepted" => "submitted here".to_owned(),
        "pushed" if trace.hops == 1 => format!("from {from}, straight from its origin"),
        "pushed" => format!("from {from}, {} hops from its origin", trace.hops),
        "repaired" => format!("from {from}, which was asked for it"),
        _ => "too long ago for this peer to remember from whom".to_owned(),
    };
    let holders: Vec<String> = trace.holders.iter().map(|uri| name(uri)).collect();
    let holders = match holders.len() {
        0 => console.tone(Tone::Warning, "no other peer is known to hold it"),
        count => format!("{count} others: {}", holders.join(", ")),
    };
    let lines = [
        ("id", hex::encode(&transaction.id)),
        ("register", register),
        ("private", if transaction.private { "only members of the register get it" } else { "" }.to_owned()),
        ("bytes", text::bytes(transaction.body_bytes)),
        ("origin", format!("{}, number {}", escape::text(&transaction.origin), transaction.sequence)),
        ("published", text::time(transaction.published_unix_ms)),
        ("durable here", format!("{}{after}", text::time(transaction.received_unix_ms))),
        ("came", came),
        ("held by", holders),
        ("cursors", escape::text(&describe_cursors(&trace))),
    ];
    console.fields(14, &lines)
}

/// Such as `archive (passed), billing (waiting)`. Empty if no cursor selects the transaction.
fn describe_cursors(trace: &Trace) -> String {
    let cursors = trace.cursors.iter().map(|cursor| format!("{} ({})", cursor.name, cursor.state));
    cursors.collect::<Vec<_>>().join(", ")
}

pub(crate) async fn read_trace(client: &Client, id: Bytes, wait: Duration) -> Result<Trace, Failure> {
    let request = TraceRequest { id, wait_ms: wait.min(WAIT_MAX).as_millis() as u32 };
    let answer =
        client.answer_within(client.timeout() + wait, client.node().trace_transaction(request)).await?;
    Ok(answer.into_inner())
}

fn header(trace: &Trace) -> Transaction {
    trace.transaction.clone().unwrap_or_default()
}

/// `trace --all`: asks all these peers, each given with its name, and sorts the results by time of arrival.
pub async fn everywhere<A: PeerConnector>(
    peers: Vec<(String, A)>,
    args: &TraceArgs,
    format: Format,
    console: &mut Console<'_>,
) -> Result<(), Failure> {
    let id = TypedId::parse(&args.id)?;
    let mut partners = Partners::default();
    let asking = async {
        let mut answers = Vec::with_capacity(peers.len());
        for (peer, connector) in peers {
            let reading = async {
                let client = connector.connect().await?;
                // Without a wait, because the command asks every peer itself.
                let mut trace = read_trace(&client, id.bytes(&client).await?, Duration::ZERO).await?;
                // After an error the partners stay unknown, and this peer's own answer still counts.
                let _unknown = Box::pin(partners.ask_through(&client, &mut trace, args.wait)).await;
                Ok::<_, Failure>(trace)
            };
            answers.push(match reading.await {
                Ok(trace) => PeerTrace { peer, holds: true, trace: Some(trace), error: String::new() },
                Err(failure) => PeerTrace { peer, holds: false, trace: None, error: failure.to_string() },
            });
        }
        answers
    };
    let mut answers = progress::shown("asking all peers", asking).await;
    answers
        .sort_by_key(|answer| answer.trace.as_ref().map_or(u64::MAX, |trace| header(trace).received_unix_ms));
    show(&answers, &partners, &Cell::toned("no", Tone::Bad), format, console)?;
    if answers.iter().all(|answer| answer.trace.is_none()) {
        let message = format!("none of {} peers holds {}", answers.len(), escape::text(&args.id));
        return Err(Failure::Refused(message));
    }
    Ok(())
}

/// `trace --all` where the command can call only one peer. That peer must hold the transaction, and asks the
/// others whether they do.
pub async fn through_peer(
    connector: &impl PeerConnector,
    args: &TraceArgs,
    console: &mut Console<'_>,
) -> Result<(), Failure> {
    let id = TypedId::parse(&args.id)?;
    let client = connector.connect().await?;
    let asking = async { read_trace(&client, id.bytes(&client).await?, args.wait).await };
    let trace = progress::shown("asking all peers", asking).await?;
    let own_uri = client.own_uri().await?;
    let mut members = client.answer(client.node().list_members(ListMembersRequest {})).await?.members;
    members.retain(|member| member.state != "removed" && member.uri != own_uri);
    let transaction = header(&trace);
    let uris = if transaction.private {
        let request = GetRegisterRequest { name: transaction.register };
        client.answer(client.node().get_register(request)).await?.members
    } else {
        members.iter().map(|member| member.uri.clone()).collect()
    };
    let describe = |uri: &String| {
        let holds = trace.holders.contains(uri);
        let error = match members.iter().find(|member| member.uri == *uri) {
            _ if holds => "",
            Some(member) if member.state == "away" => "it is away",
            Some(member) if member.linked && trace.holders.len() < HOLDERS_MAX as usize => {
                "it has not confirmed it"
            }
            _ => "it was not asked",
        };
        PeerTrace { peer: peer_name(uri, &own_uri).to_owned(), holds, trace: None, error: error.to_owned() }
    };
    let mut answers: Vec<PeerTrace> = uris.iter().filter(|uri| **uri != own_uri).map(describe).collect();
    let peer = peer_name(&own_uri, &own_uri).to_owned();
    answers.insert(0, PeerTrace { peer, holds: true, trace: Some(trace), error: String::new() });
    let unconfirmed = Cell::toned("unknown", Tone::Warning);
    show(&answers, &Partners { own_uri, ..Partners::default() }, &unconfirmed, connector.output(), console)
}

/// `unconfirmed`: what the table says of a peer that is not known to hold the transaction.
fn show(
    answers: &[PeerTrace],
    partners: &Partners,
    unconfirmed: &Cell,
    format: Format,
    console: &mut Console<'_>,
) -> Result<(), Failure> {
    if format != Format::Table {
        return console.value(format, &answers);
    }
    if let Some(trace) = answers.iter().find_map(|answer| answer.trace.as_ref()) {
        let transaction = header(trace);
        writeln!(console.out, "{}", hex::encode(&transaction.id))?;
        let published = text::time(transaction.published_unix_ms);
        let origin = escape::text(peer_name(&transaction.origin, &partners.own_uri));
        writeln!(console.out, "published by {origin} at {published}\n")?;
    }
    let row = |answer: &PeerTrace| match &answer.trace {
        Some(trace) => {
            let transaction = header(trace);
            let after = transaction.received_unix_ms.checked_sub(transaction.published_unix_ms);
            let after = after.map_or_else(|| "before, by its clock".to_owned(), |ms| format!("{ms} ms"));
            let from = peer_name(&trace.from, &partners.own_uri);
            let came = match trace.way.as_str() {
                "accepted" => "submitted there".to_owned(),
                "pushed" if trace.hops == 1 => format!("{from}, 1 hop"),
                "pushed" => format!("{from}, {} hops", trace.hops),
                "repaired" => format!("{from}, asked for"),
                _ => "not remembered".to_owned(),
            };
            vec![Cell::new(&answer.peer), Cell::toned("yes", Tone::Good), Cell::new(after), Cell::new(came)]
        }
        None => {
            vec![
                Cell::new(&answer.peer),
                if answer.holds { Cell::toned("yes", Tone::Good) } else { unconfirmed.clone() },
                Cell::new("-"),
                Cell::new(&answer.error),
            ]
        }
    };
    let is_private =
        answers.iter().filter_map(|answer| answer.trace.as_ref()).any(|trace| header(trace).private);
    console.table(
        &["PEER", "HOLDS IT", "AFTER", "CAME FROM"],
        answers.iter().map(row).chain(partners.rows(is_private)),
    )?;
    let mut separator = "\n";
    for PeerTrace { peer, trace, .. } in answers {
        if let Some(trace) = trace.as_ref().filter(|trace| !trace.cursors.is_empty()) {
            let line = escape::text(&format!("cursors at {peer}: {}", describe_cursors(trace)));
            writeln!(console.out, "{}{line}", std::mem::take(&mut separator))?;
        }
    }
    Ok(())
}
