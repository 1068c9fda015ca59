//! The thread that signs headers, one signature for all that wait. Each private register gets a signature of its own, because a signature
//! reveals how many headers it covers.
//!
//! A signed header is committed with the store's next group. Until shortly before that group starts, headers wait here for others, because a
//! batch costs every peer only one verification. Where the store does not wait, neither do they.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use parking_lot::{Condvar, Mutex};
use sorcha_peer_core::envelope::{Envelope, Header, signed_digest, signed_message};
use sorcha_peer_core::register::RegisterId;
use sorcha_peer_core::types::WallTime;

use super::signature_field::{BatchTree, HEADERS_MAX};
use super::{QUEUE_MAX, SignResult, sign_message, too_busy};
use crate::arrival_tracker::{ArrivalTracker, BATCH_ENOUGH};
use crate::tls::{Credentials, TlsState};

/// Time from the signature until the operation is in the store's queue (guess: some milliseconds on a busy machine).
const LEAD_TIME: Duration = Duration::from_millis(4);

/// Returns when the store's next group starts at the earliest.
pub type NextGroup = Box<dyn Fn() -> Instant + Send>;

/// Takes the signed envelope on the signing thread.
pub(super) type Done = Box<dyn FnOnce(SignResult<Envelope>) + Send>;

/// A header to be signed.
pub(super) struct Unsigned {
    pub(super) header: Header,
    /// The encoded header.
    pub(super) signed: Bytes,
    /// When the transaction is published again, if it is.
    pub(super) again: Option<WallTime>,
}

/// The queue of the signing thread, which ends when this is dropped.
pub(super) struct HeaderSigner {
    queue: Arc<Queue>,
}

#[derive(Default)]
struct Queue {
    state: Mutex<State>,
    changed: Condvar,
}

#[derive(Default)]
struct State {
    headers: VecDeque<(Unsigned, Done)>,
    arrivals: ArrivalTracker,
    /// The thread lets a batch grow, and need not be woken for each header.
    is_growing: bool,
    is_closed: bool,
}

impl Queue {
    /// Waits for the next batch of headers; empty: the queue is closed.
    fn take(&self, next_group: &NextGroup) -> Vec<(Unsigned, Done)> {
        let mut state = self.state.lock();
        loop {
            let now = Instant::now();
            let wait = state.arrivals.idle_at().map(|idle| {
                let until = idle.min(next_group().checked_sub(LEAD_TIME).unwrap_or(now));
                until.saturating_duration_since(now)
            });
            let is_ready = state.headers.len() >= BATCH_ENOUGH || state.is_closed;
            if is_ready || wait.is_some_and(|wait| wait.is_zero()) {
                let count = state.headers.len().min(HEADERS_MAX);
                state.is_growing = false;
                state.arrivals.remove(count);
                return state.headers.drain(..count).collect();
            }
            state.is_growing = wait.is_some();
            match wait {
                None => self.changed.wait(&mut state),
                Some(wait) => {
                    self.changed.wait_for(&mut state, wait);
                }
            }
        }
    }
}

impl HeaderSigner {
    pub(super) fn start(tls: Arc<TlsState>, next_group: NextGroup) -> std::io::Result<Self> {
        let queue = Arc::<Queue>::default();
        let signer = Self { queue: Arc::clone(&queue) };
        std::thread::Builder::new().name("header-signer".to_owned()).spawn(move || {
            loop {
                let batch = queue.take(&next_group);
                if batch.is_empty() {
                    return;
                }
                sign_by_register(&tls.current(), batch);
            }
        })?;
        Ok(signer)
    }

    /// Has a header signed; fails at once where too many wait.
    pub(super) fn sign(&self, header: Unsigned, done: Done) {
        let mut state = self.queue.state.lock();
        if state.headers.len() >= QUEUE_MAX {
            drop(state);
            return done(too_busy());
        }
        state.headers.push_back((header, done));
        state.arrivals.add(Instant::now());
        if !state.is_growing || state.headers.len() >= BATCH_ENOUGH {
            self.queue.changed.notify_one();
        }
    }
}

impl Drop for HeaderSigner {
    fn drop(&mut self) {
        self.queue.state.lock().is_closed = true;
        self.queue.changed.notify_one();
    }
}

/// Signs the headers of all open registers together, and those of each private one by themselves.
pub(super) fn sign_by_register(credentials: &Credentials, batch: Vec<(Unsigned, Done)>) {
    let mut groups: BTreeMap<Option<RegisterId>, (Vec<Unsigned>, Vec<Done>)> = BTreeMap::new();
    for (unsigned, done) in batch {
        let (headers, callers) = groups.entry(unsigned.header.private).or_default();
        headers.push(unsigned);
        callers.push(done);
    }
    for (headers, callers) in groups.into_values() {
        for (done, signed) in callers.into_iter().zip(sign(credentials, headers)) {
            done(signed);
        }
    }
}

/// Signs headers with one signature. Returns a result for each header, in order.
fn sign(credentials: &Credentials, headers: Vec<Unsigned>) -> Vec<SignResult<Envelope>> {
    let signatures: Result<Vec<Bytes>, String> = if let [single] = headers.as_slice() {
        sign_message(credentials, &signed_message(&single.signed, single.again)).map(|der| vec![der])
    } else {
        let tree = BatchTree::new(headers.iter().map(|header| signed_digest(&header.signed, header.again)));
        sign_message(credentials, &tree.message())
            .map(|der| (0..).zip(&headers).map(|(index, _)| tree.field(index, &der)).collect())
    };
    let signatures = match signatures {
        Ok(signatures) => signatures,
        Err(error) => return headers.iter().map(|_| Err(error.clone())).collect(),
    };
    let certificate = Bytes::copy_from_slice(&credentials.certificate);
    let envelope = |(Unsigned { header, signed, again }, signature)| {
        let certificate = certificate.clone();
        Ok(Arc::new(Envelope::published_again(header, signed, again, signature, certificate)))
    };
    headers.into_iter().zip(signatures).map(envelope).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn header(number: u64) -> Unsigned {
        let header = Header {
            network: "test".to_owned(),
            origin: sorcha_peer_core::types::PeerId::of_uri("a"),
            incarnation: 1,
            sequence: number,
            register: String::new(),
            private: None,
            register_sequence: 0,
            published: WallTime::default(),
            body_bytes: 0,
            body_root: sorcha_peer_core::tree::root(&[sorcha_peer_core::tree::leaf(&[])]),
        };
        Unsigned { signed: sorcha_peer_wire::encode_header(&header), header, again: None }
    }

    fn queue_of(headers: u64) -> Queue {
        let queue = Queue::default();
        for number in 0..headers {
            let mut state = queue.state.lock();
            state.headers.push_back((header(number), Box::new(|_| ())));
            state.arrivals.add(Instant::now());
        }
        queue
    }

    #[test]
    fn headers_wait_only_while_the_store_does_and_more_may_arrive() {
        let took = |headers, next: Duration| {
            let began = Instant::now();
            let next_group: NextGroup = Box::new(move || began + next);
            (queue_of(headers).take(&next_group).len(), began.elapsed())
        };
        let long = Duration::from_secs(20);
        let (taken, time) = took(1, Duration::ZERO);
        assert!(taken == 1 && time < long, "the store does not wait: {time:?}");
        let (taken, time) = took(3, long);
        assert!(taken == 3 && time < long / 2, "no more arrive: {time:?}");
        let (taken, time) = took(BATCH_ENOUGH as u64 + 1, long);
        assert!(taken == BATCH_ENOUGH + 1 && time < long / 2, "enough wait: {time:?}");
    }
}
