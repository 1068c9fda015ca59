//! The events in the simulator's queue.

use std::collections::BTreeSet;

use bytes::Bytes;
use sorcha_peer_core::event::Input;
use sorcha_peer_core::path::LinkPath;
use sorcha_peer_core::register::RegisterId;
use sorcha_peer_core::types::{Address, LinkId, OpId, PeerId, TxId};
use sorcha_peer_cursors::ledger::LedgerInput;

use crate::cursor_host::ClientId;
use crate::network::egress::{Departure, Urgency};

/// An event in the queue.
#[derive(Debug)]
pub(super) enum Happening {
    /// What was sent at this end arrives at the other.
    Arrive(LinkId),
    /// The first item that waits for this machine's downlink has passed it.
    Downloaded(usize),
    /// The relayed link with this end has lost one of the links that carry it.
    RelayLost(LinkId),
    /// A peer's deadline may be due.
    Wake { peer: usize },
    /// A repeated or late message of one cursor service reaches another.
    StrayMessage { from: usize, to: usize, frame: Box<Bytes> },
    /// A pause of a simulated program may be over.
    WakeClient(ClientId),
    /// An event at a peer. It is dropped if the peer has ended since, even if it runs again.
    InLife { peer: usize, epoch: u32, event: LifeEvent },
}

/// An event that is valid only until its peer stops.
#[derive(Debug)]
pub(super) enum LifeEvent {
    /// An effect is answered.
    Answer(Box<Input>),
    /// Its disk has synced a group.
    Commit,
    /// Its disk has rewritten the files with these erased or expired bodies.
    Purged { op: OpId, ids: Vec<TxId> },
    /// A handshake completes, if both sides are still running.
    Dialled(Box<PendingDial>),
    /// A handshake through a relay (the remote peer of the link `relay`) completes, if the relay is linked to
    /// the target.
    DialledThrough { op: OpId, relay: LinkId, target: usize },
    /// The handshakes of a punch complete at its client, if both sides still wait. `server`: the other side's
    /// machine and effect.
    Punched { op: OpId, server: (usize, OpId) },
    /// One side of a punch stops waiting.
    PunchTimeout(OpId),
    /// TCP's congestion window lets this leave.
    WindowOpen(Urgency, Box<Departure>),
    /// Its uplink is free again.
    LineFree,
    /// Something is due at its cursor service.
    Cursors(Box<CursorEvent>),
    /// A check of its ledger of missed transactions may be due.
    AbsenceCheck,
    /// A read or a write of that ledger has ended.
    AbsenceInput(Box<LedgerInput>),
}

/// An event for the cursor service of a peer.
#[derive(Debug)]
pub(super) enum CursorEvent {
    /// A read or a write has ended.
    Input(sorcha_peer_cursors::Input),
    /// Its deadline may be due.
    Wake,
    /// It learns of the peer's health.
    Health,
    /// The core says which of these private registers each of these peers may learn of.
    Disclosure(Vec<PeerId>, BTreeSet<RegisterId>),
}

/// A dial in progress.
#[derive(Debug)]
pub(super) struct PendingDial {
    pub(super) op: OpId,
    pub(super) address: Address,
    pub(super) target: usize,
    pub(super) expect: Option<PeerId>,
    pub(super) path: LinkPath,
}
