//! Signing and verifying with real certificates.

use std::collections::HashSet;
use std::path::Path;
use std::sync::mpsc::sync_channel;
use std::time::{Duration, Instant};

use sorcha_peer_core::envelope::{Header, signed_digest};
use sorcha_peer_core::headers::Headers;
use sorcha_peer_core::types::{Hash, OpId};
use sorcha_pki::{Authority, IssueRequest, SpiffeId, files};
use sorcha_registers::{Edit, RegisterId, Roles, operator_uri};

use super::signature_field::{FieldDecoder, SignatureField};
use super::*;

const DAY: jiff::SignedDuration = jiff::SignedDuration::from_hours(24);

fn authority(domain: &str) -> Authority {
    Authority::generate(domain, Timestamp::now(), 365 * DAY).expect("a CA can be made")
}

/// The TLS state of `uri` as issued by `authority`, trusting `trusted`.
fn state(directory: &Path, authority: &Authority, trusted: &str, uri: &str) -> Arc<TlsState> {
    let uri: SpiffeId = uri.parse().expect("a SPIFFE URI");
    let issued = authority.issue(&IssueRequest::new(uri.clone(), Timestamp::now())).expect("issued");
    files::write_identity(directory, &issued, trusted).expect("written");
    Arc::new(TlsState::load(directory, uri, Timestamp::now()).expect("loaded"))
}

/// The pool of a peer, with the key that signs its headers.
struct TestPool(SignaturePool, Arc<TlsState>);

impl std::ops::Deref for TestPool {
    type Target = SignaturePool;

    fn deref(&self) -> &SignaturePool {
        &self.0
    }
}

impl TestPool {
    /// Signs what `add` adds, as one batch.
    fn sign_batch(&self, add: impl FnOnce(&mut HeaderSigner)) -> Vec<Arc<Envelope>> {
        let mut signer = HeaderSigner::new(Arc::clone(&self.1));
        add(&mut signer);
        signer.sign_waiting(Instant::now()).into_iter().map(|(_, signed)| signed.expect("signed")).collect()
    }

    /// One batch of headers in the name of Alice.
    fn sign_many(&self, count: u64) -> Vec<Arc<Envelope>> {
        self.sign_batch(|signer| {
            for sequence in 1..=count {
                signer.add(OpId(sequence), Header { sequence, ..header(ALICE, "net", wall_now()) });
            }
        })
    }

    fn sign(&self, header: Header) -> Arc<Envelope> {
        self.sign_batch(|signer| signer.add(OpId(1), header)).remove(0)
    }
}

fn pool(tls: &Arc<TlsState>) -> TestPool {
    TestPool(SignaturePool::start(Arc::clone(tls), 2).expect("threads start"), Arc::clone(tls))
}

fn wait<T: Send + 'static>(ask: impl FnOnce(Box<dyn FnOnce(T) + Send>)) -> T {
    let (answer, answered) = sync_channel(1);
    ask(Box::new(move |value| answer.send(value).expect("the test waits")));
    answered.recv_timeout(Duration::from_secs(10)).expect("an answer in time")
}

fn header(uri: &str, network: &str, published: WallTime) -> Header {
    Header {
        network: network.to_owned(),
        origin: PeerId::of_uri(uri),
        incarnation: 1,
        sequence: 1,
        register: "r".to_owned(),
        private: None,
        register_sequence: 0,
        shared_key: None,
        headers: Headers::default(),
        published,
        body_bytes: 0,
        body_root: Hash::from_bytes([0; 32]),
    }
}

fn record(uri: &str) -> Record {
    Record {
        uri: uri.to_owned(),
        incarnation: 1,
        sequence: 1,
        addresses: Vec::new(),
        site: String::new(),
        leaving: false,
        software: String::new(),
        is_partial: false,
        is_partly_reachable: false,
        keeping: None,
        zone: String::new(),
        node: None,
    }
}

const ALICE: &str = "spiffe://one.test/net/alice";

