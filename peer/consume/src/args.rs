//! The arguments of `consume`.

use std::time::Duration;

use clap::{ArgGroup, Args, value_parser};
use sorcha_cli::text;

/// The arguments of `consume`.
#[derive(Debug, Clone, Args)]
#[command(group(ArgGroup::new("handler").required(true).args(["exec", "post"])))]
pub struct ConsumeArgs {
    /// Name of the cursor in which the peer saves the progress. Workers with the same cursor share the work
    #[arg(value_name = "CURSOR", value_parser = clap::builder::NonEmptyStringValueParser::new())]
    pub(crate) cursor: String,
    /// Consume only transactions in these registers
    #[arg(long = "register", value_name = "R")]
    pub registers: Vec<String>,
    /// Consume only transactions in the registers that match, and in those of `--register`. `*` stands for
    /// any text
    #[arg(long = "register-pattern", value_name = "PATTERN")]
    pub register_patterns: Vec<String>,
    /// Shell command to run for each transaction, with the body on its standard input. Exit code 0
    /// acknowledges the transaction. Exit code 75 means "try later", and counts no attempt
    #[arg(long, value_name = "COMMAND")]
    pub(crate) exec: Option<String>,
    /// URL to which each transaction is posted as a CloudEvent. A 2xx response acknowledges the transaction
    #[arg(long, value_name = "URL")]
    pub(crate) post: Option<String>,
    /// Post in the structured mode of CloudEvents, with the attributes and the body in one JSON object. Use
    /// it for a service whose SDK does not decode percent-encoded headers
    #[arg(long, conflicts_with = "exec")]
    pub(crate) structured: bool,
    /// HTTP header to send with each post. `@FILE` reads one from each line of a file before each post, which
    /// keeps a token out of the list of processes. Can be repeated
    #[arg(long = "header", value_name = "NAME:VALUE", conflicts_with = "exec")]
    pub(crate) headers: Vec<String>,
    /// Post this header of a transaction under its own name, such as a webhook's signature. Can be repeated
    #[arg(long = "pass-header", value_name = "NAME", conflicts_with = "exec")]
    pub(crate) passed_headers: Vec<http::HeaderName>,
    /// How many transactions to handle at once. Above 1, a later transaction can finish first
    #[arg(long, value_name = "N", default_value_t = 1, value_parser = value_parser!(u32).range(1..=1000))]
    pub(crate) concurrency: u32,
    /// Park a transaction after this many failed attempts, and let later ones overtake it meanwhile. By
    /// default, a failing transaction holds up all later ones
    #[arg(long, value_name = "N", value_parser = value_parser!(u32).range(1..=1000))]
    pub(crate) park_after: Option<u32>,
    /// Pause before a failed transaction is tried again. With `--park-after`, it doubles up to a minute
    #[arg(long, value_name = "TIME", default_value = "1s", value_parser = text::duration)]
    pub(crate) backoff: Duration,
    /// If this worker dies, its transactions go to another worker after this time. A handler may take longer
    #[arg(long, value_name = "TIME", default_value = "30s", value_parser = text::duration)]
    pub(crate) lease: Duration,
    /// Where a new cursor starts: `earliest`, `latest`, or a time (2026-01-31T12:00:00Z)
    #[arg(long, value_name = "WHERE", default_value = "earliest", value_parser = parse_start)]
    pub(crate) from: String,
    /// Command (with `--exec`) or URL (with `--post`) that gets each gap as JSON. A gap stands for
    /// transactions that were deleted before they were consumed. By default, a gap stops the worker
    #[arg(long, value_name = "HANDLER")]
    pub(crate) on_missed: Option<String>,
    /// Warn of a gap and continue
    #[arg(long, conflicts_with = "on_missed")]
    pub(crate) skip_missed: bool,
    /// Command (with `--exec`) or URL (with `--post`) that gets each erasure as JSON, to delete your copies
    #[arg(long, value_name = "HANDLER")]
    pub(crate) on_erasure: Option<String>,
}

impl ConsumeArgs {
    /// Whether the workers of the cursor take turns, and a failed transaction holds up later ones.
    pub(crate) fn is_ordered(&self) -> bool {
        self.concurrency == 1 && self.park_after.is_none()
    }
}

/// Returns the value of the peer's parameter `from`.
fn parse_start(text: &str) -> Result<String, String> {
    if matches!(text, "earliest" | "latest") {
        return Ok(text.to_owned());
    }
    let advice = "write earliest, latest, or a time such as 2026-01-31T12:00:00Z";
    sorcha_text::parse_time(text).map(sorcha_text::format_time).map_err(|_| advice.to_owned())
}
