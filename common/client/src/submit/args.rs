//! The arguments of `submit`.

use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use sorcha_cli::confirm::ConfirmArgs;
use sorcha_cli::text::duration;
use sorcha_proto::v1::SubmitStart;
use sorcha_settings::HOLDERS_MAX;

/// `submit`.
#[derive(Debug, Clone, Args)]
pub struct SubmitArgs {
    /// Register to submit to. For a private register, give the full name, such as example.org/orders
    #[arg(long, value_name = "R", allow_hyphen_values = true)]
    pub register: Option<String>,
    /// Submit each line of the file as one transaction, in order. The whole file is checked first. If the
    /// command is interrupted, run it again at the same peer: it skips the lines that are submitted already.
    /// A file that has changed or grown is new as a whole, and so is input from a pipe
    #[arg(long, conflicts_with_all = ["text", "import"])]
    pub each_line: bool,
    /// As --each-line, for a file that `export` has written. Each body is submitted with its headers as a new
    /// transaction, to its original register unless you give --register
    #[arg(long, conflicts_with = "text")]
    pub import: bool,
    /// Fail unless the register is private. This prevents a mistyped name from publishing the transaction to
    /// all peers
    #[arg(long)]
    pub private: bool,
    /// Key that makes retries safe. Submitting again with the same key returns the original transaction. By
    /// default, keys are remembered for 24 hours. With --each-line or --import, a new KEY submits the same
    /// file once more, and the same KEY skips the lines that it has submitted and refuses other content
    #[arg(long, value_name = "KEY", value_parser = parse_key, allow_hyphen_values = true)]
    pub idempotency_key: Option<String>,
    /// Header that consumers get with the transaction, such as content-type:application/json. Can be
    /// repeated, up to 1 KiB in all. An erasure cannot remove headers, so keep personal data out of them
    #[arg(long = "header", value_name = "NAME:VALUE")]
    pub headers: Vec<String>,
    /// Where the transaction must be stored before the command succeeds. `local` waits only for this peer's
    /// disk. A number also waits for that many other peers. `site` and `zone` also wait for a peer in another
    /// site or zone [default: local]
    #[arg(long, value_name = "LEVEL", value_parser = parse_ack)]
    pub ack: Option<AckLevel>,
    /// How long to wait for the copies that --ack requires. After this time the command exits with code 5,
    /// but the transaction remains accepted
    #[arg(long, value_name = "TIME", value_parser = duration, default_value = "30s")]
    pub wait: Duration,
    /// File that contains the transaction's body, or - for standard input
    #[arg(required_unless_present = "text")]
    pub file: Option<PathBuf>,
    /// Text to use as the transaction's body, instead of a file
    #[arg(long, conflicts_with = "file", allow_hyphen_values = true)]
    pub text: Option<String>,
    #[command(flatten)]
    pub confirm: ConfirmArgs,
}

impl SubmitArgs {
    /// The name of the register; empty without `--register`.
    pub(super) fn register_name(&self) -> &str {
        self.register.as_deref().unwrap_or_default()
    }

    /// The idempotency key; empty without `--idempotency-key`.
    pub(super) fn key(&self) -> &str {
        self.idempotency_key.as_deref().unwrap_or_default()
    }

    /// The fields that `--ack` and `--wait` set in a submission. `timeout` shortens the wait.
    pub(super) fn to_start(&self, timeout: Option<Duration>) -> SubmitStart {
        let wait = timeout.map_or(self.wait, |timeout| timeout.min(self.wait));
        SubmitStart {
            holders: self.ack.map(|ack| ack.holders),
            outside: self.ack.map_or("", |ack| ack.outside).to_owned(),
            wait_ms: u32::try_from(wait.as_millis()).unwrap_or(u32::MAX),
            ..SubmitStart::default()
        }
    }
}

/// The other peers that must hold a transaction.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct AckLevel {
    /// 0 for `local`.
    holders: u32,
    /// `site` or `zone`; empty: any peer counts.
    outside: &'static str,
}

/// An empty key, as from an unset variable, would let a retry store the transaction twice.
/// Trims the key as HTTP trims a header, so that a key from a file with Windows line ends is the same key.
fn parse_key(text: &str) -> Result<String, &'static str> {
    let text = text.trim_ascii();
    if text.is_empty() {
        Err("the key is empty: give one, or leave the option out")
    } else {
        Ok(text.to_owned())
    }
}

fn parse_ack(text: &str) -> Result<AckLevel, String> {
    let (holders, outside) = match (text, text.parse()) {
        ("local", _) => (0, ""),
        ("site", _) => (1, "site"),
        ("zone", _) => (1, "zone"),
        (_, Ok(holders @ 1..=HOLDERS_MAX)) => (holders, ""),
        _ => {
            return Err(format!(
                "write local, site, zone, or a number of other peers from 1 to {HOLDERS_MAX}"
            ));
        }
    };
    Ok(AckLevel { holders, outside })
}
