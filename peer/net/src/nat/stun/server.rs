//! A STUN server for other peers: it answers each Binding request with the address that it came from.
//!
//! It has one address, and announces no other (RFC 5780 § 6). It is of little use for amplification: an
//! answer is at most 24 bytes longer than its request (60 bytes for 48 over IPv4 with all headers), answers
//! get no answer, and each source has a rate limit.

use std::collections::hash_map::RandomState;
use std::hash::BuildHasher as _;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use sorcha_rate_limit::RateLimit;
use tokio::net::UdpSocket;
use tokio::time::{Instant, sleep};

use super::message::{self, MESSAGE_BYTES_MAX};

/// Between two answers to one source on average. A peer sends three requests each few minutes; guess: for a
/// thousand peers behind one carrier's NAT.
const SOURCE_INTERVAL: Duration = Duration::from_millis(100);
const SOURCE_BURST: Duration = Duration::from_secs(5);
/// Between two answers to any source: 1 Mbit/s with all headers.
const TOTAL_INTERVAL: Duration = Duration::from_micros(500);
const TOTAL_BURST: Duration = Duration::from_secs(1);
/// The number of per-source rate limits, which take 64 KiB. A hash assigns each source to one of them.
const SOURCE_BUCKETS: usize = 4_096;
/// After an error of the socket, so that a lasting one takes no processor time.
const ERROR_PAUSE: Duration = Duration::from_millis(20);

/// Answers on this socket until the future is dropped.
pub async fn serve(socket: UdpSocket) {
    let mut limits = RateLimits::new();
    let mut buffer = [0; MESSAGE_BYTES_MAX];
    loop {
        let Ok((length, source)) = socket.recv_from(&mut buffer).await else {
            sleep(ERROR_PAUSE).await;
            continue;
        };
        // An IPv6 socket shows IPv4 addresses as mapped ones.
        let seen = SocketAddr::new(source.ip().to_canonical(), source.port());
        if let Some(answer) = message::answer_request(&buffer[..length], seen)
            && limits.allow(seen.ip())
        {
            // An answer is lost if the system's buffer is full, like any datagram.
            let _ = socket.try_send_to(&answer, source);
        }
    }
}

struct RateLimits {
    hasher: RandomState,
    sources: Vec<RateLimit>,
    total: RateLimit,
}

impl RateLimits {
    fn new() -> Self {
        let limit = RateLimit::new(Duration::ZERO, Instant::now().into_std());
        Self { hasher: RandomState::new(), sources: vec![limit; SOURCE_BUCKETS], total: limit }
    }

    fn allow(&mut self, source: IpAddr) -> bool {
        let now = Instant::now().into_std();
        // One site has 64 bits of IPv6 addresses (RFC 6177).
        let key = match source {
            IpAddr::V4(source) => u64::from(u32::from(source)),
            IpAddr::V6(source) => (u128::from(source) >> 64) as u64,
        };
        let source = &mut self.sources[self.hasher.hash_one(key) as usize % SOURCE_BUCKETS];
        source.try_take(SOURCE_INTERVAL, SOURCE_BURST, now).is_ok()
            && self.total.try_take(TOTAL_INTERVAL, TOTAL_BURST, now).is_ok()
    }
}
