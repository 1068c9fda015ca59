//! Checks that no sale is deleted before it has reached a *destination*: a peer that is meant to keep it.
//!
//! The scenario names the destinations of each sale from the shape of its network. This check reads only the
//! disks and the answers to the submissions, so it does not depend on whom the peers themselves wait for.

use sorcha_peer_core::types::TxId;

use super::registers::Finding;
use crate::ledger::Ledger;
use crate::peers::Machine;
use crate::property::Property;

/// A submission at a till.
#[derive(Debug)]
pub(crate) struct Sale {
    /// The submission's index in the ledger.
    pub(crate) token: u64,
    /// One of these peers must store the sale.
    pub(crate) destinations: Vec<usize>,
}

impl Sale {
    /// The till and the id, if the till has acknowledged the sale.
    fn receipt(&self, ledger: &Ledger) -> Option<(usize, TxId)> {
        let submission = &ledger.submissions[self.token as usize];
        Some((submission.peer, *submission.reply.as_ref()?.as_ref().ok()?))
    }

    /// The ledger knows of a copy that has expired since. Only the disk knows of a commit during a crash.
    fn is_delivered(&self, id: &TxId, machines: &[Machine], ledger: &Ledger) -> bool {
        self.destinations.iter().any(|peer| {
            machines[*peer].disk.store.holds(id)
                || ledger.journey(self.token).is_some_and(|journey| journey.time_to(*peer).is_some())
        })
    }
}

/// The sales that no destination has stored yet.
#[derive(Debug, Default)]
pub(crate) struct UndeliveredSales(Vec<Sale>);

impl UndeliveredSales {
    /// Begins to follow a sale.
    pub(crate) fn add(&mut self, sale: Sale) {
        self.0.push(sale);
    }

    /// Forgets the sales that a destination has stored. Reports each other sale that is on no disk any more,
    /// or whose till is among the `drained` peers, whose disks may now be deleted.
    pub(crate) fn check(&mut self, machines: &[Machine], ledger: &Ledger, drained: &[usize]) -> Vec<Finding> {
        let mut findings = Vec::new();
        self.0.retain(|sale| {
            let Some((till, id)) = sale.receipt(ledger) else { return true };
            if sale.is_delivered(&id, machines, ledger) {
                return false;
            }
            let loss = if drained.contains(&till) {
                "the till says that it is drained"
            } else if machines.iter().all(|machine| machine.gone || !machine.disk.store.holds(&id)) {
                "its last copy is deleted"
            } else {
                return true;
            };
            let destinations = &sale.destinations;
            let detail =
                format!("{id} of peer {till} has reached none of the peers {destinations:?}, and {loss}");
            findings.push((Property::SalesAreKept, vec![till], detail));
            false
        });
        findings
    }

    /// Finds an acknowledged sale that no destination had stored at the last check.
    pub(crate) fn find_waiting(&self, ledger: &Ledger) -> Option<Finding> {
        self.0.iter().find_map(|sale| {
            let (till, id) = sale.receipt(ledger)?;
            let detail = format!("{id} of peer {till} has reached none of the peers {:?}", sale.destinations);
            Some((Property::SalesArrive, vec![till], detail))
        })
    }
}
