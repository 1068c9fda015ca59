//! Signs the transactions, declarations and erasures of the model network, so that `verify` has real
//! signatures to check.

use std::sync::LazyLock;

use bytes::Bytes;
use jiff::{SignedDuration, Timestamp};
use sorcha_peer_core::envelope::{Envelope, Header, signed_message};
use sorcha_peer_core::headers::Headers;
use sorcha_peer_core::tree::Body;
use sorcha_peer_core::types::{PeerId, WallTime};
use sorcha_peer_wire::encode_header;
use sorcha_pki::{Authority, IssueRequest, SigningKey, certificates_from_pem};
use sorcha_proto::v1;
use sorcha_registers::{DECLARATION_DOMAIN, Declaration, ERASURE_DOMAIN, Erasure, encode};

/// When every history begins, and the date of everything that is signed.
pub(super) const START_UNIX_MS: u64 = 1_800_000_000_000;
/// The id of the network.
pub(super) const NETWORK: &str = "ledger";
/// The URIs of the peers. The first signs everything.
pub(super) const PEERS: [&str; 2] = ["spiffe://example.org/ledger/a", "spiffe://example.org/ledger/b"];
/// Every body, register name and cursor name contains this word.
pub(super) const MARKER: &str = "confidential";

/// One signer for each root, in the order in which the network uses them.
pub(super) static SIGNERS: LazyLock<[Signer; 3]> =
    LazyLock::new(|| std::array::from_fn(|_| Signer::generate()));

/// The body of the transaction with this sequence number. No body contains another.
pub(super) fn body_of(sequence: u64) -> String {
    format!("<{MARKER} {sequence}>")
}

/// A root, and a certificate of the first peer under it.
pub(super) struct Signer {
    pub(super) root: Bytes,
    certificate: Bytes,
    key: SigningKey,
}

impl Signer {
    fn generate() -> Self {
        let now = Timestamp::from_millisecond(START_UNIX_MS as i64).unwrap();
        let authority = Authority::generate("example.org", now, SignedDuration::from_hours(10_000)).unwrap();
        let issued = authority.issue(&IssueRequest::new(PEERS[0].parse().unwrap(), now)).unwrap();
        Self {
            root: Bytes::copy_from_slice(authority.certificate()),
            certificate: certificates_from_pem(issued.cert_pem.as_bytes()).unwrap().remove(0).into(),
            key: SigningKey::from_pem(issued.key_pem.as_bytes()).unwrap(),
        }
    }

    fn sign(&self, message: &[u8]) -> Bytes {
        self.key.sign(message).unwrap().into()
    }

    /// Signs a transaction of a private register, or else of an open one.
    pub(super) fn sign_transaction(&self, sequence: u64, private: Option<&Declaration>) -> Envelope {
        let body = Bytes::from(body_of(sequence));
        let header = Header {
            network: NETWORK.to_owned(),
            origin: PeerId::of_uri(PEERS[0]),
            incarnation: 1,
            sequence,
            register: private.map_or_else(|| MARKER.to_owned(), |register| register.name.clone()),
            private: private.map(Declaration::id),
            register_sequence: 0,
            published: WallTime::from_unix_ms(START_UNIX_MS),
            body_bytes: body.len() as u64,
            body_root: Body::new(body).root(),
            shared_key: None,
            headers: Headers::default(),
        };
        let signed = encode_header(&header);
        let signature = self.sign(&signed_message(&signed, None));
        Envelope::new(header, signed, signature, self.certificate.clone())
    }

    /// Signs a transaction again at this time.
    pub(super) fn sign_again(&self, old: &Envelope, unix_ms: u64) -> Envelope {
        let again = Some(WallTime::from_unix_ms(unix_ms));
        let signature = self.sign(&signed_message(old.signed(), again));
        Envelope::published_again(
            old.header().clone(),
            old.signed().clone(),
            again,
            signature,
            self.certificate.clone(),
        )
    }

    /// Signs the state of a private register.
    pub(super) fn sign_declaration(&self, declaration: &Declaration) -> v1::SignedDeclaration {
        let declaration = encode(declaration);
        let signature = self.sign(&[DECLARATION_DOMAIN, &declaration].concat());
        v1::SignedDeclaration { declaration, signature, certificate: self.certificate.clone() }
    }

    /// Signs the erasure of a private transaction. Its reason is the transaction's sequence number.
    pub(super) fn sign_erasure(&self, envelope: &Envelope) -> v1::SignedErasure {
        let header = envelope.header();
        let erasure = Erasure {
            network: NETWORK.to_owned(),
            register: header.register_id(),
            name: header.register.clone(),
            signer: PEERS[0].to_owned(),
            issued_unix_ms: START_UNIX_MS,
            reason: header.sequence.to_string(),
            ids: vec![*envelope.id().as_bytes()],
        }
        .encode();
        let signature = self.sign(&[ERASURE_DOMAIN, &erasure].concat());
        v1::SignedErasure { erasure, signature, certificate: self.certificate.clone() }
    }
}
