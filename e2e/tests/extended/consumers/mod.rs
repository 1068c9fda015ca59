//! One suite of cases that runs against each client library, through the programs in `e2e/tests/clients/`.
//!
//! `SORCHA_TEST_LANGUAGE` (`python`, `typescript`, `go` or `dotnet`) limits the tests of the module `all` to
//! one language. docs/internals/benchmarks.md says how to run it as a measurement.

mod bodies;
mod client;
mod closing;
mod command_line;
mod cursors;
mod databases;
mod erasures;
mod failover;
mod fetching;
mod forwarding;
mod gaps;
mod handlers;
mod headers;
mod installing;
mod kills;
mod leases;
mod machine;
mod many;
mod mistakes;
mod mock;
mod once;
mod parking;
mod pool;
mod postgres;
mod reading;
mod released;
mod routing;
mod slow_lines;
mod submitting;
mod tls;
mod tls_mock;
mod versions;
mod workers;

use std::thread::ScopedJoinHandle;
use std::time::Duration;

use sorcha_e2e::libraries::Language;
use sorcha_e2e::{require, test_thread};

use crate::consumers::client::Client;

/// The deadline of each step. Guess: a client's retry backoff is up to 30 s, and a busy machine is several
/// times slower than an idle one.
const STEP_MAX: Duration = Duration::from_secs(180);

/// Makes a test of each case in each language. A case gets today's worker with today's library.
macro_rules! suite {
    ([$($name:ident: $language:ident),*] $cases:tt) => {
        $(suite!(@language $name, $language, $cases);)*
    };
    (@language $name:ident, $language:ident, {$($module:ident::$case:ident,)*}) => {
        mod $name {
            $(
                #[test]
                fn $case() -> anyhow::Result<()> {
                    crate::consumers::run_case(crate::consumers::Language::$language, stringify!($name), crate::consumers::$module::$case)
                }
            )*
        }
    };
}

/// Makes one test of each case, which runs it in all languages at the same time, because it mostly waits.
macro_rules! side_by_side {
    ($($module:ident::$case:ident,)*) => {
        mod all {
            $(
                #[test]
                fn $case() -> anyhow::Result<()> {
                    crate::consumers::run_in_all(crate::consumers::$module::$case)
                }
            )*
        }
    };
}

type Case = fn(&Client) -> anyhow::Result<()>;

fn run_case(language: Language, suite: &str, case: Case) -> anyhow::Result<()> {
    let client = require!(Client::current(language)?);
    match suite {
        "asyncio" => case(&client.with("ASYNC", "1")),
        "command" => case(&client.for_command()),
        _ => case(&client),
    }
}

fn run_in_all(case: Case) -> anyhow::Result<()> {
    let mut languages = vec![Language::Python, Language::TypeScript, Language::Go, Language::DotNet];
    if let Ok(wanted) = std::env::var("SORCHA_TEST_LANGUAGE") {
        languages.retain(|language| format!("{language:?}").eq_ignore_ascii_case(&wanted));
        anyhow::ensure!(
            !languages.is_empty(),
            "SORCHA_TEST_LANGUAGE is '{wanted}': use python, typescript, go or dotnet"
        );
    }
    let failures: Vec<String> = std::thread::scope(|scope| {
        let start = |language| test_thread().spawn_scoped(scope, move || run_case(language, "all", case));
        let threads: Vec<_> = languages
            .into_iter()
            .map(|language| (language, start(language).expect("threads can be started")))
            .collect();
        let failure = |(language, thread): (_, ScopedJoinHandle<'_, _>)| {
            let result = thread.join().unwrap_or_else(|_| Err(anyhow::anyhow!("an assertion has failed")));
            Some(format!("{language:?}: {:#}", result.err()?))
        };
        threads.into_iter().filter_map(failure).collect()
    });
    anyhow::ensure!(failures.is_empty(), "{}", failures.join("\n"));
    Ok(())
}

