//! Keeps a port mapping on the router by PCP, NAT-PMP or UPnP, so that other peers can dial this peer through
//! a NAT.
//!
//! Leases are renewed at half their lifetime and released at the end; after a crash the router removes them
//! itself. Over IPv6 there is no NAT: a mapping opens the router's firewall, and keeps address and port.

#[cfg(feature = "fuzzing")]
pub mod fuzzing;
mod gateway;
mod lease;
mod nat_pmp;
pub mod nonce;
mod pcp;
mod soap;
mod upnp;

use std::net::SocketAddr;
use std::time::Duration;

use backon::{BackoffBuilder as _, ExponentialBuilder};
use serde::Serialize;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};
use tokio_util::sync::CancellationToken;

use super::interfaces;
pub use gateway::Gateway;
use lease::Lease;
pub use pcp::Nonce;

/// For routers without port mapping. A change of this machine's addresses ends the wait.
const RETRY_AFTER_MAX: Duration = Duration::from_secs(20 * 60);
/// After errors. A router takes a minute or two to start.
const BACKOFF: ExponentialBuilder = ExponentialBuilder::new()
    .with_min_delay(Duration::from_secs(30))
    .with_max_delay(RETRY_AFTER_MAX)
    .without_max_times();
/// The shortest time between two renewals, whatever lifetime the router grants.
const RENEW_AFTER_MIN: Duration = Duration::from_secs(15);
/// Longest wait for the release of a mapping, which delays the end of the process.
const RELEASE_TIMEOUT: Duration = Duration::from_secs(2);

/// The current mapping of the peer's port.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
pub struct PortMapping {
    /// Where the port is reached from outside; `None` while it is not mapped.
    pub external: Option<SocketAddr>,
    /// The name of the protocol that the router speaks.
    #[serde(rename = "by")]
    pub protocol: Option<&'static str>,
    /// Why the last request failed, if it did.
    pub error: Option<String>,
}

/// Keeps this TCP port mapped on the router that `gateway` finds, until `stop`, and sends each change.
/// Releases the port at the end, within 2 s.
pub async fn keep_mapped(
    gateway: fn() -> Option<Gateway>,
    port: u16,
    nonce: Nonce,
    changes: watch::Sender<PortMapping>,
    stop: CancellationToken,
) {
    let report = |lease: Option<&Lease>, error| {
        let external = lease.map(|lease| lease.external);
        let protocol = lease.map(Lease::protocol);
        changes.send_replace(PortMapping { external, protocol, error });
    };
    let mut lease = None;
    let mut backoff = BACKOFF.build();
    loop {
        let addresses = interfaces::local_addresses().unwrap_or_default();
        let renewing = renew_or_obtain(gateway, port, nonce, &mut lease);
        let Some(renewed) = stop.run_until_cancelled(renewing).await else { break };
        lease = lease.filter(|lease| lease.expires > Instant::now());
        let wait = if let (Some(lease), Ok(())) = (&lease, &renewed) {
            backoff = BACKOFF.build();
            (lease.lifetime / 2).max(RENEW_AFTER_MIN)
        } else {
            backoff.next().unwrap_or(RETRY_AFTER_MAX)
        };
        report(lease.as_ref(), renewed.err());
        tokio::select! {
            () = stop.cancelled() => break,
            () = sleep(wait) => {}
            _ = interfaces::wait_for_change(&addresses) => {
                // The old mapping leads to an address that this machine no longer has.
                lease = None;
                backoff = BACKOFF.build();
            }
        }
    }
    let released = match &lease {
        Some(lease) => timeout(RELEASE_TIMEOUT, lease.release()).await,
        None => Ok(Ok(())),
    };
    report(None, released.unwrap_or_else(|_| Err("the router did not answer in time".to_owned())).err());
}

async fn renew_or_obtain(
    gateway: fn() -> Option<Gateway>,
    port: u16,
    nonce: Nonce,
    lease: &mut Option<Lease>,
) -> Result<(), String> {
    if let Some(lease) = lease
        && lease.renew().await.is_ok()
    {
        return Ok(());
    }
    let gateway = gateway().ok_or("this machine has no default route, and so no router to ask")?;
    // If this fails, the old lease stays until it expires.
    *lease = Some(Lease::obtain(gateway, port, nonce).await?);
    Ok(())
}
