//! Signs and verifies for the core: transactions, records and declarations. Verification and the signing of
//! records run in a thread pool.
//!
//! The pool's queue is bounded, so that a flood of signatures delays only other signatures. This peer's
//! transaction headers are signed outside the pool ([`HeaderSigner`]), so that verification does not delay
//! submissions.

#[cfg(feature = "fuzzing")]
pub mod fuzzing;
pub mod header_signer;
mod job_queue;
pub mod offline;
mod signature_cache;
mod signature_field;

use std::sync::Arc;

use bytes::Bytes;
use jiff::Timestamp;
use sorcha_peer_core::envelope::{Envelope, Record, SignedRecord, certificate_digest};
use sorcha_peer_core::event::{Distrust, DistrustCause, Verdict, Verifiable};
use sorcha_peer_core::types::bounds::PUBLISHED_AHEAD_MS_MAX;
use sorcha_peer_core::types::{Hash, PeerId, RECORD_DOMAIN, WallTime};
use sorcha_pki::trust::{is_outside_validity, leaf_identity_of};
use sorcha_pki::{CheckError, PublicKey, VerifiedChain};
use sorcha_registers::{
    DECLARATION_DOMAIN, Declaration, ERASURE_DOMAIN, Erasure, Role, SignedDeclaration, SignedErasure,
    SignerCheck,
};
use sorcha_tasks::run_essential;

pub use self::header_signer::HeaderSigner;
use self::job_queue::JobSender;
use self::signature_cache::PreviousEnvelope;
pub use self::signature_cache::SignatureCache;
use sorcha_peer_system::clock::wall_now;

use crate::tls::{ChainCache, Credentials, TlsState};

/// Jobs in the queue; above the core's limit of operations in progress. A further job is answered as not
/// verified, which does not count against the sender, and reconciliation brings its transaction again.
const QUEUE_MAX: usize = 16_384;
/// Items in one job. Those that share a signature arrive together, and one thread should get them all (guess:
/// 5 ms if each needs its own verification).
const ITEMS_PER_JOB: usize = 64;
/// Signatures that the caller verifies itself. That takes about as long as waking a thread and being woken by
/// it (measured), and a flood still goes to the pool.
const SIGNATURES_AT_ONCE_MAX: usize = 4;
/// The last bytes of a signature field, which tell one signature from another: the number `s` of ECDSA.
const SIGNATURE_END_BYTES: usize = 32;

/// Gets the state that the threads share, or `None` where the queue was full.
type Job = Box<dyn FnOnce(Option<&Verifier>) + Send>;

/// The signed object, or why it could not be signed.
type SignResult<T> = Result<Arc<T>, String>;

/// A pool of threads. Clones share it, and it ends with the last one.
#[derive(Clone)]
pub struct SignaturePool {
    jobs: Arc<JobSender<Job>>,
    verifier: Arc<Verifier>,
}

impl SignaturePool {
    /// Starts the pool with at least one thread.
    pub fn start(tls: Arc<TlsState>, threads: usize) -> std::io::Result<Self> {
        let sender = JobSender::<Job>::new(QUEUE_MAX);
        let verifier = Arc::new(Verifier { tls, signatures: SignatureCache::default() });
        for number in 0..threads.max(1) {
            let jobs = sender.receiver();
            let verifier = Arc::clone(&verifier);
            std::thread::Builder::new()
                .name(format!("signatures-{number}"))
                .spawn(move || run_essential("signatures", || jobs.for_each(|job| job(Some(&verifier)))))?;
        }
        Ok(Self { jobs: Arc::new(sender), verifier })
    }

    /// Encodes and signs a record of this peer.
    pub fn sign_record(&self, record: Record, done: impl FnOnce(SignResult<SignedRecord>) + Send + 'static) {
        self.push(Box::new(move |verifier| {
            done(match verifier {
                Some(verifier) => sign_record(&verifier.tls.current(), record),
                None => Err("too many signatures are waiting: try again in a moment".to_owned()),
            });
        }));
    }

