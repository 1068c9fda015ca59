//! Seeded histories of admissions, removals, invitations, lost disks, restored backups, reinstalls,
//! promotions, absences, wrong clocks and stolen issuers. After each step a model checks the roster; at the
//! end all members must agree.
//!
//! `SORCHA_HISTORIES` sets their number, and `SORCHA_FIRST_SEED` the first seed. A seed fixes the steps; the
//! roots are new in each run.

mod model;
mod world;

use sorcha_roster::{Issuer, RecoveryCode};

use self::world::World;
use crate::support::issuer;

const HISTORIES_DEFAULT: u64 = 200;
/// Promotions in one history, at most.
const ROOTS: usize = 12;

fn variable(name: &str, default: u64) -> u64 {
    std::env::var(name).map_or(default, |text| text.parse().unwrap_or_else(|_| panic!("{name} is no number")))
}

#[test]
fn removals_hold_admissions_come_back_and_all_members_agree() {
    let first = variable("SORCHA_FIRST_SEED", 0);
    let count = variable("SORCHA_HISTORIES", HISTORIES_DEFAULT);
    let network_key = RecoveryCode::generate().unwrap().network_key();
    let issuers: Vec<Issuer> = (0..ROOTS).map(|_| issuer()).collect();
    let mut failures: Vec<String> = Vec::new();
    let mut shortest: Option<Vec<String>> = None;
    for seed in first..first + count {
        let mut world = World::new(seed, &network_key, &issuers);
        if let Err(fault) = world.run() {
            failures.push(format!("seed {seed}: {fault}"));
            world.log.push(format!("seed {seed}: {fault}"));
            shortest = shortest.into_iter().chain([world.log]).min_by_key(Vec::len);
        }
    }
    assert!(
        failures.is_empty(),
        "{} of {count} histories fail:\n{}\nthe shortest:\n{}",
        failures.len(),
        failures[..failures.len().min(20)].join("\n"),
        shortest.unwrap_or_default().join("\n")
    );
}
