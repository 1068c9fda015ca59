//! Today's libraries with the peer of the latest release, and the libraries of that release with today's
//! peer.

use std::path::Path;

use anyhow::Context as _;
use sorcha_e2e::files::repository;
use sorcha_e2e::peer::Solo;
use sorcha_e2e::released::Release;
use sorcha_e2e::{released_programs, released_sources};

use crate::consumers::client::Client;
use crate::consumers::once::{consume, submit_events};
use crate::consumers::{Case, cursors, fetching, handlers, headers, leases, many, once, reading, submitting};

const SOURCES: [&str; 2] = ["clients", "e2e/tests/clients"];

/// Cases of the common suite that get their peer from [`Client::prepare_peer`]. Together they use each route
/// that a library calls in normal operation.
const COMMON_CASES: [(&str, Case); 12] = [
    ("holders", submitting::too_few_holders_are_an_error_with_the_id),
    ("keys", submitting::a_key_of_another_register_or_alphabet_is_refused),
    ("many", many::many_submissions_are_stored_once_and_in_order_although_an_answer_is_lost),
    ("holders of many", many::many_submissions_are_stored_before_the_first_waits_for_holders),
    ("headers", headers::headers_reach_the_handler),
    ("retries", handlers::consume_retries_a_failed_transaction_before_later_ones),
    ("stopping", handlers::stopping_consume_finishes_running_handlers_and_returns_the_rest),
    ("fetch", fetching::each_fetched_transaction_has_its_own_result),
    ("batches", fetching::an_acknowledgement_counts_when_the_loop_over_batches_is_left),
    ("leases", leases::a_loop_keeps_its_lease_through_slow_and_failing_work),
    ("cursors", cursors::a_cursor_is_moved_and_reports_its_lag),
    ("once", once::cursors_that_share_a_database_each_get_every_event_once),
];

fn run_common_cases(client: &Client) -> anyhow::Result<()> {
    COMMON_CASES.into_iter().try_for_each(|(name, case)| case(client).context(name))
}

/// The released worker with the library of a source tree.
fn released_worker(
    client: &Client,
    variant: &'static str,
    released: &Path,
    library: &Path,
) -> anyhow::Result<Client> {
    Client::build(client.language, variant, released, library)?.map_err(anyhow::Error::msg)
}

pub(crate) fn the_common_cases_pass_at_a_peer_of_0_4_0(client: &Client) -> anyhow::Result<()> {
    let released = released_programs!();
    run_common_cases(&client.against(&released.peer))
}

pub(crate) fn the_library_of_0_4_0_passes_the_common_cases(client: &Client) -> anyhow::Result<()> {
    let sources = released_sources!(Release::Latest, &SOURCES);
    run_common_cases(&released_worker(client, Release::Latest.commit(), sources.path(), sources.path())?)
}

pub(crate) fn programs_of_0_4_0_work_with_both_libraries(client: &Client) -> anyhow::Result<()> {
    let sources = released_sources!(Release::Latest, &SOURCES);
    for (variant, library) in
        [(Release::Latest.commit(), sources.path()), ("upgraded-from-0.4.0", &repository(""))]
    {
        let program = released_worker(client, variant, sources.path(), library)?;
        let peer = Solo::launch("office")?;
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
