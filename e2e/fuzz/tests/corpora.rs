//! Everything that is kept for the fuzzer, read once more and changed a little: no finding comes back, and no
//! target is without inputs.

use std::panic::catch_unwind;
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use sorcha_fuzz::{TARGETS, begin, inputs, mutations};
use sorcha_stopwatch::Stopwatch;

/// One input, in a debug build on a busy machine.
const TAKES_MAX: Duration = Duration::from_secs(10);

/// How many changed inputs a target gets. Measured: each number takes about a second in a debug build.
fn count_mutations(target: &str) -> usize {
    match target {
        "frames" | "signed" | "batches" | "packed" | "proxy" | "control" | "stun" => 180_000,
        "carried" | "routers" => 100_000,
        "requests" | "signatures" => 50_000,
        "pushes" | "declarations" | "certificates" | "denied" | "ingest" => 20_000,
        "trees" | "pem" => 7_000,
        "configuration" | "api" => 2_000,
        "manifest" | "segment" => 100,
        "journal" | "rows" => 50,
        _ => 1_000,
    }
}

/// One target after the other: memory is counted for the whole process.
#[test]
fn saved_inputs_and_their_mutations_neither_panic_nor_take_long() {
    for target in TARGETS {
        let kept = inputs(target.name);
        assert!(!kept.is_empty(), "{} has no inputs", target.name);
        let run = |input: &[u8]| {
            let began = Stopwatch::start();
            let line = STANDARD.encode(input);
            let message =
                format!("the last words above are about this line of corpora/{}.txt: {line}", target.name);
            assert!(catch_unwind(|| target.run(input)).is_ok(), "{message}");
            assert!(began.elapsed_without_load() < TAKES_MAX, "{:?}: {message}", began.elapsed());
        };
        begin(target.name);
        for input in &kept {
            run(input);
        }
        for input in mutations(&kept, 1).take(count_mutations(target.name)) {
            run(&input);
        }
    }
}
