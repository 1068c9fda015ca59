//! Reads from a peer's status whether it may lack transactions that other peers hold. `wait --synced` and
//! `export` both ask this, and the answer follows the peer's own `SyncState`.

use std::fmt;
use std::time::Duration;

use sorcha_cli::escape;
use sorcha_proto::v1::status::State;
use sorcha_proto::v1::{RegisterInfo, Status};

/// How often a command asks whether the peer has caught up.
pub(crate) const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// Why a peer may lack transactions.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Lag<'a> {
    Offline,
    ConfinedToLan,
    /// The store is failing, or has no room for a body that the peer has to fetch.
    Store,
    OpenRegisters,
    PrivateRegister(&'a str),
}

impl fmt::Display for Lag<'_> {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Offline => write!(out, "the peer is offline"),
            Self::ConfinedToLan => write!(out, "the peer is connected only to peers on its own LAN"),
            Self::Store => write!(out, "the peer's disk is full or failing"),
            Self::OpenRegisters => write!(out, "the peer has not caught up with the other peers"),
            Self::PrivateRegister(name) => {
                write!(out, "the peer has not caught up in {}", escape::text(name))
            }
        }
    }
}

/// The first reason that applies. `private` are the private registers that matter to the caller.
pub(crate) fn find_lag<'a>(
    status: &Status,
    private: impl IntoIterator<Item = &'a RegisterInfo>,
) -> Option<Lag<'a>> {
    let lacks_room = status.room.as_ref().is_some_and(|room| room.unfetched_body_bytes > 0);
    if status.state() == State::Offline {
        Some(Lag::Offline)
    } else if status.confined_to_lan {
        Some(Lag::ConfinedToLan)
    } else if lacks_room || !status.store_fault.is_empty() {
        Some(Lag::Store)
    } else if !status.caught_up {
        Some(Lag::OpenRegisters)
    } else {
        let lagging = private.into_iter().find(|register| register.is_member && !register.caught_up);
        lagging.map(|register| Lag::PrivateRegister(&register.name))
    }
}
