//! Invites, removes and readmits the peers of Acme's network.

use std::collections::BTreeSet;

use anyhow::Result;
use sorcha_e2e::client::{items, text};
use sorcha_e2e::programs::ProgramOutput;

use super::advice::{Remedy, read_listed_commands};
use super::manifest;
use super::terminal::{Terminal, is_refusal};
use crate::cast::{Firm, Peer};
use crate::history::step::Mishap;
use crate::journal::Impairment;

/// The issuer that no history removes.
pub(super) const HEAD_OFFICE: Peer = Peer::Office;

/// What the administrator has decided about the members.
pub(super) struct Members<'a> {
    terminal: Terminal<'a>,
    removed: BTreeSet<Peer>,
    /// Readmitted, but not yet seen connected.
    returning: BTreeSet<Peer>,
}

impl<'a> Members<'a> {
    pub(super) fn new(terminal: Terminal<'a>) -> Self {
        Self { terminal, removed: BTreeSet::new(), returning: BTreeSet::new() }
    }

    /// The peers that should be in the two networks now.
    pub(super) fn list_present(&self) -> Vec<Peer> {
        let joined = self.terminal.world.peers().into_iter().filter(|peer| peer.firm() == Firm::Acme);
        joined.filter(|&peer| !self.is_removed(peer)).chain(manifest::list_peers(self.terminal)).collect()
    }

    pub(super) fn has_removed_any(&self) -> bool {
        !self.removed.is_empty()
    }

    pub(super) fn is_removed(&self, peer: Peer) -> bool {
        self.removed.contains(&peer)
    }

    pub(super) fn is_returning(&self, peer: Peer) -> bool {
        self.returning.contains(&peer)
    }

    /// Invites a peer, and joins it. A peer that joins again keeps its transactions, and gets its roles back
    /// as after a readmission.
    pub(super) fn invite(&mut self, at: Peer, peer: Peer) -> Result<()> {
        let terminal = self.terminal;
        let invitation = terminal.run(at, &format!("sudo sorcha-peer invite {peer} --yes"))?;
        if invitation.code != Some(0) {
            return Ok(());
        }
        if terminal.world.peers().contains(&peer) {
            terminal.record_impaired(peer, Impairment::Removed);
            self.returning.insert(peer);
        }
        let joined = terminal.world.join(peer, invitation.text().trim())?;
        terminal.record_command(peer.name(), "sudo sorcha-peer join INVITATION", &joined);
        Ok(())
    }

    pub(super) fn remove(&mut self, terminal: Terminal<'_>, at: Peer, peer: Peer) -> Result<()> {
        let line = format!("sudo sorcha-peer remove {peer} --yes");
        if !is_refusal(&terminal.run(at, &format!("{line} --dry-run"))?) {
            terminal.record_impaired(peer, Impairment::Removed);
            self.removed.insert(peer);
            self.returning.remove(&peer);
            terminal.run(at, &line)?;
        }
        Ok(())
    }

    /// Undoes a removal. This has no effect at an issuer that has not learnt of the removal.
    pub(super) fn readmit(&mut self, terminal: Terminal<'_>, at: Peer, peer: Peer) -> Result<ProgramOutput> {
        let output = terminal.run(at, &format!("sudo sorcha-peer readmit {peer} --wait 0s"))?;
        if output.text().contains("is a member again") {
            self.removed.remove(&peer);
            self.returning.insert(peer);
        }
        Ok(output)
    }

    /// Notes which readmitted peers have connected, and returns the commands that bring their roles back.
    pub(super) fn finish_readmissions(&mut self) -> Result<Vec<Remedy>> {
        let mut remedies = Vec::new();
        for peer in self.returning.clone() {
            if self.read_state(peer).is_some_and(|state| state == "connected") {
                remedies.extend(read_listed_commands(&self.readmit(self.terminal, HEAD_OFFICE, peer)?.err));
                self.returning.remove(&peer);
                self.terminal.record_recovered(peer, Impairment::Removed);
            }
        }
        Ok(remedies)
    }

    /// Repeats the removals that a full disk has prevented, or that were lost with an issuer's disk.
    pub(super) fn repeat_lost_removals(&mut self) -> Result<()> {
        for peer in self.removed.clone() {
            if self.read_state(peer).is_some_and(|state| state != "removed") {
                self.remove(self.terminal, HEAD_OFFICE, peer)?;
            }
        }
        Ok(())
    }

    /// Whether each of the two issuers learns at once of the other's changes.
    pub(super) fn are_issuers_linked(&self) -> bool {
        let parts_issuers = |mishap: &Mishap| {
            *mishap == Mishap::Partition || mishap.peer().is_some_and(|peer| Peer::ISSUERS.contains(&peer))
        };
        !self.terminal.world.mishaps().iter().any(parts_issuers)
            && self.read_state(Peer::Depot).is_some_and(|state| state == "connected")
    }

    fn read_state(&self, peer: Peer) -> Option<String> {
        let list = self.terminal.get(HEAD_OFFICE, "/v1/members");
        let member = items(&list["members"]).iter().find(|member| member["name"] == peer.name())?;
        Some(text(&member["state"]).to_owned())
    }
}
