//! Decisions that depend on what peers report about partners. Each test edits the reports of a network at
//! rest, and plans once.

use sha2::{Digest as _, Sha256};
use sorcha_crds::{Partner, SorchaPeerNetworkStatus};
use sorcha_operator_plan::observed::{
    Duplicate, ObservedDrain, ObservedPartner, ObservedPeer, OwnPeers, PeerState, RootChange, RootSecret,
};
use sorcha_operator_plan::status::status;
use sorcha_operator_plan::step::{RotationStep, Step};
use sorcha_operator_plan::validate;

use crate::decisions::{Cluster, manifest};

const UK: &str = "uk.example";

fn root(name: &str) -> String {
    format!("-----BEGIN CERTIFICATE-----\n{}\n-----END CERTIFICATE-----\n", name.repeat(32))
}

fn entry(trust_domain: &str) -> Partner {
    let addresses = vec![format!("peer.{trust_domain}:443")];
    Partner {
        trust_domain: trust_domain.to_owned(),
        share_open_registers: Some(true),
        addresses,
        roots: vec![root("AA")],
        retired_roots: Vec::new(),
    }
}

/// Three peers that are linked to each other, and know three peers of the partner.
fn with_partner() -> Cluster {
    let mut cluster = Cluster::at_rest(manifest("replicas: 3\nsite: us"));
    cluster.manifest.spec.partners = vec![entry(UK)];
    know_partner(&mut cluster);
    cluster
}

fn know_partner(cluster: &mut Cluster) {
    for ordinal in 0..3 {
        let report = report(cluster, ordinal);
        report.peers_known = 5;
        report.own_peers =
            Some(OwnPeers { known: 2, linked: 2, reachable: 2, is_full_mesh: true, outbox_open: 0 });
        report.partners = vec![ObservedPartner { trust_domain: UK.to_owned(), ..ObservedPartner::default() }];
    }
}

fn report(cluster: &mut Cluster, ordinal: u32) -> &mut ObservedPeer {
    let pod = cluster.observed.pools.get_mut("peers").and_then(|pool| pool.pods.get_mut(&ordinal));
    pod.and_then(|pod| pod.peer.as_mut()?.as_mut().ok()).expect("the peer answers")
}

fn link(cluster: &mut Cluster, ordinal: u32, trusted_roots: &[&str]) {
    let partner = &mut report(cluster, ordinal).partners[0];
    partner.is_linked = true;
    partner.has_silent_peers = trusted_roots.is_empty();
    partner.trusted_roots =
        (!trusted_roots.is_empty()).then_some(trusted_roots.iter().map(ToString::to_string).collect());
}

fn status_now(cluster: &Cluster) -> SorchaPeerNetworkStatus {
    status(&cluster.network(), &cluster.plan(), &cluster.observed, cluster.status.as_ref())
}

fn reason(cluster: &Cluster, condition: &str) -> String {
    status_now(cluster).condition(condition).map_or_default(|it| it.reason.clone())
}

/// Announces root 2, which all own peers trust.
fn announce(cluster: &mut Cluster) {
    let federated = cluster.network().federated_roots();
    let RootSecret::Usable(root) = &mut cluster.observed.authority.root else { panic!("there is a root") };
    root.change = RootChange::NextTrusted;
    root.next_root = "2".into();
    let digest = hex::encode(Sha256::digest(root.trusted_with(&federated)));
    (0..3).for_each(|ordinal| report(cluster, ordinal).bundle_digest.clone_from(&digest));
}

fn switches(cluster: &Cluster) -> bool {
    cluster.plan().authority.rotation == Some(RotationStep::Switch)
}

#[test]
fn one_link_of_one_peer_is_enough_and_a_lost_partner_leaves_the_status_at_rest() {
    let mut cluster = with_partner();
    assert_eq!(status_now(&cluster).partners[0].last_contact, None);
    link(&mut cluster, 2, &["1"]);
    assert_eq!(reason(&cluster, "PartnersLinked"), "AllPartnersLinked");
    cluster.status = Some(status_now(&cluster));

    know_partner(&mut cluster);
    let lost = status_now(&cluster);
    assert!(!lost.partners[0].linked && lost.partners[0].last_contact.is_some());
    let reasons = ["Ready", "Linked", "Degraded", "PartnersLinked"].map(|it| reason(&cluster, it));
    assert_eq!(reasons, ["AllPeersReady", "AllLinked", "AsWanted", "PartnersApart"]);
    cluster.status = Some(lost.clone());
    cluster.observed.now_unix_ms += 60_000;
    let mut later = status_now(&cluster);
    cluster.status = Some(later.clone());
    cluster.observed.now_unix_ms += 60_000;
    assert_eq!(status_now(&cluster), later);
    // The only change is that the problem has appeared after its delay.
    assert_eq!(later.problems.remove(0).code, "PartnerNotLinked");
    assert_eq!(later, lost);
}

#[test]
fn links_to_a_partner_neither_replace_nor_are_missed_among_own_links() {
    let mut cluster = with_partner();
    let peer = report(&mut cluster, 0);
    peer.peers_linked = 4;
    peer.own_peers = Some(OwnPeers { known: 2, linked: 1, reachable: 1, is_full_mesh: true, outbox_open: 0 });
    assert_eq!(reason(&cluster, "Linked"), "PeersApart");

    // With its partners the network is too large for a full mesh, and the peer misses links to them.
    let peer = report(&mut cluster, 0);
    peer.peers_known = 200;
    peer.peers_linked = 1;
    peer.state = PeerState::Degraded;
    peer.own_peers =
        Some(OwnPeers { known: 2, linked: 1, reachable: 2, is_full_mesh: false, outbox_open: 0 });
    assert_eq!(reason(&cluster, "Linked"), "AllLinked");
}

