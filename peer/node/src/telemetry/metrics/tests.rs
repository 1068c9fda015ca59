//! Checks the output against Prometheus' conventions.

use std::collections::{BTreeMap, BTreeSet};

use sorcha_peer_core::address::Reachability;
use sorcha_peer_core::event::EvidenceKind;
use sorcha_peer_core::types::{PeerId, TxId, WallTime};
use sorcha_peer_store::CursorLag;
use sorcha_peer_store::{CursorState, DiskSpace, StoreStats};
use sorcha_proto::v1::{MemberInfo, MembersResponse};

use super::*;
use crate::telemetry::readiness::Certificate;

fn cursor(name: &str, behind: u64, parked: u32) -> CursorLag {
    let name = name.to_owned();
    let state = CursorState::default();
    CursorLag { name, state, behind, has_gap: false, ahead: 0, parked, server: None }
}

fn rendered() -> String {
    let metrics = Metrics::default();
    let peer = PeerId::of_uri("spiffe://a/b/c");
    let id = TxId::from_bytes([1; 32]);
    metrics.count_event(&Event::Received { id, from: peer, hops: 2, body_bytes: 100, age_ms: 150 });
    metrics.count_event(&Event::Evidence { peer, kind: EvidenceKind::BadBody, detail: String::new() });
    let busy = SubmitRefused::Busy { pending: 9, retry_after: std::time::Duration::ZERO };
    metrics.count_refusal(&busy);
    let register = "example.org/orders".to_owned();
    metrics.count_refusal(&SubmitRefused::NotAWriter { register: register.clone() });
    metrics.count_event(&Event::DeclarationRefused { register, from: peer, reason: String::new() });
    metrics.count_sent_frame(SendPriority::Push, 3, 3_000);
    metrics.count_received_frame(64);
    for carried in [9, 50] {
        metrics.count_bytes(ByteCounts {
            bodies_sent: BodyBytes { plain: 50, carried },
            ..ByteCounts::default()
        });
    }
    metrics.set_applications(["shop".to_owned(), "gone".to_owned()].into());
    metrics.count_deliveries("gone", 1);
    metrics.count_deliveries("shop", 6);
    metrics.set_applications(["shop".to_owned()].into());
    let mut status = crate::testing::status_view();
    status.registers.single_holder = 2;
    let shop = MemberInfo { name: "shop".to_owned(), undelivered: Some(20), ..MemberInfo::default() };
    let snapshot = Snapshot {
        has_configured_address: false,
        now: WallTime::from_unix_ms(4_500),
        outbox_age: std::time::Duration::from_millis(2_500),
        cursors: &[
            cursor("billing", 3, 0),
            cursor("quiet", 0, 0),
            cursor("shop/a", 4, 2),
            cursor("shop:b", 1, 0),
            cursor("gone/a", 9, 0),
        ],
        members: &MembersResponse { members: vec![shop], ..MembersResponse::default() },
        missed: 0,
        backups: &[],
        problems: &[],
        disk_space: Some(DiskSpace { size_bytes: 100, free_bytes: 30 }),
        reach: Reachability::Reachable,
        identity: &crate::testing::identity(),
        status: Some(&status),
        store: StoreStats {
            transactions: 7,
            bytes: 8_192,
            commits: 3,
            commits_us: 4_500_000,
            ..StoreStats::default()
        },
        certificate: Some(Certificate {
            not_before: WallTime::from_unix_ms(1_000),
            not_after: WallTime::from_unix_ms(9_000),
        }),
    };
    metrics.render(&snapshot);
    metrics.render(&snapshot)
}

#[test]
fn every_metric_has_help_a_type_and_a_conventional_name() {
    let text = rendered();
    let mut helps = BTreeSet::new();
    let mut types = BTreeMap::new();
    let mut samples = 0;
    for line in text.lines() {
        if let Some(rest) = line.strip_prefix("# HELP ") {
            let (name, help) = rest.split_once(' ').expect("a help text");
            assert!(help.ends_with('.') || help.contains('`') || help.contains("; "), "{name}: {help}");
            helps.insert(name);
        } else if let Some(rest) = line.strip_prefix("# TYPE ") {
            let (name, kind) = rest.split_once(' ').expect("a type");
            types.insert(name, kind);
        } else {
            let (series, value) = line.rsplit_once(' ').expect("a sample");
            assert!(value.parse::<f64>().is_ok(), "{line}");
            let name = series.split('{').next().expect("a name");
            let family = ["_bucket", "_sum", "_count"]
                .iter()
                .filter_map(|suffix| name.strip_suffix(suffix))
                .find(|family| types.get(family) == Some(&"histogram"))
                .unwrap_or(name);
            assert!(helps.contains(family) && types.contains_key(family), "{line}");
            samples += 1;
        }
    }
    assert!(samples > 40, "{samples}");
    for (name, kind) in types {
        let prefixes = ["sorcha_peer_", "sorcha_member_", "process_"];
        assert!(prefixes.iter().any(|prefix| name.starts_with(prefix)), "{name}");
        assert_eq!(name.ends_with("_total"), kind == "counter", "{name} is a {kind}");
        for unit in ["_ms", "_us", "_millis", "_mib", "_kb"] {
            assert!(!name.contains(unit), "{name}: base units only");
        }
    }
}

