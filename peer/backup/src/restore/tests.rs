//! Restores backups from a directory into a peer that only records what it gets.

use std::cell::{Cell, RefCell};
use std::time::Duration;

use bytes::Bytes;
use jiff::Timestamp;
use prost::Message as _;
use sorcha_cli::Failure;
use sorcha_peer_core::sequence::{Series, Stream};
use sorcha_peer_core::types::PeerId;
use sorcha_peer_cursors::failover::{CursorIdentity, CursorReplica};
use sorcha_peer_wire::{decode_replica, encode_replica};
use sorcha_pki::authority::ROOT_VALIDITY;
use sorcha_pki::{Authority, IssueRequest, certificates_from_pem};
use sorcha_proto::v1::{
    BackedUpRegister, BackupCheckpoint, BackupJournalEntry, BackupRecords, BackupSource, BatchedTransaction,
    RestoreRefusal, RestoreResult, RestoreState, SignedDeclaration, SignedErasure, TransactionBatch,
    TransactionHeader,
};
use sorcha_registers::{Declaration, Edit, Erasure, RegisterId, Roles, encode};
use tempfile::TempDir;

use super::backup::Backup;
use super::given_up::GivenUp;
use super::initial::restore_awaiting_roles;
use super::outcome::Restored;
use super::revocations::{Revocations, SignerStanding};
use super::target::RestoreTarget;
use crate::journal::LOST_ENTRIES;
use crate::loaded::LoadedSeries;
use crate::names::{ObjectName, SeriesName};
use crate::objects::Repository;
use crate::options::{LocationArgs, RestoreArgs};
use crate::pack::Pack;

const PEER: &str = "spiffe://example.org/ledger/a";
const FOUNDER: &str = "spiffe://example.org/ledger/b";

#[derive(Default)]
struct RecordingPeer {
    /// The sequence numbers of its transactions, in their order.
    held: RefCell<Vec<u64>>,
    cursors: RefCell<Vec<Bytes>>,
    state: RefCell<RestoreState>,
    /// Transactions that it was sent.
    received: Cell<usize>,
    /// The request with this transaction fails.
    fails_at: Cell<Option<u64>>,
    /// The answer to the next batch.
    refusal: Cell<Option<RestoreRefusal>>,
    /// How the last restore has ended.
    is_partial: Cell<bool>,
    /// It refuses every transaction, as if it did not know the register.
    lacks_register: bool,
    /// It becomes a member of this register when the first transactions arrive.
    joins: Option<RegisterId>,
}

impl RestoreTarget for RecordingPeer {
    async fn describe_target(&self) -> Result<BackupSource, Failure> {
        Ok(BackupSource { uri: PEER.to_owned(), ..BackupSource::default() })
    }

    async fn list_memberships(&self) -> Result<Vec<RegisterId>, Failure> {
        Ok(self.joins.filter(|_| self.received.get() > 0).into_iter().collect())
    }

    async fn accept_expired(&self) -> Result<(), Failure> {
        Ok(())
    }

    async fn restore_records(&self, records: BackupRecords) -> Result<RestoreResult, Failure> {
        self.cursors.borrow_mut().extend(records.cursors);
        Ok(RestoreResult::default())
    }

    async fn restore_transactions(&self, batch: TransactionBatch) -> Result<RestoreResult, Failure> {
        let mut numbers: Vec<u64> = batch.transactions.iter().map(|it| it.position).collect();
        if self.fails_at.get().is_some_and(|number| numbers.contains(&number)) {
            return Err(Failure::failed("the connection broke"));
        }
        let unknown = refusal("register", numbers.len());
        if let Some(refusal) = self.refusal.take().or(self.lacks_register.then_some(unknown)) {
            return Ok(RestoreResult { refusals: vec![refusal], ..RestoreResult::default() });
        }
        let sent = numbers.len();
        let mut held = self.held.borrow_mut();
        self.received.set(self.received.get() + sent);
        numbers.retain(|number| !held.contains(number));
        held.extend(&numbers);
        Ok(RestoreResult {
            stored: numbers.len() as u64,
            present: (sent - numbers.len()) as u64,
            refusals: Vec::new(),
        })
    }

