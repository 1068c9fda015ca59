//! The backlog that waits to be sent on one link: the pages that the remote peer has requested, and behind them the pushes for which
//! the line had no room.

use std::collections::{BTreeSet, VecDeque};

use crate::data::register::RegisterId;
use crate::message::BacklogPage;
use crate::types::TxId;

/// The page that is being sent and the next one. The remote peer requests a further page only when the last one begins.
const PAGES_MAX: usize = 2;
/// Transactions in a page: those of a round trip of 600 ms at 10 Mbit/s, with a reserve.
pub(crate) const PAGE_IDS_MAX: usize = 8192;
/// Deferred pushes on one link. One more leaves all of them to reconciliation.
const DEFERRED_MAX: usize = 4096;
/// Each of the first registers whose pushes are deferred leaves this much more room for the others. Guess: the largest push, and a few
/// sales.
const RESERVE_BYTES: u32 = 24 * 1024;
const RESERVES_MAX: usize = 3;
/// All items of one queue.
pub(super) const ITEMS_MAX: usize = 2 * PAGES_MAX * PAGE_IDS_MAX + DEFERRED_MAX;

/// A push without its transaction, which is read from the store when the line has room.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct DeferredPush {
    pub(crate) id: TxId,
    pub(crate) rows: u32,
    pub(crate) head: bool,
    pub(crate) hops: u32,
}

/// The answer to one request.
#[derive(Debug)]
pub(crate) struct QueuedPage {
    /// Sent before its transactions; `None` afterwards.
    pub(crate) start: Option<BacklogPage>,
    pub(crate) ids: VecDeque<TxId>,
    /// The private registers that it covers.
    pub(crate) private: Vec<RegisterId>,
    /// About how many transactions later pages will have.
    pub(crate) later: u64,
}

/// The backlog of one link.
#[derive(Debug, Default)]
pub(crate) struct BacklogQueue {
    /// Those of open registers, and those of private ones. The two take turns.
    pages: [VecDeque<QueuedPage>; 2],
    turn: usize,
    deferred: VecDeque<DeferredPush>,
    /// The registers of `deferred`. Their further pushes wait too, so that they stay in order.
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

    pub(crate) fn has_room_for_page(&self, is_private: bool) -> bool {
        self.pages[usize::from(is_private)].len() < PAGES_MAX
    }

    pub(crate) fn add_page(&mut self, page: QueuedPage) {
        self.remove(page.ids.iter().copied());
        self.pages[usize::from(!page.private.is_empty())].push_back(page);
    }

    pub(crate) fn cancel_pages(&mut self, is_private: bool) {
        self.pages[usize::from(is_private)].clear();
    }

    /// Takes out transactions that are sent in another way.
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

    /// The bytes that other registers may push on a full line, so that they do not queue behind the burst that has filled it.
    pub(super) fn reserve_bytes(&self) -> u32 {
        let registers = if self.deferred.is_empty() { 0 } else { self.deferred_registers.len() };
        RESERVE_BYTES * registers.min(RESERVES_MAX) as u32
    }

    /// Whether earlier pushes of a register wait.
    pub(crate) fn has_deferred(&self, register: impl FnOnce() -> RegisterId) -> bool {
        !self.deferred.is_empty() && self.deferred_registers.contains(&register())
    }

    /// Queues a push. Returns `false` if the earlier ones had to be dropped for it.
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

    /// Takes the start of a page whose turn has come. Drops the pages of a register of which the remote peer is no longer a member.
    pub(super) fn take_page_start(&mut self, is_member: impl Fn(&RegisterId) -> bool) -> Option<BacklogPage> {
        self.pages.iter_mut().find_map(|pages| {
            pages.retain(|page| {
                if page.start.is_some() { page.private.iter().all(&is_member) } else { !page.ids.is_empty() }
            });
            pages.front_mut()?.start.take()
        })
    }

    /// Lets the other kind of pages send the next group.
    pub(super) fn end_turn(&mut self) {
        self.turn ^= 1;
    }

    pub(super) fn pop_paged(&mut self) -> Option<TxId> {
        [self.turn, self.turn ^ 1].into_iter().find_map(|kind| {
            self.pages[kind].front_mut().filter(|page| page.start.is_none())?.ids.pop_front()
        })
    }

    pub(super) fn pop_deferred(&mut self) -> Option<DeferredPush> {
        if self.pages.iter().all(VecDeque::is_empty) { self.deferred.pop_front() } else { None }
    }
}
