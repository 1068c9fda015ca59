//! Links open only between peers that trust each other's certificates.

use std::sync::Arc;

use jiff::{SignedDuration, Timestamp};
use rustls::ClientConfig;
use rustls::client::Resumption;
use rustls_pki_types::pem::PemObject as _;
use rustls_pki_types::{CertificateDer, PrivateKeyDer};
use sorcha_peer_core::event::{DialError, LinkOrigin, TransportKind};
use sorcha_peer_core::types::{Address, OpId};
use sorcha_tls::{CertificateVerifier, HTTP1, HTTP2};
use tokio::net::{TcpListener, TcpStream};
use tokio_rustls::TlsAcceptor;

use super::{Peer, TestAuthority, link};

#[track_caller]
fn assert_untrusted(error: &DialError, part: &str) {
    assert!(matches!(error, DialError::Untrusted(_)), "{error:?}");
    assert!(error.to_string().contains(part), "{error}\nexpected: {part}");
    assert!(!error.to_string().contains("OtherError"), "the error of each transport is in words: {error}");
}

/// Neither side can open a link: `trusted` reports `error`, and `other` reports `error_of_other`.
async fn assert_no_link(mut trusted: Peer, mut other: Peer, error: &str, error_of_other: &str) {
    trusted.dial(1, &other);
    assert_untrusted(&trusted.dial_failed().await, error);
    other.dial(2, &trusted);
    assert_untrusted(&other.dial_failed().await, error_of_other);
    assert!(trusted.inputs.try_recv().is_err());
}

#[tokio::test]
async fn a_peer_of_an_unknown_ca_is_refused_in_both_directions() {
    let ours = TestAuthority::new();
    let theirs = TestAuthority::new();
    let other = Peer::start(theirs.tls_trusting("mallory", &[&ours])).await;
    let error_of_other = "it refuses this peer's certificate (CertificateUnknown)";
    assert_no_link(ours.peer("alice").await, other, "is signed by an unknown CA", error_of_other).await;
}

#[tokio::test]
async fn an_expired_certificate_is_refused_in_both_directions() {
    let past = Timestamp::now() - SignedDuration::from_hours(31 * 24);
    let authority = TestAuthority::at(past);
    let trusted = authority.peer("alice").await;
    let tls = authority.issue("net", "old", past, &[]);
    assert_eq!(trusted.get_identity(&tls.current().client).await, "");
    let other = Peer::start(tls).await;
    let error_of_other = "is not dialled: the certificate expired at";
    assert_no_link(trusted, other, "spiffe://example.org/net/old expired at", error_of_other).await;
}

#[tokio::test]
async fn a_certificate_that_is_not_valid_yet_is_refused_in_both_directions() {
    let authority = TestAuthority::new();
    let future = Timestamp::now() + SignedDuration::from_hours(24);
    let trusted = authority.peer("alice").await;
    let tls = authority.issue("net", "early", future, &[]);
    assert_eq!(trusted.get_identity(&tls.current().client).await, "");
    let other = Peer::start(tls).await;
    let error_of_other = "is not dialled: the certificate is not valid before";
    assert_no_link(trusted, other, "spiffe://example.org/net/early is not valid before", error_of_other)
        .await;
}

#[tokio::test]
async fn a_peer_of_another_network_is_refused_in_both_directions() {
    let authority = TestAuthority::new();
    let mut alice = authority.peer("alice").await;
    let mut other = Peer::start(authority.issue("elsewhere", "bob", Timestamp::now(), &[])).await;
    let error =
        "spiffe://example.org/elsewhere/bob belongs to the network 'elsewhere', and this peer to 'net'";
    alice.dial(1, &other);
    assert_untrusted(&alice.dial_failed().await, error);
    other.dial(2, &alice);
    assert_untrusted(
        &other.dial_failed().await,
        "belongs to the network 'net', and this peer to 'elsewhere'",
    );
}

#[tokio::test]
async fn the_next_handshake_uses_reloaded_certificates() {
    let authority = TestAuthority::new();
    let stranger = TestAuthority::new();
    let mut alice = authority.peer("alice").await;
    let mut bob = Peer::start(stranger.tls_trusting("bob", &[&authority])).await;
    alice.dial(1, &bob);
    let error = alice.dial_failed().await;
    assert_untrusted(&error, "unknown CA");
    assert!(error.to_failure().untrusted_uri.is_some_and(|uri| uri.ends_with("/net/bob")), "{error:?}");
    assert!(!error.to_failure().is_web_server, "{error:?}");
    authority.renew(&alice, &[&stranger]);
    link(&mut alice, &mut bob).await;
    // Without that root again, new links are refused.
    authority.renew(&alice, &[]);
    bob.dial(2, &alice);
    assert_untrusted(&bob.dial_failed().await, "it refuses this peer's certificate");
}

