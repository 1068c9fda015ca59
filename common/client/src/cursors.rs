//! The command `cursors`: lists, shows, moves and deletes the cursors of a peer, and handles their leases and
//! their failing and parked transactions.

use clap::Subcommand;
use futures::future::try_join_all;
use serde::Serialize;
use sorcha_cli::confirm::ConfirmArgs;
use sorcha_cli::{Cell, Console, Failure, Format, Tone, escape, text};
use sorcha_proto::v1::subscribe_open::Start;
use sorcha_proto::v1::{
    Cursor, DeleteCursorRequest, Lease, ListCursorsRequest, ListParkedRequest, MoveCursorRequest, ParkedIds,
    ParkedTransaction, ParkedTransactions, ReleaseLeasesRequest, SetAside, WorkerStatus,
};

use crate::client::{Client, PeerConnector};
use crate::ids::TypedId;
use crate::register_list::quote_name;
use crate::{cursor_effects, print_list, tail};

/// The subcommands of `cursors`.
#[derive(Debug, Subcommand)]
pub enum CursorsVerb {
    /// List all cursors
    List,
    /// Show a cursor's progress, the registers that it reads, its workers, and the batches of transactions
    /// that they are processing
    Show {
        /// Name of the cursor
        name: String,
    },
    /// Delete a cursor, and end its subscription
    Delete {
        /// Name of the cursor
        name: String,
        #[command(flatten)]
        confirm: ConfirmArgs,
    },
    /// Move a cursor back to receive transactions again, or forward to skip them. Batches that consumers are
    /// processing are taken back
    Move {
        /// Name of the cursor
        name: String,
        /// Where the cursor continues: earliest, latest, a time of arrival (2026-01-31T12:00:00Z), or how
        /// long ago (15m)
        #[arg(long, value_name = "WHERE", value_parser = parse_destination)]
        to: MoveCursorRequest,
        #[command(flatten)]
        confirm: ConfirmArgs,
    },
    /// Take back all batches that the consumers of a cursor are processing, so that the transactions are
    /// delivered again
    Release {
        /// Name of the cursor
        name: String,
    },
    /// List the transactions that a cursor has parked (set aside) because consumers repeatedly failed to
    /// process them
    Parked {
        /// Name of the cursor
        name: String,
    },
    /// Park (set aside) transactions that have failed and are being retried, so that the cursor can advance
    Park {
        /// Name of the cursor
        name: String,
        /// Ids of the transactions to park, or at least the first 8 digits of each
        #[arg(required_unless_present = "all")]
        ids: Vec<String>,
        /// Park all failing transactions, as far as the cursor's list of parked transactions has room
        #[arg(long, conflicts_with = "ids")]
        all: bool,
    },
    /// Deliver parked transactions again
    Retry {
        /// Name of the cursor
        name: String,
        /// Ids of the transactions to retry, or at least the first 8 digits of each [default: all parked
        /// transactions]
        ids: Vec<String>,
    },
    /// Drop parked transactions, so that this cursor never delivers them. The transactions stay in the peer's
    /// store
    Drop {
        /// Name of the cursor
        name: String,
        /// Ids of the transactions to drop, or at least the first 8 digits of each
        #[arg(required_unless_present = "all")]
        ids: Vec<String>,
        /// Drop all parked transactions of the cursor, or with --failing all failing ones
        #[arg(long, conflicts_with = "ids")]
        all: bool,
        /// Drop transactions that have failed and are being retried, instead of parked ones
        #[arg(long)]
        failing: bool,
        #[command(flatten)]
        confirm: ConfirmArgs,
    },
}

/// Parses `--to` into a request without the cursor's name.
fn parse_destination(text: &str) -> Result<MoveCursorRequest, String> {
    let (to, to_unix_ms) = match text {
        "earliest" => (Start::Earliest, 0),
        "latest" => (Start::Latest, 0),
        _ => {
            // A bare number would count as seconds, although the user probably means a position.
            let time = tail::time(text).filter(|_| text.trim().parse::<f64>().is_err());
            let advice = "write earliest, latest, a time (2026-01-31T12:00:00Z) or how long ago (15m)";
            (Start::Time, time.ok_or(advice)?)
        }
    };
    Ok(MoveCursorRequest { cursor: String::new(), to: to.into(), to_unix_ms })
}