    async fn finish_restore(&self, is_partial: bool) -> Result<(), Failure> {
        self.is_partial.set(is_partial);
        Ok(())
    }

    async fn read_restore_state(&self) -> Result<RestoreState, Failure> {
        Ok(self.state.borrow().clone())
    }

    async fn save_restore_state(&self, state: RestoreState) -> Result<(), Failure> {
        self.state.replace(state);
        Ok(())
    }
}

fn refusal(cause: &str, count: usize) -> RestoreRefusal {
    RestoreRefusal { cause: cause.to_owned(), count: count as u64, ..RestoreRefusal::default() }
}

fn issue_certificate() -> Bytes {
    let now = Timestamp::now();
    let authority = Authority::generate("example.org", now, ROOT_VALIDITY).unwrap();
    let issued = authority.issue(&IssueRequest::new(PEER.parse().unwrap(), now)).unwrap();
    certificates_from_pem(issued.cert_pem.as_bytes()).unwrap().remove(0).into()
}

struct TestBackup {
    repository: Repository,
    /// The certificate of the signer of all transactions.
    certificate: Bytes,
    /// What the headers of all transactions have in common.
    header: TransactionHeader,
    _directory: TempDir,
}

impl TestBackup {
    async fn create() -> Self {
        let directory = tempfile::tempdir().unwrap();
        let address = directory.path().join("backup").display().to_string().parse().unwrap();
        let repository = LocationArgs { address, credentials: None, key_file: None }.open().unwrap();
        repository.location.prepare_for_writing().await.unwrap();
        Self {
            repository,
            certificate: issue_certificate(),
            header: TransactionHeader::default(),
            _directory: directory,
        }
    }

    /// All its transactions are of the private register with this id.
    async fn create_private(id: RegisterId) -> Self {
        let mut backup = Self::create().await;
        backup.header.register = "\0".to_owned();
        backup.header.private_id = Bytes::copy_from_slice(&id.0);
        backup.header.private_name = "example.org/orders".to_owned();
        backup
    }

    /// Writes a series between two times, with packs for these positions. Its cursor is marked with the first
    /// time.
    async fn write_series(
        &self,
        root: &'static str,
        (started, ended): (u64, u64),
        packs: &[(u64, u64)],
    ) -> LoadedSeries {
        let mut loaded = LoadedSeries::new(SeriesName::new(PEER, started, 0));
        let entry = BackupJournalEntry { roots: vec![root.into()], ..BackupJournalEntry::default() };
        loaded.append(&self.repository, entry, started).await.unwrap();
        for positions in packs {
            self.write_pack(&mut loaded, *positions).await;
        }
        let cursor = CursorReplica::empty(CursorIdentity::created(None, started));
        let checkpoint = BackupCheckpoint {
            uri: PEER.to_owned(),
            position: loaded.series.last_position(),
            cursors: vec![encode_replica("shop/orders", &cursor).into()],
            ..BackupCheckpoint::default()
        };
        loaded.write_checkpoint(&self.repository, checkpoint, ended).await.unwrap();
        loaded
    }

    /// The sequence number of each transaction is its position.
    async fn write_pack(&self, loaded: &mut LoadedSeries, (after, until): (u64, u64)) {
        let transaction = |position| {
            let header = TransactionHeader {
                origin: Bytes::copy_from_slice(PeerId::of_uri(PEER).as_bytes()),
                body_root: Bytes::from_static(&[2; 32]),
                sequence: position,
                ..self.header.clone()
            };
            BatchedTransaction {
                position,
                header: header.encode_to_vec().into(),
                body: Some(Bytes::new()),
                ..BatchedTransaction::default()
            }
        };
        let batch = TransactionBatch {
            after,
            until,
            certificates: vec![self.certificate.clone()],
            transactions: (after + 1..=until).map(transaction).collect(),
            ..TransactionBatch::default()
        };
        let object = Pack::of(batch).unwrap().encode(&self.repository.keys, &loaded.series.name);
        loaded.series.write_pack(&self.repository, object).await.unwrap();
    }