    /// Verifies signature, certificate chain, identity and validity of each item, many on several threads.
    /// Calls `done` with some of the verdicts at a time, each with the number of its item.
    pub fn verify<N: Send + 'static>(
        &self,
        items: Vec<(N, Verifiable)>,
        done: impl Fn(Vec<(N, Verdict)>) + Clone + Send + 'static,
    ) {
        let mut items = items.into_iter();
        while items.len() > 0 {
            let job: Vec<(N, Verifiable)> = items.by_ref().take(ITEMS_PER_JOB).collect();
            let done = done.clone();
            self.push(Box::new(move |verifier| {
                let mut previous = PreviousEnvelope::default();
                let mut verdict_of = |item: &Verifiable| match verifier {
                    Some(verifier) => verifier.judge(item, &mut previous),
                    None => Verdict::untrusted("it was not verified: too many signatures are waiting"),
                };
                done(job.into_iter().map(|(number, item)| (number, verdict_of(&item))).collect());
            }));
        }
    }

    /// As [`Self::verify`], but transactions under a few signatures are verified on the calling thread, up to
    /// the first invalid one. `done` gets their verdicts before this returns.
    pub fn verify_soon<N: Send + 'static>(
        &self,
        items: Vec<(N, Verifiable)>,
        done: impl Fn(Vec<(N, Verdict)>) + Clone + Send + 'static,
    ) {
        if !is_quick_to_verify(&items) {
            return self.verify(items, done);
        }
        let mut verdicts = Vec::with_capacity(items.len());
        let mut previous = PreviousEnvelope::default();
        let mut items = items.into_iter();
        for (number, item) in items.by_ref() {
            let verdict = self.verifier.judge(&item, &mut previous);
            let is_valid = verdict == Verdict::Valid;
            verdicts.push((number, verdict));
            // Only valid signatures are cached, so each invalid header may cost a whole verification.
            if !is_valid {
                break;
            }
        }
        done(verdicts);
        self.verify(items.collect(), done);
    }

    fn push(&self, job: Job) {
        if let Err(job) = self.jobs.send(job) {
            job(None);
        }
    }
}

/// Whether the items are transactions that fit into one job and have only a few different signatures.
fn is_quick_to_verify<N>(items: &[(N, Verifiable)]) -> bool {
    items.len() <= ITEMS_PER_JOB
        && items.iter().all(|(_, item)| matches!(item, Verifiable::Envelope(_)))
        && items.chunk_by(|(_, one), (_, next)| share_signature(one, next)).count() <= SIGNATURES_AT_ONCE_MAX
}

/// Whether two transactions claim to be of the same batch.
fn share_signature(one: &Verifiable, other: &Verifiable) -> bool {
    let (Verifiable::Envelope(one), Verifiable::Envelope(other)) = (one, other) else { return false };
    one.signature().last_chunk::<SIGNATURE_END_BYTES>().is_some_and(|end| other.signature().ends_with(end))
}

/// Turns a panic on unforeseen input into a verdict, so that the thread survives and the core gets its
/// answer.
fn catch_panic(verify: impl FnOnce() -> Result<(), Verdict>) -> Result<(), Verdict> {
    std::panic::catch_unwind(std::panic::AssertUnwindSafe(verify))
        .unwrap_or_else(|_| Err(Verdict::Forged("the verification of its certificate failed".to_owned())))
}

fn sign_message(credentials: &Credentials, message: &[u8]) -> Result<Bytes, String> {
    credentials.key.sign(message).map(Bytes::from).map_err(|error| error.to_string())
}

fn sign_record(credentials: &Credentials, record: Record) -> SignResult<SignedRecord> {
    let signed = sorcha_peer_wire::encode_record(&record);
    let signature = sign_message(credentials, &[RECORD_DOMAIN, &signed].concat())?;
    let peer = record.peer();
    let certificate = Bytes::copy_from_slice(&credentials.certificate);
    Ok(Arc::new(SignedRecord { peer, record, signed, signature, certificate }))
}

