//! Names of registers and of their members, as people type them.

use sorcha_registers::{NAME_BYTES_MAX, PeerPattern, RegisterId, full_name};

fn pattern(given: &str) -> Result<PeerPattern, String> {
    PeerPattern::parse(given, "example.org", "trade").map_err(|error| error.to_string())
}

#[test]
fn every_spelling_of_a_name_means_one_register() {
    for given in ["orders", "Orders", " orders\n", "example.org/orders", "Example.ORG/ORDERS"] {
        assert_eq!(full_name(given, "example.org").as_deref(), Ok("example.org/orders"), "{given:?}");
    }
    assert_eq!(full_name("b.example/2026_q1.eu", "example.org").as_deref(), Ok("b.example/2026_q1.eu"));
}

#[test]
fn an_invalid_register_name_is_refused_in_one_line() {
    for given in
        ["", "/orders", "orders/", "a/b/c", "..", "-x", "my orders", "bücher", "a*", "a\nb", "spiffe://a/b"]
    {
        let refusal = full_name(given, "example.org").expect_err(given).to_string();
        assert!(refusal.contains("such as orders") && !refusal.contains('\n'), "{refusal}");
    }
}

#[test]
fn the_trust_domain_counts_towards_the_length_of_a_name() {
    let longest = "a".repeat(NAME_BYTES_MAX - "example.org/".len());
    assert!(full_name(&longest, "example.org").is_ok());
    assert!(full_name(&longest, "example.info").unwrap_err().to_string().contains("129 bytes"));
}

#[test]
fn registers_of_one_name_have_different_ids() {
    let mut ids = vec![
        RegisterId::of_open("d/r"),
        RegisterId::of_private("d/r", "spiffe://d/n/a", &[0; 16]),
        RegisterId::of_private("d/r", "spiffe://d/n/b", &[0; 16]),
        RegisterId::of_private("d/r", "spiffe://d/n/a", &[1; 16]),
    ];
    ids.sort_unstable();
    ids.dedup();
    assert_eq!(ids.len(), 4);
}

#[test]
fn every_spelling_of_a_peer_means_one_uri_even_if_the_peer_is_unknown() {
    for given in ["berlin-0", " Berlin-0 ", "SPIFFE://Example.org/Trade/berlin-0"] {
        assert_eq!(pattern(given).unwrap().resolve([]), ["spiffe://example.org/trade/berlin-0"], "{given:?}");
    }
}

#[test]
fn a_wildcard_stands_for_any_part_of_a_name() {
    for (given, name, matches) in [
        ("*", "a", true),
        ("berlin-*", "berlin-10", true),
        ("berlin-*", "berlin", false),
        ("berlin-*", "east-berlin-0", false),
        ("*-0", "berlin-0", true),
        ("*-0", "berlin-01", false),
        ("a*a", "a", false),
        ("a**b*c", "abbc", true),
        ("a*b*b", "ab", false),
        ("berlin", "berlin-0", false),
    ] {
        let uri = format!("spiffe://example.org/trade/{name}");
        assert_eq!(pattern(given).unwrap().matches(&uri), matches, "{given} and {name}");
    }
}

#[test]
fn a_wildcard_stays_within_its_trust_domain_and_network() {
    let known =
        ["spiffe://example.org/trade/a", "spiffe://example.org.uk/trade/a", "spiffe://example.org/trade2/a"];
    assert_eq!(pattern("*").unwrap().resolve(known), known[..1]);
    assert_eq!(pattern("spiffe://example.org.uk/trade/*").unwrap().resolve(known), known[1..2]);
}

#[test]
fn an_invalid_peer_pattern_is_refused_with_advice() {
    for (given, advice) in [
        ("", "write a name"),
        ("berlin-?", "write a name"),
        ("a,b", "write a name"),
        ("partner.example/paris", "spiffe://<trust domain>/trade/<name>"),
        ("spiffe://*/trade/paris", "write a name"),
        ("spiffe://partner.example/trade/paris/", "write a name"),
        ("spiffe://partner.example/*/paris", "not in this network"),
        ("Operator", "name a peer"),
    ] {
        let refusal = pattern(given).expect_err(given);
        assert!(refusal.contains(advice), "{refusal}");
    }
}