/// `cursors`.
pub async fn cursors(
    connector: &impl PeerConnector,
    verb: &CursorsVerb,
    console: &mut Console<'_>,
) -> Result<(), Failure> {
    let client = connector.connect().await?;
    let format = connector.output();
    let list = async || client.answer(client.node().list_cursors(ListCursorsRequest {})).await;

    match verb {
        CursorsVerb::List => {
            let mut found = list().await?;
            for cursor in &mut found.cursors {
                include_parked_retries(&client, format, cursor).await;
            }
            print(console, format, &found, &found.cursors, is_restricted(&client).await)
        }
        CursorsVerb::Show { name } => {
            let list_command = console.verb(&connector.options(), "cursors list");
            let cursor = cursor_effects::select_cursor(&list().await?.cursors, name, &list_command)?;
            show_cursor(&client, format, cursor.clone(), console).await?;
            if format == Format::Table {
                writeln!(console.out, "\nregisters: {}", escape::text(&describe_registers(&cursor)))?;
                // A caller that may not read the peer's status still gets the cursor.
                if let Ok(Some(server)) = cursor_effects::find_other_server(&client, &cursor).await {
                    writeln!(
                        console.out,
                        "\nPeer {} serves this cursor. Only that peer shows whether the cursor is subscribed or stuck, and its workers.",
                        escape::text(server)
                    )?;
                }
            }
            Ok(())
        }
        CursorsVerb::Delete { name, confirm } => {
            let effect = cursor_effects::describe_deletion(&client, name).await;
            if !confirm.confirm_if_known(console, effect)?.is_dry_run() {
                client
                    .answer(client.node().delete_cursor(DeleteCursorRequest { name: name.clone() }))
                    .await?;
            }
            Ok(())
        }
        CursorsVerb::Release { name } => {
            let request = ReleaseLeasesRequest { cursor: name.clone() };
            let cursor = client.answer(client.node().release_leases(request)).await?;
            show_cursor(&client, format, cursor, console).await
        }
        CursorsVerb::Parked { name } => {
            let request = ListParkedRequest { cursor: name.clone() };
            print_parked(console, format, &client.answer(client.node().list_parked(request)).await?)
        }
        CursorsVerb::Move { name, to, confirm } => {
            let request = MoveCursorRequest { cursor: name.clone(), ..to.clone() };
            let effect = Box::pin(cursor_effects::describe_move(&client, &request)).await;
            if confirm.confirm_if_known(console, effect)?.is_dry_run() {
                return Ok(());
            }
            let cursor = client.answer(client.node().move_cursor(request)).await?;
            show_cursor(&client, format, cursor, console).await
        }
        CursorsVerb::Park { name, ids, all } => {
            let request = parked_ids(&client, name, ids).await?;
            let result = client.answer(client.node().park_failing(request)).await?;
            print_set_aside(console, format, "parked", result)?;
            if *all && result.remaining > 0 {
                let command =
                    console.verb(&connector.options(), &format!("cursors drop {name} --failing --all"));
                writeln!(
                    console.err,
                    "a cursor can park only a limited number of transactions: {command} gives up the rest"
                )?;
            }
            Ok(())
        }
        CursorsVerb::Drop { name, ids, failing: true, confirm, .. } => {
            let request = parked_ids(&client, name, ids).await?;
            let effect = cursor_effects::describe_dropping_failing(&client, name, &request.ids).await;
            if confirm.confirm_if_known(console, effect)?.is_dry_run() {
                return Ok(());
            }
            let result = client.answer(client.node().drop_failing(request)).await?;
            print_set_aside(console, format, "dropped", result)
        }
        CursorsVerb::Retry { name, ids } | CursorsVerb::Drop { name, ids, .. } => {
            let request = parked_ids(&client, name, ids).await?;
            if let CursorsVerb::Drop { confirm, .. } = verb {
                let effect = cursor_effects::describe_dropping_parked(&client, name, &request.ids).await;
                if confirm.confirm_if_known(console, effect)?.is_dry_run() {
                    return Ok(());
                }
            }
            let cursor = cursor_effects::find_cursor(&client, name).await?;
            let drops = matches!(verb, CursorsVerb::Drop { .. });
            let result = Box::pin(change_parked(&client, request, drops, format, console)).await;
            // Also after a refusal, because the id may be that of a failing transaction.
            if let Some(hint) =
                cursor.and_then(|cursor| describe_failing(&cursor, &connector.options(), console))
            {
                writeln!(console.err, "{hint}")?;
            }
            result
        }
    }
}