#[test]
fn a_listed_application_has_its_series_with_the_lag_of_all_its_cursors() {
    let text = rendered();
    for line in [
        "sorcha_peer_application_behind_transactions{application=\"shop\"} 5",
        "sorcha_peer_application_deliveries_total{application=\"shop\"} 6",
        "sorcha_peer_application_requests_total{application=\"shop\",result=\"limited\"} 0",
        "sorcha_peer_cursor_parked_transactions{cursor=\"shop/a\"} 2",
    ] {
        assert!(text.lines().any(|it| it == line), "{line}\n{text}");
    }
    assert!(!text.contains("application=\"gone\""), "{text}");
}

#[test]
fn events_are_counted_once() {
    let text = rendered();
    for line in [
        "sorcha_peer_transactions_received_total 1",
        "sorcha_peer_transactions_received_bytes_total 100",
        "sorcha_peer_transaction_age_seconds_bucket{le=\"0.2\"} 1",
        "sorcha_peer_evidence_total{kind=\"bad_body\"} 1",
        "sorcha_peer_evidence_total{kind=\"protocol\"} 0",
        "sorcha_peer_frames_sent_bytes_total{class=\"push\"} 3000",
        "sorcha_peer_frames_sent_total{class=\"bulk\"} 0",
        "sorcha_peer_frames_sent_body_bytes_total{form=\"plain\"} 100",
        "sorcha_peer_frames_sent_body_bytes_total{form=\"carried\"} 59",
        "sorcha_peer_frames_received_body_bytes_total{form=\"carried\"} 0",
        "sorcha_peer_state{state=\"online\"} 1",
        "sorcha_peer_state{state=\"offline\"} 0",
        "sorcha_peer_store_commits_total 3",
        "sorcha_peer_store_commit_seconds_total 4.5",
        "sorcha_peer_store_device_free_bytes 30",
        "sorcha_peer_certificate_expiry_timestamp_seconds 9",
        "sorcha_peer_clock_timestamp_seconds 4.5",
        "sorcha_peer_clock_offset_seconds -600",
        "sorcha_peer_held_back_transactions 7",
        "sorcha_peer_outbox_oldest_age_seconds 2.5",
        "sorcha_peer_transactions_refused_total{reason=\"busy\"} 1",
        "sorcha_peer_transactions_refused_total{reason=\"store\"} 0",
        "sorcha_peer_transactions_refused_total{reason=\"not_a_writer\"} 1",
        "sorcha_peer_transactions_refused_total{reason=\"undeclared\"} 0",
        "sorcha_peer_declarations_refused_total 1",
        "sorcha_peer_private_registers{condition=\"single_holder\"} 2",
        "sorcha_peer_relay_bytes_total 0",
        "sorcha_peer_driver_up 1",
        "sorcha_peer_cursors 5",
        "sorcha_member_undelivered{member=\"shop\"} 20",
        "sorcha_peer_cursor_behind_transactions{cursor=\"billing\"} 3",
        "sorcha_peer_cursor_behind_transactions{cursor=\"quiet\"} 0",
    ] {
        assert!(text.lines().any(|found| found == line), "{line} is missing in\n{text}");
    }
}

#[test]
fn the_list_matches_the_output_and_no_gauge_has_the_name_of_a_counter() {
    let list = Metrics::default().list();
    let text = rendered();
    let names: BTreeSet<&str> = list.iter().map(|figure| figure.name.as_str()).collect();
    for line in text.lines().filter_map(|line| line.strip_prefix("# TYPE ")) {
        let (name, kind) = line.split_once(' ').expect("a type");
        let listed = list.iter().find(|figure| figure.name == name).expect("it is listed");
        assert_eq!(listed.kind, kind, "{name}");
    }
    for name in &names {
        // OpenMetrics takes both for one family.
        assert!(!names.contains(format!("{name}_total").as_str()), "{name}");
    }
}

#[test]
fn the_activity_for_the_dashboard_follows_the_counters() {
    let metrics = Metrics::default();
    let before = metrics.activity();
    let id = TxId::from_bytes([1; 32]);
    let from = PeerId::of_uri("spiffe://a/b/c");
    metrics.count_event(&Event::Received { id, from, hops: 1, body_bytes: 100, age_ms: 1_500 });
    metrics.count_sent_frame(SendPriority::Push, 1, 300);
    metrics.count_received_frame(200);
    let after = metrics.activity();
    assert_eq!((after.submitted, after.received, after.sent_bytes, after.received_bytes), (0, 1, 300, 200));
    assert_eq!(after.latency_since(&before, 0.5), Some(1.25), "between its bucket's start and the maximum");
}
