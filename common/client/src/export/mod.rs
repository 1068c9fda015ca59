//! The command `export`: writes the stored transactions of a peer to standard output as JSON Lines.
//!
//! The command subscribes without a cursor, and ends when the peer has delivered all that it held at the
//! start. It keeps one body in memory at a time, and writes a line only when the body is complete.

mod download;
mod names;
mod omissions;

use std::io::{BufWriter, Write as _};

use clap::Args;
use sorcha_cli::text::count;
use sorcha_cli::{Console, Failure};
use sorcha_proto::EARLY_ARRIVAL_MS;
use sorcha_proto::v1::SubscribeOpen;
use sorcha_proto::v1::subscribe_open::Start;

use self::download::Download;
use self::names::check_names;
use self::omissions::list_doubts;
use crate::client::PeerConnector;
use crate::meter::Meter;
use crate::patterns::check_patterns;
use crate::period::{check_period, parse_time};
use crate::reconnect::{Retries, StreamError, reword};
use crate::tail_warnings::warn_of_unknown_registers;
use crate::term_hints::{explain_no_match, find_register_name};
use crate::terms::{TermArgs, TermFilter};

/// Bytes that are written at a time: the size of a pipe's buffer on Linux.
const OUTPUT_BYTES: usize = 64 * 1024;

/// `export`.
#[derive(Debug, Clone, Args)]
#[command(
    after_long_help = "A body is in the field `text`, or in base64 in the field `body` if it is binary. \
                             `submit --import` reads the output."
)]
pub struct ExportArgs {
    #[command(flatten)]
    pub terms: TermArgs,
    /// Register to export. Can be repeated [default: all registers that you may read]
    #[arg(long = "register", value_name = "R")]
    pub registers: Vec<String>,
    /// Export the registers that match, and those of `--register`. `*` stands for any text, as in
    /// 'example.org/sales.*'
    #[arg(long = "register-pattern", value_name = "PATTERN")]
    pub register_patterns: Vec<String>,
    /// Export only what was published at this time or later. Give a day in UTC (2027-01-01), a time
    /// (2027-01-01T08:00+01:00), or a duration (15m means 15 minutes ago)
    #[arg(long, value_name = "TIME", value_parser = parse_time)]
    pub from: Option<u64>,
    /// Export only what was published before this time
    #[arg(long, value_name = "TIME", value_parser = parse_time)]
    pub until: Option<u64>,
    /// Add each origin's signature, so that anyone can check the file with `sorcha-peer verify`
    #[arg(long)]
    pub signed: bool,
    /// Exit with 0 even if the peer may lack transactions, for example because it is offline
    #[arg(long)]
    pub allow_incomplete: bool,
}

impl ExportArgs {
    fn to_request(&self) -> SubscribeOpen {
        let start = if self.from.is_some() { Start::Time } else { Start::Earliest };
        SubscribeOpen {
            start: start.into(),
            from_unix_ms: self.from.unwrap_or(0).saturating_sub(EARLY_ARRIVAL_MS),
            registers: self.registers.clone(),
            register_patterns: self.register_patterns.clone(),
            signed: self.signed,
            ..SubscribeOpen::default()
        }
    }
}

/// `export`.
pub async fn export(
    connector: &impl PeerConnector,
    args: &ExportArgs,
    console: &mut Console<'_>,
) -> Result<(), Failure> {
    Box::pin(export_transactions(connector, args, console)).await
}

async fn export_transactions(
    connector: &impl PeerConnector,
    args: &ExportArgs,
    console: &mut Console<'_>,
) -> Result<(), Failure> {
    args.terms.refuse_expanded_pattern(&args.register_patterns)?;
    let period = check_period(args.from, args.until)?;
    let mut client = connector.connect().await?;
    for warning in check_patterns(&client, &args.register_patterns).await? {
        console.warn(&warning);
    }
    warn_of_unknown_registers(&client, &args.registers, console).await;
    args.terms.check_at_peer(&client).await?;
    check_names(&client, &args.registers, &args.register_patterns).await?;
    if args.registers.is_empty()
        && args.register_patterns.is_empty()
        && let Some(mistake) = find_register_name(&client, &args.terms).await
    {
        return Err(Failure::Refused(format!(
            "{mistake}. To search all registers, add --register-pattern '*'"
        )));
    }
    let request = args.to_request();
    let status = client.status().await?;
    let mut doubts = list_doubts(&client, &request, !args.allow_incomplete).await?;

    // On a terminal, the lines themselves show the progress.
    let meter = Meter::start(console.progress && console.out_width.is_none(), "transactions exported", None);
    let mut download = Download::new(request, period, TermFilter::new(&args.terms));
    let mut retries = Retries::default();
    let result = loop {
        let mut output = BufWriter::with_capacity(OUTPUT_BYTES, &mut *console.out);
        let ended = download.run(&client, &mut output, &meter).await;
        let flushed = output.flush();
        drop(output);
        let failure = match (ended, flushed) {
            (Err(StreamError::Final(failure)), _) => break Err(failure),
            (_, Err(error)) => break Err(error.into()),
            (Ok(()), Ok(())) => break Ok(()),
            (Err(StreamError::Busy(failure) | StreamError::Broken(failure)), Ok(())) => failure,
        };
        if retries.note_failure(download.written()) {
            meter.suspend(|| console.warn(&format!("{failure}; the export goes on when the peer answers")));
        }
        match retries.reconnect(connector, &status.uri).await {
            Some(reconnected) => client = reconnected,
            None => break Err(failure),
        }
    };
    drop(meter);

    let written = download.written();
    let transactions = count(written, "transaction");
    match result {
        Err(failure) if written == 0 => return Err(failure),
        Err(failure) => {
            return Err(reword(failure, |cause| format!("{cause}\nThe export is incomplete: run it again.")));
        }
        Ok(()) => {}
    }
    if written == 0 {
        explain_no_match(connector, &client, &args.terms, console).await;
    }
    doubts.extend(download.omissions().describe());
    if !doubts.is_empty() && !args.allow_incomplete {
        return Err(Failure::Failed(format!(
            "{}\nThe output has {transactions}. To accept an incomplete export, add --allow-incomplete.",
            doubts.join("\n")
        )));
    }
    for warning in &doubts {
        console.warn(warning);
    }
    if args.signed && written > 1 && !args.terms.is_empty() {
        console.warn("a search leaves out numbers, so `verify` may need --allow-incomplete for this file");
    }
    if download.erased() > 0 {
        console.warn(&format!(
            "the output has the headers of {}, with the length and hash of each body",
            count(download.erased(), "erased transaction")
        ));
    }
    // As with a warning, a closed stream does not fail the command.
    let _closed = writeln!(console.err, "exported {transactions}");
    Ok(())
}