/// Starts a TLS server whose certificate has a DNS name and no URI.
async fn start_web_server(authority: &TestAuthority) -> Address {
    /// The tag of a `dNSName` (RFC 5280 § 4.2.1.6). A name's tag and length are the two bytes before it.
    const DNS_NAME_TAG: u8 = 0x82;
    const URI: &[u8] = b"spiffe://example.org/net/portal";
    authority.tls("portal");
    let directory = authority.directory.path().join("net-portal");
    let mut certificate = CertificateDer::from_pem_file(directory.join("tls.crt")).unwrap().to_vec();
    let uri_start = certificate.windows(URI.len()).position(|bytes| bytes == URI).unwrap();
    certificate[uri_start - 2] = DNS_NAME_TAG;
    let key = PrivateKeyDer::from_pem_file(directory.join("tls.key")).unwrap();
    let identity = (vec![CertificateDer::from(certificate)], key);
    let config = sorcha_tls::server_config(CertificateVerifier::accept_any(), identity, &[HTTP2, HTTP1]);
    let acceptor = TlsAcceptor::from(Arc::new(config.unwrap()));
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = Address::new(listener.local_addr().unwrap().to_string());
    tokio::spawn(async move {
        while let Ok((tcp, _)) = listener.accept().await {
            drop(acceptor.accept(tcp).await);
        }
    });
    address
}

#[tokio::test]
async fn a_dial_that_meets_a_web_server_says_so() {
    let authority = TestAuthority::new();
    let portal = start_web_server(&authority).await;
    for first in [TransportKind::Stream, TransportKind::Exchange] {
        let rungs = vec![first, TransportKind::Rest];
        let mut alice = authority.peer_with("alice", |config| config.links.rungs = rungs).await;
        alice.transport.dial(OpId(1), portal.clone(), None);
        let failure = alice.dial_failed().await.to_failure();
        assert!(failure.is_web_server, "{first:?}: {failure:?}");
    }
}

#[tokio::test]
async fn a_client_cannot_skip_the_check_by_session_resumption() {
    let authority = TestAuthority::new();
    let stranger = TestAuthority::new();
    let alice = Peer::start(authority.tls_trusting("alice", &[&stranger])).await;
    let mut config = ClientConfig::clone(&stranger.tls_trusting("bob", &[&authority]).current().client);
    config.resumption = Resumption::in_memory_sessions(8);
    for _ in 0..2 {
        assert!(alice.get_identity(&config).await.starts_with("HTTP/1.1 200 OK"));
    }
    authority.renew(&alice, &[]);
    assert_eq!(alice.get_identity(&config).await, "");
}

#[tokio::test]
async fn a_link_is_replaced_when_either_certificate_changes_and_stays_open_meanwhile() {
    let authority = TestAuthority::new();
    let mut alice = authority.peer("alice").await;
    let mut bob = authority.peer("bob").await;
    let (first, _) = link(&mut alice, &mut bob).await;
    alice.transport.trust_changed();
    alice.transport.certificate_seen(first.link, &bob.tls().current().certificate);

    authority.renew(&alice, &[]);
    alice.transport.trust_changed();
    let second = alice.up().await;
    assert_eq!((second.opened, &second.peer), (LinkOrigin::Replacement, &first.peer));
    assert_ne!(second.link, first.link);
    bob.up().await;
    assert_eq!(
        alice.transport.link_count(),
        2,
        "the core ends the first one, once the second has exchanged Hellos"
    );

    // The certificate of the other side, which cannot dial: its record shows the new one.
    authority.renew(&bob, &[]);
    bob.transport.trust_changed();
    alice.transport.certificate_seen(second.link, &bob.tls().current().certificate);
    assert_eq!(alice.up().await.opened, LinkOrigin::Replacement);
}

#[tokio::test]
async fn a_link_is_replaced_if_the_certificate_changes_during_its_handshake() {
    let authority = TestAuthority::new();
    let mut alice = authority.peer("alice").await;
    let bob = authority.peer("bob").await;
    let proxy = alice.dial_line().await;
    let (mut client, _) = proxy.accept().await.unwrap();
    client.peek(&mut [0]).await.unwrap();

    authority.renew(&alice, &[]);
    alice.transport.trust_changed();
    tokio::spawn(async move {
        loop {
            let mut server = TcpStream::connect(bob.at).await.unwrap();
            tokio::spawn(async move { tokio::io::copy_bidirectional(&mut client, &mut server).await });
            client = proxy.accept().await.unwrap().0;
        }
    });
    assert_eq!(alice.up().await.opened, LinkOrigin::Dialled(OpId(1)));
    assert_eq!(alice.up().await.opened, LinkOrigin::Replacement);
}

#[tokio::test]
async fn a_link_to_a_peer_that_is_no_longer_trusted_is_closed() {
    let authority = TestAuthority::new();
    let old = TestAuthority::new();
    let mut alice = Peer::start(authority.tls_trusting("alice", &[&old])).await;
    let mut bob = Peer::start(old.tls_trusting("bob", &[&authority])).await;
    let mut carol = authority.peer("carol").await;
    let (to_bob, _) = link(&mut alice, &mut bob).await;
    link(&mut alice, &mut carol).await;
    assert_eq!(alice.transport.roots_in_use().len(), 2);
    authority.renew(&alice, &[]);
    alice.transport.close_untrusted();
    let reason = alice.down(to_bob.link).await;
    assert!(reason.contains("no longer trusted") && reason.contains("unknown CA"), "{reason}");
    assert_eq!((alice.transport.link_count(), alice.transport.roots_in_use().len()), (1, 1));
}
