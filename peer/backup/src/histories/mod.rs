//! Seeded histories that run the real writer, `verify`, `accept-loss` and restore against a model bucket and
//! model peers. They have kills, throttling, damaged objects, delete markers, locks, partial copies, racing
//! writers, replaced disks, retention, erasures and new keys.
//!
//! ```text
//! SORCHA_HISTORIES=3000 SORCHA_FIRST_SEED=1000 cargo test -p sorcha-backup histories::a_whole
//! ```
//!
//! A seed fixes the steps. The certificates are new in each process, so the hashes in the objects' names
//! differ. The modules `bounds`, `verdicts` and `writing` test fixed cases with the same models.
//!
//! # Rules
//!
//! - If any command calls the backup whole, or no object was destroyed, a restore returns everything that a
//!   writer has acknowledged.
//! - Sound data is never called invalid or damaged.
//! - A whole backup has no erased body whose delay has passed, not even in an earlier version of an object.
//! - A command with a key writes no readable body or register name, and in the end every object is under the
//!   newest key.
//! - The backup becomes whole again. It needs `accept-loss` for that only after damage.
//!
//! # What a location cannot reveal
//!
//! The histories avoid or allow these cases:
//!
//! - The newest checkpoints are lost together with their receipts. What remains looks like the backup of an
//!   earlier run.
//! - A whole series is lost before the writer of another series has seen it.
//! - The journal entry with an erasure is lost. The delay then begins again.
//! - An earlier version of a damaged pack still has an erased body.
//! - A body was erased during a run that then failed, and no later run found the erasure. That loss must be
//!   accepted.
//! - A first run was killed between parallel uploads, and its series was never continued. That looks like a
//!   loss, and must be accepted.
//! - A writer returns after a whole retention period, just while the writer of another peer expires its
//!   series.
//!
//! The writer reads less than `verify`. It misses damage that keeps an object's length, erased bodies in old
//! locked checkpoints, a lost erasure that no checkpoint has listed, and, with `--follow`, any damage since
//! its last listing.

mod bounds;
mod bucket;
mod checker;
mod connection;
mod network;
mod signer;
mod steps;
mod target;
mod verdicts;
mod world;
mod writing;

use std::num::NonZero;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Mutex;

use self::steps::{generate, read_variable};
use self::world::World;

const HISTORIES: u64 = 200;
const FAILURES_SHOWN_MAX: usize = 20;

/// A history that has broken a rule.
struct FailedHistory {
    seed: u64,
    cause: String,
    log: String,
}

fn play(seed: u64) -> Result<(), FailedHistory> {
    let (setup, steps) = generate(seed);
    let mut world = World::new(setup);
    // The paused clock waits for the one blocking thread, so the seed's delays decide the order of racing
    // requests.
    let mut builder = tokio::runtime::Builder::new_current_thread();
    let runtime = builder.enable_time().start_paused(true).max_blocking_threads(1).build().unwrap();
    let played = catch_unwind(AssertUnwindSafe(|| runtime.block_on(Box::pin(world.play(steps)))));
    played.map_err(|panic| {
        let cause =
            panic.downcast_ref::<String>().map(String::as_str).or(panic.downcast_ref::<&str>().copied());
        FailedHistory { seed, cause: cause.unwrap_or_default().to_owned(), log: world.describe() }
    })
}

#[test]
fn a_whole_backup_restores_all_that_was_acknowledged_and_keeps_no_erased_body() {
    let first = read_variable("SORCHA_FIRST_SEED", 0);
    let count = read_variable("SORCHA_HISTORIES", sorcha_test_size::scale(HISTORIES));
    let threads = std::thread::available_parallelism().map_or(1, NonZero::get);
    let failures = Mutex::new(Vec::<FailedHistory>::new());
    std::thread::scope(|scope| {
        for thread in 0..threads {
            let seeds = (first..first + count).skip(thread).step_by(threads);
            let failures = &failures;
            scope.spawn(move || {
                for failure in seeds.filter_map(|seed| play(seed).err()) {
                    failures.lock().unwrap().push(failure);
                }
            });
        }
    });
    let mut failures = failures.into_inner().unwrap();
    failures.sort_by_key(|failure| failure.log.len());
    let causes: Vec<String> = failures
        .iter()
        .take(FAILURES_SHOWN_MAX)
        .map(|it| format!("seed {}: {}", it.seed, it.cause))
        .collect();
    assert!(
        failures.is_empty(),
        "{} of {count} histories fail:\n{}\nThe shortest has SORCHA_FIRST_SEED={} SORCHA_HISTORIES=1:\n{}",
        failures.len(),
        causes.join("\n"),
        failures[0].seed,
        failures[0].log
    );
}