fn verdict_of(checker: &SignaturePool, item: Verifiable) -> Verdict {
    let (answer, answered) = sync_channel(1);
    checker.verify(vec![(7, item)], move |mut verdicts| {
        let (number, verdict) = verdicts.remove(0);
        assert_eq!(number, 7);
        answer.send(verdict).expect("the test waits");
    });
    answered.recv_timeout(Duration::from_secs(10)).expect("an answer in time")
}

/// The verdict of `checker` about a header that `signer` signed and `tamper` changed.
fn check(
    signer: &TestPool,
    checker: &SignaturePool,
    header: Header,
    tamper: impl FnOnce(&Envelope) -> Envelope,
) -> Verdict {
    let envelope = signer.sign(header);
    let item = Verifiable::Envelope(Arc::new(tamper(&envelope)));
    verdict_of(checker, item)
}

#[test]
fn a_signed_header_is_valid_for_another_peer_and_a_changed_one_is_not() {
    let one = tempfile::tempdir().expect("dir");
    let two = tempfile::tempdir().expect("dir");
    let ca = authority("one.test");
    let alice = pool(&state(one.path(), &ca, ca.certificate_pem(), ALICE));
    let bob = pool(&state(two.path(), &ca, ca.certificate_pem(), "spiffe://one.test/net/bob"));
    let now = wall_now();
    let sound = header(ALICE, "net", now);
    // The second time the chain is cached.
    for _ in 0..2 {
        assert_eq!(check(&alice, &bob, sound.clone(), Envelope::clone), Verdict::Valid);
    }
    let forged = |verdict: Verdict, expected: &str| match verdict {
        Verdict::Forged(message) => assert!(message.contains(expected), "{message}"),
        other => panic!("{other:?}, not forged: {expected}"),
    };
    let other = header("spiffe://one.test/net/carol", "net", now);
    forged(check(&alice, &bob, other, Envelope::clone), "not the peer that it names");
    forged(check(&alice, &bob, header(ALICE, "other", now), Envelope::clone), "'other'");
    let changed = |envelope: &Envelope| {
        let mut signed = envelope.signed().to_vec();
        signed.push(0);
        let signature = envelope.signature().clone();
        let certificate = envelope.certificate().clone();
        Envelope::new(envelope.header().clone(), signed.into(), signature, certificate)
    };
    forged(check(&alice, &bob, sound.clone(), changed), "signature");
    let garbage = |envelope: &Envelope| {
        let signed = envelope.signed().clone();
        let signature = envelope.signature().clone();
        Envelope::new(envelope.header().clone(), signed, signature, Bytes::from_static(b"garbage"))
    };
    assert!(matches!(check(&alice, &bob, sound, garbage), Verdict::Forged(_)));
}

#[test]
fn a_batch_of_headers_shares_signatures_and_each_header_is_verified() {
    let one = tempfile::tempdir().expect("dir");
    let two = tempfile::tempdir().expect("dir");
    let ca = authority("one.test");
    let alice = pool(&state(one.path(), &ca, ca.certificate_pem(), ALICE));
    let bob = pool(&state(two.path(), &ca, ca.certificate_pem(), "spiffe://one.test/net/bob"));
    let signed = alice.sign_batch(|signer| {
        for sequence in 0..600 {
            signer.add(OpId(sequence), Header { sequence, ..header(ALICE, "net", wall_now()) });
        }
    });
    assert!(signed.iter().map(|envelope| envelope.header().sequence).eq(0..600), "in order");
    let der: HashSet<&[u8]> = signed
        .iter()
        .map(|envelope| {
            match FieldDecoder::default()
                .decode(&signed_digest(envelope.signed(), None), envelope.signature())
            {
                Some(SignatureField::Single(der) | SignatureField::Batch { der, .. }) => der,
                None => panic!("malformed"),
            }
        })
        .collect();
    assert_eq!(der.len(), 3, "at most 256 headers under one signature");

    let verdict = |envelope: Arc<Envelope>| verdict_of(&bob, Verifiable::Envelope(envelope));
    let items = (0..).zip(signed.iter().cloned().map(Verifiable::Envelope)).collect();
    let (answer, answered) = sync_channel(600);
    bob.verify(items, move |verdicts: Vec<(usize, Verdict)>| {
        for verdict in verdicts {
            answer.send(verdict).expect("the test waits");
        }
    });
    let mut verdicts: Vec<(usize, Verdict)> = (0..600)
        .map(|_| answered.recv_timeout(Duration::from_secs(10)).expect("an answer in time"))
        .collect();
    verdicts.sort_by_key(|(number, _)| *number);
    assert!(verdicts.into_iter().eq((0..600).map(|number| (number, Verdict::Valid))));
    let with = |of: usize, signature: Bytes| {
        let of = &signed[of];
        Arc::new(Envelope::new(of.header().clone(), of.signed().clone(), signature, of.certificate().clone()))
    };
    let forged = |verdict: Verdict, expected: &str| match verdict {
        Verdict::Forged(message) => assert!(message.contains(expected), "{message}"),
        other => panic!("{other:?}, not forged: {expected}"),
    };
    // The signature of the batch is cached by now.
    let last = signed[599].signature();
    assert_eq!(verdict(with(599, last.clone())), Verdict::Valid);
    forged(verdict(with(598, last.clone())), "signature");
    forged(verdict(with(599, last.slice(..7))), "malformed");
    forged(verdict(with(599, last.slice(..last.len() - 1))), "signature");
}

