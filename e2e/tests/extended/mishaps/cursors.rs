//! Applications that fail, or that read too late.

use std::sync::mpsc::{RecvTimeoutError, sync_channel};
use std::time::Duration;

use anyhow::ensure;
use sorcha_e2e::client::{await_answer, await_count, await_empty_outbox, request, submit};
use sorcha_e2e::clock::Clock;
use sorcha_e2e::peer::Solo;
use sorcha_e2e::peers::{configure, network};

use super::scenario::Scenario;
use super::shell::{ensure_says, find_command, run};

const BATCH_INTERVAL: Duration = Duration::from_millis(200);

/// How the application `billing` treats its transactions.
#[derive(Clone, Copy)]
enum Billing {
    Works,
    Fails,
    FailsAndParks,
}

impl Billing {
    fn process_batch(self, peer: &Solo) -> anyhow::Result<()> {
        let (parking, result) = match self {
            Self::Works => ("", ""),
            Self::Fails => ("", "&processed=0&reason=unpaid"),
            Self::FailsAndParks => ("&parkAfter=1", "&processed=0&reason=unpaid"),
        };
        let take = |query: &str| {
            let answer = request(peer, "POST", &format!("/v1/cursors/billing/take?{query}{parking}"))?;
            ensure!(answer.code == 200, "{query}: {answer:?}");
            anyhow::Ok(answer.json())
        };
        if let Some(batch) = take("wait=1s")?["batch"].as_str().filter(|batch| !batch.is_empty()) {
            take(&format!("max=0&done={batch}{result}"))?;
        }
        Ok(())
    }

    /// Runs the application until `work` has ended.
    fn run_during<T>(self, peer: &Solo, work: impl FnOnce() -> anyhow::Result<T>) -> anyhow::Result<T> {
        std::thread::scope(|scope| {
            let (running, stopped) = sync_channel::<()>(0);
            let application = scope.spawn(move || {
                while stopped.recv_timeout(BATCH_INTERVAL) == Err(RecvTimeoutError::Timeout) {
                    self.process_batch(peer)?;
                }
                anyhow::Ok(())
            });
            let result = work();
            drop(running);
            application.join().expect("the application does not panic").and(result)
        })
    }
}

fn retry_parked(scenario: &Scenario<'_>, peer: &Solo) -> anyhow::Result<()> {
    let problem = scenario.await_problem(peer, "CursorParked", "billing")?;
    run(peer, &problem.command)?;
    Billing::Works.run_during(peer, || {
        run(peer, find_command(&problem.step, "cursors retry")?)?;
        scenario.await_cure(peer, &problem)
    })
}

pub(super) fn an_application_parks_a_transaction(scenario: &mut Scenario<'_>) -> anyhow::Result<()> {
    let berlin = scenario.start(Solo::prepare("berlin")?)?;
    submit(&berlin, "orders", b"a bad order")?;
    Billing::FailsAndParks
        .run_during(&berlin, || await_answer(&berlin, "/v1/cursors/billing", |it| it["parked"] == 1))?;
    retry_parked(scenario, &berlin)
}

pub(super) fn an_application_fails_without_parking(scenario: &mut Scenario<'_>) -> anyhow::Result<()> {
    let berlin = scenario.start(Solo::prepare("berlin")?)?;
    submit(&berlin, "orders", b"a bad order")?;
    let problem =
        Billing::Fails.run_during(&berlin, || scenario.await_problem(&berlin, "CursorStuck", "billing"))?;

    run(&berlin, &problem.command)?;
    retry_parked(scenario, &berlin)
}

pub(super) fn a_peer_and_an_application_are_away_for_longer_than_retention(
    scenario: &mut Scenario<'_>,
) -> anyhow::Result<()> {
    let peers = network(["berlin", "paris", "rome"])?;
    configure(&peers.each_ref(), "retention: {bytes: 1Mi}\n")?;
    let clock = Clock::make(peers[0].path())?;
    let [berlin, paris, rome] = scenario.start_linked(peers.map(|peer| peer.with_clock(&clock)))?;
    submit(&berlin, "orders", b"before")?;
    await_count(&rome, 1)?;
    Billing::Works
        .run_during(&berlin, || await_answer(&berlin, "/v1/cursors/billing", |it| it["behind"] == 0))?;
    scenario.stop(&rome)?;
    let body = vec![b'x'; 100_000];
    for _ in 0..20 {
        submit(&berlin, "orders", &body)?;
    }
    await_count(&paris, 21)?;
    await_empty_outbox(&berlin)?;
    // Retention never removes what is younger than a minute.
    clock.set(3_600)?;
    for peer in [&berlin, &paris] {
        await_answer(peer, "/v1/status", |status| status["expired"].as_u64() > Some(1))?;
    }
    submit(&berlin, "orders", b"afterwards")?;
    scenario.restart(&rome)?;

    let missed = scenario.await_problem(&rome, "TransactionsMissed", "rome")?;
    ensure_says(&missed.step, "restart rome to end this warning")?;
    scenario.restart(&rome)?;
    await_answer(&rome, "/v1/status", |status| status["caughtUp"] == true)?;
    scenario.await_cure(&rome, &missed)?;

    let behind = scenario.await_problem(&berlin, "CursorBehind", "billing")?;
    ensure_says(&behind.step, "Start the application")?;
    run(&berlin, &behind.command)?;
    Billing::Works.run_during(&berlin, || scenario.await_cure(&berlin, &behind))
}
