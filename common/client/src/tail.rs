//! The command `tail`: subscribes to the transactions of a peer, and prints a line for each, or the raw
//! bodies.
//!
//! With `--cursor`, the command acknowledges each printed position, and the peer stores it under the cursor's
//! name. After a broken connection the command then subscribes again, and skips what it has printed already.

use std::io::{BufWriter, Write};
use std::time::Duration;

use clap::Args;
use serde::Serialize;
use sorcha_cli::body::BodyWriter;
use sorcha_cli::confirm::{ConfirmArgs, Effect};
use sorcha_cli::terminal::OutputKind;
use sorcha_cli::{Console, Failure, Format, Tone, escape, text};
use sorcha_proto::v1::subscribe_event::Event;
use sorcha_proto::v1::subscribe_open::Start;
use sorcha_proto::v1::{Gap, OriginGap, SubscribeOpen, Transaction};
use sorcha_text::peer_name;
use tokio::time::Instant;

use crate::client::{Client, PeerConnector};
use crate::patterns::{check_patterns, refuse_stray_words};
use crate::tail_start::check_start;
use crate::tail_subscription::{PrintedTransactions, Subscription};
use crate::tail_warnings::{
    ScriptWarning, is_cut, warn_of_cut, warn_of_empty_registers, warn_of_origins, warn_of_unknown_registers,
};
use crate::{cursor_effects, headers, wait_until};

/// Characters of a body in a line.
const PREVIEW_CHARS: usize = 60;
/// The size of a pipe on Linux.
const OUTPUT_BUFFER_BYTES: usize = 64 * 1024;
/// First and longest pause between tries to subscribe again. Guess: a peer restarts within a second or two.
const AGAIN_MIN: Duration = Duration::from_millis(200);
const AGAIN_MAX: Duration = Duration::from_secs(5);

/// `tail`.
#[derive(Debug, Clone, Default, Args)]
#[command(
    after_long_help = "A line has the first 60 characters of a body, also in JSON. `export` writes whole bodies."
)]
pub struct TailArgs {
    /// Name of a cursor in which the peer saves your progress. The next `tail` with this cursor continues
    /// where this one stopped, even after the peer restarts. Other programs that use the cursor do not get
    /// the printed transactions. Output into a pipe or /dev/null needs --yes, because they may be lost there
    #[arg(long, value_name = "NAME", value_parser = parse_cursor)]
    pub cursor: Option<String>,
    /// Print what is waiting for the cursor, without acknowledging it or disturbing the programs that use the
    /// cursor
    #[arg(long, requires = "cursor", conflicts_with_all = ["from", "lines"])]
    pub peek: bool,
    /// Report a gap and continue. By default, `tail --cursor` exits with 1 at transactions that were deleted
    /// before it printed them
    #[arg(long, requires = "cursor")]
    pub skip_missed: bool,
    /// Where to start: `earliest`, `latest`, a time (2026-01-31T12:00:00Z), or a duration (15m means 15
    /// minutes ago). A plain number starts after that position in this peer's order of arrival. Ignored if
    /// the cursor already exists
    #[arg(long, value_name = "WHERE", default_value = "earliest", value_parser = parse_start)]
    pub from: SubscribeOpen,
    /// Print the last N stored transactions, at most 10,000, and exit. With `--follow`, wait for new ones too
    // `sorcha-peer` adds `-n`, which is the namespace in `kubectl sorcha`.
    #[arg(long, value_name = "N", conflicts_with_all = ["cursor", "from"])]
    pub lines: Option<u32>,
    /// Wait for new transactions. This is the default, except with `--lines`
    #[arg(short, long, conflicts_with = "no_follow")]
    pub follow: bool,
    /// Print only transactions in these registers
    #[arg(long = "register", value_name = "R")]
    pub registers: Vec<String>,
    /// Print only transactions in the registers that match, also in later ones, and in those of `--register`.
    /// `*` stands for any text, as in 'example.org/sales.*'
    #[arg(long = "register-pattern", value_name = "PATTERN")]
    pub register_patterns: Vec<String>,
    /// Print only transactions published by these peers, given as names, ids or SPIFFE URIs
    /// (spiffe://TRUST-DOMAIN/NETWORK/PEER). A partner's peer needs its URI or id
    #[arg(long = "origin", value_name = "PEER")]
    pub origins: Vec<String>,
    /// Exit after this many transactions
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..))]
    pub count: Option<u64>,
    /// Print only the transaction bodies, without any formatting or separator. For one whole transaction in
    /// each line, use `export`
    #[arg(long)]
    pub raw: bool,
    /// Also report erasures of transaction bodies, on standard error
    #[arg(long)]
    pub erasures: bool,
    /// Print the stored transactions and exit, without waiting for new ones
    #[arg(long)]
    pub no_follow: bool,
    /// Exit with an error if the peer stops. By default, `tail --cursor` waits for the peer to come back
    #[arg(long)]
    pub no_reconnect: bool,
    #[command(flatten)]
    pub confirm: ConfirmArgs,
    /// Words that belong to no option, such as the files that a shell has put in the place of a pattern
    #[arg(hide = true)]
    pub stray_words: Vec<String>,
}

