//! The optional protocol features that can be used on one link. Each peer announces its features in its first
//! message, the hello. Some features need support only from the remote peer, others from both peers.
//!
//! A *register* is a named set of transactions. A *private* one goes only to its members, and every other one
//! is *open*. Several features extend private registers, and count only together with them.

use crate::data::payload::Codings;
use crate::data::register::OpenRegisters;
use crate::message::Hello;
use crate::view::Feature;

/// The features of one link. Until the remote peer's hello arrives, a link has no optional feature.
#[derive(Debug)]
pub(crate) struct Capabilities {
    /// The remote peer stores transactions durably, so its copies count when this peer counts the holders of
    /// a transaction. This is true by default, because a hello announces only the exception.
    pub(crate) keeps: bool,
    /// The remote peer supports private registers, peers that hold only some open registers, and relayed
    /// links.
    pub(crate) knows_registers: bool,
    /// The remote peer reads witnessed declarations, and follows the *recovery* of a register, which gives it
    /// a new owner. A declaration is the signed member list of a private register. A peer has *witnessed* it
    /// if it stored the declaration before learning of any removal of its signer.
    pub(crate) reads_witnessed: bool,
    /// The remote peer reads erasures (signed orders to remove transaction bodies), and stores the headers of
    /// erased transactions.
    pub(crate) reads_erasures: bool,
    /// When a writer is removed from a private register, the remote peer reports which of the writer's
    /// transactions it holds. It also reads such reports.
    pub(crate) reports_removals: bool,
    /// The remote peer can send the transactions that this peer lacks in batches (pages), without being asked
    /// for each id.
    pub(crate) sends_pages: bool,
    /// Both peers read the messages with which a peer offers chunks of a large body.
    pub(crate) reads_offers: bool,
    /// Both peers read the messages with which peers behind NATs arrange links.
    pub(crate) traverses: bool,
    /// The remote peer offers to spread the transactions of peers with little bandwidth.
    pub(crate) is_hub: bool,
    /// The open registers that the remote peer holds.
    pub(crate) holds: OpenRegisters,
    /// Compressions that both peers support.
    pub(crate) codings: Codings,
}

impl Default for Capabilities {
    fn default() -> Self {
        Self {
            keeps: true,
            knows_registers: false,
            reads_witnessed: false,
            reads_erasures: false,
            reports_removals: false,
            sends_pages: false,
            reads_offers: false,
            traverses: false,
            is_hub: false,
            holds: OpenRegisters::default(),
            codings: Codings::default(),
        }
    }
}

impl Capabilities {
    pub(crate) fn negotiate(ours: &Hello, theirs: &Hello) -> Self {
        let knows_registers = theirs.holds.is_some();
        Self {
            keeps: !theirs.keeps_nothing,
            knows_registers,
            reads_witnessed: knows_registers && theirs.witnesses,
            reads_erasures: knows_registers && theirs.erasures,
            reports_removals: knows_registers && theirs.removal_reports,
            sends_pages: theirs.backlog_pages,
            reads_offers: theirs.offers && ours.offers,
            traverses: theirs.traversal && ours.traversal,
            // Lists of hubs travel as notices in pings, which only a peer with the feature `quiet` reads.
            is_hub: theirs.is_hub && theirs.quiet,
            holds: theirs.holds.clone().unwrap_or_default(),
            codings: theirs.codings.and(ours.codings),
        }
    }

    /// The features that the remote peer lacks and that a user would miss, the oldest first. The status names
    /// them, as a reason to upgrade that peer.
    pub(crate) fn lacks(&self) -> Vec<Feature> {
        let is_missing = |feature: &Feature| match feature {
            Feature::PrivateRegisters => !self.knows_registers,
            Feature::LastingRemovals => !self.reads_witnessed,
        };
        Feature::ALL.into_iter().filter(is_missing).collect()
    }
}
