//! The peer on an ordinary Linux machine as its administrator runs it: with sudo, any umask, a proxy,
//! systemd, a company's DNS and CA.

mod company;
mod hand_written;
mod new_peer;
mod sudo;
mod systemd;
mod tokens;

use std::time::Duration;

/// Nothing here takes longer, even on a busy machine.
const SOON: Duration = Duration::from_secs(90);
