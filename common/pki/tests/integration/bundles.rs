//! Bundles of roots as other programs save them: `bundles/` holds the same two roots in each form.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use sorcha_pki::TrustBundle;
use sorcha_pki::trust::Root;

const ROOTS: &str = include_str!("bundles/roots.pem");
/// `openssl crl2pkcs7 -nocrl -certfile roots.pem`.
const PKCS7: &str = include_str!("bundles/roots.p7b");
/// `openssl x509 -trustout -addtrust clientAuth` of each.
const TRUSTED: &str = include_str!("bundles/trusted.pem");

/// The decoded content of all sections, concatenated.
fn der(pem: &str) -> Vec<u8> {
    let sections = pem.split("-----BEGIN").skip(1).map(|section| {
        let content = section.split("-----").nth(1).expect("it is whole");
        STANDARD.decode(content.split_whitespace().collect::<String>()).expect("base64")
    });
    sections.flatten().collect()
}

fn domains(bundle: &[u8]) -> Result<Vec<String>, String> {
    let bundle = TrustBundle::from_pem(bundle).map_err(|error| error.to_string())?;
    Ok(bundle.trust_domains().map(str::to_owned).collect())
}

#[test]
fn both_roots_are_trusted_in_every_form_of_bundle() {
    let utf16 = |text: &str| -> Vec<u8> {
        format!("\u{feff}{text}").replace('\n', "\r\n").encode_utf16().flat_map(u16::to_le_bytes).collect()
    };
    for (form, bundle) in [
        ("PEM", ROOTS.as_bytes().to_vec()),
        ("UTF-16", utf16(ROOTS)),
        ("PKCS #7", PKCS7.as_bytes().to_vec()),
        ("PKCS #7 of Windows", utf16(PKCS7)),
        ("CMS", PKCS7.replace("PKCS7", "CMS").into_bytes()),
        ("PKCS #7 in DER", der(PKCS7)),
        ("trusted certificates", TRUSTED.as_bytes().to_vec()),
        ("DER", der(ROOTS)),
        ("the value of a Secret", STANDARD.encode(ROOTS).into_bytes()),
        ("a text of JSON", format!("{ROOTS:?}").into_bytes()),
    ] {
        assert_eq!(domains(&bundle).expect(form), ["one.example", "two.example"], "{form}");
    }
}

#[test]
fn an_unreadable_certificate_format_is_named_with_a_fix() {
    let roots = der(ROOTS);
    let pkcs7 = der(PKCS7);
    for (bundle, expected) in [
        ([&roots, ROOTS.as_bytes()].concat(), "mixes DER with other data"),
        // The version of a PKCS #12 file, and the beginning of its content.
        (vec![0x30, 0x82, 0, 4, 2, 1, 3, 0x30], "openssl pkcs12 -nokeys"),
        ([&pkcs7[..30], &[0; 2000]].concat(), "openssl pkcs7 -print_certs"),
        // Indefinite length, which BER allows.
        ([&[0x30, 0x80], &pkcs7[4..]].concat(), "openssl pkcs7 -print_certs"),
        (roots[..200].to_vec(), "certificate 1 of the trust bundle"),
    ] {
        let error = domains(&bundle).expect_err(expected);
        assert!(error.contains(expected), "{error}");
    }
}

#[test]
fn a_restriction_is_read_and_written_with_its_root_and_wins_over_a_plain_copy() {
    let plain = TrustBundle::from_pem(ROOTS.as_bytes()).unwrap();
    let [own, partner] = [0, 1].map(|index| plain.roots().nth(index).unwrap().to_pem());
    let restricted = partner.replace("CERTIFICATE", "RESTRICTED CERTIFICATE");
    for text in [
        format!("{own}{restricted}"),
        format!("{own}{partner}{restricted}"),
        format!("\u{feff}{restricted}{own}").replace('\n', "\r\n"),
    ] {
        let bundle = TrustBundle::from_pem(text.as_bytes()).unwrap();
        assert_eq!(Vec::from_iter(bundle.roots().map(Root::to_pem)), [own.as_str(), &restricted]);
    }
}
