//! A machine's own connection to the internet, such as a shop's mobile line.

/// The rates of a line. Its routers never drop anything: frames wait in their buffers in order, however
/// urgent they are. Traffic within a LAN does not use the line.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Line {
    pub up_bps: u64,
    pub down_bps: u64,
}

impl Line {
    /// A line that delays nothing noticeably.
    pub const FAST: Self = Self { up_bps: 1_000_000_000, down_bps: 1_000_000_000 };
}
