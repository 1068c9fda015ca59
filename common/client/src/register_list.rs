//! The command `register list`: the private registers that the peer is or was a member of, and the open ones
//! that it holds.

use std::time::Duration;

use clap::Args;
use serde::Serialize;
use sorcha_cli::{Cell, Console, Failure, Format, Tone, escape, text};
use sorcha_proto::v1::{ListOpenRegistersRequest, OpenRegister, OpenRegisters, RegisterInfo};

use crate::client::{Client, LIST_BYTES_MAX};

/// Open registers below the table of the private ones (guess: a screen).
const OVERVIEW_ROWS_MAX: u32 = 40;

const NOTES: &str = "\
Columns of the open registers:
  SIZE        Includes headers and indices, as the setting `retention.bytes` does
  LAST        When the newest transaction was published
  LOOKS LIKE  Names that differ only in case, spaces, quotes, hyphens, underscores or invisible characters,
              and the private register that has this short name

The first submission to a name creates an open register, so orders, Orders and \"orders \" are three registers. A subscriber of one gets \
nothing of the others. To find the peer whose application uses a mistyped name, run `tail --register 'orders ' --no-follow`. \
`cursors show NAME` shows which registers a cursor reads.

The register \"\" has the transactions that were submitted without a register. A register leaves the list when retention has removed its \
last transaction.

Without --open, the table has at most 40 open registers. In a script, use --open, --private or `-o json`. JSON has the private registers \
under `registers`, and all open ones under `openRegisters`.

An application's token shows only the open registers that the application may read. A peer lists at most 100,000 open registers, and the \
command warns if there are more.

The first list after a peer's start reads the index of the whole store. If the command times out, run it again: the peer finishes the \
count, and answers later lists from memory.";

/// `register list`.
#[derive(Debug, Clone, Args)]
#[command(after_long_help = NOTES)]
pub struct ListArgs {
    /// List only the private registers
    #[arg(long, conflicts_with_all = ["open", "search", "sort", "limit"])]
    pub private: bool,
    /// List only the open registers. Without this option, their table is shortened, and goes to standard
    /// error unless the output is a terminal
    #[arg(long)]
    pub open: bool,
    /// List only the open registers whose name contains this text, in any case
    #[arg(long, value_name = "TEXT", requires = "open")]
    pub search: Option<String>,
    /// Sort the open registers by name, or with the highest value first [default: name]
    #[arg(long, value_name = "COLUMN", value_parser = ["name", "transactions", "bytes", "last"], requires = "open")]
    pub sort: Option<String>,
    /// List at most this many open registers [default: all]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..), requires = "open")]
    pub limit: Option<u32>,
}

/// The list for programs.
#[derive(Debug, Serialize)]
struct AllRegisters {
    /// The private ones.
    registers: Vec<RegisterInfo>,
    #[serde(flatten)]
    open: Option<OpenRegisters>,
}

pub(crate) async fn list(
    client: &Client,
    format: Format,
    args: &ListArgs,
    console: &mut Console<'_>,
) -> Result<(), Failure> {
    let mut node = client.node().max_decoding_message_size(LIST_BYTES_MAX);
    let is_overview = format == Format::Table && !args.open;
    let request = ListOpenRegistersRequest {
        search: args.search.clone().unwrap_or_default(),
        sort: args.sort.clone().unwrap_or_default(),
        offset: 0,
        limit: if is_overview { OVERVIEW_ROWS_MAX } else { args.limit.unwrap_or(0) },
    };
    if args.open {
        let open = client.answer(node.list_open_registers(request)).await?;
        if format != Format::Table {
            return console.value(format, &open);
        }
        print_open(console, &open.open_registers)?;
        return print_omissions(console, &open);
    }
    let mut all = AllRegisters { registers: client.list_registers().await?, open: None };
    if !args.private {
        // The private registers are worth listing even if the search for open ones fails.
        match client.answer(node.list_open_registers(request)).await {
            Ok(open) => all.open = Some(open),
            Err(failure) => {
                let reason = escape::text(&failure.to_string());
                writeln!(console.err, "warning: the open registers are unknown: {reason}")?;
            }
        }
    }
    if is_overview { print_overview(console, &all) } else { console.value(format, &all) }
}

