//! Simulated networks built from network namespaces: one public network, and private networks behind NATs.
//!
//! ```text
//! let lab = Lab::new()?;                              // 203.0.113.0/24 and 2001:db8::/64
//! let server = lab.public.host()?;                    // everybody reaches it
//! let home = lab.public.gateway(Ports::Kept)?;        // a router with a NAT and a firewall
//! let alice = home.lan.host()?;                       // behind it
//! let carrier = lab.public.gateway(Ports::Random)?;
//! let flat = carrier.lan.gateway(Ports::Kept)?;       // a NAT behind a NAT
//! let peer = Solo::prepare("alice")?.on(alice)?;      // a peer on that host
//! ```
//!
//! Dropping the lab removes its namespaces and kills their processes. The next test removes what a killed
//! test left behind. No packet leaves the machine.

mod counters;
mod gateway;
mod lines;
mod namespace;
mod net;
mod servers;
mod shaped;

use std::sync::LazyLock;

pub use counters::SentCounters;
pub use gateway::{Gateway, Ports};
pub use lines::{LINE, Lines, command_in};
pub use net::{Host, Net};
pub use servers::{Running, dnsmasq, find_traefik, miniupnpd, squid, traefik, turnserver};
pub use shaped::{LineBytes, Shape, ShapedLine, ShapedNetwork};

/// Why this system cannot make a NAT. The probe starts dozens of programs, so it runs once.
static NAT_ERROR: LazyLock<Option<String>> = LazyLock::new(|| {
    let tried = Lab::new().and_then(|lab| lab.public.gateway(Ports::Kept).map(drop));
    tried.err().map(|error| format!("this system makes no NAT in a network namespace: {error:#}"))
});

/// A simulated internet.
#[derive(Debug)]
pub struct Lab {
    /// The network with public addresses.
    pub public: Net,
}

impl Lab {
    /// Creates a lab without hosts.
    pub fn new() -> anyhow::Result<Self> {
        namespace::sweep()?;
        Ok(Self { public: Net::public()? })
    }
}

/// Fails with the reason why a lab cannot run here, which may be that one of `programs` is missing.
pub fn check_needs(programs: &[&str]) -> Result<(), String> {
    crate::needs::root()?;
    ["ip", "nft"].iter().chain(programs).try_for_each(|name| crate::needs::program(name))?;
    NAT_ERROR.clone().map_or(Ok(()), Err)
}

/// Returns a new [`Lab`], or skips the test. The arguments name further programs that the test needs.
#[macro_export]
macro_rules! lab_or_skip {
    ($($program:expr),*) => {{
        $crate::require!($crate::lab::check_needs(&[$($program),*]));
        $crate::lab::Lab::new()?
    }};
}
