//! Loading certificate files, at the start and while the peer runs.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use jiff::{SignedDuration, Timestamp};
use sorcha_peer_core::sha256::sha256;
use sorcha_pki::authority::ROOT_VALIDITY;
use sorcha_pki::{Authority, CheckError, IssueRequest, SpiffeId, TrustBundle, certificates_from_pem, files};

use super::{ChainCache, TlsState, reload_on_change};

fn now() -> Timestamp {
    Timestamp::from_second(1_800_000_000).unwrap()
}

fn identity(name: &str) -> SpiffeId {
    SpiffeId::new("example.org", "net", name).unwrap()
}

fn authority() -> Authority {
    Authority::generate("example.org", now(), ROOT_VALIDITY).unwrap()
}

fn write(directory: &Path, authority: &Authority, uri: SpiffeId, from: Timestamp) {
    let issued = authority.issue(&IssueRequest::new(uri, from)).unwrap();
    files::write_identity(directory, &issued, authority.certificate_pem()).unwrap();
}

#[test]
fn valid_files_are_loaded_and_a_reload_replaces_them() {
    let directory = tempfile::tempdir().unwrap();
    let authority = authority();
    write(directory.path(), &authority, identity("alice"), now());
    let state = TlsState::load(directory.path(), identity("alice"), now()).unwrap();
    let first = state.current();
    assert_eq!(first.uri, identity("alice"));
    assert!(first.not_before < now() && now() < first.not_after);
    assert_eq!(first.server.send_tls13_tickets, 0);

    write(directory.path(), &authority, identity("alice"), now());
    state.reload(now()).unwrap();
    assert_ne!(state.current().certificate, first.certificate);

    let second = state.current();
    std::fs::remove_file(directory.path().join(files::KEY_FILE)).unwrap();
    assert!(state.reload(now()).is_err());
    assert_eq!(state.current().certificate, second.certificate);
}

/// The first certificate of a PEM text, as DER.
fn der(pem: &str) -> Vec<u8> {
    certificates_from_pem(pem.as_bytes()).unwrap().swap_remove(0)
}

#[test]
fn a_cached_chain_of_a_signer_does_not_allow_links() {
    const NONE: &[&[u8]] = &[];
    let retired = authority();
    let in_force = authority();
    let bundle_of = |pem: &str| TrustBundle::from_pem(pem.as_bytes()).unwrap();
    let both = format!("{}{}", retired.certificate_pem(), in_force.certificate_pem());
    let chains = ChainCache::new(Arc::new(bundle_of(in_force.certificate_pem())), bundle_of(&both), None);
    let leaf_of = |authority: &Authority, name: &str| {
        der(&authority.issue(&IssueRequest::new(identity(name), now())).unwrap().cert_pem)
    };
    let now_valid = |leaf: &[u8], at| chains.check_now(leaf, NONE, at).map(|chain| chain.uri.clone());
    let signed =
        |leaf: &[u8], at| chains.check_signer(leaf, sha256(&[leaf]), at).map(|chain| chain.uri.clone());

    let alice = leaf_of(&retired, "alice");
    assert_eq!(signed(&alice, now()), Ok(identity("alice")), "signatures under the retired root stay valid");
    assert!(
        matches!(now_valid(&alice, now()), Err(CheckError::UnknownCa { .. })),
        "but links need a current root"
    );

    let bob = leaf_of(&in_force, "bob");
    let too_late = now() + SignedDuration::from_hours(24 * 365);
    for _ in 0..2 {
        assert_eq!(now_valid(&bob, now()), Ok(identity("bob")));
        assert_eq!(signed(&bob, now()), Ok(identity("bob")));
        assert!(matches!(now_valid(&bob, too_late), Err(CheckError::Expired { .. })));
        assert!(matches!(signed(&bob, too_late), Err(CheckError::Expired { .. })));
    }

    let next = authority();
    let carol = leaf_of(&next, "carol");
    let way = der(&in_force.cross_sign(&next).unwrap());
    assert_eq!(chains.check_now(&carol, &[way], now()).unwrap().uri, identity("carol"));
    assert!(
        matches!(now_valid(&carol, now()), Err(CheckError::UnknownCa { .. })),
        "it is valid only with its intermediate"
    );
}

