//! Generates the transactions of a failover run, with the sequence numbers that their publishing peers
//! (*origins*) would assign.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use sorcha_peer_core::envelope::{Envelope, Header};
use sorcha_peer_core::erasure::{Erasure, SignedErasure};
use sorcha_peer_core::headers::Headers;
use sorcha_peer_core::register::RegisterId;
use sorcha_peer_core::types::{Hash, PeerId, TxId, WallTime};

pub(super) const PRIVATE_NAME: &str = "a.example/secret";
pub(super) const PRIVATE_ID: RegisterId = RegisterId([0xa5; _]);
pub(super) const REGISTERS: [&str; 3] = ["orders", "news", PRIVATE_NAME];

#[derive(Debug)]
pub(super) struct Transaction {
    /// Counts the transactions of the history.
    pub(super) index: usize,
    pub(super) envelope: Arc<Envelope>,
    /// Workers fail at it until a person cures it.
    pub(super) is_poison: Cell<bool>,
}

impl Transaction {
    pub(super) fn new(index: usize, header: Header, is_poison: bool) -> Self {
        let envelope =
            Envelope::new(header, Bytes::copy_from_slice(&index.to_le_bytes()), Bytes::new(), Bytes::new());
        Self { index, envelope: Arc::new(envelope), is_poison: Cell::new(is_poison) }
    }

    pub(super) fn id(&self) -> TxId {
        self.envelope.id()
    }

    pub(super) fn header(&self) -> &Header {
        self.envelope.header()
    }

    pub(super) fn to_erasure(&self) -> Arc<SignedErasure> {
        let erasure = Erasure {
            network: self.header().network.clone(),
            register: PRIVATE_ID,
            name: PRIVATE_NAME.to_owned(),
            signer: String::new(),
            issued_unix_ms: 0,
            reason: String::new(),
            ids: vec![*self.id().as_bytes()],
        };
        Arc::new(SignedErasure {
            erasure,
            signed: Bytes::new(),
            signature: Bytes::new(),
            certificate: Bytes::new(),
        })
    }
}

/// One start of an origin.
#[derive(Debug)]
pub(super) struct Origin {
    id: PeerId,
    incarnation: u64,
    /// The last number in all open registers, and in each register.
    last_open: u64,
    last: BTreeMap<&'static str, u64>,
}

impl Origin {
    pub(super) fn start(number: usize, incarnation: u64) -> Self {
        Self {
            id: PeerId::of_uri(&format!("origin-{number}")),
            incarnation,
            last_open: 0,
            last: BTreeMap::new(),
        }
    }

    pub(super) fn next_header(&mut self, register: &'static str, published: WallTime) -> Header {
        let is_private = register == PRIVATE_NAME;
        let last = self.last.entry(register).or_default();
        *last += 1;
        self.last_open += u64::from(!is_private);
        Header {
            network: "sim".into(),
            origin: self.id,
            incarnation: self.incarnation,
            sequence: if is_private { *last } else { self.last_open },
            register: register.into(),
            private: is_private.then_some(PRIVATE_ID),
            register_sequence: if is_private { 0 } else { *last },
            published,
            body_bytes: 0,
            body_root: Hash::from_bytes([0; 32]),
            shared_key: None,
            headers: Headers::default(),
        }
    }
}
