//! Extends the leases of a worker while a batch arrives, which on a slow line can take longer than a lease.

use std::convert::Infallible;
use std::time::Duration;

use bytes::Bytes;
use http::Method;
use serde::de::IgnoredAny;
use tokio::sync::oneshot;

use super::channel::PeerRequest;
use super::connection::Connection;

/// Extensions in the time of one lease. Each may wait in the buffers that the download fills. Guess.
const EXTENSIONS_PER_LEASE: u32 = 10;

/// The download of one batch.
pub(super) struct ArrivingBatch<'a> {
    /// A second connection, because the download occupies that of the worker.
    pub(super) connection: Connection,
    pub(super) cursor_path: &'a str,
    pub(super) lease: Duration,
    /// The names of the worker's other batches.
    pub(super) held: &'a [String],
}

impl ArrivingBatch<'_> {
    /// Runs until it is dropped. `beginning` gets the first bytes of the answer.
    pub(super) async fn extend_leases(mut self, beginning: oneshot::Receiver<Bytes>) -> Infallible {
        let arriving = match beginning.await.ok().and_then(|bytes| parse_batch_name(&bytes)) {
            Some(name) => name,
            None => std::future::pending().await,
        };
        let held = self.held;
        loop {
            tokio::time::sleep(self.lease / EXTENSIONS_PER_LEASE).await;
            for batch in std::iter::once(&arriving).chain(held) {
                self.extend(batch).await;
            }
        }
    }

    /// The worker learns of a lost lease with its own next request.
    async fn extend(&mut self, batch: &str) {
        let lease = format_lease(self.lease);
        let query = serde_urlencoded::to_string([("batch", batch), ("lease", lease.as_str())])
            .expect("pairs of text");
        let request = PeerRequest::new(Method::POST, format!("{}/extend?{query}", self.cursor_path));
        if let Err(error) = self.connection.call::<IgnoredAny>(request, self.lease).await {
            drop(self.connection.plan_retry(error));
        }
    }
}

/// The peer names the batch first in its answer.
fn parse_batch_name(beginning: &[u8]) -> Option<String> {
    let text = String::from_utf8_lossy(beginning);
    let (name, _) = text.strip_prefix("{\"batch\":\"")?.split_once('"')?;
    (!name.is_empty()).then(|| name.to_owned())
}

pub(super) fn format_lease(lease: Duration) -> String {
    format!("{}ms", lease.as_millis())
}