impl TailArgs {
    /// Empty without a cursor, as in the API.
    fn cursor_name(&self) -> &str {
        self.cursor.as_deref().unwrap_or_default()
    }

    fn to_request(&self) -> SubscribeOpen {
        let start = match self.lines {
            Some(last) => SubscribeOpen { start: Start::Last.into(), last, ..SubscribeOpen::default() },
            None => self.from.clone(),
        };
        SubscribeOpen {
            cursor: self.cursor_name().to_owned(),
            registers: self.registers.clone(),
            register_patterns: self.register_patterns.clone(),
            origins: self.origins.clone(),
            erasures: self.erasures,
            ..start
        }
    }

    fn waits_for_more(&self) -> bool {
        self.follow || (!self.no_follow && self.lines.is_none())
    }
}

/// An unset variable in a script must not make each run print everything again.
fn parse_cursor(text: &str) -> Result<String, &'static str> {
    if text.is_empty() {
        Err("the name is empty: give one, or leave the option out")
    } else {
        Ok(text.to_owned())
    }
}

/// Parses `--from` into the start of a request.
fn parse_start(text: &str) -> Result<SubscribeOpen, String> {
    let start = |start: Start| SubscribeOpen { start: start.into(), ..SubscribeOpen::default() };
    match text {
        "earliest" => Ok(start(Start::Earliest)),
        "latest" => Ok(start(Start::Latest)),
        digits if !digits.is_empty() && digits.bytes().all(|byte| byte.is_ascii_digit()) => {
            digits.parse().map(after).map_err(|_| "that is not a valid position".to_owned())
        }
        other => match time(other) {
            Some(from_unix_ms) => Ok(SubscribeOpen { from_unix_ms, ..start(Start::Time) }),
            None => Err("write earliest, latest, a position in digits, a time (2026-01-31T12:00:00Z) or how long ago (15m)".to_owned()),
        },
    }
}

fn after(position: u64) -> SubscribeOpen {
    SubscribeOpen { start: Start::Position.into(), position, ..SubscribeOpen::default() }
}

/// Parses a time, or a duration before now.
pub(crate) fn time(text: &str) -> Option<u64> {
    if let Ok(at) = sorcha_text::parse_time(text) {
        return u64::try_from(at).ok();
    }
    let ago = text::duration_or_zero(text).ok()?;
    Some(text::now_unix_ms().saturating_sub(u64::try_from(ago.as_millis()).ok()?))
}

/// A transaction in JSON or YAML: as in REST, with the start of its body.
#[derive(Debug, Serialize)]
struct Line {
    #[serde(flatten)]
    transaction: Transaction,
    preview: String,
}

