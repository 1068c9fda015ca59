//! Works out what a command does to a cursor and to the programs that use it, before the command changes
//! anything.

use std::time::Duration;

use bytes::Bytes;
use futures::{StreamExt as _, stream};
use sorcha_cli::confirm::Effect;
use sorcha_cli::{Failure, escape, text};
use sorcha_proto::v1::subscribe_event::Event;
use sorcha_proto::v1::subscribe_open::Start;
use sorcha_proto::v1::{
    Cursor, Delivery, ListCursorsRequest, ListParkedRequest, MoveCursorRequest, SubscribeOpen,
    SubscribeRequest, subscribe_request,
};

use crate::client::Client;

/// Transactions that are counted for a move. Guess: reading their headers takes less than a second.
const COUNTED_MAX: u64 = 10_000;
/// The registers, and the patterns, that a peer accepts in one subscription.
const FILTER_MAX: usize = 64;
/// How long a peer may take to notice that the previous command of a script has disconnected (guess).
const DISCONNECT_DELAY: Duration = Duration::from_millis(500);
/// The cursors that are suggested in place of an unknown one.
const SUGGESTED_MAX: usize = 3;

/// The cursor of this name, if it exists.
pub(crate) async fn find_cursor(client: &Client, name: &str) -> Result<Option<Cursor>, Failure> {
    let listed = client.answer(client.node().list_cursors(ListCursorsRequest {})).await?;
    Ok(listed.cursors.into_iter().find(|cursor| cursor.name == name))
}

pub(crate) async fn get_cursor(client: &Client, name: &str) -> Result<Cursor, Failure> {
    let listed = client.answer(client.node().list_cursors(ListCursorsRequest {})).await?;
    select_cursor(&listed.cursors, name, "`cursors list`")
}

/// The cursor of this name among all cursors. If there is none, the failure suggests the applications'
/// cursors of that name, or else `list_command`.
pub(crate) fn select_cursor(cursors: &[Cursor], name: &str, list_command: &str) -> Result<Cursor, Failure> {
    if let Some(cursor) = cursors.iter().find(|cursor| cursor.name == name) {
        return Ok(cursor.clone());
    }
    let similar = cursors.iter().filter(|cursor| {
        cursor.name.split_once(['/', ':']).is_some_and(|(_, own)| own == name)
            || cursor.name == name.replace(':', "/")
    });
    let quoted: Vec<String> =
        similar.take(SUGGESTED_MAX).map(|cursor| format!("'{}'", escape::text(&cursor.name))).collect();
    let advice = if quoted.is_empty() {
        format!("{list_command} lists the cursors")
    } else {
        format!("did you mean {}?", quoted.join(" or "))
    };
    Err(Failure::Refused(format!("there is no cursor '{}' here: {advice}", escape::text(name))))
}

/// The registers and patterns to read in place of the cursor; none means all.
pub(crate) fn select_filter(cursor: &Cursor) -> SubscribeOpen {
    let is_accepted = match cursor.register_patterns.len() {
        0 => !cursor.all_registers,
        patterns => patterns <= FILTER_MAX && cursor.registers.len() <= FILTER_MAX,
    };
    let mut filter = SubscribeOpen::default();
    if is_accepted {
        filter.registers.clone_from(&cursor.registers);
        filter.register_patterns.clone_from(&cursor.register_patterns);
    }
    filter
}

async fn is_in_use(client: &Client, cursor: &Cursor) -> Result<bool, Failure> {
    if !cursor.subscribed {
        return Ok(false);
    }
    tokio::time::sleep(DISCONNECT_DELAY).await;
    Ok(find_cursor(client, &cursor.name).await?.is_some_and(|cursor| cursor.subscribed))
}

/// The name of the peer that serves the cursor, unless that is this peer. Only the serving peer knows the
/// cursor's consumers.
pub(crate) async fn find_other_server<'a>(
    client: &Client,
    cursor: &'a Cursor,
) -> Result<Option<&'a str>, Failure> {
    let server = cursor.served_by.as_str();
    if server.is_empty() || cursor.subscribed {
        return Ok(None);
    }
    Ok((client.status().await?.name != server).then_some(server))
}