async fn is_restricted(client: &Client) -> bool {
    client.status().await.is_ok_and(|status| status.restricted)
}

async fn show_cursor(
    client: &Client,
    format: Format,
    mut cursor: Cursor,
    console: &mut Console<'_>,
) -> Result<(), Failure> {
    include_parked_retries(client, format, &mut cursor).await;
    print_one(console, format, &cursor, is_restricted(client).await)
}

/// Drops or retries parked transactions.
async fn change_parked(
    client: &Client,
    request: ParkedIds,
    drops: bool,
    format: Format,
    console: &mut Console<'_>,
) -> Result<(), Failure> {
    let listing = ListParkedRequest { cursor: request.cursor.clone() };
    let before = client.answer(client.node().list_parked(listing)).await?;
    if before.parked.is_empty() && request.ids.is_empty() && format == Format::Table {
        let action = if drops { "dropped" } else { "retried" };
        return Ok(writeln!(console.out, "no transaction is parked, so nothing was {action}")?);
    }
    let left = if drops {
        client.answer(client.node().drop_parked(request)).await?
    } else {
        client.answer(client.node().retry_parked(request)).await?
    };
    if drops && format == Format::Table {
        writeln!(console.out, "dropped; what is left:")?;
    }
    print_parked(console, format, &left)
}

/// A hint at the transactions that fail but are not parked, which `retry` and `drop` do not change.
fn describe_failing(cursor: &Cursor, options: &str, console: &Console<'_>) -> Option<String> {
    let name = escape::text(&cursor.name);
    let server = escape::text(&cursor.served_by);
    if cursor.retrying > 0 {
        return Some(format!(
            "the cursor is still retrying failing transactions ({}): park them with {}, or give them up with {}",
            cursor.retrying,
            console.verb(options, &format!("cursors park {name} --all")),
            console.verb(options, &format!("cursors drop {name} --failing --all"))
        ));
    }
    // Only the serving peer knows which transactions fail.
    let may_fail_elsewhere =
        cursor.parked == 0 && cursor.behind > 0 && !cursor.subscribed && !server.is_empty();
    may_fail_elsewhere.then(|| {
        format!("if transactions are failing, use `cursors park` or `cursors drop --failing` at peer {server}, which serves the cursor")
    })
}

fn print_set_aside(
    console: &mut Console<'_>,
    format: Format,
    action: &str,
    result: SetAside,
) -> Result<(), Failure> {
    if format != Format::Table {
        return console.value(format, &result);
    }
    let count = result.count;
    let failing = result.count.saturating_add(result.remaining);
    if failing == 0 {
        return Ok(writeln!(console.out, "no transaction is failing, so nothing was {action}")?);
    }
    Ok(writeln!(console.out, "{action} {count} of {failing} failing transactions")?)
}

async fn parked_ids(client: &Client, cursor: &str, ids: &[String]) -> Result<ParkedIds, Failure> {
    let ids = try_join_all(ids.iter().map(async |id| TypedId::parse(id)?.bytes(client).await)).await?;
    Ok(ParkedIds { cursor: cursor.to_owned(), ids })
}

/// Makes the column RETRYING agree with `cursors parked`. Other formats keep the peer's own count, as does a
/// cursor whose parked transactions cannot be listed.
async fn include_parked_retries(client: &Client, format: Format, cursor: &mut Cursor) {
    if format != Format::Table || cursor.parked == 0 {
        return;
    }
    let request = ListParkedRequest { cursor: cursor.name.clone() };
    if let Ok(list) = client.answer(client.node().list_parked(request)).await {
        cursor.retrying = count_retrying(cursor, &list.parked);
    }
}

/// The peer counts the retry of a parked transaction only while it is queued for a consumer. A sum would
/// count those twice.
fn count_retrying(cursor: &Cursor, parked: &[ParkedTransaction]) -> u32 {
    let requested: u32 = parked.iter().map(|entry| u32::from(entry.retrying && entry.held)).sum();
    requested.max(cursor.retrying)
}

