//! Refuses a number in `tail --from` that is no position, such as `7` for seven days. The peer would answer
//! with a gap, because to the peer it looks like a position of a replaced disk.

use sorcha_cli::Failure;
use sorcha_cli::terminal::OutputKind;
use sorcha_proto::v1::SubscribeOpen;
use sorcha_proto::v1::subscribe_event::Event;
use sorcha_proto::v1::subscribe_open::Start;

use crate::client::Client;
use crate::cursor_effects::find_cursor;
use crate::tail_subscription::Subscription;

/// Positions begin at the Unix time in microseconds, so they are above this one of the year 2001. Only an
/// older store can have lower ones.
const POSITION_MIN: u64 = 1_000_000_000_000_000;
/// A peer keeps its positions below this, so that JSON readers take them exactly.
const POSITIONS_END: u64 = 1 << 53;

/// Fails if `start` would be used, and names a position that no store has assigned. Creates no cursor.
pub(crate) async fn check_start(client: &Client, cursor: &str, start: &SubscribeOpen) -> Result<(), Failure> {
    let position = start.position;
    if start.start() != Start::Position
        || position == 0
        || (POSITION_MIN..POSITIONS_END).contains(&position)
        || !cursor.is_empty() && find_cursor(client, cursor).await?.is_some()
    {
        return Ok(());
    }
    let open = SubscribeOpen { headers_only: true, ..start.clone() };
    let mut probe = Subscription::open(client.clone(), open, OutputKind::Other, None).await?;
    let Event::Gap(_) =
        client.while_progressing(client.timeout(), probe.next(&mut std::io::sink())).await??
    else {
        return Ok(());
    };
    Err(Failure::Usage(format!(
        "--from {position} is no position of this peer: give a duration with its unit, such as 7d, a time, `earliest`, \
         or a position that `tail -o json` has printed"
    )))
}