/// Whether the peer hides a cursor's backlog, because the caller may not read all its registers. The peer
/// then reports 0, and names no registers.
pub(crate) async fn is_backlog_hidden(client: &Client, cursor: &Cursor) -> Result<bool, Failure> {
    Ok(lacks_backlog(cursor) && client.status().await?.restricted)
}

/// Whether a cursor is described without its backlog and its registers.
pub(crate) fn lacks_backlog(cursor: &Cursor) -> bool {
    cursor.behind == 0
        && !cursor.all_registers
        && cursor.registers.is_empty()
        && cursor.register_patterns.is_empty()
}

/// The number of transactions that wait for a cursor, as far as the caller and this peer can see them.
async fn describe_backlog(client: &Client, cursor: &Cursor, noun: &str) -> Result<String, Failure> {
    if is_backlog_hidden(client, cursor).await? {
        return Ok(format!("an unknown number of {noun}s"));
    }
    // The serving peer may hold registers that this peer lacks.
    let place = if find_other_server(client, cursor).await?.is_some() { " at this peer" } else { "" };
    Ok(format!("{}{place}", text::count(cursor.behind, noun)))
}

/// `tail --cursor`.
pub(crate) async fn describe_reading(client: &Client, name: &str) -> Result<Effect, Failure> {
    let Some(cursor) = find_cursor(client, name).await? else {
        return Ok(Effect::new(format!(
            "create cursor {name}, and acknowledge the transactions that are printed"
        )));
    };
    let doubt = is_in_use(client, &cursor).await?.then(|| {
        format!(
            "a program uses cursor {name}, or did so within the last minute, and will not get the transactions that are printed here: \
             to only look at them, add --peek"
        )
    });
    let waiting = describe_backlog(client, &cursor, "waiting transaction").await?;
    Ok(Effect::new(format!("take over cursor {name} with {waiting} in the registers that it last read, and acknowledge all that are printed"))
        .with_doubts(doubt))
}

/// `cursors delete`.
pub(crate) async fn describe_deletion(client: &Client, name: &str) -> Result<Effect, Failure> {
    let cursor = get_cursor(client, name).await?;
    let consequence = "it stops, and after a restart repeats or skips transactions";
    let mut doubts = Vec::new();
    if is_in_use(client, &cursor).await? {
        doubts.push(format!("a program uses cursor {name}, or did so within the last minute: {consequence}"));
    } else if let Some(server) = find_other_server(client, &cursor).await? {
        doubts.push(format!("a program may be using cursor {name} at peer {server}: if so, {consequence}"));
    }
    if cursor.parked > 0 {
        let parked = text::count(cursor.parked.into(), "parked transaction");
        doubts.push(format!(
            "the list of {parked} is deleted with the cursor: `cursors parked {name}` shows it"
        ));
    }
    let place = if cursor.served_by.is_empty() { "" } else { " at all serving peers" };
    let waiting = describe_backlog(client, &cursor, "waiting transaction").await?;
    Ok(Effect::new(format!("delete cursor {name}{place}, with its progress and {waiting}"))
        .with_doubts(doubts))
}

/// `cursors move`. A time is doubtful if it skips transactions, because most moves to a time are meant to
/// repeat some.
pub(crate) async fn describe_move(client: &Client, request: &MoveCursorRequest) -> Result<Effect, Failure> {
    let name = &request.cursor;
    let cursor = get_cursor(client, name).await?;
    let skip =
        |count: &str| Effect::new(format!("make cursor {name} skip {count} that it has not processed"));
    if request.to() == Start::Latest {
        return Ok(skip(&describe_backlog(client, &cursor, "transaction").await?));
    }
    if is_backlog_hidden(client, &cursor).await? {
        let doubt = (request.to() == Start::Time).then(|| {
            format!("this application may not read all registers of cursor {name}, so it cannot tell whether the cursor moves forward")
        });
        let verb = if doubt.is_some() { "skip or repeat" } else { "repeat" };
        return Ok(Effect::new(format!("make cursor {name} {verb} an unknown number of transactions"))
            .with_doubts(doubt));
    }
    let filter = SubscribeOpen { headers_only: true, ..select_filter(&cursor) };
    if request.to() == Start::Time && cursor.behind > 0 {
        let waiting =
            SubscribeOpen { start: Start::Position.into(), position: cursor.position, ..filter.clone() };
        let is_earlier = |delivery: &Delivery| {
            delivery.transaction.as_ref().is_some_and(|stored| stored.received_unix_ms < request.to_unix_ms)
        };
        let skipped = count_while(client, waiting, is_earlier).await?.min(cursor.behind);
        if skipped > 0 {
            let time = text::second(request.to_unix_ms);
            let doubt =
                format!("cursor {name} has not reached {time} yet, so it moves forward instead of back");
            return Ok(skip(&describe_count(skipped, &cursor)).with_doubts([doubt]));
        }
    }
    let destination = SubscribeOpen { start: request.to, from_unix_ms: request.to_unix_ms, ..filter };
    let repeated = count_while(client, destination, |delivery| delivery.position <= cursor.position).await?;
    Ok(Effect::new(format!("make cursor {name} deliver {} again", describe_count(repeated, &cursor))))
}

