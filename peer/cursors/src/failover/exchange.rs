//! Replicates cursors between peers, detects which of those peers are alive, and decides which one serves
//! each cursor.
//!
//! A keeper sends every other keeper the changes that it lacks, one message at a time, and resends until the
//! message is confirmed. The protocol tolerates lost, duplicated and reordered messages. Messages also serve
//! as heartbeats.
//!
//! The caller sends what [`CursorExchange::poll_message`] returns. It passes each incoming message to
//! [`CursorExchange::receive`], stores the updates, and then calls [`CursorExchange::confirm`].
//! [`CursorExchange::route`] says which keeper serves a cursor.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use sorcha_peer_core::register::RegisterId;
use sorcha_peer_core::sha256::sha256;
use sorcha_peer_core::types::{PeerId, Time};

use super::replica::{Claim, CursorIdentity, CursorReplica};

/// A keeper sends each other keeper a message at least this often.
const HEARTBEAT: Duration = Duration::from_millis(500);
/// A keeper that is silent for this long counts as gone. Guess: longer than a busy machine stalls, and a
/// mistake only repeats deliveries.
pub const SILENCE_MAX: Duration = Duration::from_secs(3);
/// Updates that are not confirmed in this time are sent again.
const RESEND_AFTER: Duration = Duration::from_secs(1);
/// How many unconfirmed messages with updates are remembered. A slow keeper may confirm a message only after
/// the next one was sent.
const IN_FLIGHT_MAX: usize = 4;
/// How long a starting keeper waits for the first message from the keepers that it expects, and then for all
/// their replicas, before it serves with what it has. Guess: enough for DNS and a few connection attempts.
const FIRST_CONTACT_WAIT: Duration = Duration::from_secs(15);
/// The limit on the bytes of the updates in one message, which has to fit into a frame of 64 KiB.
const MESSAGE_BYTES_MAX: usize = 56 * 1024;

/// The stored replicas, by cursor name. An unchanged replica keeps its `Arc`, so `Arc::ptr_eq` finds changes.
pub type Replicas = BTreeMap<String, Arc<CursorReplica>>;

/// Whether a keeper serves cursors.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Phase {
    /// The keeper has not yet received the other keepers' replicas, and serves no cursor.
    #[default]
    Starting,
    /// The keeper lacks transactions, and takes a cursor over only if no other keeper can.
    CatchingUp,
    Serving,
    /// The keeper has handed its cursors over.
    Leaving,
}

/// What one keeper sends another.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ExchangeMessage {
    /// The sender's incarnation.
    pub incarnation: u64,
    /// Increases with each message of an incarnation.
    pub number: u64,
    /// The receiver's incarnation, as far as the sender knows. The updates build on what that incarnation has
    /// confirmed, so another incarnation ignores them.
    pub receiver_incarnation: u64,
    /// The confirmation: the number of the receiver's last message whose updates the sender has stored.
    pub stored: u64,
    pub phase: Phase,
    /// With these updates the receiver has all that the sender knows.
    pub is_complete: bool,
    /// The changed parts of replicas, each with the name of its cursor.
    pub updates: Vec<(String, CursorReplica)>,
    /// Hashes of the names of the cursors that have consumers at the sender. The caller fills this in and
    /// reads it, to tell a redirected client whether its cursor is in use.
    pub in_use: Vec<u64>,
    /// Hashes of the named workers of the sender's cursors. The caller fills this in and reads it, so that a
    /// keeper that takes a cursor over waits until those workers have said what they are running.
    pub workers: Vec<u64>,
    /// Set if the sender has started with a new disk: the time since it caught up, or 0 while it catches up.
    /// The caller fills this in and reads it, to find the gaps that the sender cannot report.
    pub new_disk_age_ms: Option<u64>,
}

/// Where a cursor is served.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Route {
    /// At this peer. Unless the last claim is its own, it must first store a claim.
    Here,
    /// At that keeper.
    Elsewhere(PeerId),
    /// No keeper can serve it at the moment.
    Nowhere,
}

/// A message with updates that is not confirmed.
#[derive(Debug)]
struct InFlight {
    number: u64,
    sent: Time,
    /// What the remote keeper has of each cursor once it has stored the message.
    known: Replicas,
}

/// Another keeper, in its current incarnation.
#[derive(Debug, Default)]
struct Remote {
    incarnation: u64,
    /// When its latest message arrived, and that message's number.
    heard: Option<(Time, u64)>,
    phase: Phase,
    /// It has sent a complete set of its replicas at least once, and this peer has stored them.
    has_sent_all: bool,
    /// The number of its last message that is stored here.
    stored: u64,
    /// It needs a message at once: a confirmation, or the first message to its new incarnation.
    is_owed_answer: bool,
    /// The private registers that both peers are members of.
    shared: BTreeSet<RegisterId>,
    /// The replicas that it has confirmed. Updates are computed against these.
    known: Replicas,
    /// The unconfirmed messages with updates, in the order of sending.
    in_flight: Vec<InFlight>,
    /// When the last message was sent to it, and the phase that the message announced.
    sent: Option<(Time, Phase)>,
}