/// Encodes and signs a declaration on the calling thread.
pub fn sign_declaration(
    credentials: &Credentials,
    declaration: Declaration,
) -> SignResult<SignedDeclaration> {
    let signed = sorcha_proto::declaration::encode(&declaration);
    let signature = sign_message(credentials, &[DECLARATION_DOMAIN, &signed].concat())?;
    let certificate = Bytes::copy_from_slice(&credentials.certificate);
    Ok(Arc::new(SignedDeclaration { declaration: Arc::new(declaration), signed, signature, certificate }))
}

/// Encodes and signs an erasure on the calling thread.
pub fn sign_erasure(credentials: &Credentials, erasure: Erasure) -> SignResult<SignedErasure> {
    let signed = erasure.encode();
    let signature = sign_message(credentials, &[ERASURE_DOMAIN, &signed].concat())?;
    let certificate = Bytes::copy_from_slice(&credentials.certificate);
    Ok(Arc::new(SignedErasure { erasure, signed, signature, certificate }))
}

/// Verifies the signature of a stored transaction with its own certificate, which was verified when the
/// transaction arrived.
pub fn check_signature(signatures: &SignatureCache, envelope: &Envelope) -> Result<(), String> {
    let verify = |message: &[u8], der: &[u8]| {
        PublicKey::of_certificate(envelope.certificate())
            .and_then(|key| key.verify(message, der))
            .map_err(|error| error.to_string())
    };
    signatures
        .verify(envelope, &mut PreviousEnvelope::default(), verify)
        .unwrap_or_else(|| Err("the signature is malformed".to_owned()))
}

struct Verifier {
    tls: Arc<TlsState>,
    signatures: SignatureCache,
}

impl Verifier {
    fn judge(&self, item: &Verifiable, previous: &mut PreviousEnvelope) -> Verdict {
        catch_panic(|| self.verify(item, previous)).err().unwrap_or(Verdict::Valid)
    }

    fn verify(&self, item: &Verifiable, previous: &mut PreviousEnvelope) -> Result<(), Verdict> {
        match item {
            Verifiable::Envelope(envelope) => {
                self.verify_envelope(envelope, &self.tls.current().chains, previous)
            }
            Verifiable::VouchedEnvelope(envelope) => {
                self.verify_envelope(envelope, &self.tls.current().vouched_chains, previous)
            }
            Verifiable::Record(record) => self.verify_record(record),
            Verifiable::Declaration(signed, check) => {
                // A removed member may see no later declaration, so it never gets one with a corrected date.
                let is_notice = is_notice_for(&signed.declaration, self.tls.current().uri.as_str());
                self.verify_declaration(signed, *check, is_notice)
            }
            Verifiable::RestoredDeclaration(signed, check) => self.verify_declaration(signed, *check, true),
            Verifiable::Erasure(signed, check) => self.verify_erasure(signed, *check),
        }
    }

    fn verify_envelope(
        &self,
        envelope: &Envelope,
        chains: &ChainCache,
        previous: &mut PreviousEnvelope,
    ) -> Result<(), Verdict> {
        let header = envelope.header();
        let digest = *envelope.certificate_digest().as_bytes();
        let published = to_timestamp(envelope.key().published);
        let certificate = envelope.certificate();
        let chain = match header.private {
            Some(_) => chains.check_private_writer(certificate, digest, published),
            None => chains.check_signer(certificate, digest, published),
        };
        // The same errors arise if this peer's copy of the root is outdated, which a new copy cures.
        if let Err(error @ (CheckError::Expired(_) | CheckError::NotYetValid(_))) = &chain
            && is_outside_validity(certificate, published)
        {
            let reason = error.to_string();
            return Err(Verdict::Untrusted(Distrust { cause: DistrustCause::CertificateDates, reason }));
        }
        let chain = chain.map_err(|error| advise_retired_root(error, certificate, chains));
        let chain = check_identity(chain, header.origin, &header.network)?;
        let verified =
            self.signatures.verify(envelope, previous, |message, der| verify_message(&chain, message, der));
        verified.unwrap_or_else(|| {
            Err(Verdict::Forged(format!("the signature in the name of {} is malformed", chain.uri)))
        })
    }

