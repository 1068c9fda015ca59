//! Problems of the store and its disk.

use sorcha_cli::text::bytes;
use sorcha_problems::wording::{count, sentence};
use sorcha_problems::{Code, Command, Problem, Severity};

use crate::problems::facts::Facts;

/// A disk is nearly full if less than a tenth is free, as in the alert `SorchaPeerDiskNearlyFull`. A tenth of
/// a large shared disk is plenty for a small store, so the free space must also be less than the store's
/// size, or than this. Guess.
const AMPLE_BYTES: u64 = 1 << 30;
/// With less room for transactions than this, the store counts itself as full. A small write still succeeds,
/// and ends the store's fault until the next refusal.
const FULL_ROOM_BYTES: u64 = 1 << 20;
/// The store keeps some megabytes free, so a small disk refuses transactions long before it is nine tenths
/// full. Below this room, the room counts instead of the free space. Guess.
const SMALL_ROOM_BYTES: u64 = 64 << 20;

const MAKE_ROOM: &str =
    "Enlarge the disk, or move other programs' files off it. Leave the peer's own files alone.";

pub(super) fn find(facts: &Facts) -> Vec<Problem> {
    [refuses(facts), nearly_full(facts), damaged(facts)].into_iter().flatten().collect()
}

/// A sentence that ends with a detail from the store. A detail may be about a private transaction, so a peer
/// that has private registers only names the line of its status that has the detail.
fn explain(facts: &Facts, start: &str, detail: &str, line: &str) -> String {
    if facts.has_private_registers() {
        format!("{start}: see the line `{line}` of its status.")
    } else {
        sentence(&format!("{start}: {detail}"))
    }
}

fn refuses(facts: &Facts) -> Option<Problem> {
    let name = &facts.status.name;
    let fault = &facts.status.store_fault;
    let room = facts.status.room.as_ref();
    let (message, step) = if room.is_some_and(|room| room.measured && room.free_bytes == 0) {
        (format!("{name} cannot store transactions, because its disk is full."), MAKE_ROOM)
    } else if fault.is_empty() && room.is_some_and(|room| room.measured && room.free_bytes < FULL_ROOM_BYTES)
    {
        (format!("{name} refuses all but small transactions, because its disk is full."), MAKE_ROOM)
    } else if fault.is_empty() {
        let size = room.map(|room| room.unfetched_body_bytes).filter(|size| *size > 0)?;
        let detail = format!("it does not fetch one of {}", bytes(size));
        (explain(facts, &format!("{name} has no room for large transactions"), &detail, "room"), MAKE_ROOM)
    } else {
        (
            explain(facts, &format!("{name} cannot store transactions"), fault, "store"),
            "If the disk is full, enlarge it or move other programs' files off it. Otherwise, check that it is healthy and writable.",
        )
    };
    Some(Problem::new(Code::StoreRefuses, name, message).with_step(step))
}

fn nearly_full(facts: &Facts) -> Option<Problem> {
    let name = &facts.status.name;
    let room = facts.status.room.as_ref();
    let message = if let Some(room) = room.filter(|room| !room.compaction_fault.is_empty()) {
        let start = format!("{name} cannot free the space of removed transactions");
        explain(facts, &start, &room.compaction_fault, "compaction")
    } else {
        let ample_bytes = AMPLE_BYTES.max(facts.status.store_bytes);
        let disk = facts.disk?;
        let tenth = disk.size_bytes / 10;
        if disk.free_bytes < ample_bytes.min(tenth) {
            format!("The disk of {name} is {}% full.", 100 - 100 * disk.free_bytes / disk.size_bytes)
        } else {
            let room = room.filter(|room| room.measured && room.free_bytes < SMALL_ROOM_BYTES.min(tenth))?;
            let percent = 100 * room.free_bytes / disk.size_bytes;
            format!("Only {percent}% of the disk of {name} is left for transactions.")
        }
    };
    Some(Problem::new(Code::DiskNearlyFull, name, message).with_step(MAKE_ROOM))
}

fn damaged(facts: &Facts) -> Option<Problem> {
    let status = &facts.status;
    let name = &facts.status.name;
    if status.damaged_missing > 0 || status.damage_uncounted {
        let detail = if status.damage_uncounted {
            "an unknown number of transactions may be missing".to_owned()
        } else {
            format!("other peers have not yet replaced {}", count(status.damaged_missing, "transaction"))
        };
        let message = explain(facts, &format!("The disk of {name} has lost data"), &detail, "disk");
        let step = format!(
            "Start all other peers, or restore a backup. If the transactions do not return, stop counting them as missing on {name}, and then restart it:"
        );
        let problem = Problem::new(Code::DiskDamaged, name, message).with_severity(Severity::Error);
        return Some(problem.with_command(step, Command::peer(["store", "accept-loss"])));
    }
    let (message, step) = if !status.disk_warning.is_empty() {
        let start = format!("{name} has trouble with the files of its store");
        (
            explain(facts, &start, &status.disk_warning, "files"),
            "Correct that. Read docs/runbooks.md#a-disk-is-damaged before you restart the peer.",
        )
    } else if status.damaged > 0 {
        (
            format!(
                "The disk of {name} has damaged some data, although no transaction counts as missing now."
            ),
            "Check the disk. If it is healthy, restart the peer to end this warning.",
        )
    } else {
        return None;
    };
    Some(Problem::new(Code::DiskDamaged, name, message).with_step(step))
}