    async fn delete_pack(&self, loaded: &mut LoadedSeries, positions: (u64, u64)) {
        let pack = *loaded.series.packs.iter().find(|it| (it.after, it.until) == positions).unwrap();
        loaded.series.delete(&self.repository, ObjectName::Pack(pack)).await.unwrap();
    }

    async fn read(&self) -> Backup<'_> {
        Backup::read(&self.repository).await.unwrap()
    }

    async fn restore(&self, peer: &RecordingPeer, args: &RestoreArgs) -> Result<Restored, Failure> {
        Box::pin(self.read().await.restore(peer, args, drop)).await
    }
}

#[tokio::test]
async fn an_interrupted_restore_resumes_and_a_finished_one_checks_everything_again() {
    let backup = TestBackup::create().await;
    let peer = RecordingPeer::default();
    let args = RestoreArgs::default();
    // No two of these packs fit into one batch.
    backup.write_series("root", (10, 20), &[(0, 2100), (2100, 4200)]).await;
    peer.fails_at.set(Some(2101));
    backup.restore(&peer, &args).await.unwrap_err();
    assert_eq!(peer.received.take(), 2100);

    peer.fails_at.set(None);
    for (stored, present, sent) in [(2100, 2100, 2100), (0, 4200, 4200)] {
        let restored = backup.restore(&peer, &args).await.unwrap();
        assert!(restored.is_complete(), "{restored:?}");
        assert_eq!((restored.stored, restored.present, peer.received.take()), (stored, present, sent));
    }
}

#[tokio::test]
async fn packs_that_are_merged_during_a_restore_come_back_in_order_and_lost_ones_fail_it() {
    for is_merged in [true, false] {
        let backup = TestBackup::create().await;
        let peer = RecordingPeer::default();
        let mut series = backup.write_series("root", (10, 20), &[(0, 1), (1, 2), (2, 3)]).await;
        let listed = backup.read().await;
        if is_merged {
            backup.write_pack(&mut series, (0, 2)).await;
        }
        backup.delete_pack(&mut series, (1, 2)).await;
        let restored = Box::pin(listed.restore(&peer, &RestoreArgs::default(), drop)).await.unwrap();
        assert_eq!(restored.is_complete(), is_merged, "{restored:?}");
        assert_eq!(peer.is_partial.get(), !is_merged);
        assert_eq!(peer.held.take(), if is_merged { vec![1, 2, 3] } else { vec![1, 3] });
    }
}

#[tokio::test]
async fn replaced_packs_are_read_only_if_their_replacement_is_damaged() {
    let backup = TestBackup::create().await;
    let loaded = backup.write_series("root", (10, 20), &[(0, 1), (1, 2), (2, 3), (0, 3), (3, 4)]).await;
    let merged = *loaded.series.packs.iter().find(|pack| pack.transactions == 3).unwrap();
    for _ in 0..2 {
        let peer = RecordingPeer::default();
        let restored = backup.restore(&peer, &RestoreArgs::default()).await.unwrap();
        assert!(restored.is_complete() && restored.present == 0, "{restored:?}");
        assert_eq!(peer.held.take(), [1, 2, 3, 4]);
        let path = loaded.series.name.path_of(&ObjectName::Pack(merged));
        let garbage = vec![0_u8; merged.checksum.bytes as usize];
        backup.repository.location.write(path, garbage.into()).await.unwrap();
    }
}

#[tokio::test]
async fn a_test_network_that_wrote_beside_production_adds_no_transaction_and_moves_no_cursor() {
    let skipped = vec![SeriesName::new(PEER, 20, 0).to_string()];
    for (root, args, stored, warnings) in [
        ("test", RestoreArgs::default(), 2, 1),
        ("test", RestoreArgs { include_copies: true, ..RestoreArgs::default() }, 3, 0),
        // With production's authority, only the administrator can tell.
        ("production", RestoreArgs::default(), 3, 1),
        ("production", RestoreArgs { skip_series: skipped, ..RestoreArgs::default() }, 2, 0),
    ] {
        let backup = TestBackup::create().await;
        let peer = RecordingPeer::default();
        backup.write_series("production", (10, 40), &[(0, 2)]).await;
        backup.write_series(root, (20, 30), &[(0, 3)]).await;
        let restored = backup.restore(&peer, &args).await.unwrap();
        assert!(restored.is_complete(), "{restored:?}");
        assert_eq!((restored.stored, restored.warnings.len()), (stored, warnings), "{restored:?}");
        let (_, cursor) = decode_replica(&peer.cursors.take()[0]).unwrap();
        assert_eq!(cursor.identity.started_unix_ms, 10);
    }
}

