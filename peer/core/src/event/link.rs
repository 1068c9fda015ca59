//! What the driver reports about a link: that it has opened, or why dialling has failed.

use crate::data::distrust::RemoteRefusal;
use crate::message::LinkPeer;
use crate::network::path::{LinkEnds, LinkPath};
use crate::types::{Address, LinkId, OpId, TransportKind};

/// A newly opened link.
#[derive(Debug, Clone)]
pub struct LinkUp {
    /// An id that was never used before.
    pub link: LinkId,
    /// Which side opened it.
    pub opened: LinkOrigin,
    /// The remote peer, identified by its certificate alone.
    pub peer: LinkPeer,
    /// The dialled address, or the remote peer's source address, for display.
    pub address: Address,
    pub transport: TransportKind,
    pub path: LinkPath,
    /// The socket addresses of the link's two ends; `None` if a tunnel, a relay, a proxy or a gateway hides
    /// the addresses.
    pub ends: Option<LinkEnds>,
}

/// Which side opened a link, and what for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LinkOrigin {
    /// This peer, in response to the dial with this token.
    Dialled(OpId),
    /// This peer's network layer, without a request from the core, to replace a link on a worse transport or
    /// with older certificates.
    Replacement,
    /// The remote peer.
    Accepted,
}

/// Why a dial failed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum DialError {
    /// A different peer than expected answered at the address.
    #[error("{address} answers as {found}, not as the peer that was expected there")]
    OtherPeer {
        /// What was dialled.
        address: String,
        /// The SPIFFE URI of the peer that answered.
        found: String,
    },
    /// The certificate of either side was refused.
    #[error("{0}")]
    Untrusted(DialFailure),
    /// No connection was made: the name did not resolve, or the attempt was refused or timed out.
    #[error("{0}")]
    Unreachable(DialFailure),
    /// A peer accepted the connection, but it broke or timed out during the handshake. Usually the machine is
    /// overloaded.
    #[error("{0}")]
    Unfinished(DialFailure),
}

impl DialError {
    /// [`Self::Unreachable`] for this reason.
    pub fn unreachable(reason: String) -> Self {
        Self::Unreachable(reason.into())
    }

    /// The details of the error.
    pub fn to_failure(&self) -> DialFailure {
        match self {
            Self::OtherPeer { .. } => self.to_string().into(),
            Self::Untrusted(failure) | Self::Unreachable(failure) | Self::Unfinished(failure) => {
                failure.clone()
            }
        }
    }
}

/// The details of a failed dial.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct DialFailure {
    /// The error of the first transport.
    pub reason: String,
    /// The errors of the transports that were tried after it.
    pub fallbacks: Vec<String>,
    /// The SPIFFE URI that the remote certificate states, if its CA is unknown.
    pub untrusted_uri: Option<String>,
    /// The first transport met a certificate that names no peer, as a web server or a captive portal has.
    pub is_web_server: bool,
    pub refusal: Option<RemoteRefusal>,
}

impl<T: Into<String>> From<T> for DialFailure {
    fn from(reason: T) -> Self {
        Self { reason: reason.into(), ..Self::default() }
    }
}

impl std::fmt::Display for DialFailure {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.write_str(&self.reason)?;
        self.fallbacks.iter().try_for_each(|error| write!(formatter, "; {error}"))
    }
}
