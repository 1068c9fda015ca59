//! Sorcha installations, for which programs stand in, share registers through real bridges and real peers.
//!
//! `site` builds the installations; the other modules are named after what they test.

mod advice;
mod installation;
pub(crate) mod line;
mod process;
mod program;
mod site;

mod caller;
mod copying;
mod direct_writes;
mod guide;
mod histories;
mod later_sorcha;
mod measurements;
mod outages;
mod page;
mod peer_routes;
mod recorded;
mod redis_connections;
mod released;
mod restores;
mod rights;
mod routing;
mod sharing;
mod submissions;
mod subscribing;
mod two_writers;
mod workflows;

use std::time::Duration;

const REGISTER: &str = "0f6d2c1e8b5a4d3f9e7c6b5a49382716";
/// Guess: far longer than anything here takes on a busy machine.
const SOON: Duration = Duration::from_secs(40);
/// How long a test watches for what must not happen: two polls of the Register Service, or two of the scaled
/// heartbeats.
const A_WHILE: Duration = Duration::from_secs(2);
