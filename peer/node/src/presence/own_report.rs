//! Builds this peer's report of its state (transactions, outbox, disk, certificate, problems).
//!
//! Any peer of the network may ask for it, so it says about private registers only what `SharedRegisters`
//! allows.

use std::time::Duration;

use sorcha_peer_core::types::PeerId;
use sorcha_peer_core::view::isolation::SparePaths;
use sorcha_peer_core::view::{PeerView, State, StatusView};
use sorcha_proto::v1;
use tokio::task::spawn_blocking;
use tokio::time::timeout;

use super::reported_problems::report_problems;
use super::shared_registers::SharedRegisters;
use crate::handle::{NodeHandle, Stopped};
use crate::telemetry::readiness::Readiness;

/// How long a report waits for the store. A peer whose disk hangs must still report its problems. Guess: the
/// reads take milliseconds.
pub(super) const STORE_WAIT: Duration = Duration::from_millis(300);

/// The sources of this peer's report.
#[derive(Debug)]
pub(super) struct OwnReport {
    pub(super) node: NodeHandle,
    pub(super) readiness: Readiness,
    /// Where the dashboard listens.
    pub(super) admin_address: String,
}

impl OwnReport {
    /// The report with all that this peer knows of itself.
    pub(super) async fn for_administrator(&self, peers: &[PeerView]) -> Result<v1::Report, Stopped> {
        let status = self.node.status().await?;
        let name = &self.node.identity().name;
        let problems = self.node.problems().latest();
        let report = v1::Report {
            outbox: status.outbox,
            undelivered: Some(status.undelivered),
            ..problems.map_or_default(|list| report_problems(list.to_vec(), name))
        };
        self.complete(report, &status, peers, SharedRegisters::default(), STORE_WAIT).await
    }

    /// The report for a peer that may know the registers `shared`. After `store_wait`, it leaves out the disk
    /// and the counts of those registers.
    pub(super) async fn for_peer(
        &self,
        shared: SharedRegisters,
        status: &StatusView,
        peers: &[PeerView],
        store_wait: Duration,
    ) -> Result<v1::Report, Stopped> {
        let node = &self.node;
        let mut report = match node.problems().latest() {
            Some(list) => report_problems(shared.disclose(node, &list).await?, &node.identity().name),
            None => v1::Report::default(),
        };
        // The outbox counts private transactions too.
        let has_private = status.registers.held + status.registers.removed > 0;
        report.outbox = if has_private { status.outbox_open } else { status.outbox };
        report.undelivered = Some(shared.count_undelivered(node, status).await?);
        self.complete(report, status, peers, shared, store_wait).await
    }

    async fn complete(
        &self,
        report: v1::Report,
        status: &StatusView,
        peers: &[PeerView],
        shared: SharedRegisters,
        store_wait: Duration,
    ) -> Result<v1::Report, Stopped> {
        let node = &self.node;
        let cutoffs = node.registers().cutoffs().await?;
        let store = node.store().clone();
        let reading = spawn_blocking(move || (store.disk_space(), shared.count_held(&store, &cutoffs).ok()));
        let (disk, registers) =
            timeout(store_wait, reading).await.ok().and_then(Result::ok).unwrap_or_default();
        let SparePaths { has_punched_link, neighbours } =
            SparePaths::of(PeerId::of_uri(&node.identity().uri), peers);
        let stats = node.store().stats();
        let credentials = node.registers().settings().tls.current();
        let certificate = self.readiness.certificate();
        Ok(v1::Report {
            transactions: stats.open_transactions,
            floor_unix_ms: stats.floor.as_unix_ms(),
            registers: registers.unwrap_or_default(),
            disk_size_bytes: disk.map_or(0, |disk| disk.size_bytes),
            disk_free_bytes: disk.map_or(0, |disk| round_down_to_two_digits(disk.free_bytes)),
            certificate_not_after_unix_ms: certificate.map_or(0, |own| own.not_after.as_unix_ms()),
            draining: status.state == State::Draining,
            spare_paths: Some(v1::SparePaths { has_punched_link, neighbours }),
            mutes: node.problems().shared_mutes(),
            admin_address: self.admin_address.clone(),
            // A partner's operator waits for these before it replaces its own root.
            root_digests: credentials.bundle.roots().map(|root| root.sha256().to_vec().into()).collect(),
            ..report
        })
    }
}

/// The exact free space would show each private transaction that this peer stores.
fn round_down_to_two_digits(bytes: u64) -> u64 {
    let unit = 10_u64.pow(bytes.checked_ilog10().unwrap_or(0).saturating_sub(1));
    bytes - bytes % unit
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn free_space_keeps_two_digits() {
        let rounded = [0, 99, 3_199_999_999, u64::MAX].map(round_down_to_two_digits);
        assert_eq!(rounded, [0, 99, 3_100_000_000, 18 * 10_u64.pow(18)]);
    }
}
