//! Polls the local peer and Sorcha's Register Service for changes. Each poll covers all registers.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::{sleep, timeout};

use crate::bridge::{Bridge, Records};

const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// While the peer starts, every register waits for it.
const STARTING_POLL_INTERVAL: Duration = Duration::from_millis(200);
/// A Register Service that takes longer to list its registers counts as down.
const LIST_TIMEOUT: Duration = Duration::from_secs(10);

pub(super) async fn watch_peer(bridge: Arc<Bridge>) {
    loop {
        let is_settled = bridge.refresh_view().await.is_ok_and(|view| view.is_settled());
        sleep(if is_settled { POLL_INTERVAL } else { STARTING_POLL_INTERVAL }).await;
    }
}

/// Wakes the task of each register whose record has changed: not every docket is announced, and no restore or
/// new name is.
pub(super) async fn watch_records(bridge: Arc<Bridge>) {
    loop {
        let listed = match timeout(LIST_TIMEOUT, bridge.services.registers()).await {
            Ok(listed) => listed.map_err(|error| error.to_string()),
            Err(_) => {
                Err(format!("the Register Service has not listed its registers within {LIST_TIMEOUT:?}"))
            }
        };
        let had_failed = bridge.records.borrow().error.is_some();
        match listed {
            Ok(listed) => {
                let by_id: BTreeMap<_, _> =
                    listed.into_iter().map(|record| (record.id.clone(), record)).collect();
                for register in bridge.registers.read().iter() {
                    let listed = by_id.get(register.id());
                    if register.assignment.channel().is_none() {
                        register.set_record(listed);
                        register.observed.lock().next = listed.map_or(0, |record| record.height);
                    } else if register.observed.lock().record.as_ref() != listed {
                        register.changed.notify_one();
                    }
                }
                bridge.records.send_replace(Records { by_id: Some(by_id), error: None });
                if had_failed {
                    bridge.recoveries.send_replace(());
                }
            }
            Err(error) => {
                if !had_failed {
                    tracing::warn!("{error}");
                }
                bridge.records.send_modify(|records| records.error = Some(error));
            }
        }
        sleep(POLL_INTERVAL).await;
    }
}
