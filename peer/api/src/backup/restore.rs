//! Hands the content of a backup to the core, which verifies it like anything from another peer, and sums up
//! what became of it.

use std::collections::BTreeMap;
use std::sync::Arc;

use futures::future::join_all;
use sorcha_peer_core::event::{RestoreOutcome, RestoreRefusal, RestoredTransaction};
use sorcha_peer_core::participation::ParticipationChange;
use sorcha_peer_core::tree::Body;
use sorcha_peer_node::handle::{Admission, NodeHandle};
use sorcha_peer_node::registers::{RegisterError, replace_unused_duplicate};
use sorcha_peer_wire::batch_envelopes;
use sorcha_proto::{declaration, erasure, v1};

use super::cursors;
use crate::error::{ApiError, ErrorKind};

/// Registers or erasures that are restored at a time, so that they share writes to the disk.
const AT_ONCE_MAX: usize = 128;

#[derive(Debug, Default)]
struct Tally {
    stored: u64,
    present: u64,
    /// By cause, by reason, and by whether the present retention is the cause.
    refused: BTreeMap<(&'static str, String, bool), u64>,
}

impl Tally {
    fn add(&mut self, cause: &'static str, result: Result<(), String>) {
        match result {
            Ok(()) => self.stored += 1,
            Err(reason) => *self.refused.entry((cause, reason, false)).or_default() += 1,
        }
    }

    fn add_refusal(&mut self, refusal: &RestoreRefusal) {
        let by_present_retention =
            matches!(refusal, RestoreRefusal::Expired { by_present_retention: true, .. });
        *self.refused.entry((refusal.cause(), refusal.to_string(), by_present_retention)).or_default() += 1;
    }

    fn into_result(self) -> v1::RestoreResult {
        let refusal = |((cause, reason, by_present_retention), count): ((&str, String, bool), u64)| {
            v1::RestoreRefusal { cause: cause.to_owned(), reason, count, by_present_retention }
        };
        v1::RestoreResult {
            stored: self.stored,
            present: self.present,
            refusals: self.refused.into_iter().map(refusal).collect(),
        }
    }
}

pub(crate) async fn restore_transactions(
    node: &NodeHandle,
    batch: v1::TransactionBatch,
) -> Result<v1::RestoreResult, ApiError> {
    let decoding = tokio::task::spawn_blocking(move || {
        let envelopes =
            batch_envelopes(&batch).map_err(|error| ApiError::invalid("transactions", error.to_string()))?;
        let is_vouched = batch.accept_revoked;
        let bodies = batch.transactions.into_iter().map(|it| it.body.map(|body| Arc::new(Body::new(body))));
        Ok::<_, ApiError>(
            envelopes
                .into_iter()
                .zip(bodies)
                .map(|(envelope, body)| RestoredTransaction { envelope, body, is_vouched })
                .collect(),
        )
    });
    let mut tally = Tally::default();
    for outcome in node.transactions().restore(decoding.await.map_err(|_| ApiError::draining())??).await? {
        match outcome {
            RestoreOutcome::Stored => tally.stored += 1,
            RestoreOutcome::Present => tally.present += 1,
            RestoreOutcome::Refused(refusal) => tally.add_refusal(&refusal),
            RestoreOutcome::Failed(reason) => return Err(ApiError::new(ErrorKind::Unavailable, reason)),
        }
    }
    Ok(tally.into_result())
}

pub(crate) async fn restore_records(
    node: &NodeHandle,
    records: v1::BackupRecords,
) -> Result<v1::RestoreResult, ApiError> {
    let mut tally = Tally::default();
    for registers in records.registers.chunks(AT_ONCE_MAX) {
        let restores: Vec<_> = registers.iter().map(|register| restore_register(node, register)).collect();
        for result in join_all(restores).await {
            tally.add("declaration", result?);
        }
    }
    for erasures in records.erasures.chunks(AT_ONCE_MAX) {
        let restores: Vec<_> = erasures.iter().map(|signed| restore_erasure(node, signed)).collect();
        for result in join_all(restores).await {
            tally.add("erasure", result?);
        }
    }
    for encoded in &records.cursors {
        tally.add("cursor", cursors::restore(node, encoded).await?);
    }
    Ok(tally.into_result())
}

async fn restore_erasure(
    node: &NodeHandle,
    signed: &v1::SignedErasure,
) -> Result<Result<(), String>, ApiError> {
    match erasure::from_proto(signed) {
        Ok(signed) => Ok(node.registers().admit(Admission::RestoredErasure(Arc::new(signed))).await?),
        Err(reason) => Ok(Err(reason)),
    }
}

/// Restores a register, and that this peer had left it. A register that the peer knows already is not left: a
/// restore discards nothing.
async fn restore_register(
    node: &NodeHandle,
    register: &v1::BackedUpRegister,
) -> Result<Result<(), String>, ApiError> {
    let was_left = register.left_by == node.identity().uri;
    if was_left && node.registers().find(register.name.clone()).await?.is_some() {
        return Ok(Ok(()));
    }
    let result = restore_declarations(node, register).await?;
    if was_left && let Some(view) = node.registers().find(register.name.clone()).await? {
        return Ok(node
            .registers()
            .admit(Admission::Participation(view.id, ParticipationChange::Leave))
            .await?);
    }
    Ok(result)
}

/// Admits the declarations of one register. The inner error says why the latest is refused: the others may
/// have been superseded.
async fn restore_declarations(
    node: &NodeHandle,
    register: &v1::BackedUpRegister,
) -> Result<Result<(), String>, ApiError> {
    let mut waiting = Vec::new();
    for (signed, is_witnessed) in register.declarations.iter().zip(&register.witnessed) {
        match declaration::from_proto(signed) {
            Ok(signed) => waiting.push((Arc::new(signed), *is_witnessed)),
            Err(reason) => return Ok(Err(reason)),
        }
    }
    // The latest first, so that no removed member is one again for a moment.
    waiting.sort_by_key(|(signed, _)| {
        std::cmp::Reverse((signed.declaration.recoveries, signed.declaration.number))
    });
    if let Some((signed, is_witnessed)) = waiting.first() {
        match replace_unused_duplicate(node, signed, *is_witnessed).await {
            Ok(()) => {}
            Err(error @ RegisterError::Stopped) => return Err(error.into()),
            Err(error) => return Ok(Err(error.to_string())),
        }
    }
    let latest = waiting.first().map(|(signed, _)| Arc::clone(signed));
    loop {
        let mut refused = Vec::new();
        let mut result = Ok(());
        for (declaration, is_witnessed) in waiting.iter().cloned() {
            let admission =
                Admission::RestoredDeclaration { declaration: Arc::clone(&declaration), is_witnessed };
            if let Err(reason) = node.registers().admit(admission).await? {
                if latest.as_ref() == Some(&declaration) {
                    result = Err(reason);
                }
                refused.push((declaration, is_witnessed));
            }
        }
        // A declaration that was admitted may have made the signer of a refused one an owner.
        if refused.is_empty() || refused.len() == waiting.len() {
            return Ok(result);
        }
        waiting = refused;
    }
}
