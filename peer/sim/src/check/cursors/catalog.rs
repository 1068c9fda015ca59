//! The list of all transactions of a run. The checker of cursors names a transaction by its *index*, which is
//! its place in the order of signing.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use sorcha_peer_core::envelope::{Envelope, Header};
use sorcha_peer_core::erasure::{SignedErasure, erased_ids};
use sorcha_peer_core::sequence::{Series, Stream};
use sorcha_peer_core::types::TxId;

use crate::disk::LogEntry;
use crate::queue::Micros;

#[derive(Debug, Default)]
pub(super) struct Catalog {
    /// Each transaction with the time of its signing.
    transactions: Vec<(Arc<Envelope>, Micros)>,
    by_id: BTreeMap<TxId, usize>,
    by_number: BTreeMap<(Stream, u64), usize>,
    /// The transactions whose erasure a peer has admitted.
    pub(super) erased: BTreeSet<usize>,
}

impl Catalog {
    pub(super) fn add(&mut self, at: Micros, envelope: &Arc<Envelope>) {
        if self.by_id.contains_key(&envelope.id()) {
            return;
        }
        let index = self.transactions.len();
        let header = envelope.header();
        let numbers = match header.private {
            Some(id) => vec![(Series::Private(id), header.sequence)],
            None => vec![
                (Series::AllOpen, header.sequence),
                (Series::Open(header.register_id()), header.register_sequence),
            ],
        };
        for (series, sequence) in numbers {
            let stream = Stream { incarnation: header.incarnation, origin: header.origin, series };
            self.by_number.insert((stream, sequence), index);
        }
        self.by_id.insert(envelope.id(), index);
        self.transactions.push((Arc::clone(envelope), at));
    }

    pub(super) fn add_erasure(&mut self, signed: &SignedErasure) {
        for id in erased_ids(signed) {
            let is_in_register = |index: &usize| self.header(*index).private == Some(signed.erasure.register);
            let index = self.index_of(&id).filter(is_in_register);
            self.erased.extend(index);
        }
    }

    /// The index that the next transaction will get.
    pub(super) fn next_index(&self) -> usize {
        self.transactions.len()
    }

    /// `None` if no peer has signed the transaction.
    pub(super) fn index_of(&self, id: &TxId) -> Option<usize> {
        self.by_id.get(id).copied()
    }

    /// The indices of the transactions in these entries of a log.
    pub(super) fn indices<'a>(&self, entries: impl IntoIterator<Item = &'a LogEntry>) -> Vec<usize> {
        entries.into_iter().filter_map(|entry| self.index_of(&entry.id())).collect()
    }

    /// The transaction with this sequence number.
    pub(super) fn find_number(&self, stream: Stream, sequence: u64) -> Option<usize> {
        self.by_number.get(&(stream, sequence)).copied()
    }

    pub(super) fn id(&self, index: usize) -> TxId {
        self.transactions[index].0.id()
    }

    pub(super) fn header(&self, index: usize) -> &Header {
        self.transactions[index].0.header()
    }

    pub(super) fn signed_at(&self, index: usize) -> Micros {
        self.transactions[index].1
    }
}
