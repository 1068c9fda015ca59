//! The commands `outbox`, `holders` and `quarantine`, which show how far a peer's transactions have spread,
//! and which are stuck.

use std::path::PathBuf;
use std::time::Duration;

use bytes::Bytes;
use clap::{Args, Subcommand};
use sorcha_cli::confirm::{ConfirmArgs, Effect};
use sorcha_cli::text::{self, duration};
use sorcha_cli::{Cell, Console, Failure, Format, Tone, escape};
use sorcha_proto::v1::{
    GetHoldersRequest, ListOutboxRequest, ListQuarantineRequest, OutboxEntry, OutboxIds, QuarantineEntry,
};

use crate::client::{Client, PeerConnector};
use crate::ids::TypedId;
use crate::outbox_files::{export, export_all, import, list_outbox_ids};
use crate::print_list;
use crate::wait::describe_deliveries;

/// The subcommands of `outbox`.
#[derive(Debug, Subcommand)]
pub enum OutboxVerb {
    /// List the outbox, oldest first. A submitted transaction stays in the outbox until another peer confirms
    /// that it has stored a copy
    List {
        /// Maximum number of transactions to list
        #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=1000), default_value_t = 100)]
        limit: u32,
    },
    /// Send transactions from the outbox to the connected peers now
    Retry {
        /// Ids of the transactions, or at least the first 8 digits of each [default: the oldest 512
        /// transactions whose delivery has failed repeatedly]
        ids: Vec<String>,
    },
    /// Write a transaction to a file, or the whole outbox to a directory. The first line of a file contains
    /// the header as JSON, and the body follows
    Export {
        /// Id of the transaction, or at least its first 8 digits
        #[arg(required_unless_present = "all")]
        id: Option<String>,
        /// File to create, or - for standard output. An existing file is not overwritten
        #[arg(required_unless_present = "all")]
        file: Option<PathBuf>,
        /// Export every transaction of the outbox to this directory. If you repeat the command, it adds the
        /// missing files
        #[arg(long, value_name = "DIR", conflicts_with_all = ["id", "file"])]
        all: Option<PathBuf>,
    },
    /// Import exported transactions into this peer. Each transaction keeps its id and its original publisher
    Import {
        /// Files or directories written by `outbox export`, or - for standard input
        #[arg(required = true)]
        files: Vec<PathBuf>,
    },
    /// Remove transactions from the outbox, so that the peer stops retrying them. The peer keeps its own copy
    /// of each valid transaction. If a transaction became invalid because this peer lost the writer role, the
    /// peer deletes it
    Discard {
        /// Ids of the transactions, or at least the first 8 digits of each
        #[arg(required = true)]
        ids: Vec<String>,
        #[command(flatten)]
        confirm: ConfirmArgs,
    },
}

/// `holders`.
#[derive(Debug, Clone, Args)]
pub struct HoldersArgs {
    /// Id of the transaction, or at least its first 8 digits, as shown by `tail`
    pub id: String,
    /// Wait until this many other peers have stored the transaction
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=64))]
    pub wanted: Option<u32>,
    /// How long to keep asking other peers, such as 10s. With --wanted, the default is the value of
    /// --timeout. If you give neither --wait nor --wanted, the peer reports only what it already knows
    #[arg(long, value_name = "TIME", value_parser = duration)]
    pub wait: Option<Duration>,
}

/// `outbox`.
pub async fn outbox(
    connector: &impl PeerConnector,
    verb: &OutboxVerb,
    console: &mut Console<'_>,
) -> Result<(), Failure> {
    // Reports invalid arguments before it connects.
    let typed = match verb {
        OutboxVerb::Retry { ids } | OutboxVerb::Discard { ids, .. } => ids.as_slice(),
        OutboxVerb::Export { id, .. } => id.as_slice(),
        OutboxVerb::List { .. } | OutboxVerb::Import { .. } => &[],
    };
    let typed: Vec<TypedId> = typed.iter().map(|id| TypedId::parse(id)).collect::<Result<_, _>>()?;
    let client = connector.connect().await?;
    let mut named = OutboxIds::default();
    for id in &typed {
        named.ids.push(id.whole(&client).await?);
    }
    let outbox = match verb {
        OutboxVerb::List { limit } => {
            let request = ListOutboxRequest { limit: *limit, all_ids: false };
            client.answer(client.node().list_outbox(request)).await?
        }
        OutboxVerb::Retry { .. } => client.answer(client.node().retry_outbox(named)).await?,
        OutboxVerb::Discard { confirm, .. } => {
            if confirm.dry_run {
                check_in_outbox(&client, &named.ids).await?;
            }
            let effect =
                describe_discard(&client, &named.ids, &console.verb(&connector.options(), "get ID FILE"))
                    .await;
            if confirm.confirm_if_known(console, effect)?.is_dry_run() {
                return Ok(());
            }
            client.answer(client.node().discard_outbox(named)).await?
        }
        OutboxVerb::Export { all: Some(directory), .. } => {
            return export_all(&client, directory, console).await;
        }
        OutboxVerb::Import { files } => return import(&client, files, connector.output(), console).await,
        OutboxVerb::Export { file, .. } => {
            let id = named.ids.into_iter().next().unwrap_or_default();
            return export(&client, id, &file.clone().unwrap_or_default(), console).await;
        }
    };
    if connector.output() != Format::Table {
        return console.value(connector.output(), &outbox);
    }
    // The outbox omits transactions that only a neighbour holds. Without this note, a till would look done.
    let deliveries = client.status().await.map_or_default(|status| describe_deliveries(&status));
    if !deliveries.is_empty() {
        console.warn(&format!("copied to another peer, but undelivered: {}", escape::text(&deliveries)));
    }
    if outbox.transactions == 0 {
        return Ok(writeln!(console.out, "the outbox is empty")?);
    }
    let has_private = outbox.entries.iter().any(|entry| !entry.register.is_empty());
    let row = |entry: &OutboxEntry| {
        let state = match entry.undeliverable.as_str() {
            "" => Cell::toned("waits, or is on its way", Tone::Dim),
            reason => Cell::toned(format!("undeliverable: {reason}"), Tone::Bad),
        };
        let mut row = vec![Cell::new(hex::encode(&entry.id)), Cell::new(text::span(entry.age_ms))];
        if has_private {
            row.push(Cell::new(if entry.register.is_empty() { "(open)" } else { &entry.register }));
        }
        row.push(state);
        row
    };
    let head: &[&str] =
        if has_private { &["ID", "AGE", "REGISTER", "STATE"] } else { &["ID", "AGE", "STATE"] };
    console.table(head, outbox.entries.iter().map(row))?;
    match outbox.transactions.saturating_sub(outbox.entries.len() as u64) {
        0 => Ok(()),
        more => Ok(writeln!(console.out, "and {more} more, of earlier starts or beyond --limit")?),
    }
}

