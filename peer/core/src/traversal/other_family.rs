//! `OtherFamily`: finds this peer's public address in the address family that its link to an introducer does
//! not use.
//!
//! A shop with IPv4 and IPv6 may reach the office over IPv6. The office then cannot tell a shop without IPv6
//! where to connect. So the first shop opens a short IPv4 connection to the office, and asks from where it
//! comes. It does so only when a punch needs the answer.

use std::time::Duration;

use crate::context::Context;
use crate::event::Output;
use crate::links::Session;
use crate::membership::Directory;
use crate::network::address::AddressScope;
use crate::network::path::{FamilyProbe, LocalAddress, ObservedSource};
use crate::types::Time;

/// The wait for the result of a probe. Guess: TCP, TLS and a request on a slow line.
const PROBE_TIMEOUT: Duration = Duration::from_secs(10);
/// How long a result is used. Guess: a NAT soon forgets the port of a closed connection.
const RESULT_AGE_MAX: Duration = Duration::from_secs(60);
/// The pause after a probe without a result. Guess.
const FAILURE_BACKOFF: Duration = Duration::from_secs(10 * 60);

/// Why the address is not known.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum ProbeState {
    Pending,
    /// This machine or the introducer lacks the family.
    Impossible,
}

#[derive(Debug, Default)]
pub(super) struct OtherFamily {
    /// When a probe began whose result has not arrived.
    probed_at: Option<Time>,
    result: Option<(Time, ObservedSource)>,
}

impl OtherFamily {
    /// Returns the source of this peer's connections in the family that `introducer` does not use. Starts a
    /// probe if that is unknown.
    pub(super) fn find_source(
        &mut self,
        introducer: &Session,
        directory: &Directory,
        ctx: &mut Context,
    ) -> Result<ObservedSource, ProbeState> {
        let now = ctx.now.time;
        let wants_ipv4 = introducer.ends.is_some_and(|ends| ends.local.is_ipv6());
        if let Some((at, source)) = self.result
            && source.local.is_ipv4() == wants_ipv4
            && now.since(at) < RESULT_AGE_MAX
        {
            return Ok(source);
        }
        match self.probed_at.map(|at| now.since(at)) {
            Some(age) if age < PROBE_TIMEOUT => return Err(ProbeState::Pending),
            Some(age) if age < FAILURE_BACKOFF => return Err(ProbeState::Impossible),
            _ => {}
        }
        // IPv6 has no NAT, so only a global address leads to the internet.
        let has_family = |own: &LocalAddress| {
            own.address.is_ipv4() == wants_ipv4
                && (wants_ipv4 || AddressScope::of(own.address.ip()) == Some(AddressScope::Global))
        };
        let peer = introducer.peer.id;
        let mut addresses =
            directory.record_of(&peer).map_or_default(|signed| signed.record.addresses.clone());
        if introducer.dialled && !addresses.contains(&introducer.address) {
            addresses.push(introducer.address.clone());
        }
        addresses.retain(|address| address.ip().is_none_or(|ip| ip.is_ipv4() == wants_ipv4));
        if addresses.is_empty() || !ctx.local_addresses.iter().any(has_family) {
            return Err(ProbeState::Impossible);
        }
        self.probed_at = Some(now);
        ctx.output(Output::ObserveOtherFamily(FamilyProbe { peer, addresses, is_ipv4: wants_ipv4 }));
        Err(ProbeState::Pending)
    }

    pub(super) fn observed(&mut self, source: ObservedSource, now: Time) {
        self.probed_at = None;
        self.result = Some((now, source));
    }
}