    fn verify_record(&self, record: &SignedRecord) -> Result<(), Verdict> {
        let credentials = self.tls.current();
        let digest = certificate_digest(&record.certificate);
        let network = credentials.uri.network();
        let now = wall_now();
        // A peer announces only once that it leaves, so a clock that is behind must not reject that. The
        // sequence is the signer's time. An expired certificate stays expired at any later time.
        let is_early = record.record.leaving && is_outside_validity(&record.certificate, to_timestamp(now));
        let at = if is_early { now.max(WallTime::from_unix_ms(record.record.sequence)) } else { now };
        let chain = find_signer(&credentials, &record.certificate, &digest, record.peer, network, at)?;
        check_root_is_current(&credentials, &chain)?;
        verify_message(&chain, &[RECORD_DOMAIN, &record.signed].concat(), &record.signature)
    }

    fn verify_erasure(&self, signed: &SignedErasure, check: SignerCheck) -> Result<(), Verdict> {
        let Erasure { signer, network, issued_unix_ms, .. } = &signed.erasure;
        let claim =
            SignerClaim { certificate: &signed.certificate, signer, network, at_unix_ms: *issued_unix_ms };
        let chain = claim.check(&self.tls.current(), check)?;
        verify_message(&chain, &[ERASURE_DOMAIN, &signed.signed].concat(), &signed.signature)
    }

    fn verify_declaration(
        &self,
        signed: &SignedDeclaration,
        check: SignerCheck,
        may_be_ahead: bool,
    ) -> Result<(), Verdict> {
        let credentials = self.tls.current();
        let chain = check_declaration_signer(&credentials, signed, check)?;
        verify_message(&chain, &[DECLARATION_DOMAIN, &signed.signed].concat(), &signed.signature)?;
        let ahead_ms = signed.declaration.issued_unix_ms.saturating_sub(wall_now().as_unix_ms());
        // No peer may delete transactions by an expiry that a wrong clock has set.
        let is_exempt = may_be_ahead && signed.declaration.expired_before_unix_ms == 0;
        if ahead_ms > PUBLISHED_AHEAD_MS_MAX && !is_exempt {
            let uri = &chain.uri;
            let seconds = ahead_ms / 1000;
            let detail = format!("{uri} dated it {seconds} s ahead of this peer's clock: check both clocks");
            return Err(Verdict::untrusted(detail));
        }
        Ok(())
    }
}

/// Whether this declaration ends the membership of a peer: it removes the peer, or an owner that may have
/// added the peer meanwhile.
fn is_notice_for(declaration: &Declaration, peer: &str) -> bool {
    let mut removals = declaration
        .history
        .iter()
        .filter(|it| !it.is_grant && (it.number, &it.by) == (declaration.number, &declaration.signer));
    !declaration.has(peer, Role::Member) && removals.any(|it| &*it.peer == peer || it.role == Role::Owner)
}

/// The verified certificate chain of a declaration's signer, a peer or the operator, if that may still
/// declare. The signature is not checked.
pub fn find_declaration_signer(
    credentials: &Credentials,
    signed: &SignedDeclaration,
) -> Result<Arc<VerifiedChain>, Verdict> {
    check_declaration_signer(credentials, signed, SignerCheck::Current)
}

fn check_declaration_signer(
    credentials: &Credentials,
    signed: &SignedDeclaration,
    check: SignerCheck,
) -> Result<Arc<VerifiedChain>, Verdict> {
    let Declaration { signer, network, issued_unix_ms, .. } = &*signed.declaration;
    SignerClaim { certificate: &signed.certificate, signer, network, at_unix_ms: *issued_unix_ms }
        .check(credentials, check)
}

/// What a declaration or an erasure says about its signer.
struct SignerClaim<'a> {
    certificate: &'a [u8],
    /// SPIFFE URI.
    signer: &'a str,
    network: &'a str,
    at_unix_ms: u64,
}

