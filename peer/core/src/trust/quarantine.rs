//! Holds the received transactions whose signer is unknown, expired or revoked. They are not stored,
//! acknowledged or forwarded. They are verified again when trust changes, and periodically.
//!
//! A *misdated* transaction was signed outside the validity of its certificate, so only a new signature by
//! its origin helps. The origin may have lost the transaction, so the entry is dropped unless a peer keeps
//! sending it.
//!
//! The caller decides what is trusted.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use crate::context::Context;
use crate::data::envelope::Header;
use crate::data::payload::Payload;
use crate::data::register::RegisterId;
use crate::event::{Distrust, DistrustCause, Event};
use crate::message::Push;
use crate::types::{Now, PeerId, Time, TxId, WallTime};
use crate::view::QuarantineView;

/// Maximum number of quarantined transactions. Beyond it the oldest is dropped; reconciliation delivers it
/// again.
const QUARANTINED_MAX: usize = 1024;
/// Maximum total bytes. Only bodies that came inside a push are kept.
const QUARANTINED_BYTES_MAX: usize = 4 * 1024 * 1024;
/// A misdated transaction is dropped if no peer has sent it for this long. Reconciliation usually fetches a
/// refused transaction again within 20 minutes, if a linked peer has it.
const ABANDONED_AFTER: Duration = Duration::from_secs(25 * 60);

#[derive(Debug)]
struct QuarantinedTransaction {
    push: Push,
    /// The peer that sent it; not at fault.
    from: PeerId,
    distrust: Distrust,
    since: WallTime,
    refused_at: Time,
}

impl QuarantinedTransaction {
    /// An estimate of the memory that the entry takes, with 512 bytes for its fixed parts.
    fn bytes(&self) -> usize {
        let envelope = &self.push.envelope;
        let body = self.push.body.as_ref().map_or(0, Payload::memory);
        512 + body + envelope.signed().len() + envelope.certificate().len() + self.distrust.reason.len()
    }

    fn is_misdated(&self) -> bool {
        self.distrust.cause == DistrustCause::CertificateDates
    }
}

#[derive(Debug, Default)]
pub(crate) struct Quarantine {
    kept: BTreeMap<TxId, QuarantinedTransaction>,
    /// The ids of the transactions, oldest first.
    order: VecDeque<TxId>,
    /// Register and origin of the private transactions that were dropped for lack of room; at most
    /// [`QUARANTINED_MAX`] pairs.
    dropped: BTreeSet<(RegisterId, PeerId)>,
    /// The estimated memory of all transactions.
    bytes: usize,
}

impl Quarantine {
    pub(crate) fn len(&self) -> usize {
        self.kept.len()
    }

    /// Quarantines a transaction. Returns `false` if it was quarantined already. The new copy then replaces
    /// the earlier one, because it may have a newer signature.
    pub(crate) fn keep(&mut self, push: Push, from: PeerId, distrust: Distrust, now: Now) -> bool {
        let id = push.envelope.id();
        let earlier_since = self.remove(&id).map(|earlier| earlier.since);
        let is_new = earlier_since.is_none();
        if is_new {
            self.order.push_back(id);
        }
        let since = earlier_since.unwrap_or(now.wall);
        let kept = QuarantinedTransaction { push, from, distrust, since, refused_at: now.time };
        self.bytes += kept.bytes();
        self.kept.insert(id, kept);
        while self.kept.len() > QUARANTINED_MAX || self.bytes > QUARANTINED_BYTES_MAX && self.kept.len() > 1 {
            let Some(oldest) = self.order.pop_front() else { break };
            let header = self.kept.get(&oldest).map(|kept| kept.push.envelope.header());
            if self.dropped.len() < QUARANTINED_MAX {
                self.dropped.extend(header.and_then(|header| Some((header.private?, header.origin))));
            }
            self.remove(&oldest);
        }
        is_new
    }

    /// For each private register, the origins of its quarantined transactions, including those dropped for
    /// lack of room. `is_valid` tells whether the register would accept a transaction if its signer were
    /// trusted.
    pub(crate) fn private_origins(
        &self,
        is_valid: impl Fn(&Header) -> bool,
    ) -> BTreeMap<RegisterId, BTreeSet<PeerId>> {
        let headers =
            self.kept.values().map(|kept| kept.push.envelope.header()).filter(|header| is_valid(header));
        let kept = headers.filter_map(|header| Some((header.private?, header.origin)));
        let mut origins: BTreeMap<RegisterId, BTreeSet<PeerId>> = BTreeMap::new();
        for (register, origin) in kept.chain(self.dropped.iter().copied()) {
            origins.entry(register).or_default().insert(origin);
        }
        origins
    }

    /// Drops a transaction, for example because it has been stored meanwhile with a new signature.
    pub(crate) fn forget(&mut self, id: &TxId) {
        if self.remove(id).is_some() {
            self.order.retain(|other| other != id);
        }
    }

    /// Drops the transactions that retention no longer `accepts`.
    pub(crate) fn drop_expired(&mut self, accepts: impl Fn(&Header, WallTime) -> bool) {
        self.extract(|kept| !accepts(kept.push.envelope.header(), kept.push.envelope.key().published));
    }

