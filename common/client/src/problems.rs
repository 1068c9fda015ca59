//! Requests a peer's problems, and runs the commands `status mute` and `status unmute`.

use std::time::Duration;

use clap::Subcommand;
use sorcha_cli::text::{self, long_duration};
use sorcha_cli::{Cell, Console, Failure};
use sorcha_proto::v1::{ListProblemsRequest, Mute, MuteProblemRequest, Problems, UnmuteProblemRequest};

use crate::client::{Client, PeerConnector};
use crate::print_list;

/// The subcommands of `status`.
#[derive(Debug, Clone, Subcommand)]
pub enum MuteVerb {
    /// Mark a problem as expected for a time. It stays in the list, but does not fail --check
    Mute {
        /// Code of the problem, such as PeerAway
        code: String,
        /// Name of the peer, cursor or register that the problem is about [default: any]
        subject: Option<String>,
        /// How long the mute lasts, at most 365 days
        #[arg(long = "for", value_name = "TIME", value_parser = long_duration, default_value = "8h")]
        duration: Duration,
    },
    /// End a mute early, on the peer on which it was set
    Unmute {
        /// Code of the problem, such as PeerAway
        code: String,
        /// Name that was given to `mute` [default: end all mutes of the code]
        subject: Option<String>,
    },
}

/// The problems and mutes of the peer. With `all`, the peer merges in the problems of its network.
pub async fn list_problems(client: &Client, all: bool) -> Result<Problems, Failure> {
    client.answer(client.node().list_problems(ListProblemsRequest { all })).await
}

/// `status mute` and `status unmute`. Prints the mutes that are in force afterwards.
pub async fn change_mute(
    connector: &impl PeerConnector,
    verb: &MuteVerb,
    console: &mut Console<'_>,
) -> Result<(), Failure> {
    let client = connector.connect().await?;
    let answer = match verb.clone() {
        MuteVerb::Mute { code, subject, duration } => {
            let duration_ms = u64::try_from(duration.as_millis()).unwrap_or(u64::MAX);
            let request = MuteProblemRequest { code, subject: subject.unwrap_or_default(), duration_ms };
            client.answer(client.node().mute_problem(request)).await?
        }
        MuteVerb::Unmute { code, subject } => {
            let request = UnmuteProblemRequest { code, subject: subject.unwrap_or_default() };
            client.answer(client.node().unmute_problem(request)).await?
        }
    };
    if !answer.warning.is_empty() {
        console.warn(&answer.warning);
    }
    let row = |mute: &Mute| {
        let subject = if mute.subject.is_empty() { "(any)" } else { mute.subject.as_str() };
        vec![Cell::new(&mute.code), Cell::new(subject), Cell::new(text::second(mute.until_unix_ms))]
    };
    let head = ["MUTED", "SUBJECT", "UNTIL"];
    print_list(console, connector.output(), &answer, &answer.mutes, "no problem is muted", &head, row)
}
