//! The command `ping`: makes a peer measure the round-trip time over its link to another peer, and prints the
//! time or why no answer came.

use std::time::Duration;

use clap::Args;
use sorcha_cli::{Console, Failure, Format, escape, progress, text};
use sorcha_proto::v1::{PingRequest, PingResponse};
use sorcha_text::peer_name;

use crate::client::PeerConnector;
use crate::links;

/// Between two pings, as for the `ping` of operating systems.
const PAUSE: Duration = Duration::from_secs(1);
/// Longest wait for one answer. A link that is silent for longer has ended.
const WAIT_MAX: Duration = Duration::from_secs(60);

/// `ping`.
#[derive(Debug, Clone, Args)]
pub struct PingArgs {
    /// Name, SPIFFE URI or id of the peer to ping. A suffix of the name is enough, such as peers-3 or 3
    pub who: String,
    /// Number of pings to send
    #[arg(long, value_name = "N", default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..))]
    pub count: u32,
}

/// `ping`.
pub async fn ping(
    connector: &impl PeerConnector,
    args: &PingArgs,
    console: &mut Console<'_>,
) -> Result<(), Failure> {
    let client = connector.connect().await?;
    let (who, _) = links::resolve_peer(&client, &args.who).await?;
    // Shorter than the timeout of the request, so that the peer can still report the reason.
    let wait = client.timeout().mul_f64(0.8).min(WAIT_MAX);
    let own = client.own_uri().await?;
    let name = |pong: &PingResponse| escape::text(peer_name(&pong.uri, &own));
    let mut answered = Vec::new();
    for number in 0..args.count {
        if number > 0 {
            tokio::time::sleep(PAUSE).await;
        }
        let request = PingRequest { who: who.clone(), wait_ms: wait.as_millis() as u32 };
        let asked = async { client.answer_within(client.timeout(), client.node().ping(request)).await };
        let pong = progress::shown(&format!("waiting for {}", args.who), asked).await?.into_inner();
        if connector.output() != Format::Table {
            console.value(connector.output(), &pong)?;
        } else if pong.rtt_us > 0 {
            let name = name(&pong);
            let address = escape::text(&pong.address);
            let rtt = text::round_trip(pong.rtt_us);
            writeln!(console.out, "{name} at {address}, {}: {rtt}", escape::text(&pong.transport))?;
            console.out.flush()?;
        }
        if pong.rtt_us == 0 {
            let message = format!("{}: {}", name(&pong), escape::text(&pong.reason));
            let failure = if pong.linked { Failure::TimedOut } else { Failure::Unreachable };
            return Err(failure(message));
        }
        answered.push(pong.rtt_us);
    }
    if connector.output() == Format::Table && args.count > 1 {
        answered.sort_unstable();
        let count = answered.len();
        let mean = answered.iter().sum::<u64>() / count as u64;
        let [least, mean, most] = [answered[0], mean, answered[count - 1]].map(text::round_trip);
        writeln!(console.out, "{count} round trips: least {least}, mean {mean}, most {most}")?;
    }
    Ok(())
}
