//! Joins the contents of packs, which may overlap. The same transactions always give the same batch.

use std::collections::BTreeMap;

use bytes::Bytes;
use prost::Message as _;
use sorcha_peer_cursors::delivery::RunSet;
use sorcha_proto::v1::{BatchedTransaction, PositionRun, TransactionBatch};

use crate::pack::Pack;

/// The transactions of several packs, each once.
#[derive(Debug, Default)]
pub(super) struct PackUnion {
    /// By position, signed header and signature, each with its certificate.
    transactions: BTreeMap<(u64, Bytes, Bytes), (BatchedTransaction, Bytes)>,
    removed: RunSet,
    bytes: u64,
}

impl PackUnion {
    /// Adds a pack. A private body that any copy of a transaction lacks was erased, and is left out.
    pub(super) fn add(&mut self, pack: &Pack) {
        self.removed.extend(pack.batch.removed.iter().map(|run| (run.first, run.last)));
        for (envelope, new) in pack.transactions() {
            let key = (new.position, new.header.clone(), new.signature.clone());
            let (known, _) = self.transactions.entry(key).or_insert_with(|| {
                self.bytes += new.encoded_len() as u64;
                (new.clone(), envelope.certificate().clone())
            });
            known.body.take_if(|_| new.body.is_none() && envelope.header().private.is_some());
        }
    }

    /// Whether the transactions stay within both limits.
    pub(super) fn fits(&self, transactions_max: usize, bytes_max: u64) -> bool {
        self.transactions.len() <= transactions_max && self.bytes <= bytes_max
    }

    /// The batch for the positions after `after` and up to `until`.
    pub(super) fn into_batch(self, after: u64, until: u64) -> TransactionBatch {
        let positions: RunSet = self.transactions.keys().map(|key| key.0).collect();
        let removed = subtract_positions(&self.removed, &positions);
        let mut batch = TransactionBatch { after, until, removed, ..TransactionBatch::default() };
        for (transaction, certificate) in self.transactions.into_values() {
            let index =
                batch.certificates.iter().rposition(|known| *known == certificate).unwrap_or_else(|| {
                    batch.certificates.push(certificate);
                    batch.certificates.len() - 1
                });
            batch.transactions.push(BatchedTransaction { certificate: index as u32, ..transaction });
        }
        batch
    }
}

/// The parts of the removed runs that remain without the positions that are held.
fn subtract_positions(removed: &RunSet, held: &RunSet) -> Vec<PositionRun> {
    let rest = removed.iter().flat_map(|run| held.lacks(*run));
    rest.map(|(first, last)| PositionRun { first, last }).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_position_is_missed_only_if_no_pack_has_its_transaction() {
        let runs = |all: &[(u64, u64)]| {
            all.iter().map(|&(first, last)| PositionRun { first, last }).collect::<Vec<_>>()
        };
        let removed = RunSet::from([(9, 9), (1, 4), (2, 3), (5, 6)]);
        let held: RunSet = [1_u64, 4, 8, 9].into_iter().collect();
        assert_eq!(subtract_positions(&removed, &held), runs(&[(2, 3), (5, 6)]));
    }
}