impl Remote {
    fn is_alive(&self, now: Time) -> bool {
        self.heard.is_some_and(|(heard, _)| now.since(heard) < SILENCE_MAX)
    }

    /// Adds the changes that the remote keeper lacks to a message, as far as they fit. Returns the replicas
    /// as that keeper will have them once it has stored the message.
    fn add_updates(&self, replicas: &Replicas, message: &mut ExchangeMessage) -> Replicas {
        let mut room = MESSAGE_BYTES_MAX;
        let mut known_after = Replicas::new();
        message.is_complete = true;
        // Each message begins at another cursor, so that a busy one does not keep the later ones waiting.
        let first = message.number as usize % replicas.len().max(1);
        for (name, replica) in replicas.iter().skip(first).chain(replicas.iter().take(first)) {
            let known = self.known.get(name);
            if known.is_some_and(|known| Arc::ptr_eq(known, replica)) {
                continue;
            }
            let diff = replica.diff_for(known.map(Arc::as_ref), &self.shared, &mut room);
            if diff.is_complete {
                known_after.insert(name.clone(), Arc::clone(replica));
            } else if let Some(update) = &diff.update {
                let mut known = known.cloned().unwrap_or_default();
                Arc::make_mut(&mut known).note_sent(update);
                known_after.insert(name.clone(), known);
            }
            if let Some(update) = diff.update {
                room = room.saturating_sub(name.len());
                message.updates.push((name.clone(), update));
            }
            if !diff.is_complete {
                message.is_complete = false;
                break;
            }
        }
        known_after
    }
}

/// One keeper's side of the exchange.
#[derive(Debug)]
pub struct CursorExchange {
    me: PeerId,
    incarnation: u64,
    started: Time,
    /// When the first message from any other keeper arrived. The remaining keepers have [`SILENCE_MAX`] from
    /// then on to make contact.
    first_heard: Option<Time>,
    /// The phase of this keeper. It is never `Leaving`: `is_leaving` records that, so that the keeper can
    /// return to this phase.
    phase: Phase,
    is_leaving: bool,
    /// The number of the last message that was sent, to any keeper.
    last_number: u64,
    remotes: BTreeMap<PeerId, Remote>,
}

impl CursorExchange {
    /// `keepers` may include this peer. A peer without other keepers serves at once.
    pub fn new(me: PeerId, incarnation: u64, keepers: impl Iterator<Item = PeerId>, now: Time) -> Self {
        let mut exchange = Self {
            me,
            incarnation,
            started: now,
            first_heard: None,
            phase: Phase::Starting,
            is_leaving: false,
            last_number: 0,
            remotes: BTreeMap::new(),
        };
        exchange.set_keepers(keepers);
        exchange
    }

    /// Replaces the keepers.
    pub fn set_keepers(&mut self, keepers: impl Iterator<Item = PeerId>) {
        let mut before = std::mem::take(&mut self.remotes);
        let others = keepers.filter(|keeper| *keeper != self.me);
        self.remotes = others.map(|keeper| (keeper, before.remove(&keeper).unwrap_or_default())).collect();
        if self.remotes.is_empty() {
            self.phase = Phase::Serving;
        }
    }

    /// The other keepers.
    pub fn remotes(&self) -> impl Iterator<Item = PeerId> {
        self.remotes.keys().copied()
    }

    /// Sets the private registers that a remote keeper may learn of. Call it before [`Self::poll_message`],
    /// for the same replicas.
    pub fn set_shared(&mut self, keeper: &PeerId, shared: BTreeSet<RegisterId>) {
        let Some(remote) = self.remotes.get_mut(keeper) else { return };
        // Earlier updates have left out the newly shared registers, so the remote keeper has only the rest.
        if !shared.is_subset(&remote.shared) {
            for known in remote.known.values_mut() {
                *known = Arc::new(known.limited_to(&remote.shared));
            }
            remote.in_flight = Vec::new();
        }
        remote.shared = shared;
    }

    /// Advances the phase from `Starting` to `CatchingUp` to `Serving`, as far as possible. `is_caught_up`:
    /// this peer has compared its transactions with other peers and lacks none. `expects_others`: another
    /// keeper probably exists.
    pub fn advance(&mut self, is_caught_up: bool, expects_others: bool, now: Time) {
        if self.phase == Phase::Starting && self.has_heard_all(expects_others, now) {
            self.phase = Phase::CatchingUp;
        }
        if self.phase == Phase::CatchingUp && is_caught_up {
            self.phase = Phase::Serving;
        }
    }