fn with_proof(envelope: &Envelope, signature: &[u8], certificate: &[u8]) -> Arc<Envelope> {
    let signature = Bytes::copy_from_slice(signature);
    let certificate = Bytes::copy_from_slice(certificate);
    Arc::new(Envelope::new(envelope.header().clone(), envelope.signed().clone(), signature, certificate))
}

#[test]
fn a_forged_header_gains_nothing_from_following_a_valid_one() {
    let one = tempfile::tempdir().expect("dir");
    let two = tempfile::tempdir().expect("dir");
    let ca = authority("one.test");
    let alice = pool(&state(one.path(), &ca, ca.certificate_pem(), ALICE));
    let other_key = state(two.path(), &ca, ca.certificate_pem(), ALICE).current();
    let signed = alice.sign_many(5);
    let signature = signed[1].signature();
    let certificate = signed[1].certificate();
    let mut forgeries = vec![
        with_proof(&signed[2], signature, certificate),
        with_proof(&signed[1], signature, &other_key.certificate),
    ];
    // The count, the index, each hash of the proof, and the DER.
    for at in [2, 4, 5, 37, 69, signature.len() - 1] {
        let mut damaged = signature.to_vec();
        damaged[at] ^= 1;
        forgeries.push(with_proof(&signed[1], &damaged, certificate));
    }
    let mut previous = PreviousEnvelope::default();
    let mut judge = |envelope: &Arc<Envelope>| {
        alice.verifier.judge(&Verifiable::Envelope(Arc::clone(envelope)), &mut previous)
    };
    for (number, forged) in forgeries.iter().enumerate() {
        assert_eq!(judge(&signed[0]), Verdict::Valid);
        for _ in 0..2 {
            assert!(matches!(judge(forged), Verdict::Forged(_)), "forgery {number}");
        }
    }
}

#[test]
fn the_caller_verifies_a_batch_itself_and_leaves_floods_to_the_pool() {
    let directory = tempfile::tempdir().expect("dir");
    let ca = authority("one.test");
    let alice = pool(&state(directory.path(), &ca, ca.certificate_pem(), ALICE));
    let verified_by_caller = |envelopes: Vec<Arc<Envelope>>| {
        let count = envelopes.len();
        let (answer, answered) = sync_channel(count);
        let items = envelopes.into_iter().map(Verifiable::Envelope).enumerate().collect();
        alice.verify_soon(items, move |verdicts: Vec<(usize, Verdict)>| {
            for _ in verdicts {
                answer.send(std::thread::current().id()).expect("the test waits");
            }
        });
        let threads =
            (0..count).map(|_| answered.recv_timeout(Duration::from_secs(10)).expect("an answer in time"));
        threads.filter(|thread| *thread == std::thread::current().id()).count()
    };
    let mut batch = alice.sign_many(20);
    assert_eq!(verified_by_caller(batch.clone()), 20);
    batch[2] = with_proof(&batch[2], batch[3].signature(), batch[2].certificate());
    assert_eq!(verified_by_caller(batch), 3, "up to the forged header");
    assert_eq!(verified_by_caller(alice.sign_many(ITEMS_PER_JOB as u64 + 1)), 0);
    assert_eq!(
        verified_by_caller((0..=SIGNATURES_AT_ONCE_MAX).flat_map(|_| alice.sign_many(1)).collect()),
        0
    );
}