/// A count is not exact if it has reached its limit, or if the cursor has patterns or has acknowledged
/// transactions out of order.
fn describe_count(count: u64, cursor: &Cursor) -> String {
    let bound = if count == COUNTED_MAX {
        "at least "
    } else if count > 0 && (cursor.ahead > 0 || !cursor.register_patterns.is_empty()) {
        "about "
    } else {
        ""
    };
    format!("{bound}{}", text::count(count, "transaction"))
}

/// Counts the first stored transactions of a subscription without a cursor, until one does not match.
async fn count_while(
    client: &Client,
    open: SubscribeOpen,
    matches: impl Fn(&Delivery) -> bool,
) -> Result<u64, Failure> {
    let request = SubscribeRequest { request: Some(subscribe_request::Request::Open(open)) };
    let requests = stream::iter([request]).chain(stream::pending());
    let mut events = client.answer(client.node().subscribe(requests)).await?;
    let mut count = 0;
    while count < COUNTED_MAX {
        let Some(message) = client.answer_within(client.timeout(), events.message()).await? else { break };
        match message.event {
            Some(Event::Delivery(delivery)) if matches(&delivery) => count += 1,
            Some(Event::Delivery(_) | Event::CaughtUp(_)) => break,
            _ => {}
        }
    }
    Ok(count)
}

/// `cursors drop`. `ids` are prefixes; none means all.
pub(crate) async fn describe_dropping_parked(
    client: &Client,
    name: &str,
    ids: &[Bytes],
) -> Result<Effect, Failure> {
    let request = ListParkedRequest { cursor: name.to_owned() };
    let mut parked = client.answer(client.node().list_parked(request)).await?.parked;
    if let Some(id) = ids.iter().find(|id| !parked.iter().any(|entry| entry.id.starts_with(id))) {
        return Err(Failure::Refused(format!(
            "{} names no parked transaction of cursor '{name}'",
            hex::encode(id)
        )));
    }
    parked.retain(|entry| ids.is_empty() || ids.iter().any(|id| entry.id.starts_with(id)));
    let doubt = (ids.is_empty() && parked.iter().any(|entry| entry.retrying && entry.held))
        .then(|| "--all includes transactions that are being retried: a worker that is running one can still finish it".to_owned());
    let dropped = text::count(parked.len() as u64, "parked transaction");
    Ok(Effect::new(format!("make cursor {name} give up {dropped}")).with_doubts(doubt))
}

/// `cursors drop --failing`. The peer does not list the failing transactions, so named ones cannot be
/// checked.
pub(crate) async fn describe_dropping_failing(
    client: &Client,
    name: &str,
    ids: &[Bytes],
) -> Result<Effect, Failure> {
    let cursor = get_cursor(client, name).await?;
    if let Some(server) = find_other_server(client, &cursor).await? {
        return Err(Failure::Refused(format!(
            "peer {server} serves this cursor: run the command at that peer"
        )));
    }
    let failing = text::count(cursor.retrying.into(), "failing transaction");
    let dropped = if ids.is_empty() { failing } else { format!("{} of its {failing}", ids.len()) };
    Ok(Effect::new(format!("make cursor {name} give up {dropped}, without keeping a list")))
}
