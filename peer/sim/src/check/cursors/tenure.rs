//! Names the disks of the *keepers*, the peers that store a cursor, and the subscriptions that they serve.

use sorcha_peer_cursors::failover::{Claim, CursorIdentity};
use sorcha_peer_cursors::fails_over;

use crate::disk::Store;
use crate::peers::Machine;
use crate::register_set::RegisterSet;

/// The right of one subscription to serve a cursor.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Tenure {
    /// Tells the cursor from others that have had its name.
    pub identity: CursorIdentity,
    /// The keeper's claim to serve it; `None` for a cursor with a single keeper.
    pub claim: Option<Claim>,
}

impl Tenure {
    /// The tenure that a store has recorded; `None` if the cursor does not exist there. The time at which a
    /// local cursor was created stands for its life, which a new disk begins again.
    pub fn in_store(store: &Store, name: &str) -> Option<Self> {
        let created_at = store.cursors.get(name)?.created_at;
        Some(match store.cursors.replicas().get(name).filter(|_| fails_over(name)) {
            Some(replica) => Self { identity: replica.identity, claim: replica.claim },
            None => Self { identity: CursorIdentity { life: created_at, started_unix_ms: 0 }, claim: None },
        })
    }
}

/// Tells a disk from those of other keepers, and from the one that replaces it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct DiskId {
    pub keeper: usize,
    replacements: u32,
}

impl DiskId {
    /// The present disk of a machine.
    pub fn of(machine: &Machine) -> Self {
        Self { keeper: machine.number, replacements: machine.disk.replacements }
    }

    /// Whether the machine still has this disk.
    pub fn exists(self, machines: &[Machine]) -> bool {
        self == Self::of(&machines[self.keeper])
    }
}

/// The subscription from which a worker has got events.
#[derive(Debug, Clone, Copy)]
pub struct Source {
    pub disk: DiskId,
    pub tenure: Tenure,
    /// What the worker has asked for.
    pub registers: RegisterSet,
}
