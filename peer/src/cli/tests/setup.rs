//! The commands that write a peer's files: certificates, and the replacement of a peer.

use jiff::{SignedDuration, Timestamp};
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
    offline(&[&issue[..], &[&old]].concat(), 0, doubt).await;
}