    /// Whether the start is over, so that [`Self::advance`] has nothing left to do.
    pub fn is_settled(&self) -> bool {
        self.phase == Phase::Serving
    }

    /// Whether another keeper has been heard since the start.
    pub fn has_heard_any(&self) -> bool {
        self.first_heard.is_some()
    }

    /// Whether this keeper can leave `Starting`: the live keepers have sent all their replicas, or it has
    /// waited long enough.
    fn has_heard_all(&self, expects_others: bool, now: Time) -> bool {
        let Some(first_heard) = self.first_heard else {
            return now.since(self.started) >= if expects_others { FIRST_CONTACT_WAIT } else { SILENCE_MAX };
        };
        let alive = || self.remotes.values().filter(|remote| remote.is_alive(now));
        // Keepers that are all still `Starting` may lack what a slower keeper knows, so they wait for it.
        let has_current_source = alive().any(|remote| remote.phase != Phase::Starting);
        let waited = now.since(first_heard);
        let has_all_replicas = alive().all(|remote| remote.has_sent_all);
        let is_informed = has_all_replicas && (has_current_source || waited >= SILENCE_MAX);
        is_informed || waited >= FIRST_CONTACT_WAIT
    }

    /// Begins to hand all cursors over, or with `false` serves again. Before a hand-over begins, the replicas
    /// must contain everything that was acknowledged at this peer.
    pub fn set_leaving(&mut self, is_leaving: bool) {
        self.is_leaving = is_leaving;
    }

    /// Whether every live keeper has confirmed all replicas, and has been told to take over.
    pub fn has_handed_over(&self, now: Time) -> bool {
        let was_told = |remote: &Remote| matches!(remote.sent, Some((_, Phase::Leaving)));
        self.remotes.values().filter(|remote| remote.is_alive(now)).all(was_told)
    }

    /// Whether this keeper has begun to hand over.
    pub fn is_leaving(&self) -> bool {
        self.is_leaving
    }

    /// Whether another keeper could take all cursors over.
    pub fn is_another_serving(&self, now: Time) -> bool {
        self.remotes.values().any(|remote| remote.is_alive(now) && remote.phase == Phase::Serving)
    }

    /// Whether this keeper is cut off: it hears no other keeper, and either one has fallen silent without
    /// handing over, or this peer has no connection at all. The keeper goes on serving, but clients should
    /// prefer another peer.
    pub fn is_alone(&self, has_links: bool, now: Time) -> bool {
        let has_vanished = |remote: &Remote| remote.heard.is_some() && remote.phase != Phase::Leaving;
        let hears_none = !self.remotes.values().any(|remote| remote.is_alive(now));
        let misses_one = self.remotes.values().any(|remote| !has_links || has_vanished(remote));
        now.since(self.started) >= SILENCE_MAX && hears_none && misses_one
    }

    /// Whether another keeper has confirmed this cursor or one that replaces it. Also `true` if no other
    /// keeper is alive.
    pub fn is_known_elsewhere(&self, name: &str, identity: CursorIdentity, now: Time) -> bool {
        let knows = |remote: &Remote| remote.known.get(name).is_some_and(|known| known.identity >= identity);
        self.remotes.values().any(knows) || !self.remotes.values().any(|remote| remote.is_alive(now))
    }

    /// Whether the caller should store the updates of a message. They must come from a keeper, and be meant
    /// for this incarnation.
    pub fn accepts(&self, from: &PeerId, message: &ExchangeMessage) -> bool {
        self.remotes.contains_key(from) && message.receiver_incarnation == self.incarnation
    }

    /// Processes the heartbeat and the confirmation in a message. `is_stored`: its updates were accepted, and
    /// are already durable. If they become durable later, call `confirm`.
    pub fn receive(&mut self, from: &PeerId, message: &ExchangeMessage, is_stored: bool, now: Time) {
        let Some(remote) = self.remotes.get_mut(from) else { return };
        self.first_heard.get_or_insert(now);
        if remote.incarnation != message.incarnation {
            let shared = std::mem::take(&mut remote.shared);
            *remote = Remote {
                incarnation: message.incarnation,
                shared,
                is_owed_answer: true,
                ..Remote::default()
            };
        }
        if remote.heard.is_none_or(|(_, number)| number < message.number) {
            remote.heard = Some((now, message.number));
            remote.phase = message.phase;
        }
        if message.receiver_incarnation != self.incarnation {
            return;
        }
        if let Some(index) = remote.in_flight.iter().position(|sent| sent.number == message.stored) {
            // The confirmed message makes the earlier ones obsolete, so they are dropped with it.
            if let Some(confirmed) = remote.in_flight.drain(..=index).next_back() {
                remote.known.extend(confirmed.known);
            }
        }
        if is_stored {
            self.confirm(from, message);
        }
    }

