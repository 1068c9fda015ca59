//! Decides whether this peer serves a cursor, or redirects the client to another peer. The service calls a
//! `check_*` method before it handles a request, and the method's error is the redirect. [`CursorExchange`]
//! knows which keepers are alive, and chooses among them.

use std::collections::BTreeMap;

use sorcha_peer_core::sha256::sha256;
use sorcha_peer_core::types::{PeerId, Time};

use crate::effects::Context;
use crate::error::CursorError;
use crate::event::PeerHealth;
use crate::failover::{Claim, CursorExchange, Route};
use crate::hand_over::HandOver;
use crate::limits::fails_over;
use crate::request::Members;
use crate::takeovers::Takeovers;

/// What this peer knows about the keepers, and its own state as one of them.
#[derive(Debug)]
pub(crate) struct Keeper {
    pub(crate) me: PeerId,
    pub(crate) incarnation: u64,
    keepers: Vec<PeerId>,
    /// The state of the messages between this peer and the other keepers. `None` until the keepers are known,
    /// and at a serving peer that is not one of them.
    pub(crate) exchange: Option<CursorExchange>,
    pub(crate) hand_over: HandOver,
    pub(crate) takeovers: Takeovers,
    pub(crate) health: Option<PeerHealth>,
    /// For each other keeper, the cursors that have consumers there, as hashes from [`hash_name`].
    in_use: BTreeMap<PeerId, Vec<u64>>,
    /// Counts redirects, so that clients are sent to each keeper in turn when this peer cannot tell which one
    /// serves.
    redirects: usize,
}

/// The hash that stands for a cursor's name in messages between keepers.
pub(crate) fn hash_name(name: &str) -> u64 {
    u64::from_be_bytes(sha256(&[name.as_bytes()]).as_chunks().0[0])
}

/// Asks whether this one keeper can serve, without regard to a claim (`None`) or a takeover (`false`).
fn route_to(exchange: &CursorExchange, name: &str, keeper: PeerId, now: Time) -> Route {
    exchange.route_among(name, None, false, |other| *other == keeper, now)
}

impl Keeper {
    pub(crate) fn new(me: PeerId, incarnation: u64) -> Self {
        Self {
            me,
            incarnation,
            keepers: Vec::new(),
            exchange: None,
            hand_over: HandOver::NotBegun,
            takeovers: Takeovers::default(),
            health: None,
            in_use: BTreeMap::new(),
            redirects: 0,
        }
    }

    pub(crate) fn set_keepers(&mut self, keepers: Vec<PeerId>, now: Time) {
        if !keepers.contains(&self.me) {
            self.exchange = None;
        } else if let Some(exchange) = &mut self.exchange {
            exchange.set_keepers(keepers.iter().copied());
        } else {
            self.exchange =
                Some(CursorExchange::new(self.me, self.incarnation, keepers.iter().copied(), now));
        }
        self.in_use.clear();
        self.keepers = keepers;
    }

    /// The keepers with which this peer exchanges cursors.
    pub(crate) fn remotes(&self) -> Vec<PeerId> {
        self.exchange.iter().flat_map(CursorExchange::remotes).collect()
    }

    pub(crate) fn set_in_use(&mut self, keeper: PeerId, cursors: Vec<u64>) {
        if self.keepers.contains(&keeper) {
            self.in_use.insert(keeper, cursors);
        }
    }

    /// Takes a report of this peer's health, and returns whether the health has changed. A peer that has
    /// caught up once counts as caught up from then on.
    pub(crate) fn update_health(&mut self, report: PeerHealth) -> bool {
        let is_caught_up = report.is_caught_up || self.is_caught_up();
        let health = Some(PeerHealth { is_caught_up, ..report });
        let has_changed = self.health != health;
        self.health = health;
        has_changed
    }

    pub(crate) fn is_caught_up(&self) -> bool {
        self.health.is_some_and(|health| health.is_caught_up)
    }

    /// Whether this peer has lost contact with all other keepers.
    pub(crate) fn is_alone(&self, now: Time) -> bool {
        let has_links = self.health.is_none_or(|health| health.has_links);
        match &self.exchange {
            Some(exchange) => exchange.is_alone(has_links, now),
            None => !has_links && !self.keepers.is_empty(),
        }
    }

    /// Whether the subscriptions of cursors that fail over may continue at this peer.
    pub(crate) fn keeps_subscriptions(&self) -> bool {
        self.hand_over.accepts_progress()
            && self.exchange.as_ref().is_some_and(|exchange| !exchange.is_leaving())
    }

    /// Whether this keeper has caught up, and is not leaving because of a hand-over or a failing disk.
    pub(crate) fn is_serving(&self) -> bool {
        self.hand_over == HandOver::NotBegun
            && self.exchange.as_ref().is_some_and(|exchange| exchange.is_settled() && !exchange.is_leaving())
    }

