//! Sample values for the tests of this crate and of those above it.

mod network;

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use sorcha_peer_core::envelope::{Envelope, Header};
use sorcha_peer_core::event::{StoreFault, TransportKind};
use sorcha_peer_core::headers::Headers;
use sorcha_peer_core::tree::Body;
use sorcha_peer_core::types::{Address, PeerId, WallTime};
use sorcha_peer_core::view::{BootstrapView, ClockView, DuplicateView, RegisterCounts, State, StatusView};
use sorcha_peer_store::{Source, Store, StoreOptions};
use sorcha_peer_system::clock::wall_now;
use tokio::sync::oneshot;

pub use self::network::{RunningNode, TestNetwork};
use crate::handle::Identity;

/// The incarnation (start number) of the sample peer and of the origins of sample transactions. As a time it
/// is long ago.
pub const INCARNATION: u64 = 3;

/// A peer named `test-peers-0`.
pub fn identity() -> Identity {
    let uri = "spiffe://test.local/test/test-peers-0";
    Identity {
        uri: uri.to_owned(),
        id: PeerId::of_uri(uri),
        name: "test-peers-0".to_owned(),
        network: "test".to_owned(),
        site: "desk".to_owned(),
        zone: String::new(),
        incarnation: INCARNATION,
        peer_port: 7450,
    }
}

fn bootstrap(address: &str, uri: Option<&str>, failures: u32, last_error: &str) -> BootstrapView {
    let peer = uri.map(PeerId::of_uri);
    BootstrapView {
        address: Address::new(address),
        peer,
        failures,
        last_error: last_error.to_owned(),
        first_error: last_error.to_owned(),
        untrusted_uri: None,
        is_web_server: false,
        refusal: None,
    }
}

/// Online with one of two peers linked.
pub fn status_view() -> StatusView {
    StatusView {
        state: State::Online,
        peers_known: 2,
        peers_linked: 1,
        sites: 1,
        rows: 1,
        row: 0,
        addresses: vec![Address::new("127.0.0.1:7450")],
        submissions_pending: 0,
        fetches_pending: 0,
        store_fault: None,
        unfetched_body_bytes: None,
        backlogs: Vec::new(),
        outbox_open: 0,
        outbox: 2,
        undelivered: 2,
        delivery_waits: Vec::new(),
        is_confined_to_lan: false,
        caught_up: true,
        drain: None,
        quarantined: 1,
        bootstrap: vec![
            bootstrap("127.0.0.1:7460", Some("spiffe://test.local/test/peer-0"), 0, ""),
            bootstrap("gone.example:7450", None, 3, "resolve gone.example:7450: no such name\u{1b}[2J"),
        ],
        links: [
            (TransportKind::Stream, 1),
            (TransportKind::Exchange, 0),
            (TransportKind::Rest, 0),
            (TransportKind::Relayed, 0),
        ],
        bans: 1,
        duplicate: Some(DuplicateView {
            fact: "two processes run as spiffe://test.local/test/me".to_owned(),
            is_displaced: false,
        }),
        clock: ClockView {
            offset_ms: Some(-600_000),
            peers: 1,
            fault: Some("this clock is 10 minutes behind that of 1 peer".to_owned()),
        },
        held_back: 7,
        registers: RegisterCounts::default(),
        refused_registers: Vec::new(),
        too_old: Vec::new(),
    }
}

/// The store of the peer [`identity`].
pub fn store_options(directory: &Path) -> StoreOptions {
    StoreOptions {
        directory: directory.into(),
        own: identity().id,
        cache_bytes_max: 8 << 20,
        is_partial: false,
        idempotency_key_age: Duration::from_secs(86_400),
    }
}

/// Stores a transaction as if another peer had sent it.
pub async fn arrive(
    store: &Store,
    register: &str,
    (origin, incarnation, sequence): (&str, u64, u64),
    published: WallTime,
    body: Bytes,
) {
    let body = Arc::new(Body::new(body));
    let origin = PeerId::of_uri(&format!("spiffe://test.local/test/{origin}"));
    let envelope = envelope((origin, incarnation, sequence), register, &body, published);
    let (done, stored) = oneshot::channel();
    let done = Box::new(move |result: Result<u64, StoreFault>| drop(done.send(result)));
    store.persist(envelope, body, Source::Peer, wall_now(), done);
    stored.await.expect("answered").expect("stored");
}

/// The envelope of a transaction in an open register, without a valid signature.
pub fn envelope(
    (origin, incarnation, sequence): (PeerId, u64, u64),
    register: &str,
    body: &Body,
    published: WallTime,
) -> Arc<Envelope> {
    let header = Header {
        network: "test".to_owned(),
        origin,
        incarnation,
        sequence,
        register: register.to_owned(),
        private: None,
        register_sequence: 0,
        shared_key: None,
        headers: Headers::default(),
        published,
        body_bytes: body.bytes().len() as u64,
        body_root: body.root(),
    };
    let signed = sorcha_peer_wire::encode_header(&header);
    let signature = Bytes::from_static(b"signature");
    let certificate = Bytes::from_static(b"certificate");
    Arc::new(Envelope::new(header, signed, signature, certificate))
}
