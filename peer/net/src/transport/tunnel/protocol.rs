//! The path, sizes and times on which the client and the server of a tunnel agree.

use std::time::Duration;

/// The path of calls over HTTP/1.1.
pub(crate) const EXCHANGE_PATH: &str = "/v1/exchange";
/// Bytes of a session id. It is random and cannot be guessed.
pub(super) const SESSION_ID_BYTES: usize = 16;
/// How long the server may hold back an answer without data: less than the 30 to 60 s after which proxies
/// usually end a silent request.
pub(crate) const POLL_TIME_MAX: Duration = Duration::from_secs(20);
/// Bytes of the stream in one call or answer. Guess: 8 full TLS records; many proxies buffer less than 1 MiB.
pub(super) const SEGMENT_BYTES_MAX: usize = 128 * 1024;
/// One encoded call of a tunnel: its segment and room for the other fields.
pub(crate) const CALL_BYTES_MAX: usize = SEGMENT_BYTES_MAX + 1024;
/// Pipelined calls at a time in each direction. Their segments fill a line of 10 Mbit/s for more than a
/// second.
pub(super) const CALLS_MAX: usize = 12;
/// Unacknowledged bytes of one direction while calls are pipelined.
pub(super) const PIPELINE_BYTES_MAX: usize = CALLS_MAX * SEGMENT_BYTES_MAX;
/// The longest wait between pipelined segments (link.proto).
pub(super) const SPACING_MAX: Duration = Duration::from_secs(1);
