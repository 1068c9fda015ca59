//! What a person reads, and the exit codes.

use std::io::{self, Write};

use sorcha_cli::Format;

use crate::support::{Origin, SALES, SHOP, create_authority, run};

fn sign_sales(shop: &Origin, count: u64) -> Vec<String> {
    shop.sign(&Vec::from_iter((1..=count).map(|number| shop.draft(SALES, number, format!("sale {number}")))))
}

/// The exit code, and standard output followed by standard error.
fn read(lines: &[String], roots: &str, options: &[String]) -> (u8, String) {
    let mut out = Vec::new();
    let (code, err) = run(lines, roots, options, Format::Table, &mut out);
    (code, String::from_utf8(out).expect("text") + &err)
}

#[test]
fn the_verdict_names_the_signer_its_key_and_what_the_file_cannot_prove() {
    let authority = create_authority("acme");
    let shop = Origin::certify(&authority, SHOP, 0);
    let lines = sign_sales(&shop, 300);
    let (code, text) = read(&lines, authority.certificate_pem(), &[]);
    let verdict =
        "300 transactions are as shop-2 signed them. No number is missing between the first and the last.\n";
    assert!(code == 0 && text.starts_with(verdict), "{text}");
    for part in ["acme/sales  1 to 300  2025-01-01T00:00:01Z", &shop.key(), "cut off at either end", "--pin"]
    {
        assert!(text.contains(part), "{part}: {text}");
    }

    let (code, text) = read(&lines, authority.certificate_pem(), &[format!("--pin=shop-2={}", shop.key())]);
    assert!(code == 0 && !text.contains("--pin"), "{text}");

    // A partner may give the same name to one of its peers.
    let with_partner = [authority.certificate_pem(), create_authority("bank").certificate_pem()].concat();
    let (_, text) = read(&lines[..1], &with_partner, &[]);
    assert!(text.starts_with(&format!("1 transaction is as {SHOP} signed it.\n")), "{text}");
}

#[test]
fn faults_are_named_by_line_and_missing_numbers_pass_only_on_request() {
    let authority = create_authority("acme");
    let roots = authority.certificate_pem();
    let mut lines = sign_sales(&Origin::certify(&authority, SHOP, 0), 9);
    let (code, text) = read(&lines, create_authority("acme").certificate_pem(), &[]);
    let fault = format!("lines 1 to 9: none of the roots has issued the certificate of {SHOP}\n");
    assert!(code == 1 && text.starts_with(&fault), "{text}");

    lines.drain(3..5);
    let missing =
        format!("missing between lines 3 and 4: numbers 4 to 5 of {SHOP} in register 'acme/sales'\n");
    let allow = ["--allow-incomplete".to_owned()];
    for (options, expected) in [(&[][..], 1), (&allow, 0)] {
        let (code, text) = read(&lines, roots, options);
        assert!(
            code == expected && text.starts_with(&missing) && text.contains("2 numbers are missing."),
            "{text}"
        );
    }

    lines[0] = lines[0].replace("sale 1", "sale 7");
    lines[1] = lines[1].replacen('{', "{\"\\u001b[2J\":1,", 1);
    let (code, text) = read(&lines, roots, &allow);
    assert!(
        code == 1 && text.starts_with("line 1: the body is not what the origin signed\nline 2: "),
        "{text}"
    );
    assert!(text.contains("\n2 lines are invalid. 5 transactions") && !text.contains('\u{1b}'), "{text}");
}

#[test]
fn unusable_roots_and_pins_are_refused() {
    let authority = create_authority("acme");
    for (roots, options, expected) in [
        ("", &[][..], "--root names no certificate"),
        ("text", &[], "ca.crt: "),
        (authority.certificate_pem(), &["--pin=shop-2".to_owned()], "`cert show`"),
    ] {
        let (code, text) = read(&[], roots, options);
        assert!(code == 2 && text.contains(expected), "{text}");
    }
}

#[test]
fn a_closed_output_does_not_turn_a_refusal_into_success() {
    struct ClosedPipe;

    impl Write for ClosedPipe {
        fn write(&mut self, _: &[u8]) -> io::Result<usize> {
            Err(io::ErrorKind::BrokenPipe.into())
        }

        fn flush(&mut self) -> io::Result<()> {
            Err(io::ErrorKind::BrokenPipe.into())
        }
    }

    let authority = create_authority("acme");
    let (code, err) =
        run(&["{}".to_owned()], authority.certificate_pem(), &[], Format::Table, &mut ClosedPipe);
    assert!(code == 1 && err.contains("has 1 invalid line"), "{err}");
}
