//! Tests that durations and times are accepted in their usual formats, and normalised for objects and peers.

use sorcha_crds::{API_VERSION, DurationText, KIND, load};
use sorcha_operator_plan::{Validated, denied, validate};

fn validated(spec: &str) -> Validated {
    let text =
        format!("apiVersion: {API_VERSION}\nkind: {KIND}\nmetadata: {{name: test}}\nspec: {{{spec}}}\n");
    let manifest = load(&text).unwrap_or_else(|error| panic!("{error}\n{text}"));
    validate(&manifest).unwrap_or_else(|error| panic!("{error}\n{text}"))
}

#[test]
fn durations_are_read_as_everywhere_and_written_for_every_peer() {
    for (written, read) in [
        ("90d", "90d"),
        ("1h30m", "1h30m"),
        ("720h0m0s", "30d"),
        ("2160h", "2160h"),
        ("10 days", "10d"),
        ("P30D", "30d"),
    ] {
        let network = validated(&format!("retention: {{age: {written}}}"));
        assert_eq!(network.spec.retention.age.as_ref().map(DurationText::as_str), Some(read), "{written}");
    }
    assert_eq!(validated("shutdown: {deadline: 60}").spec.shutdown.deadline.as_str(), "1m");
    let network = validated("shutdown: {deadline: 10sec, drainDeadline: 1 hour}");
    assert_eq!((network.shutdown_deadline_ms, network.drain_deadline_ms), (10_000, 3_600_000));
}

#[test]
fn revocations_take_any_offset() {
    for time in
        ["2026-12-01T01:00:00+01:00", "2026-12-01T00:00:00Z", "2026-12-01", "2026-11-30 19:00:00-05:00"]
    {
        let network = validated(&format!("revoked: [{{peer: test-peers-1, issuedBefore: '{time}'}}]"));
        let wanted = "revoke spiffe://sorcha.local/test/test-peers-1 2026-12-01T00:00:00Z\n";
        assert_eq!(denied::text(&network), wanted, "{time}");
    }
}

#[test]
fn a_certificate_that_replaces_a_revoked_one_begins_at_the_next_whole_second() {
    for (time, expected_ms) in [("00:00:10Z", 10_000), ("00:00:10.250Z", 11_000)] {
        let network =
            validated(&format!("revoked: [{{peer: test-peers-1, issuedBefore: '1970-01-01T{time}'}}]"));
        assert_eq!(denied::valid_from(&network, "test-peers-1", 60_000), Some(expected_ms));
    }
}
