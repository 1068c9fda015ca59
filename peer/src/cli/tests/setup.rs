//! The commands that write a peer's files: those for certificates and for applications.

use jiff::{SignedDuration, Timestamp};
use sha2::{Digest as _, Sha256};
use sorcha_peer_api::auth::applications;
use sorcha_pki::{Authority, files};

use super::offline;

#[tokio::test]
async fn a_renewal_does_not_go_back_to_a_replaced_ca_unnoticed() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let path = |name: &str| directory.path().join(name).display().to_string();
    let [out, old, new, tls] = ["certs", "certs/ca", "new-ca", "certs/a"].map(path);
    let day = SignedDuration::from_hours(24);
    let authority = Authority::generate("test.local", Timestamp::now() - day, day * 100).expect("a CA");
    files::write_authority(old.as_ref(), &authority).expect("written");
    let network = ["cert", "network", "--trust-domain", "test.local", "--network-id", "net", "--out", &out];
    let issue = ["cert", "issue", "--uri", "spiffe://test.local/net/a", "--out", &tls, "--ca"];
    let doubt = "a newer CA has replaced";
    offline(&[&network[..], &["a"]].concat(), 0, "1 certificate issued").await;
    offline(&["cert", "create-ca", "--trust-domain", "test.local", "--out", &new], 0, "created").await;
    assert!(!offline(&[&issue[..], &[&new]].concat(), 0, "wrote").await.contains(doubt));

    assert!(
        offline(&[&network[..], &["a"]].concat(), 0, "0 certificates issued, 1 kept").await.contains(doubt)
    );
    offline(&[&network[..], &["b", "--dry-run"]].concat(), 0, doubt).await;
    assert!(!directory.path().join("certs/b").exists());
    offline(&[&issue[..], &[&old]].concat(), 4, doubt).await;
    offline(&[&issue[..], &[&old, "--yes"]].concat(), 0, doubt).await;
}

#[tokio::test]
async fn one_command_adds_an_application_with_its_token() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let path = |name: &str| directory.path().join(name).display().to_string();
    let [apps, list, token] = ["apps", "apps/applications.yaml", "apps-secrets/till.token"].map(path);
    let read = |path: &str| std::fs::read_to_string(path).expect("written");
    let init = ["application", "init", &apps, "--serving-peer", "a=a.test", "--read", "prices"];
    offline(&init[..5], 2, "application 'app' has no permissions").await;
    offline(&init, 0, "wrote").await;
    assert!(read(&list).contains("\n  read: [\"prices\"]\nfailover:") && !read(&list).contains('*'));
    offline(&init, 2, "edit its permissions there").await;
    offline(&init[..3], 0, "wrote").await;
    let add = ["application", "add", &apps, "--application", "till", "--write", "orders,news-*"];
    offline(&add[..5], 2, "--read").await;
    offline(&[&add[..], &["--dry-run"]].concat(), 0, "would let application 'till' submit to orders, news-*")
        .await;
    offline(&add, 0, &token).await;
    offline(&add, 2, "already lists").await;

    let hash = hex::encode(Sha256::digest(read(&token).trim()));
    let entry =
        format!("- name: \"till\"\n  tokenSha256: \"{hash}\"\n  write: [\"orders\",\"news-*\"]\nfailover:");
    assert!(read(&list).contains(&entry), "{}", read(&list));
    applications::check(list.as_ref()).expect("a peer reads it");
}
