//! Mishaps on real peers. For each, `status`, the dashboard and the metric name the same problem, and its
//! next step ends it.
//!
//! Some problems appear only after a minute, so all mishaps run side by side, each on its own peers.
//! `SORCHA_MISHAP=cursors` runs only those with that text in their name.

mod backups;
mod certificates;
mod cursors;
mod disks;
mod healthy;
mod links;
mod members;
mod registers;
mod scenario;
mod settings;
mod shell;

use std::sync::Mutex;
use std::time::Duration;

use anyhow::ensure;
use sorcha_e2e::browser::Browser;
use sorcha_e2e::require;

use self::scenario::Scenario;

/// Between the starts of two mishaps, so that their peers do not all start at once.
const START_INTERVAL: Duration = Duration::from_secs(1);

type Mishap = fn(&mut Scenario<'_>) -> anyhow::Result<()>;

macro_rules! with_names {
    ($($mishap:path,)*) => {
        &[$((stringify!($mishap), $mishap),)*]
    };
}

/// Those that wait longest come first.
const MISHAPS: &[(&str, Mishap)] = with_names![
    registers::the_only_other_member_is_off,
    registers::a_removal_waits_for_a_member,
    registers::a_member_is_mistyped,
    links::a_peer_is_off,
    links::a_drain_is_forgotten,
    links::the_bootstrap_address_is_wrong,
    links::a_partner_is_off,
    backups::the_writer_has_died,
    members::the_wrong_machine_is_removed,
    links::a_peer_runs_twice,
    links::the_wrong_peer_is_banned,
    members::a_stolen_issuer_has_removed_a_machine,
    settings::a_clock_is_slow,
    cursors::a_peer_and_an_application_are_away_for_longer_than_retention,
    certificates::a_certificate_file_is_overwritten,
    certificates::a_certificate_is_not_renewed,
    certificates::a_certificate_expires,
    certificates::the_authority_is_ten_years_old,
    certificates::a_peer_lacks_the_root_of_a_partner,
    certificates::the_wrong_peer_is_revoked,
    members::no_second_issuer_is_promoted,
    registers::a_register_has_one_member,
    registers::a_member_claims_a_register,
    cursors::an_application_parks_a_transaction,
    cursors::an_application_fails_without_parking,
    disks::another_program_fills_the_disk,
    disks::another_program_nearly_fills_the_disk,
    disks::the_disk_loses_the_only_copies,
    backups::the_volume_is_not_mounted,
    backups::a_pack_is_moved_away,
    settings::a_line_of_partners_lacks_its_trust_domain,
];

#[test]
fn each_mishap_is_named_everywhere_and_its_next_step_ends_it() -> anyhow::Result<()> {
    let browser = require!(Browser::start(1280, 900)?);
    let browser = &Mutex::new(browser);
    let filter = std::env::var("SORCHA_MISHAP").unwrap_or_default();
    let selected: Vec<_> = MISHAPS.iter().filter(|(name, _)| name.contains(&filter)).collect();
    ensure!(!selected.is_empty(), "no mishap has '{filter}' in its name");
    let mut failures = Vec::new();
    std::thread::scope(|scope| {
        let mut threads = Vec::new();
        for &(name, mishap) in selected {
            threads.push((name, scope.spawn(move || run_mishap(mishap, browser))));
            std::thread::sleep(START_INTERVAL);
        }
        for (name, thread) in threads {
            let result = thread.join().unwrap_or_else(|_| Err("it has panicked".to_owned()));
            failures.extend(result.err().map(|report| format!("==== {name}: {report}")));
        }
    });
    ensure!(failures.is_empty(), "{} mishaps have failed:\n{}", failures.len(), failures.join("\n"));
    Ok(())
}

fn run_mishap(mishap: Mishap, browser: &Mutex<Browser>) -> Result<(), String> {
    let mut scenario = Scenario::new(browser);
    mishap(&mut scenario).map_err(|error| format!("{error:#}\n{}", scenario.describe_peers()))
}
