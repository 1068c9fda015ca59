//! Finds transactions that Sorcha has written directly to a shared register, as its `POST /api/actions` does.
//! No validator seals such a transaction into a docket, so it reaches no other installation.
//!
//! The task follows Sorcha's events, because the Register Service loads a whole register into memory to list
//! any of its transactions.

use std::error::Error;
use std::sync::Arc;
use std::time::Duration;

use sorcha_cli::text::now_unix_ms;

use crate::bridge::Bridge;
use crate::installation::events::{EntryId, TransactionEvents};
use crate::registers::shared::{DirectWrite, SharedRegister};

/// The default interval of heartbeats.
const INTERVAL_MAX: Duration = Duration::from_secs(20);

pub(super) async fn watch_direct_writes(bridge: Arc<Bridge>) {
    let Some(events) = bridge.redis.clone().map(TransactionEvents::new) else { return };
    let mut watched: Vec<Arc<SharedRegister>> = Vec::new();
    let mut last = EntryId::default();
    loop {
        tokio::time::sleep(bridge.config.heartbeat.min(INTERVAL_MAX)).await;
        let mut active = bridge.registers.read().clone();
        active.retain(|register| register.assignment.channel().is_some());
        // A register that has just become active has missed the earlier events.
        if active.iter().any(|register| !watched.iter().any(|known| Arc::ptr_eq(known, register))) {
            last = EntryId { unix_ms: now_unix_ms().saturating_sub(DirectWrite::REPORTED_MS), sequence: 0 };
        }
        watched = active;
        if watched.is_empty() {
            continue;
        }
        // No warning: a copy works without Redis, and an access list may hide the stream.
        if let Err(error) = check_events(&bridge, &events, &watched, &mut last).await {
            tracing::debug!(%error, "cannot look for transactions outside the dockets");
        }
    }
}

/// Checks all events after `last`, and advances `last` past each checked event.
async fn check_events(
    bridge: &Bridge,
    events: &TransactionEvents,
    registers: &[Arc<SharedRegister>],
    last: &mut EntryId,
) -> Result<(), Box<dyn Error + Send + Sync>> {
    loop {
        let page = events.read_after(*last).await?;
        if page.is_empty() {
            return Ok(());
        }
        for (entry, event) in page {
            let register =
                registers.iter().find(|register| register.id().eq_ignore_ascii_case(&event.register_id));
            if let Some(register) = register
                && !event.is_from_system()
                && bridge.services.is_outside_dockets(register.id(), &event.transaction_id).await?
            {
                let write = DirectWrite { transaction: event.transaction_id, unix_ms: entry.unix_ms };
                record_write(register, write);
            }
            *last = entry;
        }
    }
}

fn record_write(register: &SharedRegister, write: DirectWrite) {
    let mut observed = register.observed.lock();
    // Sorcha announces each transaction twice.
    if observed.direct_write.as_ref().is_none_or(|before| before.transaction != write.transaction) {
        tracing::warn!(
            register = register.id(),
            transaction = %write.transaction,
            "Sorcha has stored a transaction outside the dockets, so no other installation gets it"
        );
    }
    observed.direct_write = Some(write);
}
