//! The types of settings for which neither the standard library nor `sorcha-text` has one.

use std::fmt;
use std::net::SocketAddr;
use std::path::PathBuf;

/// Where the local API listens.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ApiAddress {
    /// On TCP. Only a loopback address is accepted unless a token is configured.
    Tcp(SocketAddr),
    /// On a Unix socket.
    Unix(PathBuf),
}

impl fmt::Display for ApiAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Tcp(address) => write!(f, "{address}"),
            Self::Unix(path) => write!(f, "unix:{}", path.display()),
        }
    }
}

/// An entry `ID=PEER` of the bridge's settings: a register (ledger) of Sorcha, and the peer of its home or of
/// a member.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RegisterHome {
    /// 32 lower-case hexadecimal digits.
    pub id: String,
    /// Name or SPIFFE URI.
    pub peer: String,
}

/// Who may create and change the private registers of a peer's trust domain.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DeclaredBy {
    /// The operator and the peers.
    Any,
    /// Only the operator.
    Operator,
}

/// How bodies are compressed on links.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Compression {
    /// With LZ4, if that saves bytes and the remote peer supports it.
    Lz4,
    /// Not at all.
    None,
}

/// How log lines are written.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LogFormat {
    /// For people.
    Text,
    /// One JSON object per line.
    Json,
}

/// What carries a link (a connection between two peers), best first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub enum TransportKind {
    /// gRPC bidirectional stream.
    #[default]
    Stream,
    /// gRPC unary exchange.
    Exchange,
    /// HTTP/1.1.
    Rest,
    /// TLS through another peer, which forwards the bytes and cannot read them.
    Relayed,
}

impl TransportKind {
    /// The word used in status, metrics and logs.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Stream => "stream",
            Self::Exchange => "exchange",
            Self::Rest => "rest",
            Self::Relayed => "relayed",
        }
    }
}