#[test]
fn an_unknown_ca_and_a_time_outside_the_certificate_are_untrusted() {
    let one = tempfile::tempdir().expect("dir");
    let two = tempfile::tempdir().expect("dir");
    let ca = authority("one.test");
    let imposter = authority("one.test");
    let alice = pool(&state(one.path(), &imposter, imposter.certificate_pem(), ALICE));
    let bob_tls = state(two.path(), &ca, ca.certificate_pem(), "spiffe://one.test/net/bob");
    let bob = pool(&bob_tls);
    let untrusted = |verdict| assert!(matches!(verdict, Verdict::Untrusted(_)), "{verdict:?}");
    untrusted(check(&alice, &bob, header(ALICE, "net", wall_now()), Envelope::clone));
    let long_ago = header("spiffe://one.test/net/bob", "net", WallTime::from_unix_ms(1));
    untrusted(check(&bob, &bob, long_ago, Envelope::clone));
}

#[test]
fn a_transaction_signed_with_an_expired_certificate_is_valid_once_it_is_published_again() {
    let one = tempfile::tempdir().expect("dir");
    let two = tempfile::tempdir().expect("dir");
    let ca = authority("one.test");
    let ended = state(one.path(), &ca, ca.certificate_pem(), ALICE);
    let after = ended.current().not_after.as_millisecond() + 1000;
    let after = WallTime::from_unix_ms(u64::try_from(after).expect("after 1970"));
    let bob = pool(&state(two.path(), &ca, ca.certificate_pem(), "spiffe://one.test/net/bob"));
    let verdict = |envelope: &Arc<Envelope>| verdict_of(&bob, Verifiable::Envelope(Arc::clone(envelope)));
    let alice = pool(&ended);
    let signed = alice.sign(header(ALICE, "net", after));
    assert!(
        matches!(verdict(&signed), Verdict::Untrusted(why) if why.cause == DistrustCause::CertificateDates)
    );

    let uri: SpiffeId = ALICE.parse().expect("a SPIFFE URI");
    let later = ended.current().not_after + DAY;
    let issued = ca.issue(&IssueRequest::new(uri, later)).expect("issued");
    files::write_identity(one.path(), &issued, ca.certificate_pem()).expect("written");
    ended.reload(later).expect("loaded");
    let at = WallTime::from_unix_ms(u64::try_from(later.as_millisecond()).expect("after 1970"));
    let again = alice.sign_batch(|signer| signer.add_again(OpId(1), &signed, at)).remove(0);
    assert_eq!((again.id(), again.again(), verdict(&again)), (signed.id(), Some(at), Verdict::Valid));
    let moved = Envelope::published_again(
        again.header().clone(),
        again.signed().clone(),
        Some(WallTime::from_unix_ms(at.as_unix_ms() + 1)),
        again.signature().clone(),
        again.certificate().clone(),
    );
    assert!(matches!(verdict(&Arc::new(moved)), Verdict::Forged(_)), "the signature covers the time");
}

#[test]
fn a_cached_chain_is_dropped_when_the_roots_are_replaced() {
    let one = tempfile::tempdir().expect("dir");
    let two = tempfile::tempdir().expect("dir");
    let old = authority("one.test");
    let new = authority("one.test");
    let alice = pool(&state(one.path(), &old, old.certificate_pem(), ALICE));
    let both = format!("{}{}", old.certificate_pem(), new.certificate_pem());
    let bob_tls = state(two.path(), &new, &both, "spiffe://one.test/net/bob");
    let bob = pool(&bob_tls);
    let sound = header(ALICE, "net", wall_now());
    assert_eq!(check(&alice, &bob, sound.clone(), Envelope::clone), Verdict::Valid);
    std::fs::write(two.path().join("ca.crt"), new.certificate_pem()).expect("written");
    bob_tls.reload(Timestamp::now()).expect("reloaded");
    assert!(matches!(check(&alice, &bob, sound, Envelope::clone), Verdict::Untrusted(_)));
}

