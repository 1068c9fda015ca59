//! The queue of stored transactions that wait to be sent on one link (the *backlog*). `Bulk` in `budget.rs`
//! takes them from here whenever the link's window has room.
//!
//! The queue has two kinds of entries. A *page* is a batch of transactions with which this peer answers one
//! request of the remote peer. A *deferred push* is a new transaction that this peer would have sent at once,
//! but the line was full. Pages are sent first.

use std::collections::{BTreeSet, VecDeque};

use crate::data::register::{PerKind, RegisterId, RegisterKind};
use crate::message::BacklogPage;
use crate::types::TxId;

/// Queued pages of one kind, open or private: the page that is being sent and the next one. The remote peer
/// requests a further page only when the last one begins.
const PAGES_MAX: usize = 2;
/// Maximum number of transactions in a page: enough to fill a round trip of 600 ms at 10 Mbit/s, with a
/// reserve.
pub(crate) const PAGE_IDS_MAX: usize = 8192;
/// Maximum number of deferred pushes on one link. When one more arrives, the earlier ones are dropped, and
/// the remote peer gets them by reconciliation.
const DEFERRED_MAX: usize = 4096;
/// Extra bytes that other registers may push on a full line, for each register whose pushes are deferred.
/// Guess: the largest push, and a few small transactions such as sales.
const RESERVE_BYTES: u32 = 24 * 1024;
/// At most this many registers add `RESERVE_BYTES` each.
const RESERVES_MAX: usize = 3;
/// Upper bound on the transactions in one queue.
pub(super) const ITEMS_MAX: usize = 2 * PAGES_MAX * PAGE_IDS_MAX + DEFERRED_MAX;

/// A push without its transaction, which is read from the store when the line has room. The fields other than
/// `id` are copied to the `Push`, and tell the receiver how to relay the transaction.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct DeferredPush {
    pub(crate) id: TxId,
    pub(crate) rows: u32,
    pub(crate) head: bool,
    pub(crate) hops: u32,
}

/// The transactions that answer one request of the remote peer.
#[derive(Debug)]
pub(crate) struct QueuedPage {
    /// The message that announces the page, and is sent before its transactions. `None` once it has been
    /// sent.
    pub(crate) start: Option<BacklogPage>,
    pub(crate) ids: VecDeque<TxId>,
    /// The private registers that the page covers; empty for a page of open registers.
    pub(crate) private: Vec<RegisterId>,
    /// About how many transactions later pages will have.
    pub(crate) later: u64,
}

#[derive(Debug, Default)]
pub(crate) struct BacklogQueue {
    /// The pages of open and of private registers. The two kinds take turns.
    pages: PerKind<VecDeque<QueuedPage>>,
    /// The kind of pages that sends next.
    turn: RegisterKind,
    deferred: VecDeque<DeferredPush>,
    /// The registers that have had a push deferred since `deferred` was last empty. Their later pushes are
    /// deferred too, so that each register's pushes stay in order.
    deferred_registers: BTreeSet<RegisterId>,
}

impl BacklogQueue {
    pub(crate) fn len(&self) -> usize {
        self.deferred.len() + self.pages.iter().flatten().map(|page| page.ids.len()).sum::<usize>()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.deferred.is_empty() && self.pages.iter().all(VecDeque::is_empty)
    }

    /// About how many transactions are left to send, including those of later pages.
    pub(crate) fn remaining(&self) -> u64 {
        self.len() as u64 + self.pages.iter().filter_map(VecDeque::back).map(|page| page.later).sum::<u64>()
    }

    pub(crate) fn has_room_for_page(&self, kind: RegisterKind) -> bool {
        self.pages[kind].len() < PAGES_MAX
    }

    /// Queues a page. Its transactions are removed from the rest of the queue, so that each is sent once.
    pub(crate) fn add_page(&mut self, page: QueuedPage) {
        self.remove(page.ids.iter().copied());
        let kind = RegisterKind::of(page.private.first().copied());
        self.pages[kind].push_back(page);
    }

    pub(crate) fn cancel_pages(&mut self, kind: RegisterKind) {
        self.pages[kind].clear();
    }

    /// Removes these transactions from the queue, because they are sent in another way.
    pub(crate) fn remove(&mut self, ids: impl Iterator<Item = TxId>) {
        if self.is_empty() {
            return;
        }
        let ids: BTreeSet<TxId> = ids.collect();
        if !ids.is_empty() {
            self.deferred.retain(|push| !ids.contains(&push.id));
            self.pages.iter_mut().flatten().for_each(|page| page.ids.retain(|id| !ids.contains(id)));
        }
    }

    pub(super) fn count_deferred(&self) -> usize {
        self.deferred.len()
    }

    /// The extra bytes that may be pushed on a full line. If a burst in one register has filled the line, a
    /// transaction of another register can thus still go out at once.
    pub(super) fn reserve_bytes(&self) -> u32 {
        let registers = if self.deferred.is_empty() { 0 } else { self.deferred_registers.len() };
        RESERVE_BYTES * registers.min(RESERVES_MAX) as u32
    }

    /// Whether new pushes of this register must wait behind deferred ones. `register` is only called if any
    /// push is deferred.
    pub(crate) fn has_deferred(&self, register: impl FnOnce() -> RegisterId) -> bool {
        !self.deferred.is_empty() && self.deferred_registers.contains(&register())
    }

    /// Queues a push. Returns `false` if the queue was full, in which case all earlier deferred pushes are
    /// dropped.
    pub(crate) fn defer(&mut self, push: DeferredPush, register: RegisterId) -> bool {
        let has_room = self.deferred.len().max(self.deferred_registers.len()) < DEFERRED_MAX;
        if !has_room || self.deferred.is_empty() {
            self.deferred.clear();
            self.deferred_registers.clear();
        }
        self.deferred.push_back(push);
        self.deferred_registers.insert(register);
        has_room
    }

    /// Takes the start message of a page that has reached the front of its queue. First drops the finished
    /// pages, and the pages that have not begun and cover a register of which the remote peer is no longer a
    /// member.
    pub(super) fn take_page_start(&mut self, is_member: impl Fn(&RegisterId) -> bool) -> Option<BacklogPage> {
        self.pages.iter_mut().find_map(|pages| {
            pages.retain(|page| {
                if page.start.is_some() { page.private.iter().all(&is_member) } else { !page.ids.is_empty() }
            });
            pages.front_mut()?.start.take()
        })
    }

    /// Gives the turn to the other kind of pages, open or private.
    pub(super) fn end_turn(&mut self) {
        self.turn = self.turn.other();
    }

    /// Takes the next transaction of a page whose start was sent. Prefers the kind whose turn it is.
    pub(super) fn pop_paged(&mut self) -> Option<TxId> {
        [self.turn, self.turn.other()].into_iter().find_map(|kind| {
            self.pages[kind].front_mut().filter(|page| page.start.is_none())?.ids.pop_front()
        })
    }

    /// Takes the oldest deferred push, but only if no page is queued.
    pub(super) fn pop_deferred(&mut self) -> Option<DeferredPush> {
        if self.pages.iter().all(VecDeque::is_empty) { self.deferred.pop_front() } else { None }
    }
}