#[tokio::test]
async fn a_series_that_alone_has_a_rotated_root_is_no_copy() {
    let backup = TestBackup::create().await;
    let peer = RecordingPeer::default();
    for (root, started, ended, until) in [("old", 10, 40, 2), ("rotated", 20, 30, 3)] {
        let mut series = backup.write_series(root, (started, ended), &[(0, until)]).await;
        let checkpoint = BackupCheckpoint { network_roots: vec!["old".into()], ..series.checkpoint.clone() };
        series.write_checkpoint(&backup.repository, checkpoint, ended).await.unwrap();
    }
    assert_eq!(backup.restore(&peer, &RestoreArgs::default()).await.unwrap().stored, 3);
}

#[tokio::test]
async fn a_network_that_has_taken_over_from_a_running_one_is_restored() {
    let backup = TestBackup::create().await;
    let peer = RecordingPeer::default();
    backup.write_series("old", (10, 25), &[(0, 2)]).await;
    backup.write_series("new", (20, 30), &[(0, 3)]).await;
    assert_eq!(backup.restore(&peer, &RestoreArgs::default()).await.unwrap().stored, 3);
}

#[tokio::test]
async fn expiry_is_a_failure_only_under_an_earlier_retention() {
    let backup = TestBackup::create().await;
    let peer = RecordingPeer::default();
    backup.write_series("root", (10, 20), &[(0, 2)]).await;
    for (by_present_retention, expired) in [(true, 2), (false, 0)] {
        peer.refusal.set(Some(RestoreRefusal { by_present_retention, ..refusal("retention", 2) }));
        let restored = backup.restore(&peer, &RestoreArgs::default()).await.unwrap();
        assert_eq!((restored.is_complete(), restored.expired), (by_present_retention, expired));
        assert_eq!(peer.is_partial.get(), !by_present_retention);
    }
}

#[tokio::test]
async fn the_operators_restore_is_complete_once_a_scaled_away_writer_has_its_role_again() {
    let backup = TestBackup::create().await;
    let peer = RecordingPeer::default();
    let args = RestoreArgs::default();
    backup.write_series("root", (10, 20), &[(0, 2)]).await;
    peer.refusal.set(Some(refusal("writer", 2)));
    let restored =
        restore_awaiting_roles(backup.read().await, &peer, &args, &[Duration::ZERO], drop).await.unwrap();
    assert!(restored.is_complete() && restored.stored == 2, "{restored:?}");
}

#[test]
fn a_revoked_signer_is_refused_only_in_a_series_that_went_on_without_the_revocation() {
    let certificate = issue_certificate();
    let revocation = format!("revoke {PEER}\n");
    let series = |started, ended, revocations: &str| {
        let mut loaded = LoadedSeries::new(SeriesName::new(PEER, started, 0));
        loaded.checkpoint.written_unix_ms = ended;
        loaded.checkpoint.revocations = revocations.to_owned();
        loaded
    };
    let all = [series(10, 20, ""), series(30, 40, &revocation), series(35, 50, "")];
    let peer = BackupSource { uri: PEER.to_owned(), revocations: revocation, ..BackupSource::default() };
    let revocations = Revocations::new(&peer, &all.each_ref(), &RestoreArgs::default());
    assert_eq!(
        all.each_ref().map(|source| revocations.find_standing(&certificate, source)),
        [
            SignerStanding::RevokedLater,
            SignerStanding::RevokedLater,
            SignerStanding::Revoked(PEER.parse().unwrap())
        ]
    );
}

