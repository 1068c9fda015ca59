//! What a store should hold, in plain maps without any index.

use std::collections::{BTreeMap, BTreeSet};

use sorcha_peer_core::envelope::SyncKey;

use crate::CursorFilter;
use crate::tests::*;

/// Names of private registers. The first is also the name of an open one.
pub(super) const PRIVATE: [&str; 3] = ["test/a", "test/b", "test/c"];
pub(super) const OPEN: [&str; 5] = ["orders", "orders/eu", "invoices", "test/a", "rare"];
pub(super) const ORIGINS: [&str; 3] = [OWN, OTHER, "spiffe://test/test/third"];

#[derive(Clone)]
pub(super) struct Row {
    pub(super) envelope: Arc<Envelope>,
    /// `None`: erased.
    pub(super) body: Option<Bytes>,
    pub(super) received: WallTime,
    pub(super) is_set_aside: bool,
    pub(super) is_in_outbox: bool,
}

impl Row {
    pub(super) fn header(&self) -> &Header {
        self.envelope.header()
    }
}

#[derive(Default)]
pub(super) struct Model {
    /// By position.
    pub(super) rows: BTreeMap<u64, Row>,
    pub(super) head: u64,
    /// Positions whose transactions were set aside.
    pub(super) vacated: BTreeSet<u64>,
    /// The transactions that retention has taken from readers, by position.
    pub(super) removed: BTreeMap<u64, Row>,
    pub(super) floor: WallTime,
    pub(super) registers: BTreeMap<RegisterId, RegisterUpdate>,
    pub(super) cursors: BTreeMap<String, (CursorState, CursorFilter)>,
    /// Each idempotency key with its transaction and the time of its acceptance.
    pub(super) keys: BTreeMap<String, (TxId, WallTime)>,
    pub(super) now: WallTime,
}

/// Whether a transaction counts for a filter, in which the name of a private register does not mean the open
/// one.
pub(super) fn matches_exactly(filter: &CursorFilter, header: &Header) -> bool {
    let is_namesake = header.private.is_none() && PRIVATE.contains(&header.register.as_str());
    let is_only_named = !filter.matches_all_registers()
        && !sorcha_registers::wildcard::matches_any(&filter.patterns, &header.register);
    filter.matches(&header.origin, &header.register) && !(is_namesake && is_only_named)
}

impl Model {
    /// The transactions that readers get, by position.
    pub(super) fn held(&self) -> impl DoubleEndedIterator<Item = (u64, &Row)> {
        self.rows.iter().filter(|(_, row)| !row.is_set_aside).map(|(position, row)| (*position, row))
    }

    pub(super) fn find(&self, id: TxId) -> Option<(u64, &Row)> {
        self.rows.iter().find(|(_, row)| row.envelope.id() == id).map(|(position, row)| (*position, row))
    }

    fn row(&mut self, position: u64) -> &mut Row {
        self.rows.get_mut(&position).expect("a position of the model")
    }

    pub(super) fn find_key(&self, key: &str) -> Option<TxId> {
        let (id, accepted) = self.keys.get(key)?;
        (self.now.as_unix_ms() - accepted.as_unix_ms() < KEY_AGE.as_millis() as u64).then_some(*id)
    }

    /// Whether a peer would pass this transaction to its store.
    pub(super) fn allows(&self, header: &Header) -> bool {
        header.private.is_none_or(|id| self.registers[&id].allows(&header.origin, header.number()))
    }

    /// Returns the position; `None`: refused.
    pub(super) fn persist(&mut self, (envelope, body): &Transaction, key: &str) -> Option<u64> {
        let position = if self.find(envelope.id()).is_some() {
            self.replace(envelope)?
        } else {
            self.head += 1;
            let row = Row {
                envelope: Arc::clone(envelope),
                body: Some(body.bytes().clone()),
                received: self.now,
                is_set_aside: false,
                is_in_outbox: !key.is_empty(),
            };
            self.rows.insert(self.head, row);
            self.head
        };
        if !key.is_empty() {
            self.keys.insert(key.to_owned(), (envelope.id(), self.now));
        }
        Some(position)
    }