/// Fails as a discard would, if the peer's list is complete.
async fn check_in_outbox(client: &Client, ids: &[Bytes]) -> Result<(), Failure> {
    let outbox = list_outbox_ids(client).await?;
    let is_complete = outbox.entries.len() as u64 >= outbox.transactions;
    match ids.iter().find(|id| is_complete && outbox.entries.iter().all(|entry| entry.id != **id)) {
        Some(id) => Err(Failure::Refused(format!("transaction {} is not in the outbox", hex::encode(id)))),
        None => Ok(()),
    }
}

/// `save_command` saves the body of a transaction.
async fn describe_discard(client: &Client, ids: &[Bytes], save_command: &str) -> Result<Effect, Failure> {
    let mut doubts = Vec::new();
    for id in ids {
        let transaction = client.get_header(id.clone()).await?;
        // Only a transaction that has returned to the outbox has no position.
        if transaction.private && transaction.position == 0 {
            doubts.push(format!(
                "{} may be the only copy, and is deleted because this peer no longer writes to {}: save it first with {save_command}",
                hex::encode(id),
                transaction.register
            ));
        }
    }
    let fate = match doubts.len() {
        0 => "keep this peer's copy".to_owned(),
        deleted => format!("delete {deleted} of them"),
    };
    let discarded = text::count(ids.len() as u64, "transaction");
    Ok(Effect::new(format!("stop sending {discarded} that no other peer has confirmed, and {fate}"))
        .with_doubts(doubts))
}

/// `holders`.
pub async fn holders(
    connector: &impl PeerConnector,
    args: &HoldersArgs,
    console: &mut Console<'_>,
) -> Result<(), Failure> {
    let id = TypedId::parse(&args.id)?;
    let client = connector.connect().await?;
    let id = id.bytes(&client).await?;
    let wait = args.wait.or(args.wanted.map(|_| client.timeout())).unwrap_or_default();
    let wait_ms = u32::try_from(wait.as_millis()).unwrap_or(u32::MAX);
    let request = GetHoldersRequest { id, wanted: args.wanted.unwrap_or(0), wait_ms };
    let within = client.timeout() + wait + Duration::from_secs(1);
    let found = client.answer_within(within, client.node().get_holders(request)).await?.into_inner();
    if connector.output() == Format::Table {
        writeln!(console.out, "{}", found.holders)?;
    } else {
        console.value(connector.output(), &found)?;
    }
    match args.wanted {
        Some(wanted) if found.holders < wanted => {
            let message = format!("{} of {wanted} other peers are known to hold it so far", found.holders);
            Err(Failure::TimedOut(message))
        }
        _ => Ok(()),
    }
}

/// `quarantine`.
pub async fn quarantine(
    connector: &impl PeerConnector,
    retry: bool,
    console: &mut Console<'_>,
) -> Result<(), Failure> {
    let client = connector.connect().await?;
    let request = ListQuarantineRequest { retry };
    let kept = client.answer(client.node().list_quarantine(request)).await?;
    let now = text::now_unix_ms();
    let row = |entry: &QuarantineEntry| {
        vec![
            Cell::new(hex::encode(&entry.id)),
            Cell::new(&entry.origin),
            Cell::new(text::span(now.saturating_sub(entry.since_unix_ms))),
            Cell::new(&entry.reason),
        ]
    };
    let head = ["ID", "ORIGIN", "SINCE", "REASON"];
    print_list(console, connector.output(), &kept, &kept.entries, "nothing is kept aside", &head, row)
}