#[test]
fn invalid_files_are_refused_with_their_name_and_the_reason() {
    /// `change` damages the valid files of alice.
    #[track_caller]
    fn check(change: impl FnOnce(&Path, &Authority), expected: &str) {
        let directory = tempfile::tempdir().unwrap();
        let authority = authority();
        write(directory.path(), &authority, identity("alice"), now());
        change(directory.path(), &authority);
        let error = TlsState::load(directory.path(), identity("alice"), now()).unwrap_err().to_string();
        assert!(error.contains(expected), "\n{error}\nexpected: {expected}");
    }
    let file =
        |directory: &Path, name: &str, content: &str| std::fs::write(directory.join(name), content).unwrap();
    for name in [files::CERTIFICATE_FILE, files::KEY_FILE, files::TRUST_FILE] {
        check(
            |directory, _| std::fs::remove_file(directory.join(name)).unwrap(),
            &format!("{name} cannot be read: No such file"),
        );
    }
    check(
        |directory, _| {
            for name in [files::CERTIFICATE_FILE, files::KEY_FILE] {
                std::fs::remove_file(directory.join(name)).unwrap();
            }
        },
        "holds no certificate for this peer: neither tls.crt with tls.key nor alice.crt with alice.key is there",
    );
    check(
        |directory, _| {
            std::fs::rename(directory.join("tls.crt"), directory.join("alice.crt")).unwrap();
            std::fs::remove_file(directory.join("tls.key")).unwrap();
        },
        "alice.key cannot be read: No such file",
    );
    check(|directory, _| std::fs::remove_dir_all(directory).unwrap(), "cannot be read: No such file");
    check(|directory, _| file(directory, "tls.crt", ""), "tls.crt: it holds no certificate");
    check(|directory, _| file(directory, "tls.key", ""), "tls.key: it holds no private key");
    check(|directory, _| file(directory, "ca.crt", ""), "ca.crt: the trust bundle is not readable");
    check(
        |directory, authority| {
            let other = authority.issue(&IssueRequest::new(identity("alice"), now())).unwrap();
            file(directory, "tls.key", &other.key_pem);
        },
        "does not belong to the certificate in",
    );
    check(
        |directory, authority| write(directory, authority, identity("bob"), now()),
        "this certificate belongs to spiffe://example.org/net/bob, but this peer is configured as spiffe://example.org/net/alice",
    );
    check(
        |directory, authority| {
            write(directory, authority, SpiffeId::new("example.org", "other", "alice").unwrap(), now());
        },
        "change networkId, trustDomain or name",
    );
    check(
        |directory, _| {
            let from = now() - SignedDuration::from_hours(31 * 24);
            let old = Authority::generate("example.org", from, ROOT_VALIDITY).unwrap();
            write(directory, &old, identity("alice"), from);
        },
        "alice expired at",
    );
    check(
        |directory, authority| {
            write(directory, authority, identity("alice"), now() + SignedDuration::from_hours(1));
        },
        "alice is not valid before",
    );
    check(
        |directory, _| {
            file(
                directory,
                "ca.crt",
                Authority::generate("example.org", now(), ROOT_VALIDITY).unwrap().certificate_pem(),
            );
        },
        "is signed by an unknown CA",
    );
    check(
        |directory, _| {
            file(
                directory,
                "ca.crt",
                Authority::generate("other.org", now(), ROOT_VALIDITY).unwrap().certificate_pem(),
            );
        },
        "add the root of 'example.org' to ca.crt",
    );
}

/// Writes a directory as Kubernetes mounts a Secret: links lead through `..data` to a directory that is
/// replaced as a whole.
fn swap(directory: &Path, version: &str, write: impl FnOnce(&Path)) {
    let content = directory.join(version);
    write(&content);
    let fresh = directory.join("..data_new");
    std::os::unix::fs::symlink(&content, &fresh).unwrap();
    std::fs::rename(&fresh, directory.join("..data")).unwrap();
    for file in std::fs::read_dir(&content).unwrap() {
        let name = file.unwrap().file_name();
        let _there = std::os::unix::fs::symlink(Path::new("..data").join(&name), directory.join(&name));
    }
}