fn print(
    console: &mut Console<'_>,
    format: Format,
    value: &impl Serialize,
    cursors: &[Cursor],
    is_restricted: bool,
) -> Result<(), Failure> {
    // Further columns come only where they say something, and last, so that scripts find the others at their
    // places.
    let has_failures = cursors.iter().any(|cursor| cursor.retrying + cursor.parked > 0);
    let fails_over = cursors.iter().any(|cursor| !cursor.served_by.is_empty());
    let row = |cursor: &Cursor| {
        let flag =
            |is_set, tone| if is_set { Cell::toned("yes", tone) } else { Cell::toned("no", Tone::Dim) };
        let is_hidden = is_restricted && cursor_effects::lacks_backlog(cursor);
        let mut row = vec![
            Cell::new(&cursor.name),
            Cell::new(cursor.position.to_string()),
            Cell::new(cursor.ahead.to_string()),
            if is_hidden { Cell::toned("unknown", Tone::Dim) } else { Cell::new(cursor.behind.to_string()) },
            flag(cursor.subscribed && cursor.reader != "none", Tone::Good),
            if is_hidden { Cell::toned("unknown", Tone::Dim) } else { flag(cursor.gap, Tone::Bad) },
        ];
        if has_failures {
            let tone = if cursor.parked > 0 { Tone::Bad } else { Tone::Dim };
            row.extend([
                Cell::new(cursor.retrying.to_string()),
                Cell::toned(cursor.parked.to_string(), tone),
            ]);
        }
        row.extend(
            fails_over.then(|| Cell::new(if cursor.served_by.is_empty() { "-" } else { &cursor.served_by })),
        );
        row
    };
    let mut head = vec!["NAME", "POSITION", "AHEAD", "BEHIND", "SUBSCRIBED", "GAP"];
    head.extend(["RETRYING", "PARKED"].into_iter().filter(|_| has_failures));
    head.extend(fails_over.then_some("SERVED BY"));
    print_list(console, format, value, cursors, "there is no cursor", &head, row)?;
    for cursor in cursors.iter().filter(|cursor| format == Format::Table && !cursor.stuck.is_empty()) {
        let heading = console.tone(Tone::Bad, &format!("{} is stuck", escape::text(&cursor.name)));
        writeln!(console.out, "\n{heading}: {}", escape::text(&cursor.stuck))?;
    }
    Ok(())
}

fn print_one(
    console: &mut Console<'_>,
    format: Format,
    cursor: &Cursor,
    is_restricted: bool,
) -> Result<(), Failure> {
    print(console, format, cursor, std::slice::from_ref(cursor), is_restricted)?;
    if format == Format::Table {
        print_workers(console, &cursor.workers)?;
        print_leases(console, &cursor.leases)?;
    }
    Ok(())
}

fn print_workers(console: &mut Console<'_>, workers: &[WorkerStatus]) -> Result<(), Failure> {
    if workers.is_empty() {
        return Ok(());
    }
    let has_problems = workers.iter().any(|worker| !worker.problem.is_empty());
    let row = |worker: &WorkerStatus| {
        let heard = if worker.silent_ms < 1_000 {
            "now".to_owned()
        } else {
            format!("{} ago", text::span(worker.silent_ms))
        };
        let mut row = vec![
            Cell::new(&worker.name),
            Cell::new(worker.slots.to_string()),
            Cell::new(worker.events.to_string()),
            Cell::new(worker.processed.to_string()),
            Cell::new(heard),
        ];
        row.extend(has_problems.then(|| Cell::toned(worker.problem.clone(), Tone::Bad)));
        row
    };
    let mut head = vec!["WORKER", "SLOTS", "LEASED", "PROCESSED", "HEARD"];
    head.extend(has_problems.then_some("PROBLEM"));
    writeln!(console.out)?;
    console.table(&head, workers.iter().map(row))
}

fn print_leases(console: &mut Console<'_>, leases: &[Lease]) -> Result<(), Failure> {
    if leases.is_empty() {
        return Ok(());
    }
    let has_workers = leases.iter().any(|lease| !lease.worker.is_empty());
    let row = |lease: &Lease| {
        let mut row = vec![
            Cell::new(&lease.batch),
            Cell::new(lease.events.to_string()),
            Cell::new(text::span(lease.age_ms)),
            Cell::new(text::span(lease.expires_in_ms)),
        ];
        row.extend(has_workers.then(|| Cell::new(if lease.worker.is_empty() { "-" } else { &lease.worker })));
        row
    };
    let mut head = vec!["LEASED BATCH", "EVENTS", "AGE", "ENDS IN"];
    head.extend(has_workers.then_some("WORKER"));
    writeln!(console.out)?;
    console.table(&head, leases.iter().map(row))
}

