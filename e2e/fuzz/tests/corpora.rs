//! Everything that is kept for the fuzzer, read once more and changed a little: no finding comes back, and no target is without inputs.

use std::io::Write as _;
use std::panic::catch_unwind;
use std::time::{Duration, Instant};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use sorcha_fuzz::{TARGETS, begin, inputs, mutations};
use sorcha_stopwatch::Stopwatch;

/// One input, in a debug build on a busy machine.
const TAKES_MAX: Duration = Duration::from_secs(10);
/// Changed inputs of each target: 21 targets make half a minute.
const CHANGED_FOR: Duration = Duration::from_millis(1_500);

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
        let until = Instant::now() + CHANGED_FOR;
        let changed = mutations(&kept, 1).take_while(|_| Instant::now() < until).map(|input| run(&input));
        let changed = changed.count();
        let _ = writeln!(std::io::stderr(), "{}: {} kept, {changed} changed", target.name, kept.len());
    }
}
