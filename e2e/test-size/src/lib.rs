//! Tells a test the size of its run. `cargo xtask test` without a name or `--all` is the *basic* run, in
//! which seeded tests play a fifth of their seeds. Every other run, also that of plain `cargo test`, plays
//! all.

/// `cargo xtask test` sets this to 1 in the basic run.
const BASIC_VARIABLE: &str = "SORCHA_BASIC_TESTS";
/// The basic run plays one seed in so many. Measured: seeded tests otherwise take half of its processor time.
const ONE_IN: u64 = 5;

/// Whether this is the basic run.
pub fn is_basic() -> bool {
    std::env::var_os(BASIC_VARIABLE).is_some_and(|value| value == "1")
}

/// How many of `full` seeds or rounds this run plays; at least one.
pub fn scale(full: u64) -> u64 {
    if is_basic() { full.div_ceil(ONE_IN) } else { full }
}

/// The seeds of a list that this run plays; at least the first.
pub fn sample(seeds: impl IntoIterator<Item = u64>) -> impl Iterator<Item = u64> {
    seeds.into_iter().step_by(if is_basic() { ONE_IN as usize } else { 1 })
}