/// Scripts take each row on standard output for a private register, so only a terminal gets the open ones
/// there.
fn print_overview(console: &mut Console<'_>, all: &AllRegisters) -> Result<(), Failure> {
    print_private(console, &all.registers)?;
    let Some(open) = all.open.as_ref().filter(|open| open.total > 0) else { return Ok(()) };
    if console.out_width.is_some() {
        writeln!(console.out)?;
        print_open(console, &open.open_registers)?;
    } else {
        console.out.flush()?;
        writeln!(console.err)?;
        let mut unused = std::io::sink();
        let mut errors = Console::plain(console.program, &mut *console.err, &mut unused);
        errors.out_width = console.err_width;
        print_open(&mut errors, &open.open_registers)?;
    }
    print_omissions(console, open)
}

fn print_private(console: &mut Console<'_>, registers: &[RegisterInfo]) -> Result<(), Failure> {
    if registers.is_empty() {
        return console.print("there are no private registers here\n");
    }
    let row = |register: &RegisterInfo| {
        // A warning begins with the condition, and goes on with advice.
        let mut conditions: Vec<&str> =
            register.warnings.iter().filter_map(|warning| warning.split(':').next()).collect();
        conditions.dedup();
        let state = match (conditions.is_empty(), register.caught_up) {
            (true, true) => Cell::toned("ok", Tone::Good),
            (true, false) => Cell::toned("catching up", Tone::Dim),
            (false, _) => Cell::toned(conditions.join("; "), Tone::Warning),
        };
        vec![
            Cell::new(&register.name),
            Cell::new(register.members.len().to_string()),
            Cell::new(register.writers.len().to_string()),
            Cell::new(register.linked.len().to_string()),
            Cell::new(describe_count(register)),
            Cell::new(retention(register)),
            state,
        ]
    };
    let head = ["NAME", "MEMBERS", "WRITERS", "LINKED", "TRANSACTIONS", "RETENTION", "STATE"];
    console.table(&head, registers.iter().map(row))
}

/// The number of a private register's transactions, as far as the caller may know it.
pub(crate) fn describe_count(register: &RegisterInfo) -> String {
    if register.count_hidden { "unknown".to_owned() } else { register.transactions.to_string() }
}

fn print_open(console: &mut Console<'_>, registers: &[OpenRegister]) -> Result<(), Failure> {
    if registers.is_empty() {
        return console.print("no open register was found\n");
    }
    let row = |register: &OpenRegister| {
        let alike: Vec<String> = register.looks_like.iter().map(|name| quote_name(name)).collect();
        vec![
            Cell::new(quote_name(&register.name)),
            Cell::new(register.transactions.to_string()),
            Cell::new(text::bytes(register.bytes)),
            Cell::new(text::second(register.last_published_unix_ms)),
            if alike.is_empty() { Cell::new("-") } else { Cell::toned(alike.join(", "), Tone::Warning) },
        ]
    };
    console.table(&["OPEN REGISTER", "TRANSACTIONS", "SIZE", "LAST", "LOOKS LIKE"], registers.iter().map(row))
}

fn print_omissions(console: &mut Console<'_>, open: &OpenRegisters) -> Result<(), Failure> {
    let shown = open.open_registers.len();
    let total = open.total as usize;
    if shown < total {
        writeln!(
            console.err,
            "{shown} of {total} open registers are shown: `register list --open` shows all"
        )?;
    }
    if open.incomplete {
        writeln!(console.err, "warning: the peer holds more open registers than it can list")?;
    }
    Ok(())
}

/// Puts the name of a register in quotes unless a reader can see where it begins and ends, and that it is no
/// pattern.
pub(crate) fn quote_name(name: &str) -> String {
    let is_plain = |letter: char| letter.is_alphanumeric() || "/._-+:@".contains(letter);
    if !name.is_empty() && name.chars().all(is_plain) { name.to_owned() } else { format!("{name:?}") }
}

/// How long the members of a private register keep its transactions.
pub(crate) fn retention(register: &RegisterInfo) -> String {
    match register.retention_age_ms {
        0 => "for ever".to_owned(),
        ms => sorcha_text::format_duration(Duration::from_millis(ms)),
    }
}
