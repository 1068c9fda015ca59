//! Compares the verdicts on seeded random chains with those of `rustls-webpki` and of OpenSSL.

use std::io::Write as _;
use std::process::Command;
use std::time::Duration;

use rand::rngs::StdRng;
use rand::seq::IndexedRandom as _;
use rand::{RngExt as _, SeedableRng as _};
use rcgen::{
    BasicConstraints, CertificateParams, CidrSubnet, CustomExtension, ExtendedKeyUsagePurpose,
    GeneralSubtree, IsCa, KeyUsagePurpose, NameConstraints, SanType,
};
use rustls_pki_types::{CertificateDer, UnixTime};
use sorcha_pki::authority::certificate_to_pem;

use crate::checking::{Ca, NOW, bundle, intermediate, leaf, now, root_with, valid};
use crate::constraints::{DNS, URI, written};

const CHAINS: u64 = 300;

struct Chain {
    /// The root, and then each intermediate.
    authorities: Vec<Ca>,
    leaf: Vec<u8>,
}

/// The verifier that a chain is made for. Each ignores or refuses some things that this project checks.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Verifier {
    /// It reads neither key usages nor the validity and path length of a root, and refuses every URI below a
    /// constraint on URIs.
    Webpki,
    OpenSsl,
}

impl Chain {
    fn random(seed: u64, verifier: Verifier) -> Self {
        let random = &mut StdRng::seed_from_u64(seed);
        let mut authorities = vec![root_with(|params| {
            constrain_names(params, random, verifier);
            match random.random_range(0..12) {
                _ if verifier == Verifier::Webpki => {}
                0 => valid(params, -1000, -10),
                1 | 2 => params.is_ca = IsCa::Ca(BasicConstraints::Constrained(random.random_range(0..3))),
                _ => {}
            }
        })];
        for level in 0..random.random_range(0..=3) {
            authorities.push(intermediate(&format!("level {level}"), &authorities[level], |params| {
                constrain_names(params, random, verifier);
                match random.random_range(0..16) {
                    0 => params.is_ca = IsCa::ExplicitNoCa,
                    1 | 2 => {
                        params.is_ca = IsCa::Ca(BasicConstraints::Constrained(random.random_range(0..2)));
                    }
                    3 if verifier == Verifier::OpenSsl => params.key_usages = vec![KeyUsagePurpose::CrlSign],
                    _ => spoil_sometimes(params, random),
                }
            }));
        }
        let leaf = leaf(&authorities[authorities.len() - 1], |params| {
            let host = *["example.org", "a.example.org", "A.B.Example.ORG", "badexample.org"]
                .choose(random)
                .unwrap();
            let address = ["10.1.2.3", "10.200.0.1", "192.0.2.1"].choose(random).unwrap().parse().unwrap();
            params
                .subject_alt_names
                .extend([SanType::DnsName(host.try_into().unwrap()), SanType::IpAddress(address)]);
            if random.random_ratio(1, 20) {
                params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth];
            }
            spoil_sometimes(params, random);
        });
        if authorities.len() > 1 && random.random_ratio(1, 20) {
            authorities.pop();
        }
        Self { authorities, leaf }
    }

    fn intermediates(&self) -> Vec<CertificateDer<'_>> {
        self.authorities[1..].iter().map(|authority| authority.der.as_slice().into()).collect()
    }

    fn check_by_webpki(&self) -> Result<(), String> {
        let [root, leaf] =
            [&self.authorities[0].der, &self.leaf].map(|der| CertificateDer::from(der.as_slice()));
        let anchors = [webpki::anchor_from_trusted_cert(&root).unwrap()];
        let at = UnixTime::since_unix_epoch(Duration::from_secs(NOW as u64));
        let algorithms = [webpki::ring::ECDSA_P256_SHA256];
        let usage = webpki::KeyUsage::client_auth();
        webpki::EndEntityCert::try_from(&leaf)
            .and_then(|leaf| {
                leaf.verify_for_usage(&algorithms, &anchors, &self.intermediates(), at, usage, None, None)
                    .map(drop)
            })
            .map_err(|error| error.to_string())
    }

    fn check_by_openssl(&self) -> Result<(), String> {
        let directory = tempfile::tempdir().unwrap();
        let authorities: Vec<String> =
            self.authorities.iter().map(|it| certificate_to_pem(&it.der)).collect();
        for (file, pem) in [
            ("root", &authorities[0]),
            ("all", &authorities.concat()),
            ("leaf", &certificate_to_pem(&self.leaf)),
        ] {
            std::fs::write(directory.path().join(file), pem).unwrap();
        }
        let arguments = format!("verify -attime {NOW} -purpose sslclient -trusted root -untrusted all leaf");
        let output =
            Command::new("openssl").args(arguments.split(' ')).current_dir(&directory).output().unwrap();
        if output.status.success() {
            Ok(())
        } else {
            Err(String::from_utf8_lossy(&output.stderr).into_owned())
        }
    }
}