suite! { [python: Python, typescript: TypeScript, go: Go, dotnet: DotNet] {
    kills::each_event_is_handled_once_while_everything_is_killed,
    installing::the_tests_of_the_library_pass,
    submitting::too_few_holders_are_an_error_with_the_id,
    submitting::a_holder_in_another_zone_is_not_one_in_another_site,
    submitting::an_answer_without_an_id_is_no_success,
    submitting::a_private_submission_is_private_or_refused,
    bodies::a_body_that_a_killed_peer_cuts_is_an_error_and_comes_again,
    bodies::a_short_body_is_an_error_in_every_framing,
    once::cursors_that_share_a_database_each_get_every_event_once,
    once::applications_with_equal_cursor_names_each_get_every_event,
    once::the_first_table_of_once_keeps_working,
    once::a_driver_that_counts_no_rows_is_an_error,
    mistakes::a_body_is_published_as_it_is_or_refused,
    mistakes::every_duration_is_sent_with_its_unit,
    mistakes::a_loop_that_is_entered_again_gets_what_it_had_not_finished,
    mistakes::once_gives_a_failed_transaction_again_and_no_other,
    reading::a_gap_is_acknowledged_only_after_it_is_handled,
    reading::private_transactions_are_marked,
    erasures::an_erasure_is_acknowledged_only_after_it_is_handled,
    erasures::a_transaction_whose_body_is_erased_is_skipped,
    erasures::erasures_reach_a_callback_and_disturb_no_other_consumer,
    reading::answers_that_end_early_are_requested_again,
    reading::batches_are_read_at_a_measured_rate,
    submitting::the_default_ack_is_the_peers,
    submitting::a_key_of_another_register_or_alphabet_is_refused,
    leases::a_failure_is_reported_with_what_is_processed,
    machine::the_token_of_the_machine_goes_only_to_the_default_address,
    tls::the_variables_give_address_roots_and_token,
    tls::a_wrong_root_or_name_is_a_final_error,
    tls::settings_that_cannot_work_are_refused_by_name,
    tls::submissions_share_a_connection_and_follow_the_token_file,
    failover::only_the_port_for_applications_moves_a_client,
    versions::every_call_refuses_a_peer_that_is_too_old,
    versions::a_peer_that_is_too_old_is_passed_over,
    versions::the_version_is_read_once_even_if_a_proxy_hides_it,
    versions::a_lost_status_does_not_make_a_refusal_uncertain,
    released::the_common_cases_pass_at_a_peer_of_0_4_0,
    released::the_library_of_0_4_0_passes_the_common_cases,
    released::programs_of_0_4_0_work_with_both_libraries,
    handlers::consume_retries_a_failed_transaction_before_later_ones,
    handlers::stopping_consume_finishes_running_handlers_and_returns_the_rest,
    handlers::gaps_and_erasures_are_handled_between_concurrent_handlers,
    fetching::each_fetched_transaction_has_its_own_result,
    fetching::an_acknowledgement_counts_when_the_loop_over_batches_is_left,
    cursors::a_cursor_is_moved_and_reports_its_lag,
    cursors::a_worker_goes_on_when_its_failing_transaction_is_dropped,
    closing::shutting_the_client_down_ends_every_wait,
    closing::a_submission_in_flight_survives_close,
    many::many_submissions_are_stored_once_and_in_order_although_an_answer_is_lost,
    many::submissions_that_a_busy_peer_refuses_are_sent_again,
    headers::headers_reach_the_handler,
    routing::submissions_without_holders_leave_a_peer_that_is_alone,
    routing::peers_with_a_wrong_certificate_or_stale_tokens_are_passed_over,
    routing::a_refusal_does_not_hide_a_submission_whose_answer_was_lost,
    routing::a_refused_retry_at_the_same_peer_does_not_hide_the_first_attempt,
    routing::a_private_submission_finds_the_member_of_its_register,
    routing::a_consumer_behind_a_proxy_keeps_the_path_and_waits_briefly,
    databases::consume_commits_each_transaction_once_and_its_records_are_pruned,
    databases::pruning_keeps_the_records_on_every_page_although_the_peer_changes,
    installing::the_unit_test_of_the_readme_passes,
}}