    /// Returns the position; `None`: refused.
    pub(super) fn replace(&mut self, envelope: &Arc<Envelope>) -> Option<u64> {
        let (position, row) = self.find(envelope.id()).filter(|(_, row)| !row.is_set_aside)?;
        if envelope.key() > row.envelope.key() {
            self.row(position).envelope = Arc::clone(envelope);
        }
        Some(position)
    }

    pub(super) fn erase_body(&mut self, id: TxId) -> bool {
        let position = self.find(id).map(|(position, _)| position);
        position.is_some_and(|position| self.row(position).body.take().is_some())
    }

    pub(super) fn remove_from_outbox(&mut self, keys: &[SyncKey]) {
        self.rows.retain(|_, row| {
            let leaves = row.is_in_outbox && keys.contains(&row.envelope.key());
            row.is_in_outbox &= !leaves;
            !(leaves && row.is_set_aside)
        });
    }

    /// Removes the transactions of a private register, or the open ones, that were published before a time.
    /// Returns how many of them readers got.
    pub(super) fn expire(&mut self, register: Option<RegisterId>, before: WallTime) -> u64 {
        let is_due = |_: &u64, row: &mut Row| {
            row.header().private == register && row.envelope.key().published < before && !row.is_in_outbox
        };
        let count = self.removed.len();
        self.removed.extend(self.rows.extract_if(.., is_due).filter(|(_, row)| !row.is_set_aside));
        (self.removed.len() - count) as u64
    }

    /// Returns the head.
    pub(super) fn save_register(&mut self, update: &RegisterUpdate) -> u64 {
        self.registers.insert(update.id, update.clone());
        for (position, mut row) in self.rows.clone() {
            match (self.allows(row.header()), row.is_set_aside) {
                (true, true) => {
                    self.rows.remove(&position);
                    self.head += 1;
                    row.is_set_aside = false;
                    self.rows.insert(self.head, row);
                }
                (false, false) => {
                    row.is_in_outbox |= row.header().origin == PeerId::of_uri(OWN);
                    row.is_set_aside = true;
                    self.vacated.insert(position);
                    self.rows.insert(position, row);
                }
                _ => {}
            }
        }
        self.head
    }

    pub(super) fn outbox(&self) -> Vec<OutboxItem> {
        let item = |row: &Row| OutboxItem {
            key: row.envelope.key(),
            private: row.header().private,
            is_returned: row.is_set_aside,
        };
        let mut items: Vec<_> = self.rows.values().filter(|row| row.is_in_outbox).map(item).collect();
        items.sort_by_key(|item| item.key);
        items
    }

    pub(super) fn last_numbers(&self, register: RegisterId) -> Vec<(PeerId, TransactionNumber)> {
        let last_of = |(origin, last_valid): &(PeerId, TransactionNumber)| {
            let headers = self.held().map(|(_, row)| row).chain(self.removed.values()).map(Row::header);
            let own = headers.filter(|header| header.private == Some(register) && header.origin == *origin);
            Some((*origin, own.map(Header::number).max()?.min(*last_valid)))
        };
        self.registers[&register].last_valid.iter().filter_map(last_of).collect()
    }

    /// Whether retention has removed a transaction at `from..=to` that counts for a filter.
    pub(super) fn has_removed(&self, (from, to): (u64, u64), filter: &CursorFilter) -> bool {
        let mut removed = self.removed.range(from..).take_while(|(position, _)| **position <= to);
        removed.any(|(_, row)| matches_exactly(filter, row.header()))
    }

    pub(super) fn position_before_oldest(&self) -> u64 {
        self.held().next().map_or(self.head, |(position, _)| position - 1)
    }
}
