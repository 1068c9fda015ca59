//! Tests which names the core accepts for open registers, and which labels resemble a private name.

use std::sync::Arc;

use bytes::Bytes;
use sorcha_peer_core::config::RegistersSection;
use sorcha_peer_core::event::{Submit, SubmitRefused};
use sorcha_peer_core::headers::Headers;
use sorcha_peer_core::label::{Spelling, has_private_form};
use sorcha_peer_core::tree::Body;
use sorcha_peer_core::types::Now;
use sorcha_peer_core::{Identity, Input, Output, Peer, ProtocolConfig, Start};

const ORDERS: &str = "acme.example/orders";

fn is_near(label: &str) -> bool {
    Spelling::of(label).is_near(ORDERS)
}

#[test]
fn every_single_edit_of_a_private_name_is_near_it() {
    let name: Vec<char> = ORDERS.chars().collect();
    let mut labels: Vec<Vec<char>> = Vec::new();
    for at in 0..name.len() {
        labels.push([&name[..at], &name[at + 1..]].concat());
        let mut swapped = name.clone();
        swapped.swap(at, at.saturating_sub(1));
        labels.push(swapped);
        for other in "x7Q-._/\\ ,:'\"%?ä\u{430}\u{200b}\u{a0}\u{ff0f}".chars() {
            labels.push([&name[..at], &[other], &name[at..]].concat());
            labels.push([&name[..at], &[other], &name[at + 1..]].concat());
        }
    }
    for label in labels.into_iter().map(String::from_iter) {
        assert!(is_near(&label), "{label}");
    }
}

#[test]
fn a_private_name_that_was_quoted_escaped_wrapped_or_cut_is_near_it() {
    for label in [
        "\"acme.example/orders\"",
        "“acme.example/orders”",
        "'acme.exmaple/orders'",
        "[\"acme.example/orders\"]",
        "\u{feff}acme.example/orders",
        "acme.example%2Forders",
        "%22acme.example%2forders%22",
        "ａｃｍｅ.example/orders",
        "spiffe://acme.example/trade/orders",
        "https://www.acme.example/orders",
        "register=acme.example/orders",
        "/v1/registers/acme.example/orders",
        "acme.example/orders,news",
        "acme.example:7450/orders",
        "acme.example.com/orders",
        "acme.com/orders",
        "acme/orders",
        "example/orders",
        "/orders",
        "orders/acme.example",
        "orders@acme.example",
    ] {
        assert!(is_near(label), "{label}");
    }
}

#[test]
fn bare_names_and_other_labels_are_not_near_a_private_name() {
    for label in [
        "",
        "orders",
        "\"Orders\"",
        "acme-orders",
        "shop/orders",
        "weather.example/orders",
        "acme/4f2a/orders",
        "other.org/news",
        "100%",
        "%é",
        "订单/订单",
    ] {
        assert!(!is_near(label), "{label}");
    }
}

#[test]
fn only_a_domain_and_one_name_have_the_form_of_a_private_name() {
    for label in [ORDERS, " Acme.Example/Orders ", "\"acme.example/orders\""] {
        assert!(has_private_form(label), "{label}");
    }
    for label in
        ["orders", "sensors/7", "v1.2/events", "acme.example/a/b", "https://acme.example/a", "a.example/"]
    {
        assert!(!has_private_form(label), "{label}");
    }
}

/// Submits at a peer that reaches no other. Returns the refusal, unless the transaction is signed.
fn refusal(config: &ProtocolConfig, label: &str, input: fn(Submit) -> Input) -> Option<SubmitRefused> {
    let identity = Identity { uri: "spiffe://own.example/net/me".to_owned() };
    let now = Now::default();
    let mut peer = Peer::new(config.clone(), identity, Start::default(), now);
    let register = label.to_owned();
    let body = Arc::new(Body::new(Bytes::new()));
    peer.handle(
        now,
        input(Submit {
            token: 1,
            register,
            body,
            idempotency_key: String::new(),
            holders_wanted: 0,
            shared_key: None,
            headers: Headers::default(),
            is_ordered: false,
        }),
    );
    let outcome = std::iter::from_fn(|| peer.poll_output()).find_map(|output| match output {
        Output::Sign { .. } => Some(None),
        Output::SubmitReply { result, .. } => Some(result.err()),
        _ => None,
    });
    outcome.expect("the submission is signed or refused")
}

#[test]
fn the_trust_domains_of_the_network_are_reserved_for_private_registers() {
    let config = ProtocolConfig {
        registers: RegistersSection {
            open: vec!["listed.example/news".to_owned()],
            ..RegistersSection::default()
        },
        kept_labels: ["own.example/kept".to_owned()].into(),
        trust_domains: vec!["partner.example".to_owned()],
        ..ProtocolConfig::default()
    };
    for label in ["partner.example/news", "\"own.example/new\""] {
        assert!(matches!(refusal(&config, label, Input::Submit), Some(SubmitRefused::Undeclared { .. })));
    }
    for label in ["", "orders", "sensors/7", "listed.example/news", "own.example/kept"] {
        assert_eq!(refusal(&config, label, Input::Submit), None, "{label}");
        let refused = refusal(&config, label, Input::SubmitPrivate);
        assert!(matches!(refused, Some(SubmitRefused::NotPrivate { .. })), "{label}");
    }
}

#[test]
fn with_only_listed_registers_even_a_kept_label_is_refused() {
    let config = ProtocolConfig {
        registers: RegistersSection {
            open: vec!["news".to_owned()],
            only_listed: true,
            ..RegistersSection::default()
        },
        kept_labels: ["prices".to_owned()].into(),
        ..ProtocolConfig::default()
    };
    assert_eq!(refusal(&config, "news", Input::Submit), None);
    for label in ["", "News", "prices"] {
        assert!(matches!(refusal(&config, label, Input::Submit), Some(SubmitRefused::NotListed { .. })));
    }
}
