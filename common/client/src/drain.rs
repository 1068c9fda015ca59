//! The commands `drain` and `resume`. A drain prepares a peer for removal, and `resume` cancels the drain.

use std::time::{Duration, Instant};

use clap::Args;
use sorcha_cli::confirm::{ConfirmArgs, Effect};
use sorcha_cli::text::{count, duration};
use sorcha_cli::{Console, Failure, Format, escape, progress};
use sorcha_proto::v1::{DrainRequest, ResumeRequest};

use crate::client::PeerConnector;

/// `drain`.
#[derive(Debug, Clone, Args)]
pub struct DrainArgs {
    /// How long to wait for the drain to finish, such as 60s or 10m
    #[arg(long, value_name = "TIME", value_parser = duration, default_value = "60s")]
    pub wait: Duration,
    /// After the drain, tell the other peers to forget this peer. The process keeps running. In a network
    /// created with `init`, the peer stays a member until you `remove` it
    #[arg(long)]
    pub leave: bool,
    /// Leave even if this peer is the only owner of a private register. A register without an owner cannot be
    /// changed
    #[arg(long, requires = "leave")]
    pub force: bool,
    #[command(flatten)]
    pub confirm: ConfirmArgs,
}

/// Longest wait of one request. A longer drain takes several, so that a hanging peer is noticed.
const REQUEST_WAIT_MS_MAX: u128 = 2_000;

/// `drain`.
pub async fn drain(
    connector: &impl PeerConnector,
    args: &DrainArgs,
    console: &mut Console<'_>,
) -> Result<(), Failure> {
    let client = connector.connect().await?;
    let effect = client.full_status().await.map(|status| {
        let ending = match (args.leave, args.force) {
            (false, _) => "",
            (true, false) => ", and then make the other peers forget it",
            (true, true) => ", and then make the other peers forget it, even if a private register is left without an owner",
        };
        let unsent = count(status.outbox.max(status.undelivered), "unconfirmed transaction");
        let store = format!("its store of {}, including {unsent} of its own", count(status.transactions, "transaction"));
        Effect::new(format!("make {} refuse submissions and hand over {store}{ending}", status.name))
    });
    if args.confirm.confirm_if_known(console, effect)?.is_dry_run() {
        return Ok(());
    }
    let until = Instant::now() + args.wait;
    let asking = async {
        loop {
            let left = until.saturating_duration_since(Instant::now());
            let longest = client.timeout().as_millis() / 2;
            let wait_ms = left.as_millis().min(REQUEST_WAIT_MS_MAX).min(longest) as u32;
            let request = DrainRequest { wait_ms, leaving: Vec::new(), leave: args.leave, force: args.force };
            let answer =
                client.answer_within(client.timeout(), client.node().drain(request)).await?.into_inner();
            if answer.drained || left == Duration::ZERO {
                return Ok::<_, Failure>(answer);
            }
        }
    };
    let answer = progress::shown("handing transactions over to other peers", asking).await?;
    let resume = console.verb(&connector.options(), "resume");
    if connector.output() != Format::Table {
        console.value(connector.output(), &answer)?;
    } else if answer.drained {
        let state = "others hold everything, and nothing is accepted any more";
        writeln!(console.out, "drained: {state}; {resume} takes it back")?;
    }
    if answer.drained {
        return Ok(());
    }
    let why = if answer.reason.is_empty() { "it goes on".to_owned() } else { escape::text(&answer.reason) };
    Err(Failure::TimedOut(format!(
        "not drained within {:?}: no peer that stays in the network has confirmed about {}; {why}. Try again with a longer --wait, or cancel the drain with {resume}",
        args.wait,
        count(answer.remaining, "transaction")
    )))
}

/// `resume`.
pub async fn resume(connector: &impl PeerConnector, console: &mut Console<'_>) -> Result<(), Failure> {
    let client = connector.connect().await?;
    let status = client.answer(client.node().resume(ResumeRequest {})).await?;
    Ok(writeln!(console.out, "{} accepts again", escape::text(&status.name))?)
}
