//! An idempotency key that is carried in the header of its transaction. If an application fails over and
//! retries a submission at another peer, that peer can recognise the retry by this key.
//!
//! The *serving peers* are the peers at which the application may submit and retry.

use std::sync::Arc;

use crate::sha256::sha256;
use crate::types::WallTime;

/// A placeholder for any number in a peer's name: `pool-{ordinal}` matches `pool-0` and `pool-12`.
pub const ORDINAL: &str = "{ordinal}";
/// Times that differ by less count as equal. Guess: far below the shortest duplicate window, which is 30 s.
const TIME_TOLERANCE_MS: u64 = 1_000;
/// The end of the year 9999. Consumers can subtract times up to this one in SQL and in JavaScript.
const TIME_MAX: WallTime = WallTime::from_unix_ms(253_402_300_799_999);

/// A keyed hash of an application's idempotency key, and the peers at which the submission may be retried.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SharedKey {
    /// Only the serving peers can compute it.
    pub hash: [u8; 16],
    /// The names of the serving peers, separated by commas.
    pub peers: Arc<str>,
    /// When the application sent the submission, by its own clock. A transaction and its retry are published
    /// by two peers, whose clocks may differ, so only this time tells a retry from a later reuse of the key.
    /// `None`: the time of publication counts.
    pub submitted: Option<WallTime>,
}

impl SharedKey {
    /// Bytes of [`Self::peers`], which every such header carries.
    pub const PEERS_BYTES_MAX: usize = 512;

    /// Reads an untrusted value for [`Self::submitted`]. `None` if no clock that has been set shows this
    /// time.
    pub fn check_time(unix_ms: u64) -> Option<WallTime> {
        Some(WallTime::from_unix_ms(unix_ms))
            .filter(|time| (WallTime::CLOCK_SET_MIN..=TIME_MAX).contains(time))
    }

    /// Leaves out the application's time if it agrees with the header's, so that it usually takes no space.
    pub(crate) fn for_header(&self, published: WallTime) -> Self {
        let submitted = self
            .submitted
            .filter(|time| time.as_unix_ms().abs_diff(published.as_unix_ms()) >= TIME_TOLERANCE_MS);
        Self { submitted, ..self.clone() }
    }

    /// The idempotency key under which a serving peer stores the transaction. A caller cannot send it over
    /// REST, whose keys are visible ASCII, nor as an application, whose keys are hashed.
    pub fn stored_key(&self) -> String {
        format!("\u{1}{}", hex::encode(self.hash))
    }

    /// A value that is equal for a transaction and for its retry at another of [`Self::peers`]. `None` if the
    /// origin is not one of them.
    ///
    /// Any peer can compute the value. A stranger cannot pass its transaction off as a retry: if it copies
    /// the hash into its own header, it must add its own name to `peers`, which changes the value.
    pub fn duplicate_mark(&self, origin_uri: &str, register: &str) -> Option<[u8; 16]> {
        let (network, name) = origin_uri.rsplit_once('/')?;
        self.peers.split(',').find(|pattern| matches_name(pattern, name))?;
        let parts =
            [&self.hash, network.as_bytes(), b"\0", self.peers.as_bytes(), b"\0", register.as_bytes()];
        sha256(&parts).first_chunk().copied()
    }
}

fn matches_name(pattern: &str, name: &str) -> bool {
    let Some((before, after)) = pattern.split_once(ORDINAL) else { return pattern == name };
    let ordinal = name.strip_prefix(before).and_then(|rest| rest.strip_suffix(after));
    ordinal.is_some_and(|digits| !digits.is_empty() && digits.bytes().all(|byte| byte.is_ascii_digit()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_header_has_the_time_of_the_application_only_if_the_clocks_differ() {
        let submitted = Some(WallTime::from_unix_ms(5_000));
        let key = SharedKey { hash: [7; 16], peers: "berlin".into(), submitted };
        let times =
            [4_000, 4_001, 5_999, 6_000].map(|ms| key.for_header(WallTime::from_unix_ms(ms)).submitted);
        assert_eq!(times, [submitted, None, None, submitted]);
    }

    #[test]
    fn only_the_named_peers_can_mark_a_transaction_as_a_duplicate() {
        let mark = |peers: &str, origin: &str, register: &str| {
            SharedKey { hash: [7; 16], peers: peers.into(), submitted: None }
                .duplicate_mark(&format!("spiffe://{origin}"), register)
        };
        let peers = "berlin,pool-{ordinal}";
        let first = mark(peers, "a.example/net/berlin", "orders").expect("a serving peer");
        assert_eq!(mark(peers, "a.example/net/pool-12", "orders"), Some(first));
        for stranger in ["pool-", "pool-x-1", "paris"] {
            assert_eq!(mark(peers, &format!("a.example/net/{stranger}"), "orders"), None, "{stranger}");
        }
        let others = [
            mark("berlin,paris,pool-{ordinal}", "a.example/net/paris", "orders"),
            mark(peers, "b.example/net/berlin", "orders"),
            mark(peers, "a.example/net/berlin", "invoices"),
        ];
        assert!(others.iter().all(|other| other.is_some_and(|other| other != first)), "{others:?}");
    }
}