    /// Records that the updates of a received message have become durable, so that the next message to its
    /// sender says so.
    pub fn confirm(&mut self, from: &PeerId, message: &ExchangeMessage) {
        let Some(remote) =
            self.remotes.get_mut(from).filter(|remote| remote.incarnation == message.incarnation)
        else {
            return;
        };
        remote.has_sent_all |= message.is_complete;
        if !message.updates.is_empty() {
            remote.stored = remote.stored.max(message.number);
            remote.is_owed_answer = true;
        }
    }

    /// The message for a remote keeper, if one is due. Call it for each keeper after [`Self::receive`], when
    /// the replicas have changed, and a few times a second.
    pub fn poll_message(&mut self, to: &PeerId, replicas: &Replicas, now: Time) -> Option<ExchangeMessage> {
        let remote = self.remotes.get_mut(to)?;
        remote.known.retain(|name, _| replicas.contains_key(name));
        let mut message = ExchangeMessage {
            incarnation: self.incarnation,
            number: self.last_number + 1,
            receiver_incarnation: remote.incarnation,
            stored: remote.stored,
            phase: self.phase,
            ..ExchangeMessage::default()
        };
        let is_waiting = remote.in_flight.last().is_some_and(|sent| now.since(sent.sent) < RESEND_AFTER);
        if remote.is_alive(now) && !is_waiting {
            let known = remote.add_updates(replicas, &mut message);
            if message.updates.is_empty() {
                remote.known.extend(known);
            } else {
                remote.in_flight.drain(..remote.in_flight.len().saturating_sub(IN_FLIGHT_MAX - 1));
                remote.in_flight.push(InFlight { number: message.number, sent: now, known });
            }
        }
        // The remote keeper takes over when it reads `Leaving`, so it must have confirmed all progress by
        // then.
        let has_all = message.is_complete && message.updates.is_empty();
        if self.is_leaving && (has_all || matches!(remote.sent, Some((_, Phase::Leaving)))) {
            message.phase = Phase::Leaving;
        }
        let is_due =
            remote.sent.is_none_or(|(sent, phase)| now.since(sent) >= HEARTBEAT || phase != message.phase);
        if !std::mem::take(&mut remote.is_owed_answer) && !is_due && message.updates.is_empty() {
            return None;
        }
        remote.sent = Some((now, message.phase));
        self.last_number = message.number;
        Some(message)
    }

    /// The phase of a keeper; `None` if it is not alive.
    fn phase_of(&self, keeper: &PeerId, now: Time) -> Option<Phase> {
        if *keeper == self.me {
            return Some(if self.is_leaving { Phase::Leaving } else { self.phase });
        }
        self.remotes.get(keeper).filter(|remote| remote.is_alive(now)).map(|remote| remote.phase)
    }

    /// Decides where a cursor is served. The keeper with the last claim keeps the cursor while it can serve.
    /// Otherwise the cursor goes to the keeper that ranks highest by a hash of its id and the cursor's name,
    /// so all keepers choose the same one.
    ///
    /// `takes_over`: the client cannot reach another keeper, so this peer serves the cursor if it can.
    pub fn route(&self, name: &str, claim: Option<Claim>, takes_over: bool, now: Time) -> Route {
        self.route_among(name, claim, takes_over, |_| true, now)
    }

    /// As [`Self::route`], for a cursor that only some keepers can serve, such as the members of a private
    /// register.
    pub fn route_among(
        &self,
        name: &str,
        claim: Option<Claim>,
        takes_over: bool,
        is_eligible: impl Fn(&PeerId) -> bool,
        now: Time,
    ) -> Route {
        let can_serve = |keeper: &PeerId| {
            is_eligible(keeper)
                && matches!(self.phase_of(keeper, now), Some(Phase::CatchingUp | Phase::Serving))
        };
        // A peer that has just started has not heard every keeper yet, so it respects the claim of a keeper
        // that may still be connecting.
        let may_be_linking = |keeper: &PeerId| {
            is_eligible(keeper)
                && self.remotes.get(keeper).is_some_and(|remote| remote.heard.is_none())
                && self.first_heard.is_some_and(|first| now.since(first) < SILENCE_MAX)
        };
        let rank = |keeper: &PeerId| {
            let is_caught_up = self.phase_of(keeper, now) == Some(Phase::Serving);
            (is_caught_up, sha256(&[keeper.as_bytes(), name.as_bytes()]))
        };
        let server =
            claim.map(|claim| claim.server).filter(|server| can_serve(server) || may_be_linking(server));
        match server.or_else(|| self.remotes().chain([self.me]).filter(can_serve).max_by_key(rank)) {
            _ if takes_over && can_serve(&self.me) => Route::Here,
            Some(server) if server == self.me => Route::Here,
            Some(server) => Route::Elsewhere(server),
            None => Route::Nowhere,
        }
    }
}