// Python's `AsyncPeer`, which shares everything but its I/O with the blocking client.
suite! { [asyncio: Python] {
    slow_lines::a_slow_upload_that_waits_for_holders_is_sent_once,
    slow_lines::a_peer_that_dies_during_a_slow_upload_is_noticed,
    slow_lines::a_batch_whose_download_outlasts_its_lease_comes_once,
    handlers::consume_retries_a_failed_transaction_before_later_ones,
    handlers::stopping_consume_finishes_running_handlers_and_returns_the_rest,
    handlers::gaps_and_erasures_are_handled_between_concurrent_handlers,
    fetching::each_fetched_transaction_has_its_own_result,
    cursors::a_cursor_is_moved_and_reports_its_lag,
    closing::shutting_the_client_down_ends_every_wait,
    many::many_submissions_are_stored_once_and_in_order_although_an_answer_is_lost,
    many::submissions_that_a_busy_peer_refuses_are_sent_again,
    headers::headers_reach_the_handler,
    routing::submissions_without_holders_leave_a_peer_that_is_alone,
    routing::peers_with_a_wrong_certificate_or_stale_tokens_are_passed_over,
    databases::consume_commits_each_transaction_once_and_its_records_are_pruned,
    handlers::a_slow_handler_and_a_failing_one_hold_up_no_other,
    routing::clients_leave_a_peer_that_is_cut_off_and_return_if_no_other_is_left,
    routing::a_standby_takes_a_cursor_over_only_when_it_is_no_longer_in_use,
    postgres::migrated_tables_serve_a_role_that_may_create_none_without_deadlocks,
    submitting::too_few_holders_are_an_error_with_the_id,
    submitting::an_answer_without_an_id_is_no_success,
    submitting::a_slow_pipe_is_submitted_whole,
    submitting::a_frozen_peer_ends_a_submission_after_its_patience,
    tls::a_wrong_root_or_name_is_a_final_error,
    tls::submissions_share_a_connection_and_follow_the_token_file,
    workers::four_workers_share_the_jobs,
    workers::a_stopped_peer_keeps_the_order,
    workers::a_stopped_peer_starts_no_running_job_again,
    workers::a_crash_of_all_peers_starts_no_running_job_again,
    workers::a_long_outage_starts_no_running_job_again,
    workers::an_order_that_kills_its_worker_is_parked_alone,
    workers::a_success_after_the_lease_counts,
    versions::every_call_refuses_a_peer_that_is_too_old,
}}

// `sorcha-peer consume --exec`, through a driver in Python.
suite! { [command: Python] {
    command_line::the_worker_leaves_a_serving_peer_that_is_cut_off,
    command_line::the_worker_leaves_a_serving_peer_that_is_frozen,
    command_line::an_empty_register_gets_a_warning_on_the_port_for_applications,
    command_line::a_wrong_root_or_token_ends_the_worker,
    slow_lines::a_batch_whose_download_outlasts_its_lease_comes_once,
    slow_lines::a_large_body_whose_download_outlasts_its_lease_comes_once,
    cursors::a_worker_goes_on_when_its_failing_transaction_is_dropped,
    handlers::the_order_survives_a_killed_worker,
    routing::a_standby_takes_a_cursor_over_only_when_it_is_no_longer_in_use,
    routing::a_consumer_behind_a_proxy_keeps_the_path_and_waits_briefly,
    workers::four_workers_share_the_jobs,
    workers::a_stopped_peer_keeps_the_order,
    workers::a_stopped_peer_starts_no_running_job_again,
    workers::a_crash_of_all_peers_starts_no_running_job_again,
    workers::a_long_outage_starts_no_running_job_again,
    workers::an_order_that_kills_its_worker_is_parked_alone,
    workers::a_success_after_the_lease_counts,
}}