/// The Secret of a pool, with each peer's certificate under its name.
fn write_pool(directory: &Path, authority: &Authority, peers: &[&str], from: Timestamp) {
    for peer in peers {
        write(directory, authority, identity(peer), from);
        for (file, ending) in [(files::CERTIFICATE_FILE, "crt"), (files::KEY_FILE, "key")] {
            std::fs::rename(directory.join(file), directory.join(format!("{peer}.{ending}"))).unwrap();
        }
    }
}

async fn until(condition: &str, holds: impl Fn() -> bool) {
    let waited = tokio::time::timeout(Duration::from_secs(20), async {
        while !holds() {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    });
    waited.await.unwrap_or_else(|_| panic!("timed out waiting for {condition}"));
}

#[tokio::test]
async fn changed_files_are_reloaded_and_invalid_ones_are_ignored() {
    let directory = tempfile::tempdir().unwrap();
    let from = Timestamp::now();
    let authority = Authority::generate("example.org", from, ROOT_VALIDITY).unwrap();
    let renew = |version: &str| {
        swap(directory.path(), version, |content| write(content, &authority, identity("alice"), from));
    };
    renew("first");
    let state = Arc::new(TlsState::load(directory.path(), identity("alice"), from).unwrap());
    let first = state.current();
    let mut loads = state.loads();
    let following = tokio::spawn(reload_on_change(Arc::clone(&state), Duration::from_millis(10)));

    renew("second");
    until("a renewal behind links", || state.current().certificate != first.certificate).await;
    let second = state.current();
    until("the notification", || loads.has_changed().unwrap()).await;
    loads.mark_unchanged();

    swap(directory.path(), "broken", |content| {
        write(content, &authority, identity("alice"), from);
        std::fs::write(content.join(files::KEY_FILE), "no key").unwrap();
    });
    tokio::time::sleep(Duration::from_millis(100)).await;
    std::fs::remove_file(directory.path().join("..data")).unwrap();
    tokio::time::sleep(Duration::from_millis(100)).await;
    assert!(Arc::ptr_eq(&state.current(), &second), "the valid credentials stay in use");
    assert!(!loads.has_changed().unwrap());

    renew("third");
    until("a renewal after a fault", || !Arc::ptr_eq(&state.current(), &second)).await;
    // Written in place, one file after the other.
    let third = state.current();
    write(&directory.path().join("third"), &authority, identity("alice"), from);
    until("a renewal in place", || state.current().certificate != third.certificate).await;
    tokio::time::sleep(Duration::from_millis(50)).await;
    let last = state.current();
    tokio::time::sleep(Duration::from_millis(100)).await;
    assert!(Arc::ptr_eq(&state.current(), &last), "loaded again without a change");
    following.abort();
}

#[tokio::test]
async fn a_peer_loads_its_own_certificate_from_the_secret_of_its_pool() {
    let directory = tempfile::tempdir().unwrap();
    let from = Timestamp::now();
    let authority = Authority::generate("example.org", from, ROOT_VALIDITY).unwrap();
    let renew = |version: &str, peers: &[&str]| {
        swap(directory.path(), version, |content| write_pool(content, &authority, peers, from));
    };
    renew("first", &["alice", "bob"]);
    let load = |name: &str| TlsState::load(directory.path(), identity(name), from);
    assert_eq!(load("bob").unwrap().current().uri, identity("bob"));
    let message = load("carol").unwrap_err().to_string();
    assert!(message.contains("nor carol.crt with carol.key is there"), "{message}");

    let state = Arc::new(load("alice").unwrap());
    let first = state.current();
    let following = tokio::spawn(reload_on_change(Arc::clone(&state), Duration::from_millis(10)));
    renew("second", &["alice", "bob", "carol"]);
    until("a renewal by name", || state.current().certificate != first.certificate).await;
    assert_eq!(load("carol").unwrap().current().uri, identity("carol"));

    // `tls.crt` takes precedence over the file with the peer's name.
    let second = state.current();
    write(directory.path(), &authority, identity("alice"), from);
    until("a certificate of its own", || state.current().certificate != second.certificate).await;
    following.abort();
}

/// The kubelet may replace the directory between the reads of two files. They must not be combined.
#[test]
fn files_of_two_versions_are_never_combined() {
    let directory = tempfile::tempdir().unwrap();
    let authority = authority();
    swap(directory.path(), "0", |content| write_pool(content, &authority, &["alice"], now()));
    std::thread::scope(|threads| {
        let swapping = threads.spawn(|| {
            for version in 1..40 {
                swap(directory.path(), &version.to_string(), |content| {
                    write_pool(content, &authority, &["alice"], now());
                });
            }
        });
        let mut loads = 0;
        while !swapping.is_finished() || loads < 10 {
            TlsState::load(directory.path(), identity("alice"), now()).unwrap();
            loads += 1;
        }
    });
}

#[tokio::test]
async fn the_denied_file_is_reloaded_and_an_error_in_it_does_not_block_a_certificate() {
    let directory = tempfile::tempdir().unwrap();
    let tls = directory.path().join("tls");
    let file = directory.path().join("denied");
    let from = Timestamp::now();
    let authority = Authority::generate("example.org", from, ROOT_VALIDITY).unwrap();
    write(&tls, &authority, identity("alice"), from);
    let state =
        Arc::new(TlsState::load_to_start(&tls, Some(file.clone()), identity("alice"), from, false).unwrap());
    let following = tokio::spawn(reload_on_change(Arc::clone(&state), Duration::from_millis(10)));
    let refuses = |peer: &str| state.current().bundle.is_revoked(&identity(peer), from);
    assert!(!refuses("bob"));
    std::fs::write(&file, "revoke bob\nban 10.0.0.0/8\n").unwrap();
    until("a revocation", || refuses("bob")).await;
    assert_eq!(state.current().deny_list.denied.bans.len(), 1);

    std::fs::write(&file, "revoke\n").unwrap();
    until("the fault", || state.fault().is_some_and(|fault| fault.starts_with("line 1"))).await;
    let before = state.current();
    write(&tls, &authority, identity("alice"), from);
    until("a new certificate", || state.current().certificate != before.certificate).await;
    assert!(refuses("bob"), "a revocation stays after an error");

    // What the operator pushes applies before its file arrives, and until that changes.
    state.push_denied(b"revoke carol".to_vec()).unwrap();
    until("the pushed text", || refuses("carol") && !refuses("bob") && state.fault().is_none()).await;
    std::fs::write(&file, "revoke dave").unwrap();
    until("the file again", || refuses("dave") && !refuses("carol")).await;
    let message =
        TlsState::load_to_start(&tls, Some(file.clone()), identity("dave"), from, false).unwrap_err();
    assert!(message.to_string().contains("this peer is configured as"), "{message}");
    std::fs::write(&file, "revoke alice").unwrap();
    until("the own one", || state.fault().is_some_and(|fault| fault.contains("was revoked"))).await;
    assert!(state.is_revoked_for_good());

    // The file is again the one that was last loaded.
    std::fs::write(&file, "revoke dave").unwrap();
    until("the end of the own one", || !state.is_revoked_for_good() && state.fault().is_none()).await;
    following.abort();
}

#[tokio::test]
async fn a_ban_stays_after_an_error_in_the_file() {
    let directory = tempfile::tempdir().unwrap();
    let tls = directory.path().join("tls");
    let file = directory.path().join("denied");
    let from = Timestamp::now();
    let authority = Authority::generate("example.org", from, ROOT_VALIDITY).unwrap();
    write(&tls, &authority, identity("alice"), from);
    std::fs::write(&file, "ban bob\nban carol\n").unwrap();
    let state = TlsState::load_to_start(&tls, Some(file.clone()), identity("alice"), from, false).unwrap();
    let banned = |state: &TlsState| {
        let names = state.current().deny_list.denied.bans.iter().map(ToString::to_string).collect::<Vec<_>>();
        names.iter().map(|name| name.rsplit('/').next().unwrap().to_owned()).collect::<Vec<_>>().join(" ")
    };
    for (text, wanted) in [
        ("\u{feff}ban bob\r\n", "bob"),
        ("BAN Bob\n", "bob"),
        ("bann bob\n", "bob"),
        ("ban dave\nban b ob\n", "dave bob"),
        ("ban 192.0.2.300\n", "dave bob"),
        ("ban eve\n", "eve"),
        ("bna eve\n", "eve"),
    ] {
        std::fs::write(&file, text).unwrap();
        state.reload(from).unwrap();
        assert_eq!(banned(&state), wanted, "{text:?}");
        let is_whole =
            text.to_lowercase().contains("ban bob\r") || ["BAN Bob\n", "ban eve\n"].contains(&text);
        assert_eq!(state.fault().is_none(), is_whole, "{text:?}: {:?}", state.fault());
    }
}

#[test]
fn a_peer_starts_with_an_expired_certificate_and_reports_it() {
    let directory = tempfile::tempdir().unwrap();
    let tls = directory.path().join("tls");
    let denied = directory.path().join("denied");
    let authority = authority();
    write(&tls, &authority, identity("alice"), now());
    let start =
        |at, enrols| TlsState::load_to_start(&tls, Some(denied.clone()), identity("alice"), at, enrols);
    let day = SignedDuration::from_hours(24);
    for (at, wanted) in [
        (now(), None),
        (now() + 31 * day, Some("the certificate expired at")),
        (Timestamp::from_second(600).unwrap(), Some("check the clock")),
    ] {
        for enrols in [false, true] {
            let state = start(at, enrols).unwrap();
            let fault = state.current().certificate_fault(at);
            assert_eq!(fault.is_some(), wanted.is_some(), "{fault:?}");
            assert!(fault.unwrap_or_default().contains(wanted.unwrap_or_default()));
            // Revocations are loaded with such a certificate too.
            std::fs::write(&denied, "revoke bob\n").unwrap();
            state.reload(at).unwrap();
            assert!(state.current().bundle.is_revoked(&identity("bob"), now()));
            std::fs::remove_file(&denied).unwrap();
            assert_eq!(state.current().certificate_fault(now()), None, "once the clock is right");
        }
    }
    std::fs::write(&denied, "revoke alice\n").unwrap();
    let fault = start(now(), false).unwrap().current().certificate_fault(now()).unwrap();
    assert!(fault.contains("was revoked"), "{fault}");
    std::fs::remove_file(&denied).unwrap();

    write(&tls, &authority, identity("bob"), now());
    assert!(start(now(), false).is_err(), "another's certificate is a mistake");
    std::fs::write(tls.join("ca.crt"), self::authority().certificate_pem()).unwrap();
    write(&directory.path().join("other"), &self::authority(), identity("alice"), now());
    for file in ["tls.crt", "tls.key"] {
        std::fs::copy(directory.path().join("other").join(file), tls.join(file)).unwrap();
    }
    assert!(start(now(), false).is_err(), "so is one of an unknown CA");
    let fault = start(now(), true).unwrap().current().certificate_fault(now()).unwrap();
    assert!(fault.contains("unknown CA"), "the peer gets another: {fault}");
}

#[test]
fn a_peer_that_enrols_signs_with_a_self_signed_certificate_until_it_has_another() {
    let directory = tempfile::tempdir().unwrap();
    for at in [now(), Timestamp::from_second(600).unwrap()] {
        let tls = directory.path().join(at.to_string());
        assert!(TlsState::load_to_start(&tls, None, identity("alice"), at, false).is_err());
        let state = TlsState::load_to_start(&tls, None, identity("alice"), at, true).unwrap();
        let provisional = state.current();
        let fault = provisional.certificate_fault(at).unwrap();
        assert!(fault.contains("no certificate has been issued"), "{fault}");
        assert!(provisional.key.sign(b"a transaction").is_ok());
        assert_eq!(provisional.uri, identity("alice"));

        let authority = authority();
        let others = TrustBundle::from_pem(authority.certificate_pem().as_bytes()).unwrap();
        let refused = others.check_leaf(&provisional.certificate, &[] as &[&[u8]], at).unwrap_err();
        assert!(refused.depends_on_verifier(), "it must not count against the peer: {refused}");
        write(&tls, &authority, identity("alice"), now());
        state.reload(now()).unwrap();
        assert_eq!(state.current().certificate_fault(now()), None);
    }
}