#[test]
fn a_verification_that_panics_is_answered() {
    let verdict = catch_panic(|| panic!("a test of what follows a panic"));
    assert!(matches!(verdict, Err(Verdict::Forged(_))));
}

#[test]
fn a_record_of_another_network_is_refused() {
    let one = tempfile::tempdir().expect("dir");
    let two = tempfile::tempdir().expect("dir");
    let ca = authority("one.test");
    let stranger = "spiffe://one.test/elsewhere/alice";
    for (uri, directory, valid) in [(ALICE, &one, true), (stranger, &two, false)] {
        let signer = pool(&state(directory.path(), &ca, ca.certificate_pem(), uri));
        let record = wait(|done| signer.sign_record(record(uri), done)).expect("signed");
        let third = tempfile::tempdir().expect("dir");
        let checker = pool(&state(third.path(), &ca, ca.certificate_pem(), "spiffe://one.test/net/bob"));
        let verdict = verdict_of(&checker, Verifiable::Record(record));
        assert_eq!(verdict == Verdict::Valid, valid, "{uri}: {verdict:?}");
    }
}

#[test]
fn a_departure_is_valid_at_a_clock_that_is_behind_but_not_with_an_expired_certificate() {
    let ca = Authority::generate("one.test", Timestamp::now() - 300 * DAY, 730 * DAY).expect("a CA");
    let directory = tempfile::tempdir().expect("dir");
    let bob = pool(&state(directory.path(), &ca, ca.certificate_pem(), "spiffe://one.test/net/bob"));
    let is_valid = |signed_at: Timestamp, leaving: bool| {
        let directory = tempfile::tempdir().expect("dir");
        let uri: SpiffeId = ALICE.parse().expect("a SPIFFE URI");
        let issued = ca.issue(&IssueRequest::new(uri.clone(), signed_at)).expect("issued");
        files::write_identity(directory.path(), &issued, ca.certificate_pem()).expect("written");
        let alice = pool(&Arc::new(TlsState::load(directory.path(), uri, signed_at).expect("loaded")));
        let sequence = u64::try_from(signed_at.as_millisecond()).expect("after 1970");
        let record = Record { sequence, leaving, ..record(ALICE) };
        let signed = wait(|done| alice.sign_record(record, done)).expect("signed");
        verdict_of(&bob, Verifiable::Record(signed)) == Verdict::Valid
    };
    assert!(is_valid(Timestamp::now() + DAY, true));
    assert!(!is_valid(Timestamp::now() + DAY, false));
    assert!(!is_valid(Timestamp::now() - 200 * DAY, true));
}

#[test]
fn a_retired_root_is_valid_for_transactions_but_not_for_records() {
    let one = tempfile::tempdir().expect("dir");
    let two = tempfile::tempdir().expect("dir");
    let old = authority("one.test");
    let new = authority("one.test");
    let alice = pool(&state(one.path(), &old, old.certificate_pem(), ALICE));
    let bob = state(two.path(), &new, new.certificate_pem(), "spiffe://one.test/net/bob");
    let transaction = || check(&alice, &pool(&bob), header(ALICE, "net", wall_now()), Envelope::clone);
    assert!(matches!(transaction(), Verdict::Untrusted(why) if why.cause == DistrustCause::Signer));
    std::fs::write(two.path().join(files::RETIRED_FILE), old.certificate_pem()).expect("written");
    bob.reload(Timestamp::now()).expect("loaded");
    assert_eq!(transaction(), Verdict::Valid);

    let record = wait(|done| alice.sign_record(record(ALICE), done)).expect("signed");
    let verdict = verdict_of(&pool(&bob), Verifiable::Record(record));
    assert!(matches!(&verdict, Verdict::Untrusted(why) if why.reason.contains("is retired")), "{verdict:?}");
}

