//! Reads the size of a peer's store and the free space of its volume from its metrics. The report of a peer
//! of version 0.1 has neither.

use std::net::SocketAddr;

use axum::body::Bytes;
use http::{Request, header};
use sorcha_operator_plan::observed::ObservedDiskSpace;
use sorcha_web::client::send_request;
use tokio::net::TcpStream;

/// Maximum size of a peer's metrics. Those of a new peer have 20 KB.
const METRICS_BYTES_MAX: usize = 1024 * 1024;

/// Requests `/metrics` at this admin port. The error is a message.
pub(super) async fn scrape(address: SocketAddr) -> Result<ObservedDiskSpace, String> {
    let connection = TcpStream::connect(address).await.map_err(|error| error.to_string())?;
    let request = Request::get("/metrics").header(header::HOST, address.to_string()).body(Bytes::new());
    let request = request.map_err(|error| error.to_string())?;
    let answer = send_request(connection, request, METRICS_BYTES_MAX).await?;
    parse(&String::from_utf8_lossy(answer.body()))
        .ok_or_else(|| format!("the answer ({}) lacks the store's metrics", answer.status()))
}

fn parse(metrics: &str) -> Option<ObservedDiskSpace> {
    let gauge = |name: &str| {
        metrics.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' ')?.parse::<u64>().ok())
    };
    let live_bytes = gauge("sorcha_peer_store_live_bytes")?;
    let store_bytes = gauge("sorcha_peer_store_size_bytes").unwrap_or(live_bytes);
    let free_bytes = gauge("sorcha_peer_store_device_free_bytes")?;
    // Release 780105f reports size and free space as 0 until it has measured them.
    let is_measured = gauge("sorcha_peer_store_device_size_bytes")? > 0;
    is_measured.then_some(ObservedDiskSpace { live_bytes, store_bytes, free_bytes })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn metrics(free: &str, size: &str) -> String {
        format!(
            "# TYPE sorcha_peer_store_device_free_bytes gauge\nsorcha_peer_store_device_free_bytes {free}\n\
             sorcha_peer_store_device_size_bytes {size}\nsorcha_peer_store_live_bytes 543\nsorcha_peer_store_size_bytes 900\n"
        )
    }

    #[test]
    fn a_full_volume_is_told_apart_from_one_that_was_not_measured() {
        let space = |free_bytes| Some(ObservedDiskSpace { live_bytes: 543, store_bytes: 900, free_bytes });
        assert_eq!(parse(&metrics("77019983872", "270553174016")), space(77_019_983_872));
        assert_eq!(parse(&metrics("0", "270553174016")), space(0));
        assert_eq!(parse(&metrics("0", "0")), None);
        assert_eq!(parse(&metrics("NaN", "270553174016")), None);
        assert_eq!(parse("sorcha_peer_store_live_bytes 543\n"), None);
    }
}