suite! { [only_python: Python] {
    postgres::frameworks_commit_each_transaction_once,
    tls::process_pools_and_gunicorn_with_gevent_work,
    handlers::a_handler_that_cannot_run_acknowledges_nothing,
    mistakes::a_key_or_register_that_is_no_text_is_converted_or_refused,
}}

suite! { [only_go: Go] {
    routing::a_body_in_a_buffer_is_sent_again_to_the_next_peer,
}}

suite! { [proxied: TypeScript] {
    submitting::a_redirect_that_keeps_the_method_is_followed,
}}

suite! { [readme: Go] {
    installing::the_go_library_installs_without_a_module_proxy,
}}

side_by_side! {
    slow_lines::a_slow_upload_that_waits_for_holders_is_sent_once,
    slow_lines::a_peer_that_dies_during_a_slow_upload_is_noticed,
    slow_lines::a_batch_whose_download_outlasts_its_lease_comes_once,
    many::many_submissions_are_stored_before_the_first_waits_for_holders,
    many::the_next_peer_gets_the_submissions_without_holders_first,
    submitting::a_slow_pipe_is_submitted_whole,
    submitting::a_frozen_peer_ends_a_submission_after_its_patience,
    submitting::a_long_wait_for_holders_is_made_of_short_ones,
    bodies::a_slow_body_is_read_as_long_as_it_progresses,
    reading::a_subscription_ends_when_it_is_cancelled_in_an_outage,
    once::a_duplicate_is_dropped_and_a_reused_key_is_not,
    postgres::once_survives_a_race_for_its_tables_and_failures_and_drops_duplicates,
    postgres::a_missing_database_is_reported_and_a_restart_is_outlasted,
    postgres::the_peer_gets_the_error_of_a_database_without_passwords,
    gaps::a_gap_survives_a_new_disk_of_the_serving_peer,
    leases::a_handler_that_takes_longer_than_the_lease_keeps_its_batch,
    leases::progress_within_a_batch_survives_a_kill,
    leases::a_lost_lease_is_reported_and_its_rest_is_left,
    leases::a_handler_that_hangs_loses_its_batch,
    leases::a_loop_keeps_its_lease_through_slow_and_failing_work,
    parking::one_bad_order_is_parked_and_the_others_are_done,
    parking::nothing_is_parked_in_an_outage,
    tls::a_running_worker_follows_a_rotated_token,
    failover::a_cursor_is_taken_over_if_its_peer_cannot_be_reached,
    failover::a_newly_named_peer_is_tried_before_the_cursor_is_taken_over,
    failover::workers_that_start_at_different_peers_share_a_cursor,
    failover::a_submission_that_overtook_its_first_attempt_is_handled_once,
    failover::each_order_is_handled_once_while_peers_stop_die_and_freeze,
    handlers::a_slow_handler_and_a_failing_one_hold_up_no_other,
    handlers::the_order_survives_a_killed_worker,
    cursors::a_worker_with_another_filter_waits_its_turn_and_skips_nothing,
    routing::clients_leave_a_peer_that_is_cut_off_and_return_if_no_other_is_left,
    routing::a_standby_takes_a_cursor_over_only_when_it_is_no_longer_in_use,
    postgres::migrated_tables_serve_a_role_that_may_create_none_without_deadlocks,
    workers::four_workers_share_the_jobs,
    workers::a_stopped_peer_keeps_the_order,
    workers::a_stopped_peer_starts_no_running_job_again,
    workers::a_crash_of_all_peers_starts_no_running_job_again,
    workers::a_long_outage_starts_no_running_job_again,
    workers::an_order_that_kills_its_worker_is_parked_alone,
    workers::a_success_after_the_lease_counts,
}
