//! Runs the ledger that finds the transactions which retention removed everywhere before this peer got them.
//! The ledger (`sorcha_peer_cursors::ledger`) makes all decisions. This module performs its reads, requests
//! and saves, and publishes its result.

mod exchange;
mod storage;
#[cfg(test)]
mod tests;

use std::collections::VecDeque;

use futures::StreamExt as _;
use futures::future::try_join;
use futures::stream::FuturesUnordered;
use sorcha_peer_cursors::ledger::{LedgerInput, LedgerOutput, MissedNumbers, Observation, SequenceLedger};
use sorcha_peer_net::transport::Transport;
use sorcha_peer_system::clock::Clock;
use sorcha_tasks::run_essential;
use tokio::task::spawn_blocking;
use tokio::time::sleep_until;

use self::storage::LedgerStorage;
use crate::handle::{NodeHandle, Stopped};

/// Returns the task that runs the ledger, and answers the requests of other peers' ledgers. Call it before
/// the main loop runs: the ledger begins after the transactions that the store has now.
pub fn track_absences(node: NodeHandle, transport: Transport) -> impl Future<Output = ()> {
    let start = *node.store().head().borrow();
    async move {
        let answering = exchange::answer_requests(&node, &transport);
        let _stopped = try_join(answering, run_ledger(&node, &transport, start)).await;
    }
}

async fn run_ledger(node: &NodeHandle, transport: &Transport, start: u64) -> Result<(), Stopped> {
    let clock = Clock::start();
    let storage = LedgerStorage(node.store().clone());
    let file = storage::open_expected_file(node.state_directory());
    let mut ledger = SequenceLedger::new(node.identity().id, start, file.load());
    // The ledger asks a few peers at a time, and each request ends within its timeout.
    let mut requests = FuturesUnordered::new();
    loop {
        let deadline = ledger.poll_deadline().expect("each read is answered before the next wait");
        let input = tokio::select! {
            () = sleep_until(clock.instant(deadline).into()) => {
                LedgerInput::Observation(node.inspect(|peer| Observation::read(peer.view, peer.now)).await?)
            }
            Some(report) = requests.next() => LedgerInput::Report(report?),
        };
        let mut inputs = VecDeque::from([input]);
        while let Some(input) = inputs.pop_front() {
            let now = clock.now();
            let store = storage.clone();
            // Comparing thousands of reported ranges would hold up the main loop, which may share this
            // thread.
            let handling = spawn_blocking(move || {
                run_essential("absences", || ledger.handle(now, &store, input));
                ledger
            });
            ledger = handling.await.map_err(|_| Stopped)?;
            while let Some(output) = ledger.poll_output() {
                match output {
                    LedgerOutput::Read(read) => {
                        let storage = storage.clone();
                        let result = spawn_blocking(move || storage.read(read)).await.map_err(|_| Stopped)?;
                        if let Err(error) = &result {
                            tracing::debug!(%error, "cannot look for missed transactions");
                        }
                        inputs.push_back(LedgerInput::Read(result));
                    }
                    LedgerOutput::Ask { link, peer } => {
                        requests.push(exchange::ask_peer(node, transport, link, peer));
                    }
                    LedgerOutput::Save(times) => {
                        let file = file.clone();
                        if !matches!(spawn_blocking(move || file.save(&times)).await, Ok(Ok(()))) {
                            inputs.push_back(LedgerInput::SaveFailed);
                        }
                    }
                    LedgerOutput::Missed(missed) => publish(node, missed),
                }
            }
        }
    }
}

/// Hands the missed numbers to the APIs, and warns if there are more than before.
fn publish(node: &NodeHandle, missed: MissedNumbers) {
    let removed = missed.count();
    if removed > node.sync().missed().count() {
        // Users name this target in their log filters.
        tracing::warn!(
            target: "sorcha_peer::removed_while_away",
            removed,
            "retention removed transactions from all peers before this one got them"
        );
    }
    node.sync().set_missed(missed);
}
