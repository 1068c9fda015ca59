//! What all calls of the gRPC method `SubmitStream` share: the size of a part, the wait for an answer, and
//! the check that enough other peers hold a transaction.

use std::time::Duration;

use sorcha_cli::Failure;
use sorcha_proto::v1::{SubmitResponse, SubmitStart};

use crate::client::Client;

/// Bytes sent at a time. The peer waits 30 s for a part, and this one takes 4 s at 32 kbit/s.
pub(super) const PART_BYTES: usize = 16 * 1024;

/// How long the peer may be silent before it answers this submission.
pub(super) fn answer_timeout(client: &Client, start: &SubmitStart) -> Duration {
    // Without `--ack` the peer may wait for holders too, by its own default.
    let wait_ms = if start.holders == Some(0) { 0 } else { start.wait_ms };
    client.timeout() + Duration::from_millis(wait_ms.into())
}

/// Fails unless a transaction has the holders that `--ack` requires. The message calls the transaction
/// `subject`, and ends with `advice`.
pub(super) fn check_copies(
    submitted: &SubmitResponse,
    subject: &dyn std::fmt::Display,
    advice: impl FnOnce() -> String,
) -> Result<(), Failure> {
    if !submitted.pending {
        return Ok(());
    }
    let outside = submitted.outside();
    let holders = match submitted.holders {
        0 if !outside.is_empty() => {
            format!("no peers of another {outside} (those without the setting `{outside}` never count)")
        }
        0 => "no other peers".to_owned(),
        1 => "only 1 other peer".to_owned(),
        holders => format!("only {holders} other peers"),
    };
    Err(Failure::TimedOut(format!(
        "{subject} is accepted and durable at this peer, but {holders} hold it so far: {}",
        advice()
    )))
}