/// `tail`. With a cursor it continues after a restart of the peer, unless `--no-reconnect` is given.
pub async fn tail(
    connector: &impl PeerConnector,
    args: &TailArgs,
    console: &mut Console<'_>,
) -> Result<(), Failure> {
    refuse_stray_words(&args.stray_words)?;
    let client = connector.connect().await?;
    check_start(&client, args.cursor_name(), &args.from).await?;
    if args.cursor.is_none() || args.peek {
        if args.confirm.dry_run {
            return args.confirm.confirm(console, &Effect::new("only print transactions")).map(drop);
        }
    } else {
        if !args.confirm.yes && !args.confirm.dry_run {
            check_output(args.cursor_name(), console.out_kind)?;
        }
        let effect = cursor_effects::describe_reading(&client, args.cursor_name()).await;
        if args.confirm.confirm_if_known(console, effect)?.is_dry_run() {
            return Ok(());
        }
    }
    let args = if args.peek { start_at_cursor(&client, args, console).await? } else { args.clone() };
    let mut out = BufWriter::with_capacity(OUTPUT_BUFFER_BYTES, &mut *console.out);
    let mut buffered = Console { out: &mut out, err: &mut *console.err, ..*console };
    Box::pin(print_transactions(connector, client, &args, &mut buffered)).await
}

/// Refuses an output at which acknowledged transactions can get lost.
fn check_output(cursor: &str, output: OutputKind) -> Result<(), Failure> {
    let loss = match output {
        OutputKind::Pipe => {
            "each transaction as it enters the pipe, so a reader that fails would lose transactions: use `sorcha-peer consume --exec`"
        }
        OutputKind::Null => {
            "transactions that are lost, because standard output is closed or /dev/null: redirect it to a file"
        }
        OutputKind::File | OutputKind::Other => return Ok(()),
    };
    let cursor = escape::text(cursor);
    Err(Failure::Refused(format!("cursor {cursor} would acknowledge {loss}, or add --yes to accept that")))
}

/// The arguments that print what waits for the cursor, without using the cursor.
async fn start_at_cursor(
    client: &Client,
    args: &TailArgs,
    console: &mut Console<'_>,
) -> Result<TailArgs, Failure> {
    let cursor = cursor_effects::get_cursor(client, args.cursor_name()).await?;
    if cursor.ahead > 0 {
        let ahead = text::count(cursor.ahead, "transaction");
        console.warn(&format!("the output includes {ahead} that the cursor has acknowledged out of order"));
    }
    let mut args = TailArgs { cursor: None, from: after(cursor.position), ..args.clone() };
    if args.registers.is_empty() && args.register_patterns.is_empty() {
        let filter = cursor_effects::select_filter(&cursor);
        args.registers = filter.registers;
        args.register_patterns = filter.register_patterns;
        if !cursor.all_registers && args.registers.is_empty() && args.register_patterns.is_empty() {
            console.warn("the output includes all registers, although the cursor may read only some: name them with --register");
        }
    }
    Ok(args)
}

async fn print_transactions(
    connector: &impl PeerConnector,
    client: Client,
    args: &TailArgs,
    console: &mut Console<'_>,
) -> Result<(), Failure> {
    let end = connector.timeout().map(|timeout| Instant::now() + timeout);
    for warning in check_patterns(&client, &args.register_patterns).await? {
        console.warn(&warning);
    }
    let mut are_names_checked = warn_of_unknown_registers(&client, &args.registers, console).await;
    let own = client.own_uri().await?;
    let mut tail = Subscription::open(client, args.to_request(), console.out_kind, end).await?;
    warn_of_origins(&tail.client, &args.origins, &own, console).await;
    let mut printed = PrintedTransactions::default();
    while args.count.is_none_or(|count| printed.count < count) {
        match show_next(&mut tail, args, &own, connector.output(), &mut printed, console).await {
            Ok(Progress::Delivering) => {}
            Ok(Progress::CaughtUp) => {
                // Only now, because the check may be slow and must not delay the stored transactions.
                if !are_names_checked && (printed.count == 0 || args.registers.len() > 1) {
                    // Scripts often subscribe before the first submission.
                    let for_scripts =
                        if args.waits_for_more() { ScriptWarning::IfMistyped } else { ScriptWarning::Never };
                    let check = warn_of_empty_registers(&tail.client, &args.registers, for_scripts, console);
                    wait_until(end, check).await;
                }
                are_names_checked = true;
                if !args.waits_for_more() {
                    break;
                }
            }
            Err(Failure::TimedOut(_)) if end.is_some_and(|end| end <= Instant::now()) => {
                return Err(too_few(printed.count, args.count));
            }
            Err(failure) if tail.is_broken && tail.named && !args.no_reconnect => {
                let reopened = reopen(connector, args, end, &failure, console).await?;
                tail = reopened.ok_or_else(|| too_few(printed.count, args.count))?;
            }
            Err(failure) => return Err(failure),
        }
    }
    tail.settle(console.out).await
}

