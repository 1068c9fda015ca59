//! What only a writer can find out. Its report has these findings beside those of the verdict.

use std::fmt::Display;

use sorcha_cli::text;
use sorcha_proto::v1::BackupFinding;

use crate::verdict::finding;

/// The kind of the warning that some peers are away.
pub(crate) const AWAY: &str = "away";

/// The writer of `peer` may still be alive.
pub(super) fn foreign_lease(location: &impl Display, peer: &str) -> BackupFinding {
    finding(
        "foreign-writer",
        location,
        format!("was just written by another network or from another disk ({peer}), so this writer waits"),
        "It begins within five minutes if the other writer has stopped. Give a test network a location of its own.",
    )
}

/// The writer of `peer` has written while this writer was watching.
pub(super) fn foreign_writer(location: &impl Display, peer: &str) -> BackupFinding {
    finding(
        "foreign-writer",
        location,
        format!("is in use by the writer of another network ({peer}), so this writer writes nothing"),
        "Give this network a location of its own. If it replaces the other network, stop that network's writer and then restart this one.",
    )
}

/// Another network has begun this series after the writer's own.
pub(super) fn foreign_series(series: &impl Display, is_restored: bool) -> BackupFinding {
    let effect = if is_restored {
        "includes it unless you give --skip-series"
    } else {
        "leaves it out unless you give --include-copies"
    };
    finding(
        "foreign-series",
        series,
        format!("was added by another network, and a restore {effect}"),
        "Give each network a location of its own.",
    )
}

/// The peer lacks transactions of its network.
pub(super) fn behind(location: &impl Display, reason: &str) -> BackupFinding {
    finding(
        "behind",
        location,
        format!("may lack the network's latest transactions: {reason}"),
        "If this lasts, check the peer with `sorcha-peer status`, or back up another peer.",
    )
}

/// The peer reaches most of its network, but not all of it.
pub(super) fn away(location: &impl Display, reason: &str) -> BackupFinding {
    finding(
        AWAY,
        location,
        format!("lacks anything that absent peers have published since they left: {reason}"),
        "The backup gets those transactions when the peers return.",
    )
}

/// The writer may not delete.
pub(super) fn delete_denied(location: &impl Display, right: &str) -> BackupFinding {
    finding(
        "delete-denied",
        location,
        format!("refuses to delete objects, because the backup writer lacks the right {right}"),
        "Grant that right. Until then nothing expires, erased bodies stay, and small packs are not merged.",
    )
}

/// The writer cannot extend the locks, for the reason in this sentence.
pub(super) fn lock(location: &impl Display, reason: &str) -> BackupFinding {
    finding("lock", location, format!("may lose its protection: {reason}"), "")
}

/// An expiry is dated in the future, and no other peer confirms the present time.
pub(super) fn postponed(location: &impl Display, date_unix_ms: u64) -> BackupFinding {
    let date = text::second(date_unix_ms);
    finding(
        "retention-postponed",
        location,
        format!(
            "keeps deleted transactions too long, because its retention counts from {date}, which is in the future"
        ),
        "Check this machine's clock. If it is right, the writer corrects this once its peer is connected to peers with the same time.",
    )
}

/// The series of another peer is kept beyond the retention.
pub(super) fn unexpired(series: &impl Display, register: &str) -> BackupFinding {
    finding(
        "unexpired",
        series,
        format!("does not expire, because it has the register {register}, which this peer lacks"),
        "Add this peer to the register, or back up a member too.",
    )
}
