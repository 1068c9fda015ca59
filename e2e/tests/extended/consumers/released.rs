//! The client libraries of the releases, and the workers that were written for them, with today's peer.

use std::path::Path;

use anyhow::{Context as _, ensure};
use sorcha_e2e::peer::Solo;
use sorcha_e2e::released::Release;
use sorcha_e2e::released_sources;

use crate::consumers::client::{Client, repository};
use crate::consumers::once::{consume, submit_events};
use crate::consumers::reading;

const SOURCES: [&str; 2] = ["clients", "e2e/tests/clients"];

/// The released worker with the library of a source tree.
fn released_worker(
    client: &Client,
    variant: &'static str,
    released: &Path,
    library: &Path,
) -> anyhow::Result<Client> {
    Client::build(client.language, client.test, variant, released, library)?.map_err(anyhow::Error::msg)
}

pub(crate) fn programs_of_0_1_0_work_with_both_libraries(client: &Client) -> anyhow::Result<()> {
    run_with_both_libraries(client, Release::Second, "upgraded-from-0.1.0")
}

pub(crate) fn programs_of_0_2_0_work_with_both_libraries(client: &Client) -> anyhow::Result<()> {
    run_with_both_libraries(client, Release::Third, "upgraded-from-0.2.0")
}

pub(crate) fn programs_of_0_3_0_work_with_both_libraries(client: &Client) -> anyhow::Result<()> {
    run_with_both_libraries(client, Release::Fourth, "upgraded-from-0.3.0")
}

pub(crate) fn programs_of_0_4_0_work_with_both_libraries(client: &Client) -> anyhow::Result<()> {
    run_with_both_libraries(client, Release::Fifth, "upgraded-from-0.4.0")
}

/// `upgraded` names the build of the release's worker with today's library.
fn run_with_both_libraries(client: &Client, release: Release, upgraded: &'static str) -> anyhow::Result<()> {
    let sources = released_sources!(client.test, release, &SOURCES);
    for (variant, library) in [(release.commit(), sources.path()), (upgraded, &repository())] {
        let program = released_worker(client, variant, sources.path(), library)?;
        let peer = Solo::prepare("office")?;
        let _running = peer.start()?;
        // The second run repeats the keys of the first.
        let state = peer.path().join("publisher");
        for count in ["10", "20"] {
            program.run(["publish", &peer.api(), &state.display().to_string(), count])?.ok()?;
            std::fs::remove_file(&state)?;
        }
        for _ in 0..2 {
            assert_eq!(consume(&program, &peer, "billing")?.0, 20, "{variant}");
        }
        submit_events(&peer, 0..5)?;
        assert_eq!(consume(client, &peer, "billing")?.0, 25, "today's worker after {variant}");
        assert_eq!(consume(&program, &peer, "billing")?.0, 25, "{variant} after today's worker");
        reading::private_transactions_are_marked(&program).context(variant)?;
    }
    Ok(())
}

pub(crate) fn a_table_of_the_released_library_keeps_working(client: &Client) -> anyhow::Result<()> {
    let sources = released_sources!(client.test, Release::Second, &SOURCES);
    let released = released_worker(client, Release::Second.commit(), sources.path(), sources.path())?;
    let peer = Solo::prepare("office")?;
    let _running = peer.start()?;
    submit_events(&peer, 0..10)?;
    assert_eq!(consume(&released, &peer, "billing")?.0, 10);
    submit_events(&peer, 10..15)?;
    assert_eq!(consume(client, &peer, "billing")?.0, 15, "after an upgrade");
    assert_eq!(consume(&released, &peer, "billing")?.0, 15, "after a rollback");

    let (handled, errors) = consume(client, &peer, "stock")?;
    ensure!(handled == 20 && errors.contains("once skips"), "{handled}: {errors}");
    let readme = std::fs::read_to_string(repository().join("clients/README.md"))?;
    let assign =
        readme.lines().find(|line| line.starts_with("    INSERT")).context("the README's statement")?;
    client.query_sqlite(&peer.path().join("handled.db"), assign)?;
    for cursor in ["stock", "billing"] {
        let (handled, errors) = consume(client, &peer, cursor)?;
        ensure!(handled == 30 && !errors.contains("once skips"), "{cursor}: {handled}: {errors}");
    }
    Ok(())
}
