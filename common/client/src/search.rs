//! The command `search`: finds stored transactions by text, header and time.
//!
//! The peer scans for a moment at each request, and says where to continue. Ending the command therefore ends
//! the scan.

use std::time::Instant;

use clap::Args;
use indicatif::ProgressBar;
use sorcha_cli::{Console, Failure, Format, escape, progress, text};
use sorcha_proto::v1::{SearchMatch, SearchRequest, SearchResponse};

use crate::client::PeerConnector;
use crate::period::{check_period, parse_time};
use crate::tail::print_record;
use crate::tail_warnings::{ScriptWarning, warn_of_empty_registers, warn_of_unknown_registers};
use crate::term_hints::{explain_no_match, find_register_name};
use crate::terms::TermArgs;

/// The most matches that a peer returns for one request.
const MATCHES_MAX: u64 = 1_000;

/// `search`.
#[derive(Debug, Clone, Args)]
pub struct SearchArgs {
    #[command(flatten)]
    pub terms: TermArgs,
    /// Register to search. Can be repeated [default: all registers that you may read]
    #[arg(long = "register", value_name = "R")]
    pub registers: Vec<String>,
    /// Search only the registers that match, and those of `--register`. `*` stands for any text
    #[arg(long = "register-pattern", value_name = "PATTERN")]
    pub register_patterns: Vec<String>,
    /// Search only what was published at this time or later. Give a day in UTC (2027-01-01), a time
    /// (2027-01-01T08:00+01:00), or a duration (15m means 15 minutes ago)
    #[arg(long, value_name = "TIME", value_parser = parse_time)]
    pub from: Option<u64>,
    /// Search only what was published before this time
    #[arg(long, value_name = "TIME", value_parser = parse_time)]
    pub until: Option<u64>,
    /// Exit after this many matches
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..))]
    pub count: Option<u64>,
    /// Begin with the transaction that arrived first instead of last
    #[arg(long)]
    pub oldest_first: bool,
}

/// How far a search has come.
#[derive(Debug, Default)]
struct Totals {
    matches: u64,
    searched: u64,
}

impl Totals {
    fn describe(&self) -> String {
        format!("found {} in {}", self.matches, text::count(self.searched, "transaction"))
    }
}

/// Prints the matches as they are found, and then their number on standard error.
pub async fn search(
    connector: &impl PeerConnector,
    args: &SearchArgs,
    console: &mut Console<'_>,
) -> Result<(), Failure> {
    args.terms.refuse_expanded_pattern(&args.register_patterns)?;
    let period = check_period(args.from, args.until)?;
    let client = connector.connect().await?;
    let own_uri = client.own_uri().await?;
    let mut request = SearchRequest {
        texts: args.terms.texts.clone(),
        headers: args.terms.headers.clone(),
        registers: args.registers.clone(),
        register_patterns: args.register_patterns.clone(),
        from_unix_ms: period.start,
        until_unix_ms: args.until,
        oldest_first: args.oldest_first,
        start: 0,
        limit: 0,
    };
    let wanted = args.count.unwrap_or(u64::MAX);
    let began = Instant::now();
    let mut totals = Totals::default();
    let mut is_warned = false;
    // After an error, it clears its line when it is dropped.
    let mut bar = ProgressBar::hidden();
    loop {
        request.limit = wanted.saturating_sub(totals.matches).min(MATCHES_MAX) as u32;
        let mut node = client.node();
        let searching = node.search_transactions(request.clone());
        let step = client.answer_within(client.timeout(), searching).await?.into_inner();
        totals.matches += step.matches.len() as u64;
        totals.searched += step.searched;
        is_warned |= !step.warnings.is_empty();
        bar.suspend(|| print_step(console, connector.output(), &own_uri, &step))?;
        request.start = step.next;
        if step.next == 0 || totals.matches >= wanted {
            break;
        }
        if console.progress && began.elapsed() >= progress::AFTER {
            if bar.is_hidden() {
                bar = progress::spinner("");
            }
            let percent = 100 * step.total.saturating_sub(step.remaining) / step.total.max(1);
            bar.set_message(format!("{percent} %, {}", totals.describe()));
        }
    }
    bar.finish_and_clear();
    let seconds = began.elapsed().as_secs_f64();
    if totals.searched == 0 || args.registers.len() + args.register_patterns.len() > 1 {
        if !is_warned {
            warn_of_unknown_registers(&client, &args.registers, console).await;
        }
        warn_of_empty_registers(&client, &args.registers, ScriptWarning::Always, console).await;
    }
    if totals.matches == 0 {
        if let Some(mistake) = Box::pin(find_register_name(&client, &args.terms)).await {
            console.warn(&mistake);
        }
        Box::pin(explain_no_match(connector, &client, &args.terms, console)).await;
    }
    let stopped = if request.start == 0 { "" } else { "; stopped at --count" };
    Ok(writeln!(console.err, "{}, {seconds:.1} s{stopped}", totals.describe())?)
}

fn print_step(
    console: &mut Console<'_>,
    format: Format,
    own_uri: &str,
    step: &SearchResponse,
) -> Result<(), Failure> {
    for warning in &step.warnings {
        console.warn(warning);
    }
    for found in &step.matches {
        match format {
            Format::Table => print_match(console, own_uri, found)?,
            Format::Json | Format::Yaml => console.stream_value(format, found)?,
        }
    }
    Ok(console.out.flush()?)
}

/// Prints a line as `tail` does, but with the part of the body that was found.
fn print_match(console: &mut Console<'_>, own_uri: &str, found: &SearchMatch) -> Result<(), Failure> {
    let Some(transaction) = &found.transaction else { return Ok(()) };
    let body = if transaction.erased { "(erased)".to_owned() } else { describe_excerpt(found) };
    print_record(console, own_uri, transaction, &body)
}

/// In a binary body, each run of unreadable bytes becomes one dot, so that the texts between them stand out.
fn describe_excerpt(found: &SearchMatch) -> String {
    let before = if found.excerpt_offset > 0 { "…" } else { "" };
    let after = if found.more { "…" } else { "" };
    let is_binary = found.excerpt.contains(|letter: char| letter < '\t');
    let excerpt = if is_binary {
        let parts = found.excerpt.split(|letter: char| letter != ' ' && !letter.is_ascii_graphic());
        parts.filter(|part| !part.is_empty()).collect::<Vec<_>>().join(".")
    } else {
        escape::text(&found.excerpt)
    };
    format!("{before}{excerpt}{after}")
}