#[tokio::test]
async fn a_refused_revoked_signer_is_reported_and_comes_back_with_ignore_revocations() {
    let backup = TestBackup::create().await;
    let peer = RecordingPeer::default();
    let mut series = backup.write_series("root", (10, 30), &[(0, 2)]).await;
    let checkpoint =
        BackupCheckpoint { revocations: format!("revoke {PEER}\n"), ..series.checkpoint.clone() };
    series.write_checkpoint(&backup.repository, checkpoint, 31).await.unwrap();
    backup.write_series("root", (20, 40), &[(0, 3)]).await;

    let restored = backup.restore(&peer, &RestoreArgs::default()).await.unwrap();
    assert_eq!((restored.stored, restored.refusals[0].cause.as_str()), (2, "revoked"));
    let args = RestoreArgs { ignore_revocations: true, ..RestoreArgs::default() };
    let restored = backup.restore(&peer, &args).await.unwrap();
    assert!(restored.is_complete() && restored.stored == 1, "{restored:?}");
}

#[test]
fn a_revocation_that_only_the_peer_has_needs_an_earlier_series_or_both_flags() {
    let certificate = issue_certificate();
    let now = Timestamp::now();
    let dated = format!("revoke {PEER} {now}\n");
    let undated = format!("revoke {PEER}\n");
    let unproven = SignerStanding::Unproven(PEER.parse().unwrap());
    for (line, ended, revoked_only, expected) in [
        (&dated, 20, false, &SignerStanding::RevokedLater),
        (&dated, u64::MAX, false, &unproven),
        (&dated, 0, false, &unproven),
        (&undated, 20, false, &unproven),
        (&undated, 20, true, &SignerStanding::RevokedLater),
    ] {
        let mut series = LoadedSeries::new(SeriesName::new(PEER, 10, 0));
        series.checkpoint.written_unix_ms = ended;
        let peer =
            BackupSource { uri: PEER.to_owned(), revocations: line.clone(), ..BackupSource::default() };
        let args = RestoreArgs { revoked_only, ignore_revocations: true, ..RestoreArgs::default() };
        let standing = Revocations::new(&peer, &[&series], &args).find_standing(&certificate, &series);
        assert_eq!(standing, *expected, "{line} {ended}");
    }
}

#[test]
fn a_restore_is_incomplete_if_another_peer_lacks_the_revoked_history() {
    let damaged = Restored { damage: vec!["a pack is lost".to_owned()], ..Restored::default() };
    for (there, is_complete) in
        [(Ok(Restored::default()), true), (Ok(damaged), false), (Err(Failure::failed("no answer")), false)]
    {
        let mut restored = Restored { of_revoked_signers: 1, ..Restored::default() };
        restored.add_other_peer(there);
        assert_eq!(restored.is_complete(), is_complete, "{restored:?}");
    }
}

#[tokio::test]
async fn transactions_are_given_up_with_the_lost_definition_of_their_register() {
    let backup = TestBackup::create_private(RegisterId([3; 16])).await;
    let peer = RecordingPeer { lacks_register: true, ..RecordingPeer::default() };
    let args = RestoreArgs::default();
    let mut loaded = backup.write_series("root", (10, 20), &[(0, 2)]).await;
    assert!(!backup.restore(&peer, &args).await.unwrap().is_complete());

    let entry = BackupJournalEntry {
        accepted_losses: vec![LOST_ENTRIES.to_owned()],
        ..BackupJournalEntry::default()
    };
    loaded.append(&backup.repository, entry, 30).await.unwrap();
    let restored = backup.restore(&peer, &args).await.unwrap();
    assert!(restored.is_complete(), "{restored:?}");
    assert!(restored.warnings.iter().any(|it| it.starts_with("2 transactions were not restored")));
}

/// A definition of one register, in which these peers have all roles.
fn define_register(members: &[&str]) -> (RegisterId, BackedUpRegister) {
    let founded = Declaration::founded("ledger", "example.org/orders", FOUNDER, [1; 16]);
    let mut edit = Edit::of(&founded);
    for uri in members {
        edit.members.insert((*uri).to_owned(), Roles { is_writer: true, is_owner: true });
    }
    let declarations = vec![SignedDeclaration {
        declaration: encode(&founded.edited(&edit, FOUNDER, 1).unwrap()),
        signature: Bytes::from_static(&[1; 64]),
        certificate: issue_certificate(),
    }];
    let name = founded.name.clone();
    (founded.id(), BackedUpRegister { name, declarations, member: true, ..BackedUpRegister::default() })
}

