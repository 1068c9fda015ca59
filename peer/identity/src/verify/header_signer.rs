//! Signs the headers of the transactions that this peer publishes, with one signature for all headers that
//! wait: a batch costs every other peer only one verification. Each private register gets a signature of its
//! own, because a signature reveals how many headers it covers.
//!
//! While the processor has time, a batch is whatever has arrived during the last turn of the driver. Headers
//! wait for further headers only while the processor is busy: a batch then stays together on the wire and in
//! every peer's store, and saves more time than it has waited.
//!
//! The driver calls this directly, not through the `SignaturePool`, because a signature takes less time than
//! waking another thread twice.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use sorcha_peer_core::envelope::{Envelope, Header, certificate_digest, signed_digest, signed_message};
use sorcha_peer_core::register::RegisterId;
use sorcha_peer_core::types::{OpId, PeerId, WallTime};
use sorcha_peer_system::group_pacer::GroupPacer;

use super::signature_field::{BatchTree, HEADERS_MAX};
use super::{SignResult, find_signer, sign_message};
use crate::tls::{Credentials, TlsState};

/// Longest time between two batches, however busy the processor is. Chosen from measurements with five peers.
const INTERVAL_MAX: Duration = Duration::from_millis(40);
/// The time between two batches as a multiple of one wait for the processor. A transaction has some ten such
/// waits on its way to a subscriber of another peer, and they are longer than the one that is measured.
const INTERVAL_PER_WAIT: u32 = 20;
/// With this many headers there is no more waiting (guess: a larger batch costs hardly less for each).
const FULL_BATCH_HEADERS: usize = 64;

/// A header to be signed.
struct Unsigned {
    header: Header,
    /// The encoded header.
    signed: Bytes,
    /// When the transaction is published again, if it is.
    again: Option<WallTime>,
}

/// The headers that wait for their signature. The core bounds their number.
pub struct HeaderSigner {
    tls: Arc<TlsState>,
    waiting: Vec<(OpId, Unsigned)>,
    pacer: GroupPacer,
}

impl HeaderSigner {
    /// Signs with the key that is current at the time.
    pub fn new(tls: Arc<TlsState>) -> Self {
        Self { tls, waiting: Vec::new(), pacer: GroupPacer::new(Duration::ZERO, FULL_BATCH_HEADERS) }
    }

    /// The credentials that the next headers are signed with.
    pub fn credentials(&self) -> Arc<Credentials> {
        self.tls.current()
    }

    /// Adds the header of a new transaction.
    pub fn add(&mut self, op: OpId, header: Header) {
        let signed = sorcha_peer_wire::encode_header(&header);
        self.waiting.push((op, Unsigned { header, signed, again: None }));
    }

    /// Adds a transaction of this peer that is published again at that time.
    pub fn add_again(&mut self, op: OpId, envelope: &Envelope, at: WallTime) {
        let header = envelope.header().clone();
        let signed = envelope.signed().clone();
        self.waiting.push((op, Unsigned { header, signed, again: Some(at) }));
    }

    /// Notes a new submission, and how many are unanswered now. A batch does not wait for more than that.
    pub fn note_submissions(&mut self, unanswered: usize) {
        self.pacer.note_arrival(unanswered, Instant::now());
    }

    /// Notes how long work waits for the processor at present.
    pub fn note_processor_wait(&mut self, wait: Duration) {
        self.pacer.set_interval_max((wait * INTERVAL_PER_WAIT).min(INTERVAL_MAX));
    }

    /// When to call [`Self::sign_waiting`]; `None` while no header waits.
    pub fn due_at(&self, now: Instant) -> Option<Instant> {
        (!self.waiting.is_empty()).then(|| self.pacer.wait_until(self.waiting.len(), now).unwrap_or(now))
    }

    /// Whether to call [`Self::sign_waiting`] now.
    pub fn is_due(&self, now: Instant) -> bool {
        self.due_at(now).is_some_and(|due| due <= now)
    }

    /// Signs all headers that wait: those of open registers together, and those of each private one by
    /// themselves.
    pub fn sign_waiting(&mut self, now: Instant) -> Vec<(OpId, SignResult<Envelope>)> {
        self.pacer.start_group(self.waiting.len(), now);
        let mut registers: BTreeMap<Option<RegisterId>, Vec<(OpId, Unsigned)>> = BTreeMap::new();
        for (op, unsigned) in self.waiting.drain(..) {
            registers.entry(unsigned.header.private).or_default().push((op, unsigned));
        }
        let credentials = self.tls.current();
        let mut results = Vec::new();
        for mut waiting in registers.into_values().map(Vec::into_iter) {
            while waiting.len() > 0 {
                let (ops, headers): (Vec<_>, Vec<_>) = waiting.by_ref().take(HEADERS_MAX).unzip();
                results.extend(ops.into_iter().zip(sign(&credentials, headers)));
            }
        }
        results
    }
}

/// Whether this peer signed a transaction under a certificate that its roots refuse, and has a valid one now.
pub fn needs_new_signature(credentials: &Credentials, envelope: &Envelope) -> bool {
    let header = envelope.header();
    let digest = envelope.certificate_digest();
    let is_earlier = *digest.as_bytes() != credentials.certificate_sha256
        && header.origin == PeerId::of_uri(credentials.uri.as_str());
    let published = envelope.key().published;
    is_earlier
        && credentials.certificate_fault(jiff::Timestamp::now()).is_none()
        && find_signer(credentials, envelope.certificate(), digest, header.origin, &header.network, published)
            .is_err()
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
    let digest = certificate_digest(&certificate);
    let envelope = |(Unsigned { header, signed, again }, signature)| {
        let envelope = Envelope::published_again(header, signed, again, signature, certificate.clone());
        Ok(Arc::new(envelope.with_certificate_digest(digest)))
    };
    headers.into_iter().zip(signatures).map(envelope).collect()
}
