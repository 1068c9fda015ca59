//! Sorts root certificates into those that the network is configured to trust, and old ones that were only
//! found somewhere.

use std::collections::{BTreeMap, BTreeSet};

use k8s_openapi::ByteString;
use serde::Deserialize as _;
use serde_json::Value;
use sorcha_crds::Partner;
use sorcha_operator_plan::Validated;
use sorcha_pki::authority::certificate_to_pem;
use sorcha_pki::files::{CERTIFICATE_FILE, RETIRED_FILE};
use sorcha_pki::trust::leaf_identity_of;
use sorcha_pki::{CertificateInfo, CheckError, TrustBundle, certificates_from_pem, describe};

use super::peers::PeerSnapshot;

/// The entries of the CA's Secret whose roots the operator gives to the peers.
const AUTHORITY_ENTRIES: [&str; 5] =
    [CERTIFICATE_FILE, "next.crt", "previous.crt", RETIRED_FILE, "restored.crt"];

/// A root that the network is not configured to trust.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct OldRoot {
    pub(super) der: Vec<u8>,
    pub(super) trust_domain: String,
    pub(super) details: CertificateInfo,
    /// The peers and objects that have it.
    pub(super) places: BTreeSet<String>,
    /// It is a root of this network, and the network's history may need it.
    pub(super) is_needed: bool,
}

/// All roots that a recovery knows.
pub(super) struct RootInventory {
    own_domain: String,
    /// The roots (DER) in the CA's Secret and in the manifest.
    configured: BTreeSet<Vec<u8>>,
    /// By fingerprint.
    old: BTreeMap<String, OldRoot>,
}

impl RootInventory {
    /// `authority` is the CA's Secret.
    pub(super) fn new(network: &Validated, authority: Option<&Value>) -> Self {
        let current = network.federated_roots().replace(sorcha_text::RESTRICTED_ROOT_LABEL, "CERTIFICATE");
        let of_manifest = current + &network.retired_partner_roots();
        let configured =
            authority.into_iter().flat_map(list_authority_roots).chain(parse_roots(&of_manifest));
        let own_domain = network.spec.tls.trust_domain.clone();
        let mut inventory = Self { own_domain, configured: configured.collect(), old: BTreeMap::new() };
        // The operator ignores the current roots of the network's own entry.
        for root in network.spec.partners.iter().flat_map(|entry| &entry.roots) {
            inventory.add(parse_roots(root), "the manifest", false);
        }
        inventory
    }

    /// Adds roots (DER) that `place` has. `were_in_use`: the peers trusted them until the CA was lost.
    pub(super) fn add(
        &mut self,
        roots: impl IntoIterator<Item = impl AsRef<[u8]>>,
        place: &str,
        were_in_use: bool,
    ) {
        for der in roots {
            let Some(found) = read_root(der.as_ref()).filter(|root| !self.configured.contains(&root.der))
            else {
                continue;
            };
            let root = self.old.entry(found.details.sha256.clone()).or_insert(found);
            root.places.insert(place.to_owned());
            root.is_needed |= were_in_use && root.trust_domain == self.own_domain;
        }
    }

    pub(super) fn add_peer(&mut self, PeerSnapshot { status, source, .. }: &PeerSnapshot) {
        self.add(source.roots.iter().chain(&source.kept_roots), &status.name, false);
        self.add(&source.lost_roots, &status.name, true);
    }

    /// Marks the old roots that have issued these certificates as needed. Returns trust domain and issuer of
    /// each certificate that no configured root verifies.
    pub(super) fn check_signers(&mut self, certificates: &BTreeSet<Vec<u8>>) -> BTreeSet<(String, String)> {
        let mut unverified = BTreeSet::new();
        for leaf in certificates {
            let (Ok(signer), Ok(details)) = (leaf_identity_of(leaf), describe(leaf)) else { continue };
            let has_issued = |root: &Vec<u8>| {
                let bundle = TrustBundle::from_der(std::slice::from_ref(root)).unwrap_or_default();
                let chain = bundle.check_chain(leaf, &[] as &[&[u8]], details.not_before);
                // A root's own validity may begin a little later than that of its first certificates.
                matches!(chain, Ok(_) | Err(CheckError::NotYetValid(_)))
            };
            if self.configured.iter().any(has_issued) {
                continue;
            }
            for root in self.old.values_mut().filter(|root| has_issued(&root.der)) {
                root.is_needed |= root.trust_domain == self.own_domain;
            }
            unverified.insert((signer.trust_domain().to_owned(), details.issuer));
        }
        unverified
    }

    /// Whether a peer has loaded all configured roots.
    pub(super) fn is_loaded_by(&self, peer: &PeerSnapshot) -> bool {
        self.configured.iter().all(|root| peer.source.roots.iter().any(|loaded| loaded == root))
    }

