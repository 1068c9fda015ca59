//! Disks that fill up or lose data.

use sorcha_e2e::client::{submit, try_submit};
use sorcha_e2e::peer::Solo;
use sorcha_e2e::require;
use sorcha_e2e::small_disk::SmallDisk;
use sorcha_e2e::store_files::cut_at;

use super::scenario::Scenario;
use super::shell::{ensure_says, run};

/// A tenth of this is well above the free space at which a peer refuses transactions.
const DISK_MEGABYTES: u32 = 160;

fn fill_and_free(scenario: &mut Scenario<'_>, free_bytes: u64, code: &'static str) -> anyhow::Result<()> {
    let berlin = Solo::prepare("berlin")?;
    std::fs::create_dir(berlin.state())?;
    let disk = require!(SmallDisk::mount(&berlin.state(), DISK_MEGABYTES));
    let berlin = scenario.start(berlin)?;
    submit(&berlin, "news", b"before")?;
    let filler = disk.fill(free_bytes)?;
    try_submit(&berlin, "news", b"meanwhile")?;
    let problem = scenario.await_problem(&berlin, code, "berlin")?;

    ensure_says(&problem.step, "move other programs' files off it")?;
    std::fs::remove_file(filler)?;
    scenario.await_cure(&berlin, &problem)?;
    submit(&berlin, "news", b"afterwards").map(drop)
}

pub(super) fn another_program_fills_the_disk(scenario: &mut Scenario<'_>) -> anyhow::Result<()> {
    fill_and_free(scenario, 1 << 20, "StoreRefuses")
}

pub(super) fn another_program_nearly_fills_the_disk(scenario: &mut Scenario<'_>) -> anyhow::Result<()> {
    fill_and_free(scenario, 12 << 20, "DiskNearlyFull")
}

pub(super) fn the_disk_loses_the_only_copies(scenario: &mut Scenario<'_>) -> anyhow::Result<()> {
    let berlin = scenario.start(Solo::prepare("berlin")?)?;
    for number in 0..5 {
        submit(&berlin, "orders", format!("order {number}").as_bytes())?;
    }
    scenario.stop(&berlin)?;
    cut_at(&berlin.state(), "order 3")?;
    scenario.restart(&berlin)?;
    let problem = scenario.await_problem(&berlin, "DiskDamaged", "berlin")?;

    run(&berlin, &problem.command)?;
    ensure_says(&problem.step, "and then restart it")?;
    scenario.restart(&berlin)?;
    scenario.await_cure(&berlin, &problem)
}
