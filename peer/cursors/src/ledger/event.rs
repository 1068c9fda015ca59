//! The inputs and outputs of the ledger of missed transactions.

use sorcha_peer_core::event::StoreFault;
use sorcha_peer_core::types::{LinkId, PeerId};

use super::expected::ExpectedTimes;
use super::missed::MissedNumbers;
use super::observation::Observation;
use super::report::ExpiredRange;
use super::storage::{LedgerData, LedgerRead};

/// An event that the caller passes to the ledger.
#[derive(Debug)]
pub enum LedgerInput {
    /// The state of the core. The caller passes it when the ledger's deadline is due.
    Observation(Observation),
    /// The result of the last [`LedgerOutput::Read`].
    Read(Result<LedgerData, StoreFault>),
    /// The answer to a [`LedgerOutput::Ask`], without the ranges that `keep_shared` drops.
    Report(Vec<ExpiredRange>),
    /// The last [`LedgerOutput::Save`] has failed, as it does on a full disk. The ledger repeats it later.
    SaveFailed,
}

/// What the ledger wants its caller to do.
#[derive(Debug)]
pub enum LedgerOutput {
    /// Read the store, and answer with [`LedgerInput::Read`]. Only one read is in progress at a time.
    Read(LedgerRead),
    /// Ask a linked peer what its retention has removed. The ledger does not wait for the answer.
    Ask { link: LinkId, peer: PeerId },
    /// Keep these times for the next run, before carrying out the next output.
    Save(ExpectedTimes),
    /// The missed numbers have changed. Warn the administrator if their count has grown.
    Missed(MissedNumbers),
}