    /// Whether another keeper has the cursor's claim, and is neither gone nor leaving.
    pub(crate) fn is_served_elsewhere(&self, cx: &Context<'_>, name: &str) -> bool {
        let claim = cx.store.replica(name).and_then(|replica| replica.claim);
        self.exchange.as_ref().zip(claim).is_some_and(|(exchange, claim)| {
            matches!(route_to(exchange, name, claim.server, cx.now.time), Route::Elsewhere(_))
        })
    }

    /// Fails if this peer is not a keeper. The error redirects the client to a keeper, if one is known.
    pub(crate) fn check_keeps(&mut self) -> Result<(), CursorError> {
        if self.exchange.is_some() {
            return Ok(());
        }
        self.redirects += 1;
        match self.choose_in_turn(&self.keepers) {
            Some(keeper) => Err(CursorError::ServedElsewhere { keeper, is_in_use: false }),
            None => Err(CursorError::NotServed),
        }
    }

    /// Chooses the next of `candidates` with each redirect. `None` if there are no candidates.
    fn choose_in_turn(&self, candidates: &[PeerId]) -> Option<PeerId> {
        let index = self.redirects.checked_rem(candidates.len())?;
        Some(candidates[index])
    }

    /// Fails if the hand-over has advanced so far that no other keeper would learn of a change to this
    /// cursor.
    pub(crate) fn check_accepts_progress(&mut self, cx: &Context<'_>, name: &str) -> Result<(), CursorError> {
        if self.hand_over.accepts_progress() { Ok(()) } else { self.check_serves(cx, name) }
    }

    /// Fails unless this peer is the one to serve the cursor now.
    pub(crate) fn check_serves(&mut self, cx: &Context<'_>, name: &str) -> Result<(), CursorError> {
        // Any keeper may serve, and the client does not ask to take the cursor over (`false`).
        self.check_serves_subscriber(cx, name, &Members::All, false)
    }

    /// Fails unless this peer is the one to serve this subscriber now. Only the `members` of the subscriber's
    /// private registers can serve it. Among them, the keeper with the last claim goes first. With
    /// `takes_over`, the subscriber cannot reach that keeper, so this peer serves if it can. The error
    /// redirects the client, or is `NotServed` if no keeper can serve or a hand-over is in progress.
    pub(crate) fn check_serves_subscriber(
        &mut self,
        cx: &Context<'_>,
        name: &str,
        members: &Members,
        takes_over: bool,
    ) -> Result<(), CursorError> {
        if !fails_over(name) {
            return Ok(());
        }
        let Some(exchange) = &self.exchange else { return self.check_keeps() };
        let claim = cx.store.replica(name).and_then(|replica| replica.claim);
        let now = cx.now.time;
        let route = match members {
            Members::These(members) => {
                exchange.route_among(name, claim, takes_over, |peer| members.contains(peer), now)
            }
            Members::Unknown if !takes_over => {
                self.redirects += 1;
                self.route_to_any_member(exchange, name, claim, now)
            }
            Members::All | Members::Unknown => exchange.route(name, claim, takes_over, now),
        };
        match (route, self.hand_over) {
            (Route::Here, HandOver::NotBegun) => Ok(()),
            (Route::Elsewhere(keeper), HandOver::NotBegun | HandOver::Done) => {
                let is_in_use =
                    self.in_use.get(&keeper).is_some_and(|cursors| cursors.contains(&hash_name(name)));
                Err(CursorError::ServedElsewhere { keeper, is_in_use })
            }
            _ => Err(CursorError::NotServed),
        }
    }

    /// Chooses a keeper for a subscriber of a private register whose members this peer does not know. It
    /// chooses the keeper with the last claim if that one can serve, and otherwise each other keeper in turn.
    /// If no other keeper can serve, it tries this peer.
    fn route_to_any_member(
        &self,
        exchange: &CursorExchange,
        name: &str,
        claim: Option<Claim>,
        now: Time,
    ) -> Route {
        let serving: Vec<PeerId> = exchange
            .remotes()
            .filter(|keeper| route_to(exchange, name, *keeper, now) != Route::Nowhere)
            .collect();
        let next = self.choose_in_turn(&serving);
        let server = claim.map(|claim| claim.server).filter(|server| serving.contains(server));
        route_to(exchange, name, server.or(next).unwrap_or(self.me), now)
    }

    /// The error for a subscription that has lost its claim. It says where the client continues, unless
    /// another keeper has deleted the cursor: a client that continued would create it again, and process
    /// everything a second time.
    pub(crate) fn explain_lost_claim(&mut self, cx: &Context<'_>, name: &str) -> CursorError {
        if cx.store.replica(name).is_some_and(|replica| replica.identity.is_deleted()) {
            return CursorError::TakenOver(name.into());
        }
        self.check_serves(cx, name).err().unwrap_or_else(|| CursorError::ClaimEnded(name.into()))
    }
}
