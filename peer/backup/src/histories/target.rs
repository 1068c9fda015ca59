//! A model of the empty peer into which a backup is restored. Like a real peer, it refuses a private
//! transaction without its declaration, a void one, and a missing body without its erasure.

use std::cell::RefCell;
use std::collections::BTreeSet;

use prost::Message as _;
use sorcha_cli::Failure;
use sorcha_peer_wire::batch_envelopes;
use sorcha_proto::v1::{
    BackupRecords, BackupSource, CursorUpdate, RestoreRefusal, RestoreResult, RestoreState, TransactionBatch,
};
use sorcha_proto::{declaration, erasure};
use sorcha_registers::RegisterId;

use super::network::{Item, Network};
use super::signer::PEERS;
use crate::objects::Repository;
use crate::options::RestoreArgs;
use crate::restore::{Backup, RestoreTarget};

/// What a restore says about itself.
#[derive(Debug)]
pub(super) struct RestoreClaim {
    pub(super) damage: Vec<String>,
    /// Whether the command would exit with 0.
    pub(super) is_complete: bool,
}

/// A peer that is restored into.
pub(super) struct ModelTarget<'a> {
    network: &'a RefCell<Network>,
    items: RefCell<BTreeSet<Item>>,
    state: RefCell<RestoreState>,
}

impl<'a> ModelTarget<'a> {
    /// An empty peer, which compares each transaction with what this network has published.
    pub(super) fn new(network: &'a RefCell<Network>) -> Self {
        Self { network, items: RefCell::default(), state: RefCell::default() }
    }

    /// Runs the real restore.
    pub(super) async fn restore(&self, repository: &Repository) -> Result<RestoreClaim, Failure> {
        let backup = Box::pin(Backup::read(repository)).await?;
        let restored = Box::pin(backup.restore(self, &RestoreArgs::default(), drop)).await?;
        Ok(RestoreClaim { is_complete: restored.is_complete(), damage: restored.damage })
    }

    fn holds(&self, item: &Item) -> bool {
        self.items.borrow().contains(item)
    }

    /// Fails the test unless the peer holds all of these. `claim` says why it should.
    pub(super) fn assert_holds(&self, items: &[Item], claim: &str) {
        let missing: Vec<&Item> = items.iter().filter(|item| !self.holds(item)).collect();
        assert!(missing.is_empty(), "{claim}, but the restored peer lacks {missing:?}");
    }
}

impl RestoreTarget for ModelTarget<'_> {
    async fn describe_target(&self) -> Result<BackupSource, Failure> {
        Ok(BackupSource { uri: PEERS[0].to_owned(), ..BackupSource::default() })
    }

    async fn list_memberships(&self) -> Result<Vec<RegisterId>, Failure> {
        Ok(Vec::new())
    }

    async fn accept_expired(&self) -> Result<(), Failure> {
        Ok(())
    }

    async fn restore_records(&self, records: BackupRecords) -> Result<RestoreResult, Failure> {
        let mut items = self.items.borrow_mut();
        for signed in records.registers.iter().flat_map(|register| &register.declarations) {
            let latest = declaration::from_proto(signed).unwrap().declaration;
            items.extend((1..=latest.number).map(|number| Item::Declaration(latest.name.clone(), number)));
        }
        for signed in &records.erasures {
            items.insert(Item::Erasure(erasure::from_proto(signed).unwrap().erasure.reason.parse().unwrap()));
        }
        for encoded in &records.cursors {
            items.extend((1..=CursorUpdate::decode(encoded.clone()).unwrap().claim).map(Item::Cursor));
        }
        let stored = (records.registers.len() + records.erasures.len() + records.cursors.len()) as u64;
        Ok(RestoreResult { stored, ..RestoreResult::default() })
    }

    async fn restore_transactions(&self, batch: TransactionBatch) -> Result<RestoreResult, Failure> {
        let network = self.network.borrow();
        let mut result = RestoreResult::default();
        let refusal =
            |cause: &str| RestoreRefusal { cause: cause.to_owned(), count: 1, ..RestoreRefusal::default() };
        let mut void = 0;
        for (envelope, transaction) in batch_envelopes(&batch).unwrap().iter().zip(&batch.transactions) {
            let header = envelope.header();
            let body = transaction.body.as_deref();
            let sequence = header.sequence;
            let is_erased = self.holds(&Item::Erasure(header.sequence));
            assert!(network.has_published(envelope, body), "the backup has changed transaction {sequence}");
            assert!(!is_erased || body.is_none(), "the restore sends the erased body {sequence}");
            if header.private.is_some() && !self.holds(&Item::Declaration(header.register.clone(), 1)) {
                result.refusals.push(refusal("register"));
            } else if network.is_void(envelope) {
                void += 1;
            } else if body.is_none() && !is_erased {
                result.refusals.push(refusal("erased"));
            } else if self.items.borrow_mut().insert(Item::Transaction(sequence)) {
                result.stored += 1;
            } else {
                result.present += 1;
            }
        }
        result.refusals.extend((void > 0).then(|| RestoreRefusal { count: void, ..refusal("writer") }));
        Ok(result)
    }

    async fn finish_restore(&self, _is_partial: bool) -> Result<(), Failure> {
        Ok(())
    }

    async fn read_restore_state(&self) -> Result<RestoreState, Failure> {
        Ok(self.state.borrow().clone())
    }

    async fn save_restore_state(&self, state: RestoreState) -> Result<(), Failure> {
        *self.state.borrow_mut() = state;
        Ok(())
    }
}