    pub(super) fn old(&self) -> impl Iterator<Item = &OldRoot> {
        self.old.values()
    }

    pub(super) fn select(&self, fingerprints: &[String]) -> Vec<OldRoot> {
        self.old().filter(|root| fingerprints.contains(&root.details.sha256)).cloned().collect()
    }

    /// The needed roots that these fingerprints leave out.
    pub(super) fn list_unconfirmed(&self, fingerprints: &[String]) -> Vec<OldRoot> {
        self.old()
            .filter(|root| root.is_needed && !fingerprints.contains(&root.details.sha256))
            .cloned()
            .collect()
    }

    pub(super) fn knows(&self, fingerprint: &str) -> bool {
        self.old.contains_key(fingerprint)
            || self.configured.iter().any(|root| describe(root).is_ok_and(|root| root.sha256 == fingerprint))
    }
}

fn read_root(der: &[u8]) -> Option<OldRoot> {
    let bundle = TrustBundle::from_der(&[der.to_vec()]).ok()?;
    let trust_domain = bundle.roots().next()?.trust_domain().to_owned();
    let details = describe(der).ok()?;
    Some(OldRoot { der: der.to_vec(), trust_domain, details, places: BTreeSet::new(), is_needed: false })
}

/// DER; empty if the text has no readable certificates.
pub(super) fn parse_roots(pem: impl AsRef<[u8]>) -> Vec<Vec<u8>> {
    certificates_from_pem(pem.as_ref()).unwrap_or_default()
}

/// An entry of a Secret; empty if it is missing.
pub(super) fn read_entry(secret: &Value, key: &str) -> Vec<u8> {
    match secret["stringData"][key].as_str() {
        Some(text) => text.into(),
        None => ByteString::deserialize(&secret["data"][key]).unwrap_or_default().0,
    }
}

/// The roots (DER) in the Secret of a CA. Certificates of a company's CAs above it are left out.
pub(super) fn list_authority_roots(secret: &Value) -> Vec<Vec<u8>> {
    let certificates = AUTHORITY_ENTRIES.iter().flat_map(|key| parse_roots(read_entry(secret, key)));
    certificates.filter(|der| read_root(der).is_some()).collect()
}

/// Adds a root to `retiredRoots` in the entry of its trust domain.
pub(super) fn retire_root(partners: &mut Vec<Partner>, root: &OldRoot) {
    if partners.iter().all(|entry| entry.trust_domain != root.trust_domain) {
        partners.push(Partner { trust_domain: root.trust_domain.clone(), ..Partner::default() });
    }
    let is_other = |pem: &String| !parse_roots(pem).contains(&root.der);
    for entry in partners.iter_mut().filter(|entry| entry.trust_domain == root.trust_domain) {
        entry.roots.retain(is_other);
        entry.retired_roots.retain(is_other);
        entry.retired_roots.push(certificate_to_pem(&root.der));
    }
}

#[cfg(test)]
mod tests {
    use jiff::Timestamp;
    use sorcha_pki::authority::ROOT_VALIDITY;
    use sorcha_pki::{Authority, IssueRequest};

    use super::*;

    #[test]
    fn a_root_is_needed_only_if_it_has_issued_a_signer_and_counts_only_once_it_is_retired() {
        let manifest = sorcha_crds::load(sorcha_crds::QUICKSTART).unwrap();
        let mut network = sorcha_operator_plan::validate(&manifest).unwrap();
        let domain = network.spec.tls.trust_domain.clone();
        let now = Timestamp::now();
        let [old, unrelated] = [(); 2].map(|()| Authority::generate(&domain, now, ROOT_VALIDITY).unwrap());
        let request = IssueRequest::new(format!("spiffe://{domain}/a/b").parse().unwrap(), now);
        let signers = BTreeSet::from_iter(parse_roots(&old.issue(&request).unwrap().cert_pem));
        let pem = vec![certificate_to_pem(old.certificate())];
        let entry = Partner { trust_domain: domain, ..Partner::default() };
        network.spec.partners = vec![Partner { roots: pem.clone(), ..entry.clone() }];

        let mut inventory = RootInventory::new(&network, None);
        inventory.add([unrelated.certificate()], "a file", false);
        assert_eq!(inventory.check_signers(&signers).len(), 1);
        for root in inventory.list_unconfirmed(&[]) {
            retire_root(&mut network.spec.partners, &root);
        }
        assert_eq!(network.spec.partners, [Partner { retired_roots: pem, ..entry }]);
        assert!(RootInventory::new(&network, None).check_signers(&signers).is_empty());
    }
}