impl SignerClaim<'_> {
    /// The verified chain of the certificate.
    fn check(&self, credentials: &Credentials, check: SignerCheck) -> Result<Arc<VerifiedChain>, Verdict> {
        let Self { certificate, network, .. } = *self;
        let signer = PeerId::of_uri(self.signer);
        let at = WallTime::from_unix_ms(self.at_unix_ms);
        let chain = if check == SignerCheck::Revoked {
            let chain = credentials.all_roots.check_chain(certificate, &[] as &[&[u8]], to_timestamp(at));
            check_identity(chain.map(Arc::new), signer, network)?
        } else {
            find_signer(credentials, certificate, &certificate_digest(certificate), signer, network, at)?
        };
        if network != credentials.uri.network() {
            return Err(Verdict::Forged(format!("its signer {} is of another network", chain.uri)));
        }
        if check == SignerCheck::Current {
            check_root_is_current(credentials, &chain)?;
            credentials.chains.check_member(&chain).map_err(|error| Verdict::untrusted(error.to_string()))?;
        }
        Ok(chain)
    }
}

/// Replaces the advice for an unknown root in the verdict on a transaction. Its signer may be a firm that has
/// left, which a root in `ca.crt` would let link again.
fn advise_retired_root(error: CheckError, certificate: &[u8], chains: &ChainCache) -> CheckError {
    let CheckError::UnknownCa(reason) = error else { return error };
    let fault = match leaf_identity_of(certificate) {
        Ok(uri) if chains.trust_domains().all(|domain| domain != uri.trust_domain()) => {
            format!("{uri} is of a trust domain without a root here")
        }
        _ => reason,
    };
    CheckError::UnknownCa(format!(
        "{fault}: add its root to retired.crt, so that its transactions are accepted but its connections are not"
    ))
}

/// Fails if the chain ends in a retired root certificate, which is accepted only for what was signed earlier.
fn check_root_is_current(credentials: &Credentials, chain: &VerifiedChain) -> Result<(), Verdict> {
    if credentials.chains.has_current_root(chain) {
        Ok(())
    } else {
        Err(Verdict::untrusted(format!("the root of the certificate of {} is retired", chain.uri)))
    }
}

/// The verified certificate chain of a signer, which must be `peer` in `network`. `digest` is the SHA-256 of
/// its certificate, and `at` the time of the signature.
fn find_signer(
    credentials: &Credentials,
    certificate: &[u8],
    digest: &Hash,
    peer: PeerId,
    network: &str,
    at: WallTime,
) -> Result<Arc<VerifiedChain>, Verdict> {
    let chain = credentials.chains.check_signer(certificate, *digest.as_bytes(), to_timestamp(at));
    check_identity(chain, peer, network)
}

/// The chain, if it has passed its check and is that of `peer` in `network`.
fn check_identity(
    chain: Result<Arc<VerifiedChain>, CheckError>,
    peer: PeerId,
    network: &str,
) -> Result<Arc<VerifiedChain>, Verdict> {
    let chain = chain.map_err(|error| {
        let reason = error.to_string();
        if error.depends_on_verifier() { Verdict::untrusted(reason) } else { Verdict::Forged(reason) }
    })?;
    let uri = &chain.uri;
    if PeerId::of_uri(uri.as_str()) != peer {
        return Err(Verdict::Forged(format!("it is signed by {uri}, which is not the peer that it names")));
    }
    if network != uri.network() {
        return Err(Verdict::Forged(format!(
            "it belongs to the network '{network}', but its signer {uri} does not"
        )));
    }
    Ok(chain)
}

fn verify_message(chain: &VerifiedChain, message: &[u8], signature: &[u8]) -> Result<(), Verdict> {
    let VerifiedChain { uri, key, .. } = chain;
    key.verify(message, signature)
        .map_err(|error| Verdict::Forged(format!("signed in the name of {uri}: {error}")))
}

/// The time for the check of certificates. A time beyond the calendar is outside the validity of all of them.
fn to_timestamp(at: WallTime) -> Timestamp {
    i64::try_from(at.as_unix_ms())
        .ok()
        .and_then(|ms| Timestamp::from_millisecond(ms).ok())
        .unwrap_or(Timestamp::MAX)
}

#[cfg(test)]
mod tests;