    /// Drops the misdated transactions of an origin that has just linked. Its certificate is valid again, so
    /// it now sends those that it still has, with a new signature.
    pub(crate) fn drop_misdated_of(&mut self, origin: PeerId, ctx: &mut Context) {
        let dropped = self.extract(|kept| kept.is_misdated() && kept.push.envelope.header().origin == origin);
        report_dropped(&dropped, ctx);
    }

    /// Drops the misdated transactions that no peer sends any more. Returns whether other misdated ones stay.
    pub(crate) fn drop_abandoned(&mut self, ctx: &mut Context) -> bool {
        let now = ctx.now.time;
        let dropped =
            self.extract(|kept| kept.is_misdated() && now.since(kept.refused_at) >= ABANDONED_AFTER);
        report_dropped(&dropped, ctx);
        self.kept.values().any(QuarantinedTransaction::is_misdated)
    }

    pub(crate) fn origins(&self) -> BTreeSet<PeerId> {
        self.kept.values().map(|kept| kept.push.envelope.header().origin).collect()
    }

    pub(crate) fn published_by(&self, origin: PeerId) -> impl Iterator<Item = TxId> {
        self.kept
            .iter()
            .filter(move |(_, kept)| kept.push.envelope.header().origin == origin)
            .map(|(id, _)| *id)
    }

    /// Removes a transaction, but leaves its id in `order`.
    fn remove(&mut self, id: &TxId) -> Option<QuarantinedTransaction> {
        let kept = self.kept.remove(id)?;
        self.bytes -= kept.bytes();
        Some(kept)
    }

    /// Removes and returns the selected transactions, oldest first.
    fn extract(
        &mut self,
        is_selected: impl Fn(&QuarantinedTransaction) -> bool,
    ) -> Vec<QuarantinedTransaction> {
        let mut extracted = Vec::new();
        for id in std::mem::take(&mut self.order) {
            if self.kept.get(&id).is_some_and(&is_selected) {
                extracted.extend(self.remove(&id));
            } else {
                self.order.push_back(id);
            }
        }
        extracted
    }

    /// Removes and returns the transactions with the selected causes, and their senders, to be verified
    /// again.
    pub(crate) fn take(&mut self, is_selected: fn(DistrustCause) -> bool) -> Vec<(Push, PeerId)> {
        self.dropped.clear();
        let taken = self.extract(|kept| is_selected(kept.distrust.cause));
        taken.into_iter().map(|kept| (kept.push, kept.from)).collect()
    }

    /// The transactions for display, oldest first.
    pub(crate) fn views(&self) -> Vec<QuarantineView> {
        let view = |kept: &QuarantinedTransaction| QuarantineView {
            envelope: kept.push.envelope.clone(),
            from: kept.from,
            distrust: kept.distrust.clone(),
            since: kept.since,
        };
        self.order.iter().filter_map(|id| self.kept.get(id)).map(view).collect()
    }
}

/// Emits one event for each origin, because the dropped transactions may have been the last copies.
fn report_dropped(dropped: &[QuarantinedTransaction], ctx: &mut Context) {
    let mut counts: BTreeMap<PeerId, usize> = BTreeMap::new();
    for transaction in dropped {
        *counts.entry(transaction.push.envelope.header().origin).or_default() += 1;
    }
    for (origin, count) in counts {
        ctx.event(Event::QuarantineDropped { origin, count });
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing;

    fn unknown() -> Distrust {
        Distrust { cause: DistrustCause::Signer, reason: "unknown".to_owned() }
    }

    #[test]
    fn the_quarantine_is_bounded_and_releases_all_that_it_holds() {
        let mut quarantine = Quarantine::default();
        let peer = PeerId::of_uri("spiffe://test/test/relay");
        let keep = |quarantine: &mut Quarantine, number: u64| {
            quarantine.keep(testing::push(number, 10), peer, unknown(), Now::default())
        };
        assert!(keep(&mut quarantine, 1));
        assert!(!keep(&mut quarantine, 1), "it is kept already");
        for number in 2..=QUARANTINED_MAX as u64 + 10 {
            assert!(keep(&mut quarantine, number));
        }
        assert_eq!(quarantine.len(), QUARANTINED_MAX);
        assert_eq!(quarantine.views()[0].envelope.id(), testing::envelope(11, 10).id(), "the oldest went");
        assert_eq!(quarantine.take(|_| true).len(), QUARANTINED_MAX);
        assert_eq!((quarantine.len(), quarantine.bytes), (0, 0));
        let large = || {
            let body = bytes::Bytes::from(vec![0; QUARANTINED_BYTES_MAX / 2]);
            Push { body: Some(body.into()), ..testing::push(1, 10) }
        };
        assert!(quarantine.keep(large(), peer, unknown(), Now::default()));
        for number in 2..4 {
            let envelope = testing::envelope(number, 10);
            let push = Push { envelope, ..large() };
            assert!(quarantine.keep(push, peer, unknown(), Now::default()));
        }
        assert_eq!(quarantine.len(), 1, "bytes are bounded too");
    }
}