/// Whether an event was the end of the stored transactions.
enum Progress {
    Delivering,
    CaughtUp,
}

/// Prints the next event.
async fn show_next(
    tail: &mut Subscription,
    args: &TailArgs,
    own_uri: &str,
    format: Format,
    printed: &mut PrintedTransactions,
    console: &mut Console<'_>,
) -> Result<Progress, Failure> {
    match tail.next(console.out).await? {
        Event::Delivery(delivery) => {
            let transaction = delivery.transaction.unwrap_or_default();
            let position = delivery.position;
            let id = transaction.id.clone();
            let mut unread = delivery.more;
            if !printed.has(&id) {
                if args.raw {
                    if console.out_width.is_some() {
                        let mut escaped = BodyWriter::new(console);
                        tail.copy(&transaction, delivery.more, printed, &mut escaped).await?;
                        escaped.finish()?;
                    } else {
                        tail.copy(&transaction, delivery.more, printed, console.out).await?;
                    }
                    unread = false;
                } else {
                    let body = transaction.body.clone();
                    let is_saved = tail.named && console.out_kind == OutputKind::File;
                    if is_saved && !args.confirm.yes && is_cut(&body, PREVIEW_CHARS) {
                        tail.settle(console.out).await?;
                        return Err(refuse_cut(args.cursor_name()));
                    }
                    print(console, format, own_uri, position, transaction)?;
                    printed.has_warned = printed.has_warned || warn_of_cut(&body, PREVIEW_CHARS, console);
                }
                printed.add();
                if tail.named {
                    printed.remember(position, &id);
                }
            }
            tail.skip(unread, console.out).await?;
            tail.acknowledge(position, console.out).await?;
        }
        Event::Gap(gap) => {
            report_missed(&describe_gap(&gap), tail, args, console).await?;
            // A gap with a reason has no positions of its own, and the next acknowledgement covers it.
            if gap.reason.is_empty() {
                tail.acknowledge(gap.to, console.out).await?;
            }
        }
        Event::OriginGap(gap) if gap.removed => {
            report_missed(&describe_origin_gap(&gap), tail, args, console).await?;
        }
        Event::OriginGap(gap) => writeln!(console.err, "{}: {}", console.program, describe_origin_gap(&gap))?,
        Event::AckDurable(ack) => printed.settle(ack.position),
        Event::CaughtUp(_) => return Ok(Progress::CaughtUp),
        Event::Erasure(erasure) => {
            let register = escape::text(&erasure.register);
            let ids = escape::text(&erasure.transactions.join(" "));
            writeln!(console.err, "{}: erased in register {register}: {ids}", console.program)?;
        }
        Event::BodyPart(_) => {}
    }
    Ok(Progress::Delivering)
}

fn refuse_cut(cursor: &str) -> Failure {
    Failure::Refused(format!(
        "cursor {} would acknowledge a body of which the file gets only {PREVIEW_CHARS} characters: add --raw for bodies alone, use `sorcha-peer consume --exec`, or add --yes to accept that",
        escape::text(cursor)
    ))
}

/// Reports transactions that will never be printed. Fails if a cursor would pass them without
/// `--skip-missed`.
async fn report_missed(
    missed: &str,
    tail: &mut Subscription,
    args: &TailArgs,
    console: &mut Console<'_>,
) -> Result<(), Failure> {
    if tail.named && !args.skip_missed {
        tail.settle(console.out).await?;
        return Err(Failure::Failed(format!("{missed}. To continue without them, add --skip-missed")));
    }
    Ok(writeln!(console.err, "{}: {missed}", console.program)?)
}

fn describe_gap(gap: &Gap) -> String {
    if gap.reason.is_empty() {
        let causes = "retention deleted them, the disk has lost them, or the peer's store was replaced";
        format!("positions {} to {} are gone: {causes}", gap.from, gap.to)
    } else {
        format!("transactions up to position {} were skipped: {}", gap.to, escape::text(&gap.reason))
    }
}