#[tokio::test]
async fn only_what_an_outdated_definition_does_not_allow_is_given_up() {
    for (members, is_given_up) in [(vec![FOUNDER], true), (vec![FOUNDER, PEER], false)] {
        let (id, register) = define_register(&members);
        let backup = TestBackup::create_private(id).await;
        let erasure = Erasure {
            network: "ledger".to_owned(),
            register: id,
            name: register.name.clone(),
            signer: PEER.to_owned(),
            issued_unix_ms: 1,
            reason: "asked".to_owned(),
            ids: vec![[7; 32]],
        };
        let signature = Bytes::from_static(&[1; 64]);
        let certificate = backup.certificate.clone();
        let entry = BackupJournalEntry {
            registers: vec![register],
            erasures: vec![SignedErasure { erasure: erasure.encode(), signature, certificate }],
            accepted_losses: vec![LOST_ENTRIES.to_owned()],
            ..BackupJournalEntry::default()
        };
        let mut loaded = backup.write_series("root", (10, 20), &[(0, 2)]).await;
        loaded.append(&backup.repository, entry, 30).await.unwrap();

        let peer = RecordingPeer { lacks_register: true, ..RecordingPeer::default() };
        let restored = backup.restore(&peer, &RestoreArgs::default()).await.unwrap();
        assert_eq!(restored.refusals.is_empty(), is_given_up, "{restored:?}");
        let mark = *loaded.journal.erasures.keys().next().unwrap();
        assert_eq!(GivenUp::of(&[&loaded]).has_erasure(mark), is_given_up);
    }
}

#[tokio::test]
async fn the_progress_of_another_peer_in_a_private_register_goes_only_to_a_member() {
    // The last column has the number of streams in the cursor, each time that it is sent.
    for (uri, members, is_joining, expected) in [
        (FOUNDER, vec![FOUNDER], false, vec![1, 1]),
        (FOUNDER, vec![FOUNDER], true, vec![1, 2]),
        (FOUNDER, vec![FOUNDER, PEER], false, vec![2]),
        (PEER, vec![FOUNDER], false, vec![2]),
    ] {
        let backup = TestBackup::create().await;
        let (id, register) = define_register(&members);
        let mut cursor = CursorReplica::default();
        for series in [Series::AllOpen, Series::Private(id)] {
            cursor
                .first
                .acknowledged
                .add(Stream { incarnation: 1, origin: PeerId::of_uri(uri), series }, &[(1, 2)]);
        }
        let mut loaded = LoadedSeries::new(SeriesName::new(uri, 10, 0));
        let entry = BackupJournalEntry { registers: vec![register], ..BackupJournalEntry::default() };
        loaded.append(&backup.repository, entry, 10).await.unwrap();
        backup.write_pack(&mut loaded, (0, 2)).await;
        let cursors = vec![encode_replica("shop/orders", &cursor).into()];
        let checkpoint =
            BackupCheckpoint { uri: uri.to_owned(), position: 2, cursors, ..BackupCheckpoint::default() };
        loaded.write_checkpoint(&backup.repository, checkpoint, 20).await.unwrap();

        let peer = RecordingPeer { joins: is_joining.then_some(id), ..RecordingPeer::default() };
        let restored = backup.restore(&peer, &RestoreArgs::default()).await.unwrap();
        let sent = peer.cursors.take().into_iter().map(|encoded| decode_replica(&encoded).unwrap().1);
        let streams: Vec<usize> = sent.map(|replica| replica.first.acknowledged.iter().count()).collect();
        assert_eq!(streams, expected);
        let has_warned = restored.warnings.iter().any(|it| it.starts_with("the cursors lack"));
        assert_eq!(has_warned, expected.ends_with(&[1]));
    }
}