#[test]
fn one_signature_never_covers_headers_of_a_private_register_and_others() {
    let directory = tempfile::tempdir().expect("dir");
    let ca = authority("one.test");
    let tls = state(directory.path(), &ca, ca.certificate_pem(), ALICE);
    let registers = [None, Some(RegisterId([1; 16])), Some(RegisterId([2; 16]))];
    let mut signatures = HashSet::new();
    let mut pairs = HashSet::new();
    let checker = pool(&tls);
    let signed = checker.sign_batch(|signer| {
        for (sequence, private) in (1..=9).zip(registers.into_iter().cycle()) {
            signer.add(OpId(sequence), Header { sequence, private, ..header(ALICE, "net", wall_now()) });
        }
    });
    for envelope in signed {
        let der = match FieldDecoder::default()
            .decode(&signed_digest(envelope.signed(), None), envelope.signature())
        {
            Some(SignatureField::Single(der) | SignatureField::Batch { der, .. }) => der.to_vec(),
            None => panic!("malformed"),
        };
        signatures.insert(der.clone());
        pairs.insert((envelope.header().private, der));
        assert_eq!(verdict_of(&checker, Verifiable::Envelope(envelope)), Verdict::Valid);
    }
    assert_eq!((signatures.len(), pairs.len()), (3, 3));
}

/// The first declaration of a register in the name of `founder`, signed with the key of `tls`.
fn declaration(tls: &TlsState, founder: &str, unix_ms: u64) -> Arc<SignedDeclaration> {
    let empty = Declaration::founded("net", "one.test/orders", founder, [1; 16]);
    let (member, is_owner) = if empty.is_of_operator() { (ALICE, false) } else { (founder, true) };
    let members = [(member.to_owned(), Roles { is_writer: true, is_owner })].into();
    let first = empty.edited(&Edit { members, ..Edit::default() }, founder, unix_ms).expect("allowed");
    sign_declaration(&tls.current(), first).expect("signed")
}

#[test]
fn only_the_removed_member_accepts_a_removal_that_is_dated_ahead() {
    let [one, two] = [(); 2].map(|()| tempfile::tempdir().expect("dir"));
    let ca = authority("one.test");
    let bob_uri = "spiffe://one.test/net/bob";
    let alice = state(one.path(), &ca, ca.certificate_pem(), ALICE);
    let bob = state(two.path(), &ca, ca.certificate_pem(), bob_uri);
    let ahead_ms = wall_now().as_unix_ms() + 2 * PUBLISHED_AHEAD_MS_MAX;
    let first = declaration(&alice, ALICE, ahead_ms);
    let without_bob = Edit::of(&first.declaration);
    let mut with_bob = Edit::of(&first.declaration);
    with_bob.members.insert(bob_uri.to_owned(), Roles::default());
    let grant = first.declaration.edited(&with_bob, ALICE, ahead_ms).expect("allowed");
    let removal = grant.edited(&without_bob, ALICE, ahead_ms).expect("allowed");
    let later = removal.edited(&without_bob, ALICE, ahead_ms).expect("allowed");
    let accepts = |tls: &Arc<TlsState>, content: &Declaration| {
        let signed = sign_declaration(&alice.current(), content.clone()).expect("signed");
        verdict_of(&pool(tls), Verifiable::Declaration(signed, SignerCheck::Current)) == Verdict::Valid
    };
    assert!(accepts(&bob, &removal));
    assert!(!accepts(&alice, &removal));
    assert!(!accepts(&bob, &grant));
    assert!(!accepts(&bob, &later));

    // Carol may have added Bob without Alice's knowledge, and her removal voids that grant.
    let mut with_carol = Edit::of(&first.declaration);
    with_carol.members.entry("spiffe://one.test/net/carol".to_owned()).or_default().is_owner = true;
    let appointment = first.declaration.edited(&with_carol, ALICE, ahead_ms).expect("allowed");
    let dismissal = appointment.edited(&without_bob, ALICE, ahead_ms).expect("allowed");
    assert!(accepts(&bob, &dismissal));
    assert!(!accepts(&alice, &dismissal));
}

