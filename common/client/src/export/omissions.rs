//! Describes the transactions that an export lacks, or may lack, because its peer does not hold them.

use std::collections::BTreeMap;
use std::time::Duration;

use sorcha_cli::Failure;
use sorcha_cli::text::count;
use sorcha_proto::v1::{OriginGap, RegisterInfo, Status, SubscribeOpen, Transaction};
use sorcha_registers::wildcard::matches_pattern;
use tokio::time::{Instant, sleep};

use crate::client::Client;
use crate::lag::{Lag, POLL_INTERVAL, find_lag};

/// How long an export waits for a peer that is catching up. A peer that has just started, or joined a
/// register, needs one round of reconciliation, which begins within 10 s.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(15);

/// Reasons to think that other peers hold more of the requested registers than this one. If `may_wait`, it
/// first gives the peer time to catch up.
pub(super) async fn list_doubts(
    client: &Client,
    request: &SubscribeOpen,
    may_wait: bool,
) -> Result<Vec<String>, Failure> {
    let deadline = Instant::now() + CATCH_UP_TIMEOUT;
    loop {
        let status = client.status().await?;
        let private = client.list_registers().await?;
        let lag = find_lag(&status, private.iter().filter(|register| is_requested(&register.name, request)));
        let is_catching_up = matches!(lag, Some(Lag::OpenRegisters | Lag::PrivateRegister(_)));
        if !may_wait || !is_catching_up || Instant::now() >= deadline {
            return Ok(describe_doubts(&status, &private, request));
        }
        sleep(POLL_INTERVAL).await;
    }
}

fn is_requested(name: &String, request: &SubscribeOpen) -> bool {
    request.registers.is_empty() && request.register_patterns.is_empty()
        || request.registers.contains(name)
        || request.register_patterns.iter().any(|pattern| matches_pattern(pattern, name))
}

fn describe_doubts(status: &Status, private: &[RegisterInfo], request: &SubscribeOpen) -> Vec<String> {
    let mut requested = private.iter().filter(|register| is_requested(&register.name, request));
    let mut doubts = Vec::new();
    if let Some(lag) = find_lag(status, requested.clone()) {
        doubts.push(format!(
            "{lag}, so the export may lack transactions of other peers: run `wait --synced`, and export again"
        ));
    }
    if let Some(register) = requested.find(|register| !register.is_member) {
        doubts.push(format!(
            "the peer is no longer a member of {}, so the export may lack its transactions: export at a member",
            register.name
        ));
    }
    doubts
}

/// The gaps that a subscription has reported.
#[derive(Debug, Default)]
pub(super) struct Omissions {
    /// Transactions that the peer once held are gone.
    has_removed: bool,
    /// The gaps in the origins' sequence numbers, by their series and their first number.
    gaps: BTreeMap<(SeriesName, u64), GapRest>,
}

/// An origin, its incarnation, and a private register or an empty name for all open ones.
type SeriesName = (String, u64, String);

/// What is still missing of a gap.
#[derive(Debug)]
struct GapRest {
    last_sequence: u64,
    missing: u64,
}

impl Omissions {
    /// Records that transactions have left the peer's store.
    pub(super) fn note_removed(&mut self) {
        self.has_removed = true;
    }

    /// Records transactions that have not reached the peer.
    pub(super) fn note_unreceived(&mut self, gap: OriginGap) {
        let missing = gap.to_sequence.saturating_sub(gap.from_sequence).saturating_add(1);
        let start = ((gap.origin, gap.incarnation, gap.register), gap.from_sequence);
        self.gaps.insert(start, GapRest { last_sequence: gap.to_sequence, missing });
    }

    /// Whether a gap in the sequence numbers was reported.
    pub(super) fn has_unreceived(&self) -> bool {
        !self.gaps.is_empty()
    }

    /// Takes a transaction that the peer holds out of its gap, if it lies in one.
    pub(super) fn note_held(&mut self, held: Transaction) {
        let register = if held.private { held.register } else { String::new() };
        let series = (held.origin, held.incarnation, register);
        let before = self.gaps.range_mut((series.clone(), 0)..=(series, held.sequence)).next_back();
        if let Some((_, rest)) = before.filter(|(_, rest)| held.sequence <= rest.last_sequence) {
            rest.missing = rest.missing.saturating_sub(1);
        }
    }

    /// One sentence for each kind of gap.
    pub(super) fn describe(&self) -> Vec<String> {
        let removed = self.has_removed.then(|| {
            "the export may lack transactions that retention has deleted before they were read, or that the disk has lost: \
             look for them in a backup"
                .to_owned()
        });
        let missing = self.gaps.values().map(|rest| rest.missing).fold(0, u64::saturating_add);
        let unreceived = self.gaps.iter().find(|(_, rest)| rest.missing > 0).map(|(((origin, ..), _), _)| {
            format!(
                "the export may lack up to {} that this peer has not received, such as from {origin}: export at another peer, or later",
                count(missing, "transaction")
            )
        });
        removed.into_iter().chain(unreceived).collect()
    }
}

#[cfg(test)]
mod tests {
    use sorcha_proto::v1::status::State;

    use super::*;

    #[test]
    fn a_gap_counts_only_the_transactions_that_the_peer_does_not_hold() {
        let origin = || "spiffe://acme/acme/till".to_owned();
        let mut omissions = Omissions::default();
        let gap = OriginGap { origin: origin(), from_sequence: 4, to_sequence: 5, ..OriginGap::default() };
        omissions.note_unreceived(gap);
        let held = |incarnation, sequence| Transaction {
            origin: origin(),
            incarnation,
            sequence,
            ..Transaction::default()
        };
        for (incarnation, sequence) in [(0, 3), (0, 5), (0, 6), (1, 4)] {
            omissions.note_held(held(incarnation, sequence));
        }
        assert!(omissions.describe()[0].contains("up to 1 transaction "));
        omissions.note_held(held(0, 4));
        assert_eq!(omissions.describe(), [""; 0]);
    }

    #[test]
    fn a_peer_that_is_behind_in_a_requested_register_is_doubted() {
        let synced = Status { caught_up: true, state: State::Online.into(), ..Status::default() };
        let request = |pattern: &str| SubscribeOpen {
            register_patterns: vec![pattern.to_owned()],
            ..SubscribeOpen::default()
        };
        let sales = [RegisterInfo { name: "acme/sales".into(), is_member: true, ..RegisterInfo::default() }];
        assert_eq!(describe_doubts(&synced, &sales, &request("news*")), [""; 0]);
        assert!(
            describe_doubts(&synced, &sales, &request("acme/*"))[0].contains("not caught up in acme/sales")
        );
        let behind = Status { caught_up: false, ..synced };
        assert!(describe_doubts(&behind, &[], &request("news*"))[0].contains("wait --synced"));
    }
}
