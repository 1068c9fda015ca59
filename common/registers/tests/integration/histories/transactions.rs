//! The promises about the transactions of removed writers. The model knows only which machine confirmed which
//! transaction, and which removals were forced.

use sorcha_registers::{Role, TransactionNumber};

use crate::histories::model::Confirmation;
use crate::histories::network::{MACHINES, Network, number, uri};

pub(crate) fn promises(network: &Network) -> Result<(), String> {
    confirmed_stays_valid(network)?;
    unconfirmed_is_void(network)
}

fn last_valid(network: &Network, at: usize, writer: usize) -> Option<TransactionNumber> {
    network.machines[at].disk.removals.last_valid(network.view(at)?, &uri(writer))
}

/// A transaction that a remaining member has confirmed is valid there, and at the members that have the same
/// declarations.
fn confirmed_stays_valid(network: &Network) -> Result<(), String> {
    for confirmation @ Confirmation { writer, sequence, member, .. } in &network.model.confirmations {
        if !network.has(*member, *member, Role::Member) || !network.model.must_stay(confirmation) {
            continue;
        }
        let digest = |at: usize| network.view(at).map(sorcha_registers::Declaration::digest);
        let mut fellows =
            (0..MACHINES).filter(|at| network.shares(*at, *member) && digest(*at) == digest(*member));
        if let Some(at) = fellows.find(|at| last_valid(network, *at, *writer) < Some(number(*sequence))) {
            return Err(format!(
                "transaction {sequence} of m{writer}, which m{member} confirmed, is void at m{at}"
            ));
        }
    }
    Ok(())
}

/// A removal that sets a limit keeps nothing beyond the last transaction that another machine stored in time.
fn unconfirmed_is_void(network: &Network) -> Result<(), String> {
    for writer in 0..MACHINES {
        let confirmed = network.model.confirmations.iter().filter(|it| it.writer == writer);
        let highest = confirmed.map(|it| number(it.sequence)).max();
        for at in 0..MACHINES {
            if last_valid(network, at, writer).filter(|last| *last < TransactionNumber::UNLIMITED) > highest {
                return Err(format!("m{at} accepts a transaction of m{writer} that no member had stored"));
            }
        }
    }
    Ok(())
}
