//! Reads the `Facts` from the running peer. This happens every few seconds, so it sends nothing to other
//! peers, and whatever is costly on a large peer is read less often or in parts.

mod cursors;
mod denied_names;
mod load;
mod lost_peers;
mod network;
mod registers;
#[cfg(test)]
mod tests;

use std::ops::Range;
use std::time::Duration;

use sorcha_peer_core::view::QuarantineView;
use sorcha_peer_identity::tls::Credentials;
use sorcha_peer_system::clock::wall_now;
use tokio::time::Instant;

use self::cursors::CursorSampler;
use self::load::LoadSampler;
use self::network::NetworkSampler;
pub(crate) use self::network::{Attendance, take_attendance};
use self::registers::RegisterScan;
use super::facts::{Facts, QuarantinedTransaction};
use crate::error::ApiError;
use crate::state::LocalApi;
use crate::store_reads::read_store;
use crate::view;

/// The oldest entries of the outbox that are examined. Guess.
const OUTBOX_ENTRIES_MAX: usize = 256;
/// The files of one renewal may be written one after the other, so a failed reload counts only after this
/// time. Guess.
const RELOAD_GRACE: Duration = Duration::from_secs(15);

/// What one call of [`gather_facts`] leaves for the next.
#[derive(Debug, Default)]
pub(super) struct Memory {
    network: NetworkSampler,
    cursors: CursorSampler,
    registers: RegisterScan,
    load: LoadSampler,
    reload_fails_since: Option<Instant>,
}

pub(super) async fn gather_facts(api: &LocalApi, memory: &mut Memory) -> Result<Facts, ApiError> {
    let node = &api.node;
    let core = node.status().await?;
    let mut status = view::status(node, &core, &api.readiness);
    // Only the operator knows whether its backup is still wanted at this peer, so the operator reports on it.
    if let Some(of_operator) = node.backups().of_operator() {
        status.backups.retain(|report| report.location != of_operator.location);
    }
    let outbox =
        if core.outbox == 0 { Vec::new() } else { node.transactions().outbox(OUTBOX_ENTRIES_MAX).await? };
    let quarantine =
        if core.quarantined == 0 { Vec::new() } else { node.transactions().quarantine().await? };
    let network = memory.network.sample(api, &core).await?;
    let registers = memory.registers.advance(node).await?;
    let cursors = memory.cursors.sample(api, &status).await;
    let disk = read_store(node.store(), |store| Ok(store.disk_space())).await?;
    let tls = &node.registers().settings().tls;
    let reload_error = tls.load_error();
    memory.reload_fails_since =
        reload_error.is_some().then(|| memory.reload_fails_since.unwrap_or_else(Instant::now));
    let keeps_failing = memory.reload_fails_since.is_some_and(|since| since.elapsed() >= RELOAD_GRACE);
    let mut config_warnings = api.readiness.config_warnings();
    config_warnings.extend(denied_names::find_mistaken(node).await?);
    config_warnings.extend(node.serving().port.borrow().warnings());
    Ok(Facts {
        now_unix_ms: wall_now().as_unix_ms(),
        status,
        configured_backup: node.backups().configured_location(),
        roster: node.network().members(),
        removed_issuers: node.network().removed_issuers(),
        duplicate: core.duplicate,
        exclusion: api.readiness.exclusion(),
        custom_config: api.custom_config.clone(),
        config_warnings,
        network,
        certificate: api
            .readiness
            .certificate()
            .map(|it| it.not_before.as_unix_ms()..it.not_after.as_unix_ms()),
        authority: read_root_validity(&tls.current()),
        reload_error: reload_error.filter(|_| keeps_failing),
        serves_alone: api.cursors.is_alone(),
        disk,
        load: memory.load.sample(api),
        outbox,
        outbox_open: core.outbox_open,
        quarantine: quarantine.iter().map(describe_quarantined).collect(),
        cursors,
        refused_senders: api.ingest_refusals.list(),
        registers,
        restore_silence: node.transactions().running_restore().silence(),
    })
}

fn read_root_validity(credentials: &Credentials) -> Option<Range<u64>> {
    let root = credentials.bundle.roots().find(|root| *root.sha256() == credentials.issuer_sha256)?;
    let root = sorcha_pki::describe(root.der()).ok()?;
    let unix_ms = |at: jiff::Timestamp| u64::try_from(at.as_millisecond()).unwrap_or(0);
    Some(unix_ms(root.not_before)..unix_ms(root.not_after))
}

fn describe_quarantined(entry: &QuarantineView) -> QuarantinedTransaction {
    QuarantinedTransaction {
        signer: view::origin_uri(&entry.envelope),
        cause: entry.distrust.cause,
        since_unix_ms: entry.since.as_unix_ms(),
        is_private: entry.envelope.header().private.is_some(),
    }
}