fn describe_origin_gap(gap: &OriginGap) -> String {
    let OriginGap { from_sequence: from, to_sequence: to, incarnation: start, .. } = gap;
    let origin = escape::text(&gap.origin);
    let what = if gap.removed {
        "were removed by retention before this peer returned"
    } else {
        "have not arrived yet; later ones follow"
    };
    let within = match gap.register.as_str() {
        "" => String::new(),
        register => format!(" in register {}", escape::text(register)),
    };
    format!("numbers {from} to {to} of {origin}{within}, start {start}, {what}")
}

/// Subscribes again, retrying with backoff. Returns `None` if the deadline `end` comes first.
async fn reopen(
    connector: &impl PeerConnector,
    args: &TailArgs,
    end: Option<Instant>,
    why: &Failure,
    console: &mut Console<'_>,
) -> Result<Option<Subscription>, Failure> {
    let why = escape::text(&why.to_string());
    let cursor = escape::text(args.cursor_name());
    writeln!(console.err, "{}: {why}; cursor {cursor} goes on when the peer answers", console.program)?;
    let mut pause = AGAIN_MIN;
    loop {
        let at = Instant::now() + pause;
        if end.is_some_and(|end| end <= at) {
            return Ok(None);
        }
        tokio::time::sleep_until(at).await;
        // Resolves the address again, which may have changed.
        if let Ok(client) = connector.connect().await
            && let Ok(opened) = Subscription::open(client, args.to_request(), console.out_kind, end).await
        {
            return Ok(Some(opened));
        }
        pause = (2 * pause).min(AGAIN_MAX);
    }
}

/// Writes the body of the transaction at this position.
pub(crate) async fn body(client: Client, position: u64, to: &mut dyn Write) -> Result<(), Failure> {
    let from = after(position.saturating_sub(1));
    let mut tail = Subscription::open(client.clone(), from, OutputKind::Other, None).await?;
    loop {
        let (part, more) = match client.while_progressing(client.timeout(), tail.next(to)).await?? {
            Event::Delivery(delivery) if delivery.position == position => {
                (delivery.transaction.unwrap_or_default().body, delivery.more)
            }
            Event::BodyPart(part) if part.position == position => (part.body, part.more),
            Event::CaughtUp(_) => {
                return Err(Failure::Refused("retention has just removed it".to_owned()));
            }
            // An earlier transaction of the same origin is delivered first.
            _ => continue,
        };
        to.write_all(&part)?;
        if !more {
            return Ok(());
        }
    }
}

fn print(
    console: &mut Console<'_>,
    format: Format,
    own_uri: &str,
    position: u64,
    mut transaction: Transaction,
) -> Result<(), Failure> {
    let preview = escape::preview(&transaction.body, PREVIEW_CHARS);
    let more = if transaction.body.len() > PREVIEW_CHARS { "…" } else { "" };
    transaction.position = position;
    if format != Format::Table {
        return console.stream_value(format, &Line { transaction, preview });
    }
    print_record(console, own_uri, &transaction, &format!("{preview}{more}"))
}

/// Prints a transaction's line in the table format. `body` is the part of its body to show, escaped.
pub(crate) fn print_record(
    console: &mut Console<'_>,
    own_uri: &str,
    transaction: &Transaction,
    body: &str,
) -> Result<(), Failure> {
    let time = console.tone(Tone::Dim, &text::time(transaction.published_unix_ms));
    let register = if transaction.register.is_empty() { "-" } else { &transaction.register };
    let id = hex::encode(transaction.id.get(..4).unwrap_or(&transaction.id));
    let origin = escape::text(peer_name(&transaction.origin, own_uri));
    let register = escape::text(register);
    let bytes = text::bytes(transaction.body_bytes);
    let headers = headers::describe(transaction).join(", ");
    let headers = if headers.is_empty() { headers } else { format!("[{headers}]  ") };
    let summary = format!("{time}  {origin}  {register}  {bytes:>9}  {id}");
    console.data_record(&summary, &format!("{headers}{body}"))
}

fn too_few(printed: u64, count: Option<u64>) -> Failure {
    let wanted = count.map_or_default(|count| format!(" of {count}"));
    let noun = if printed == 1 && count.is_none() { "transaction" } else { "transactions" };
    Failure::TimedOut(format!("{printed}{wanted} {noun} came before --timeout"))
}