#[test]
fn a_restored_declaration_may_be_dated_ahead_unless_it_expires_transactions() {
    let folder = tempfile::tempdir().expect("dir");
    let ca = authority("one.test");
    let alice = state(folder.path(), &ca, ca.certificate_pem(), ALICE);
    let ahead = declaration(&alice, ALICE, wall_now().as_unix_ms() + 2 * PUBLISHED_AHEAD_MS_MAX);
    for (expired_before_unix_ms, is_valid) in [(0, true), (1, false)] {
        let content = Declaration { expired_before_unix_ms, ..Declaration::clone(&ahead.declaration) };
        let signed = sign_declaration(&alice.current(), content).expect("signed");
        let item = Verifiable::RestoredDeclaration(signed, SignerCheck::Current);
        assert_eq!(verdict_of(&pool(&alice), item) == Verdict::Valid, is_valid);
    }
}

#[test]
fn a_declaration_is_valid_only_with_the_certificate_that_its_signer_had_then() {
    let [one, two] = [(); 2].map(|()| tempfile::tempdir().expect("dir"));
    let ca = authority("one.test");
    let operator_uri = operator_uri("one.test", "net");
    let alice = state(one.path(), &ca, ca.certificate_pem(), ALICE);
    let operator = state(two.path(), &ca, ca.certificate_pem(), &operator_uri);
    let checker = pool(&alice);
    let now = wall_now().as_unix_ms();
    let verdict = |signed| verdict_of(&checker, Verifiable::Declaration(signed, SignerCheck::Current));
    assert_eq!(verdict(declaration(&alice, ALICE, now)), Verdict::Valid);
    assert_eq!(verdict(declaration(&operator, &operator_uri, now)), Verdict::Valid);
    assert!(matches!(verdict(declaration(&alice, &operator_uri, now)), Verdict::Forged(_)));
    assert!(matches!(verdict(declaration(&alice, ALICE, 1)), Verdict::Untrusted(_)));
    let ahead = verdict(declaration(&alice, ALICE, now + 2 * PUBLISHED_AHEAD_MS_MAX));
    assert!(matches!(&ahead, Verdict::Untrusted(why) if why.reason.contains("ahead")), "{ahead:?}");
    let mut changed = Arc::unwrap_or_clone(declaration(&alice, ALICE, now));
    changed.signed = declaration(&alice, ALICE, now + 1).signed.clone();
    assert!(matches!(verdict(Arc::new(changed)), Verdict::Forged(_)));
}

#[test]
fn a_declaration_under_a_retired_root_or_of_a_revoked_signer_is_untrusted() {
    let [one, two] = [(); 2].map(|()| tempfile::tempdir().expect("dir"));
    let old = authority("one.test");
    let new = authority("one.test");
    let alice = state(one.path(), &old, old.certificate_pem(), ALICE);
    let both = format!("{}{}", old.certificate_pem(), new.certificate_pem());
    let bob = state(two.path(), &new, &both, "spiffe://one.test/net/bob");
    let signed = declaration(&alice, ALICE, wall_now().as_unix_ms());
    let verdict_with = |denied: &str| {
        bob.push_denied(denied.into()).expect("taken");
        bob.reload(Timestamp::now()).expect("loaded");
        verdict_of(&pool(&bob), Verifiable::Declaration(Arc::clone(&signed), SignerCheck::Current))
    };
    let pass = || {
        let verdict = |check| verdict_of(&pool(&bob), Verifiable::Declaration(Arc::clone(&signed), check));
        [SignerCheck::Superseded, SignerCheck::Revoked].map(|check| verdict(check) == Verdict::Valid)
    };
    assert_eq!(verdict_with(""), Verdict::Valid);
    assert!(
        matches!(verdict_with("revoke alice"), Verdict::Untrusted(why) if why.reason.contains("revoked"))
    );
    assert_eq!(pass(), [false, true]);
    std::fs::write(two.path().join("ca.crt"), new.certificate_pem()).expect("written");
    assert!(matches!(verdict_with(""), Verdict::Untrusted(_)));
    assert_eq!(pass(), [false, false], "its root is unknown");
    std::fs::write(two.path().join(files::RETIRED_FILE), old.certificate_pem()).expect("written");
    assert!(matches!(verdict_with(""), Verdict::Untrusted(why) if why.reason.contains("is retired")));
    assert_eq!(pass(), [true, true]);
}
