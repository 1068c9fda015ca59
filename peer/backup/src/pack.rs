//! Encodes and reads packs. The same transactions always give the same pack, and so the same name.

use std::sync::Arc;

use bytes::Bytes;
use prost::Message as _;
use sorcha_cli::Failure;
use sorcha_peer_core::envelope::Envelope;
use sorcha_peer_wire::{add_to_batch, batch_envelopes};
use sorcha_proto::v1::{BackupPack, BatchedTransaction, TransactionBatch};

use crate::encryption::Keys;
use crate::names::{Checksum, ObjectName, PackName, SeriesName};
use crate::objects::{ObjectFault, Repository, compute, read_object, read_start, seal};

/// The beginning of a transaction's id, by which a pack lists its private bodies.
pub(crate) type IdPrefix = [u8; 8];
/// Bytes of a protobuf field's key and length, at most.
const FIELD_HEAD_BYTES: u64 = 11;

pub(crate) fn prefix_of(id: &[u8; 32]) -> IdPrefix {
    *id.first_chunk().expect("an id has 32 bytes")
}

/// How a journal's `accepted_items` name a transaction.
pub(crate) fn mark_transaction(id: &[u8; 32]) -> u64 {
    u64::from_be_bytes(prefix_of(id))
}

/// The transactions of a pack.
#[derive(Debug)]
pub(crate) struct Pack {
    pub(crate) batch: TransactionBatch,
    /// See [`PackName::is_partial`].
    pub(crate) is_partial: bool,
    /// One for each transaction of the batch.
    envelopes: Vec<Arc<Envelope>>,
}

impl Pack {
    /// The error is the rest of a sentence about the batch.
    pub(crate) fn of(batch: TransactionBatch) -> Result<Self, String> {
        let envelopes = batch_envelopes(&batch)
            .map_err(|error| format!("has a transaction that cannot be decoded: {error}"))?;
        Ok(Self { batch, is_partial: false, envelopes })
    }

    /// The outer error is one of the location.
    pub(crate) async fn read(
        repository: &Repository,
        series: &SeriesName,
        name: PackName,
    ) -> Result<Result<Self, ObjectFault>, Failure> {
        let batch = match read_object::<BackupPack>(repository, series, ObjectName::Pack(name)).await? {
            Ok(pack) => pack.batch.unwrap_or_default(),
            Err(fault) => return Ok(Err(fault)),
        };
        if (batch.after, batch.until, batch.transactions.len())
            != (name.after, name.until, name.transactions as usize)
        {
            return Ok(Err(ObjectFault::Damaged("holds positions that do not match its name".to_owned())));
        }
        let pack = compute(|| Self::of(batch)).await?.map_err(ObjectFault::Damaged);
        Ok(pack.map(|pack| Self { is_partial: name.is_partial, ..pack }))
    }

    pub(crate) fn transactions(&self) -> impl Iterator<Item = (&Envelope, &BatchedTransaction)> {
        self.envelopes.iter().map(Arc::as_ref).zip(&self.batch.transactions)
    }

    /// Positions whose transactions had left the peer before they were copied.
    pub(crate) fn count_missed(&self) -> u64 {
        self.batch
            .removed
            .iter()
            .map(|run| run.last.saturating_add(1).saturating_sub(run.first))
            .fold(0, u64::saturating_add)
    }

    /// Keeps the transactions for which `keep` is true. It may remove their bodies.
    pub(crate) fn retain(&mut self, mut keep: impl FnMut(&Envelope, &mut BatchedTransaction) -> bool) {
        let all =
            std::mem::take(&mut self.envelopes).into_iter().zip(std::mem::take(&mut self.batch.transactions));
        (self.envelopes, self.batch.transactions) = all
            .filter_map(|(envelope, mut one)| keep(&envelope, &mut one).then_some((envelope, one)))
            .unzip();
    }

    /// The part after `after` and up to `until`. Neither may divide a run of removed positions.
    pub(crate) fn cut(&self, after: u64, until: u64) -> Self {
        let after = after.max(self.batch.after);
        let until = until.min(self.batch.until);
        let positions = after + 1..=until;
        let removed =
            self.batch.removed.iter().filter(|run| positions.contains(&run.first)).copied().collect();
        let mut batch = TransactionBatch { after, until, removed, ..TransactionBatch::default() };
        let mut envelopes = Vec::new();
        for (envelope, one) in self.envelopes.iter().zip(&self.batch.transactions) {
            if positions.contains(&one.position) {
                add_to_batch(&mut batch, one.position, envelope, one.body.clone());
                envelopes.push(Arc::clone(envelope));
            }
        }
        Self { batch, is_partial: self.is_partial, envelopes }
    }

    /// Returns the pack's name and the bytes to store, which are encrypted if there is a key.
    pub(crate) fn encode(self, keys: &Keys, series: &SeriesName) -> (PackName, Bytes) {
        let private = self
            .transactions()
            .filter(|(envelope, one)| envelope.header().private.is_some() && one.body.is_some());
        let prefixes: Vec<IdPrefix> =
            private.map(|(envelope, _)| prefix_of(envelope.id().as_bytes())).collect();
        let after = self.batch.after;
        let until = self.batch.until;
        let transactions = self.batch.transactions.len() as u32;
        let content =
            BackupPack { private_ids: prefixes.concat().into(), batch: Some(self.batch) }.encode_to_vec();
        let name = PackName {
            after,
            until,
            transactions,
            private_bodies: prefixes.len() as u32,
            is_partial: self.is_partial,
            checksum: Checksum::default(),
        };
        let (checksum, stored) = seal(keys, series, &ObjectName::Pack(name), content.into());
        (PackName { checksum, ..name }, stored)
    }
}

/// The beginnings of the ids of a pack's private bodies, without reading the rest. Fewer if the pack is cut
/// short or gone.
pub(crate) async fn read_private_ids(
    repository: &Repository,
    series: &SeriesName,
    name: PackName,
) -> Result<Vec<IdPrefix>, Failure> {
    let bytes = u64::from(name.private_bodies) * size_of::<IdPrefix>() as u64;
    let start = read_start(repository, series, ObjectName::Pack(name), FIELD_HEAD_BYTES + bytes).await?;
    let ids = start.get(1 + prost::length_delimiter_len(bytes as usize)..).unwrap_or_default();
    Ok(ids.as_chunks().0.iter().take(name.private_bodies as usize).copied().collect())
}
