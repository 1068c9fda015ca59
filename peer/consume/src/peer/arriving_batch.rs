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

/// Extends the arriving batch and those in `held`, until the future is dropped. It needs a `connection` of
/// its own, because the download occupies that of the worker. `beginning` gets the first bytes of the answer.
pub(super) async fn extend_leases(
    mut connection: Connection,
    cursor_path: &str,
    lease: Duration,
    held: &[String],
    beginning: oneshot::Receiver<Bytes>,
) -> Infallible {
    let arriving = match beginning.await.ok().and_then(|bytes| parse_batch_name(&bytes)) {
        Some(name) => name,
        None => std::future::pending().await,
    };
    loop {
        tokio::time::sleep(lease / EXTENSIONS_PER_LEASE).await;
        for batch in std::iter::once(&arriving).chain(held) {
            let query = serde_urlencoded::to_string([("batch", batch), ("lease", &format_lease(lease))])
                .expect("pairs of text");
            let request = PeerRequest::new(Method::POST, format!("{cursor_path}/extend?{query}"));
            // The worker learns of a lost lease with its own next request.
            if let Err(error) = connection.call::<IgnoredAny>(request, lease).await {
                drop(connection.plan_retry(error));
            }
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
