//! Reports the state of each copied register to later versions of Sorcha. Without these reports, Sorcha would
//! show a copy as "Checking" for ever.

use std::sync::Arc;
use std::time::Duration;

use crate::bridge::Bridge;
use crate::installation::http_client::ServiceError;
use crate::installation::services::Register;
use crate::registers::plan::Role;
use crate::registers::shared::{Observations, SharedRegister};
use crate::registers::status::State;

/// Sorcha ignores a reported height after 60 s.
const INTERVAL_MAX: Duration = Duration::from_secs(20);

pub(super) async fn report_copies(bridge: Arc<Bridge>) {
    loop {
        tokio::time::sleep(bridge.config.heartbeat.min(INTERVAL_MAX)).await;
        let registers = bridge.registers.read().clone();
        for register in registers {
            // A report would mark any register as remote, and Sorcha deletes a remote register when a user
            // unsubscribes.
            let is_remote = register.observed.lock().record.as_ref().is_some_and(Register::is_remote);
            if is_remote && register.assignment.role == Role::Replica {
                register.warn_of("sync reports", report_copy(&bridge, &register).await);
            }
        }
    }
}

async fn report_copy(bridge: &Bridge, register: &SharedRegister) -> Result<(), ServiceError> {
    let status = bridge.status(register);
    let Some(state) = state_to_report(status.state, &register.observed.lock()) else { return Ok(()) };
    if status.state.is_heard() {
        bridge.services.report_home_height(register.id(), status.dockets + status.behind).await?;
    }
    // Sorcha reads and rewrites the record, which could undo the height of a docket that is written
    // meanwhile.
    let _writing = register.writing.lock().await;
    bridge.services.report_sync_state(register.id(), state).await
}

/// The state in Sorcha's words. Each report changes the record's `updatedAt`, after which the dockets of a
/// forked copy would no longer count as saved. The reports therefore pause from `save` until the repair.
fn state_to_report(state: State, observed: &Observations) -> Option<&'static str> {
    let is_saved = observed.saved_record.is_some() && observed.saved_record == observed.record;
    match state {
        State::Current => Some("FullyReplicated"),
        State::Behind => Some("Syncing"),
        State::Failed if !is_saved => Some("Error"),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_report_changes_the_record_of_a_failed_copy_that_is_saved() {
        let unsaved = Observations { record: Some(Register::default()), ..Observations::default() };
        assert_eq!(state_to_report(State::Failed, &unsaved), Some("Error"));
        let saved = Observations { saved_record: Some(Register::default()), ..unsaved };
        assert_eq!(state_to_report(State::Failed, &saved), None);
        assert_eq!(state_to_report(State::Current, &saved), Some("FullyReplicated"));
    }
}