fn describe_registers(cursor: &Cursor) -> String {
    let named = cursor.registers.iter().map(|name| quote_name(name));
    let names: Vec<String> = named.chain(cursor.register_patterns.iter().cloned()).collect();
    match (cursor.all_registers, names.is_empty()) {
        (true, _) => "(all)".to_owned(),
        (false, true) => "(unknown)".to_owned(),
        (false, false) => names.join(", "),
    }
}

fn print_parked(console: &mut Console<'_>, format: Format, list: &ParkedTransactions) -> Result<(), Failure> {
    let row = |parked: &ParkedTransaction| {
        let state = match parked {
            ParkedTransaction { held: false, .. } => Cell::toned("not held here", Tone::Bad),
            ParkedTransaction { retrying: true, .. } => Cell::new("retrying"),
            _ => Cell::toned("parked", Tone::Bad),
        };
        vec![
            Cell::new(hex::encode(&parked.id)),
            Cell::new(&parked.register),
            Cell::new(parked.attempts.to_string()),
            Cell::new(text::second(parked.since_unix_ms)),
            state,
            Cell::new(&parked.reason),
        ]
    };
    let head = ["ID", "REGISTER", "ATTEMPTS", "SINCE", "STATE", "REASON"];
    print_list(console, format, list, &list.parked, "no transaction is parked", &head, row)?;
    if format == Format::Table && list.parked.iter().any(|parked| parked.retrying) {
        writeln!(
            console.err,
            "Only an application that reads in batches (consume, fetch or take) receives retries; tail and other streams do not.\n\
             Without one, read each transaction with `get ID`, process it, and then run `cursors drop NAME ID`. It stays in the store."
        )?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_destination_is_an_end_or_a_time_but_no_position() {
        let parse =
            |text: &str| parse_destination(text).ok().map(|request| (request.to(), request.to_unix_ms));
        assert_eq!(parse("earliest"), Some((Start::Earliest, 0)));
        assert_eq!(parse("1970-01-01T00:00:02Z"), Some((Start::Time, 2_000)));
        assert!(parse("15m").is_some_and(|(_, time)| time < text::now_unix_ms()));
        assert_eq!(["0", "1200", "", "start"].map(parse), [None; 4]);
    }

    #[test]
    fn a_requested_retry_counts_once_with_or_without_a_consumer() {
        let parked = [(true, true), (true, false), (false, true)].map(|(retrying, held)| ParkedTransaction {
            retrying,
            held,
            ..ParkedTransaction::default()
        });
        let count = |retrying| count_retrying(&Cursor { retrying, ..Cursor::default() }, &parked);
        assert_eq!([0, 1, 3].map(count), [1, 1, 3]);
    }

    #[test]
    fn a_waiting_retry_says_who_receives_it() {
        for retrying in [false, true] {
            let mut list = ParkedTransactions::default();
            list.parked.push(ParkedTransaction { retrying, ..ParkedTransaction::default() });
            let mut out = Vec::new();
            let mut err = Vec::new();
            print_parked(&mut Console::plain("sorcha-peer", &mut out, &mut err), Format::Table, &list)
                .expect("printed");
            assert_eq!(String::from_utf8_lossy(&err).contains("reads in batches"), retrying);
        }
    }

    #[test]
    fn workers_are_listed_with_their_problems_as_plain_text() {
        let problem = "no database \u{1b}[2J".to_owned();
        let worker = WorkerStatus { name: "pod-7".to_owned(), slots: 8, problem, ..WorkerStatus::default() };
        let cursor = Cursor { workers: vec![worker], ..Cursor::default() };
        let mut out = Vec::new();
        let mut err = Vec::new();
        print_one(&mut Console::plain("sorcha-peer", &mut out, &mut err), Format::Table, &cursor, false)
            .expect("printed");
        let shown = String::from_utf8_lossy(&out);
        let row: Vec<&str> = shown.lines().last().expect("a row").split_whitespace().take(7).collect();
        assert_eq!(row, ["pod-7", "8", "0", "0", "now", "no", "database"]);
        assert!(!shown.contains('\u{1b}'));
    }

    #[test]
    fn a_stuck_cursor_is_explained_below_the_table() {
        let cursor = Cursor { name: "billing".to_owned(), stuck: "all fail".to_owned(), ..Cursor::default() };
        let mut out = Vec::new();
        let mut err = Vec::new();
        print_one(&mut Console::plain("sorcha-peer", &mut out, &mut err), Format::Table, &cursor, false)
            .expect("printed");
        assert!(out.ends_with(b"\n\nbilling is stuck: all fail\n"));
    }
}
