//! The background task that makes the private registers of a local network match `spec.registers`, and
//! reports their state as events.
//!
//! The operator sets the members by signing a declaration and sending it to the peers; `Declarer` does that
//! in each pass.

use std::time::{Duration, Instant};

use sorcha_operator_plan::Validated;
use sorcha_operator_plan::registers::{PoolPeer, RegisterProblem, RegistersState, RestoreStage};
use sorcha_operator_services::registers::{Declarer, RegistersOutcome};
use tokio::sync::{mpsc, watch};

use crate::dashboard::LocalNetwork;
use crate::event::Event;

/// Time to the next pass: `RETRY_AFTER` while a declaration waits for peers, otherwise `REFRESH_AFTER`
/// (guesses).
const RETRY_AFTER: Duration = Duration::from_millis(500);
const REFRESH_AFTER: Duration = Duration::from_secs(5);
/// A pending declaration is reported after this time, because peers that start need a moment (a guess).
const REPORT_PENDING_AFTER: Duration = Duration::from_secs(10);

/// The manifest and the peers that run; none for a network that has never had a register.
pub(super) type RegistersTarget = Option<(Validated, Vec<PoolPeer>)>;

/// Runs until the supervisor ends.
pub(super) async fn keep_declared(
    mut target: watch::Receiver<RegistersTarget>,
    source: LocalNetwork,
    events: mpsc::Sender<Event>,
) {
    let declarer = Declarer::default();
    let mut reported = RegistersState::default();
    let mut pending_since: Option<Instant> = None;
    loop {
        let current = target.borrow_and_update().clone();
        let mut wait = Duration::MAX;
        if let Some((network, peers)) = current {
            let RegistersOutcome { state, changes } = match source.identity() {
                Ok(identity) => {
                    let mut outcome =
                        declarer.reconcile(&network, &identity, &peers, RestoreStage::Settled).await;
                    outcome.state.is_local = true;
                    source.set_registers(identity.bundle_pem.clone(), outcome.state.clone());
                    outcome
                }
                Err(why) => RegistersOutcome {
                    state: RegistersState::pending(format!("The operator cannot sign: {why}.")),
                    changes: Vec::new(),
                },
            };
            // The members report on a removed writer just after the declaration has reached them.
            wait = if state.is_pending() || !changes.is_empty() { RETRY_AFTER } else { REFRESH_AFTER };
            let is_pending = state.problem().is_some_and(RegisterProblem::is_passing);
            pending_since = is_pending.then(|| pending_since.unwrap_or_else(Instant::now));
            let mut news: Vec<Event> =
                changes.into_iter().map(|message| Event::Declared { message }).collect();
            if state != reported && pending_since.is_none_or(|since| since.elapsed() >= REPORT_PENDING_AFTER)
            {
                let reason = state.reason().to_owned();
                let message = state.message();
                news.push(Event::Registers { reason, message, registers: state.registers.clone() });
                reported = state;
            }
            for event in news {
                if events.send(event).await.is_err() {
                    return;
                }
            }
        }
        if let Ok(Err(_)) = tokio::time::timeout(wait, target.changed()).await {
            return;
        }
    }
}