#[test]
fn the_next_root_signs_only_when_every_answering_peer_of_the_partner_trusts_it() {
    let mut cluster = with_partner();
    announce(&mut cluster);
    assert_eq!((switches(&cluster), &*reason(&cluster, "Progressing")), (false, "AuthorityAwaitsPartners"));
    link(&mut cluster, 0, &["1", "2"]);
    assert!(switches(&cluster));
    for trusted_roots in [&["1"][..], &[]] {
        link(&mut cluster, 1, trusted_roots);
        assert!(!switches(&cluster), "{trusted_roots:?}");
    }
    let without = ("sorcha.org/rotate-authority-without".to_owned(), UK.to_owned());
    cluster.manifest.metadata.annotations = Some([without].into());
    assert!(switches(&cluster));
}

#[test]
fn what_a_third_partner_passes_on_does_not_override_a_partners_own_answer() {
    let mut cluster = with_partner();
    announce(&mut cluster);
    link(&mut cluster, 0, &["1", "2"]);
    let passed_on = &mut report(&mut cluster, 1).partners[0];
    passed_on.is_linked_indirectly = true;
    passed_on.trusted_roots = Some(Vec::new());
    assert!(switches(&cluster));
    assert_eq!(status_now(&cluster).partners[0].state, "Linked");
}

#[test]
fn a_federated_root_holds_up_a_rotation_only_while_its_peers_say_that_they_lack_the_next_root() {
    let mut cluster = with_partner();
    cluster.manifest.spec.tls.federated = cluster.manifest.spec.partners.remove(0).roots;
    announce(&mut cluster);
    assert!(switches(&cluster), "no peer of it is linked");
    link(&mut cluster, 0, &[]);
    assert!(switches(&cluster), "its peers are of a release");
    link(&mut cluster, 0, &["1"]);
    assert!(!switches(&cluster));
}

#[test]
fn private_transactions_that_wait_for_a_partner_do_not_stop_a_rollout() {
    let mut cluster = with_partner();
    let since_unix_ms = cluster.observed.now_unix_ms - 10_000;
    let pool = cluster.observed.pools.get_mut("peers").expect("the default pool");
    let pod = pool.pods.get_mut(&2).expect("the last peer");
    pod.revision = Some("earlier".to_owned());
    pod.drain =
        Some(ObservedDrain { since_unix_ms, is_leaving: false, is_drained: false, reason: String::new() });
    let peer = report(&mut cluster, 2);
    peer.outbox = 3;
    peer.state = PeerState::Draining;
    let replaces =
        |cluster: &Cluster| cluster.plan().steps.iter().any(|step| matches!(step, Step::ReplacePod { .. }));
    assert!(replaces(&cluster));
    link(&mut cluster, 0, &[]);
    assert!(replaces(&cluster), "the member may be a peer that is down while its site is linked");
    report(&mut cluster, 2).own_peers.as_mut().expect("it is reported").outbox_open = 1;
    assert!(!replaces(&cluster), "own peers can take an open transaction");
}

#[test]
fn a_shared_trust_domain_and_a_missing_root_are_named() {
    let mut cluster = with_partner();
    link(&mut cluster, 0, &["0"]);
    assert_eq!(status_now(&cluster).partners[0].state, "RootNotTrusted");
    report(&mut cluster, 0).quarantined_origins = vec![format!("spiffe://{UK}/net/net-peers-0")];
    assert_eq!(reason(&cluster, "Degraded"), "PartnerQuarantined");

    let mut cluster = with_partner();
    cluster.manifest.spec.partners.push(entry("sorcha.local"));
    assert_eq!(reason(&cluster, "Degraded"), "TrustDomainShared");
    let peer = report(&mut cluster, 1);
    peer.duplicate = Some(Duplicate::default());
    peer.state = PeerState::Offline;
    assert_eq!(["Ready", "Degraded"].map(|it| reason(&cluster, it)), ["DuplicateIdentity"; 2]);
}

#[test]
fn a_displaced_peer_makes_the_network_unready_although_it_has_links() {
    for (is_displaced, ready) in [(true, "DuplicateIdentity"), (false, "AllPeersReady")] {
        let mut cluster = Cluster::at_rest(manifest("replicas: 3"));
        let warning = Duplicate { fact: "two processes run as x".to_owned(), is_displaced };
        report(&mut cluster, 1).duplicate = Some(warning);
        assert_eq!(["Ready", "Degraded"].map(|it| reason(&cluster, it)), [ready, "DuplicateIdentity"]);
    }
}

#[test]
fn starting_peers_leave_the_partners_unknown_and_a_missing_site_is_a_warning() {
    let mut cluster = Cluster::at_rest(manifest("replicas: 3"));
    cluster.manifest.spec.partners = vec![entry(UK)];
    let reasons = ["PartnersLinked", "Warnings", "Ready"].map(|it| reason(&cluster, it));
    assert_eq!(reasons, ["PeersSilent", "DoubtfulValues", "AllPeersReady"]);
}

#[test]
fn a_retired_root_is_not_trusted_for_links_although_it_is_also_federated() {
    let mut manifest = manifest("replicas: 3");
    manifest.spec.partners =
        vec![Partner { roots: Vec::new(), retired_roots: vec![root("AA")], ..entry(UK) }];
    manifest.spec.tls.federated = vec![root("AA").replace('\n', "\r\n"), root("AA") + &root("BB")];
    let network = validate(&manifest).expect("it is valid");
    assert_eq!(network.federated_roots(), root("BB"));
    assert_eq!(network.retired_partner_roots(), root("AA"));
}
