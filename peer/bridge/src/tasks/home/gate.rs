//! Pauses a home's tasks while its database lacks dockets that it has already published, as after a restore
//! from a backup. Until those dockets are back, no transaction goes to the validator and no docket goes to
//! the replicas. Otherwise the register could fork.

use crate::bridge::Bridge;
use crate::installation::http_client::ServiceError;
use crate::registers::shared::{Gate, PublishedHead, SharedRegister};

/// Waits until the Register Service has the last published docket. It asks, because a restore may not have
/// been noticed yet.
pub(crate) async fn await_open(
    bridge: &Bridge,
    register: &SharedRegister,
) -> Result<PublishedHead, ServiceError> {
    let mut gates = register.gate.subscribe();
    loop {
        let gate = gates.borrow_and_update().clone();
        if let Gate::Open(head, _) = &gate {
            let Some(number) = head.height.checked_sub(1) else { return Ok(head.clone()) };
            if bridge.services.docket_hash(register.id(), number).await?.as_ref() == Some(&head.hash) {
                return Ok(head.clone());
            }
            // The publisher may have moved on meanwhile.
            register.set_gate_if(|current| *current == gate, Gate::Held);
            register.changed.notify_one();
        }
        // The sender is in `register`.
        drop(gates.changed().await);
    }
}