fn constrain_names(params: &mut CertificateParams, random: &mut StdRng, verifier: Verifier) {
    let kind = if verifier == Verifier::OpenSsl && random.random() { URI } else { DNS };
    let name = [(kind, *["example.org", ".example.org", "b.example.org", ".org"].choose(random).unwrap())];
    let subnet = vec![GeneralSubtree::IpAddress(CidrSubnet::V4([10, 0, 0, 0], [255, 128, 0, 0]))];
    let addresses = |permitted_subtrees, excluded_subtrees| {
        Some(NameConstraints { permitted_subtrees, excluded_subtrees })
    };
    match random.random_range(0..12) {
        0 | 1 => params.custom_extensions.push(written(&name, &[], &[])),
        2 => params.custom_extensions.push(written(&[], &name, &[])),
        3 => params.name_constraints = addresses(subnet, Vec::new()),
        4 => params.name_constraints = addresses(Vec::new(), subnet),
        _ => {}
    }
}

/// The faults that any certificate can have.
fn spoil_sometimes(params: &mut CertificateParams, random: &mut StdRng) {
    let mut unknown = CustomExtension::from_oid_content(&[1, 2, 3, 4], vec![5, 0]);
    unknown.set_criticality(random.random());
    match random.random_range(0..40) {
        0 => valid(params, -100, -1),
        1 => valid(params, 1, 100),
        2 | 3 => params.custom_extensions.push(unknown),
        _ => {}
    }
}

fn assert_same_verdicts(verifier: Verifier, check: fn(&Chain) -> Result<(), String>) {
    let mut accepted = 0;
    for seed in 0..CHAINS {
        let chain = Chain::random(seed, verifier);
        let ours = bundle(&[&chain.authorities[0]]).check_leaf(&chain.leaf, &chain.intermediates(), now());
        let theirs = check(&chain);
        assert_eq!(ours.is_ok(), theirs.is_ok(), "seed {seed}: {ours:?} against {theirs:?}");
        accepted += u64::from(ours.is_ok());
    }
    assert!(
        (CHAINS / 5..CHAINS * 4 / 5).contains(&accepted),
        "both verdicts must be common: {accepted} accepted"
    );
}

#[test]
fn webpki_accepts_the_same_chains() {
    assert_same_verdicts(Verifier::Webpki, Chain::check_by_webpki);
}

#[test]
fn openssl_accepts_the_same_chains() {
    if sorcha_test_size::is_basic() || Command::new("openssl").arg("version").output().is_err() {
        let line = b"SKIPPED: openssl_accepts_the_same_chains: it is a part of `cargo xtask test --all`\n";
        return std::io::stderr().write_all(line).unwrap();
    }
    assert_same_verdicts(Verifier::OpenSsl, Chain::check_by_openssl);
}
