//! The state that a peer reports of itself.

/// How well a peer is connected, or that it drains.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum PeerState {
    #[default]
    Online,
    Degraded,
    Offline,
    Draining,
    /// A state of a later version.
    Unknown,
}

impl PeerState {
    /// Reads the word in a peer's report.
    pub fn parse(word: &str) -> Self {
        let known = [Self::Online, Self::Degraded, Self::Offline, Self::Draining];
        known.into_iter().find(|state| state.as_str().eq_ignore_ascii_case(word)).unwrap_or(Self::Unknown)
    }

    /// The word in a peer's report.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Online => "online",
            Self::Degraded => "degraded",
            Self::Offline => "offline",
            Self::Draining => "draining",
            Self::Unknown => "unknown",
        }
    }
}

/// A peer's sign that another process runs under its identity.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Duplicate {
    /// What the peer has noticed, as a sentence.
    pub fact: String,
    /// The other process started later, so other peers prefer it.
    pub is_displaced: bool,
}
