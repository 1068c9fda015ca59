//! What a simulated peer keeps around its real `CursorService`, and the service's view of the simulated disk.
//! These are the counterparts of `driver.rs` and `storage.rs` in `peer/api/src/cursor_service/`.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use sorcha_peer_core::event::StoreFault;
use sorcha_peer_core::peer::Peer;
use sorcha_peer_core::register::RegisterId;
use sorcha_peer_core::types::{Now, PeerId, TxId, WallTime};
use sorcha_peer_cursors::delivery::StoredErasure;
use sorcha_peer_cursors::failover::{
    CursorReplica, Replicas, ReplicatedCursor, Selection, TrackId, TrackPositions,
};
use sorcha_peer_cursors::ledger::LedgerStore;
use sorcha_peer_cursors::{CursorError, CursorService, RemovedRanges, Reply, RequestId, StoreView};

use crate::disk::Disk;
use crate::injected_fault::InjectedFault;
use crate::queue::Micros;
use crate::register_set::decode_selection;

/// More cursors than any run has.
const CURSORS_MAX: usize = 64;

/// A simulated program that makes requests to a cursor service.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ClientId {
    /// The local subscriber of the peer with this number.
    Subscriber(usize),
    /// The worker with this number.
    Worker(usize),
    Administrator,
}

/// Why a request has failed, or a stream has ended.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Failure {
    Refused(CursorError),
    /// The peer cannot be reached, has stopped, or has not answered in time.
    NoAnswer,
}

/// What a client gets for a request.
pub type Answer = Result<Reply, Failure>;

/// How far a peer has got in handing its cursors over to other peers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Duty {
    Serving,
    Closing,
    HandedOver,
}

/// The cursor service of a running peer.
#[derive(Debug)]
pub struct CursorHost {
    /// The real service.
    pub service: CursorService,
    pub duty: Duty,
    /// Even if this peer has lost the other keepers of its cursors, its clients would find no better one.
    pub(crate) keeps_clients_alone: bool,
    /// The requests in progress and the open streams, each with its client.
    pub(crate) clients: BTreeMap<RequestId, ClientId>,
    /// The earliest wake-up that is planned.
    pub(crate) wake: Option<Micros>,
}

impl CursorHost {
    /// The service of a peer that has just started.
    pub(crate) fn new(me: PeerId, incarnation: u64) -> Self {
        Self {
            service: CursorService::new(me, incarnation),
            duty: Duty::Serving,
            keeps_clients_alone: false,
            clients: BTreeMap::new(),
            wake: None,
        }
    }
}

/// A machine's store as its cursor service sees it.
#[derive(Debug, Clone, Copy)]
pub struct CursorStorage<'a> {
    pub disk: &'a Disk,
    /// Knows from which origins further transactions are on their way.
    pub core: Option<&'a Peer>,
    pub now: Now,
}

impl StoreView for CursorStorage<'_> {
    fn head(&self) -> u64 {
        self.disk.store.log.head()
    }

    fn is_partial(&self) -> bool {
        self.disk.store.is_partial
    }

    fn awaits_backlog(&self, origin: &PeerId) -> bool {
        self.core.is_some_and(|core| core.view().awaited_origins(self.now).contains(origin))
    }

    fn cursors_max(&self) -> usize {
        CURSORS_MAX
    }

    fn cursor_names(&self) -> Result<Vec<String>, StoreFault> {
        Ok(self.disk.store.cursors.names())
    }

    fn cursor_positions(&self, name: &str) -> Result<Option<TrackPositions>, StoreFault> {
        Ok(self.disk.store.cursors.get(name).map(|cursor| cursor.positions.clone()))
    }

    fn cursor_filter(&self, name: &str) -> Option<(Selection, Bytes)> {
        if self.disk.injected == Some(InjectedFault::FilterHistoryForgotten) {
            return None;
        }
        let encoded = self.disk.store.cursors.get(name)?.filter.clone()?;
        Some((decode_selection(&encoded, &self.disk.store), encoded))
    }

    fn replica(&self, name: &str) -> Option<Arc<CursorReplica>> {
        self.disk.store.cursors.replica(name)
    }

    fn replicas(&self) -> Replicas {
        self.disk.store.cursors.replicas().clone()
    }

    fn replicated_cursor(&self, name: &str) -> Option<ReplicatedCursor> {
        self.disk.store.cursors.replicated(name)
    }

    /// A simulated disk damages no single transaction, so none returns after a loss.
    fn is_repeat_for(&self, _: &str, _: TrackId, _: u64) -> bool {
        false
    }

    fn may_have_removed(&self, from: u64, selection: &Selection, except: &[&Selection]) -> bool {
        self.disk.store.may_have_removed(from, selection, except)
    }

    fn removed_ranges(&self) -> Arc<RemovedRanges> {
        Arc::clone(&self.disk.store.removed_ranges)
    }

    fn last_unnumbered(&self) -> u64 {
        self.disk.store.last_unnumbered
    }

    fn kept_from(&self) -> BTreeMap<Option<RegisterId>, WallTime> {
        self.disk.store.kept_from()
    }

    fn oldest_open(&self) -> Option<WallTime> {
        self.disk.store.oldest_open()
    }

    fn private_id(&self, register: &str) -> Option<RegisterId> {
        self.disk.store.private_id(register)
    }

    fn is_erased(&self, register: RegisterId, id: &TxId) -> bool {
        self.disk.store.erasures.names(register, id)
    }

    fn erasures_after(&self, skip: usize, limit: usize) -> Vec<StoredErasure> {
        self.disk.store.erasures.arrivals().iter().skip(skip).take(limit).cloned().collect()
    }
}
