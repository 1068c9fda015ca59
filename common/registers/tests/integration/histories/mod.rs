//! Seeded histories of one register: owners change it while machines are away, lose their disks, are restored
//! from backups or stolen, and while the CA is replaced. Writers publish meanwhile. A model that knows only
//! who signed and stored what, knowing what, then checks the documented promises.
//!
//!     SORCHA_HISTORIES=10000 SORCHA_FIRST_SEED=$RANDOM cargo test -p sorcha-registers --test integration histories

mod check;
mod model;
mod network;
mod play;
mod transactions;

fn from_environment(name: &str, default: u64) -> u64 {
    std::env::var(name).map_or(default, |text| text.parse().unwrap_or_else(|_| panic!("{name} is no number")))
}

#[test]
fn seeds_that_once_failed_hold() {
    for seed in [70_226_766, 70_229_083, 83_007_453, 83_009_697, 88_005_577, 92_002_840, 92_004_857] {
        play::run(seed, false).unwrap_or_else(|story| panic!("seed {seed}:\n{story}"));
    }
    for seed in [22, 1_799_504_264, 1_832_004_591] {
        play::run(seed, true).unwrap_or_else(|story| panic!("seed {seed}:\n{story}"));
    }
}

#[test]
fn removals_hold_and_registers_come_back_in_any_history() {
    let first = from_environment("SORCHA_FIRST_SEED", 1);
    let seeds = first..first + from_environment("SORCHA_HISTORIES", sorcha_test_size::scale(150));
    let mut failures: Vec<String> =
        seeds.filter_map(|seed| Some(format!("seed {seed}:\n{}", play::run(seed, true).err()?))).collect();
    failures.sort_by_key(String::len);
    let shortest = failures[..failures.len().min(3)].join("\n\n");
    assert!(failures.is_empty(), "{} histories fail. The shortest:\n{shortest}", failures.len());
}
