//! Reads packs ahead, and sends their transactions to the peer in their order.
//!
//! Each request costs the peer a synced write, so the small packs that were read during one request are
//! joined into the next.

use std::collections::BTreeSet;
use std::pin::pin;

use futures::{StreamExt as _, stream};
use sorcha_cli::Failure;
use sorcha_peer_core::types::TxId;
use sorcha_peer_wire::{BATCH_TRANSACTIONS_MAX, add_to_batch};
use sorcha_proto::v1::{RestoreRefusal, TransactionBatch};
use tokio::sync::{Semaphore, SemaphorePermit, mpsc};
use tokio::time::timeout;

use super::outcome::{REMOVED_WRITER, Restored};
use super::replaced::PackGroup;
use super::resume::{PackId, SAVE_INTERVAL, TakenPacks, identify_pack};
use super::selection::Selection;
use super::target::RestoreTarget;
use crate::loaded::LoadedSeries;
use crate::names::{PackName, SeriesName};
use crate::objects::{ObjectFault, Repository};
use crate::pack::Pack;

/// Requests to the location at a time. Guess: enough to hide the latency of a bucket with small packs.
const READS_MAX: usize = 16;
/// Bytes of the packs that are read ahead: three full ones. A larger pack is read alone.
const READ_AHEAD_BYTES: u32 = 14 * 1024 * 1024;
/// Packs are joined up to the size of a full one.
const BATCH_BYTES: u64 = 4 * 1024 * 1024;

/// A pack that was listed and cannot be used.
pub(super) type PackFault = (SeriesName, PackName, ObjectFault);

/// A pack on its way from the location to the peer.
struct Download<'a> {
    source: &'a LoadedSeries,
    group: PackGroup,
    /// Of the outer pack.
    content: Result<Result<Pack, ObjectFault>, Failure>,
    _memory: SemaphorePermit<'a>,
}

/// Reads packs into a queue, until the queue is closed.
async fn download<'a>(
    repository: &Repository,
    groups: Vec<(&'a LoadedSeries, PackGroup)>,
    memory: &'a Semaphore,
    queue: mpsc::Sender<Download<'a>>,
) {
    let admitted = stream::iter(groups).then(move |(source, group)| async move {
        let bytes = group.outer.checksum.bytes.min(u64::from(READ_AHEAD_BYTES)) as u32;
        (source, group, memory.acquire_many(bytes).await.expect("the semaphore is never closed"))
    });
    let reads = admitted.map(move |(source, group, permit)| async move {
        let content = Pack::read(repository, &source.series.name, group.outer).await;
        Download { source, group, content, _memory: permit }
    });
    let mut reads = pin!(reads.buffered(READS_MAX).take_until(queue.closed()));
    while let Some(read) = reads.next().await {
        let _closed = queue.send(read).await;
    }
}

/// The transactions of the next request.
#[derive(Default)]
struct PendingBatch {
    batch: TransactionBatch,
    /// The part of the batch that is void by the declarations in the backup.
    void: TransactionBatch,
    /// The part of the batch whose loss an administrator has accepted.
    given_up: TransactionBatch,
    ids: BTreeSet<TxId>,
    bytes: u64,
    /// The packs that a resumed restore can skip once the peer has accepted the whole batch.
    packs: Vec<PackId>,
}

impl PendingBatch {
    /// The peer looks up a whole batch before it stores any of it, so no transaction may be in a batch twice.
    fn has_room_for(&self, name: PackName, pack: &Pack) -> bool {
        self.bytes + name.checksum.bytes <= BATCH_BYTES
            && self.batch.transactions.len() + pack.batch.transactions.len() <= BATCH_TRANSACTIONS_MAX
            && pack.transactions().all(|(envelope, _)| !self.ids.contains(&envelope.id()))
    }

    /// Returns how many transactions the pack repeats, as a merged pack does after a restore of expired
    /// transactions.
    fn add(&mut self, name: PackName, pack: &Pack, selection: &Selection<'_>) -> u64 {
        self.bytes += name.checksum.bytes;
        let mut repeated = 0;
        for (envelope, transaction) in pack.transactions() {
            if !self.ids.insert(envelope.id()) {
                repeated += 1;
                continue;
            }
            let add_to =
                |batch| add_to_batch(batch, transaction.position, envelope, transaction.body.clone());
            add_to(&mut self.batch);
            if selection.given_up.has_transaction(envelope) {
                add_to(&mut self.given_up);
            } else if selection.removals.voids(envelope.header()) {
                add_to(&mut self.void);
            }
        }
        repeated
    }
}

/// Sends the transactions of one restore, and counts what becomes of them.
pub(super) struct TransactionSender<'a, T> {
    target: &'a T,
    taken: TakenPacks,
    /// The packs that `restored` accounts for.
    handled: BTreeSet<PackId>,
    pending: PendingBatch,
    pub(super) restored: Restored,
}

impl<'a, T: RestoreTarget> TransactionSender<'a, T> {
    pub(super) async fn start(target: &'a T, restored: Restored) -> Result<Self, Failure> {
        let taken = TakenPacks::read(target).await?;
        Ok(Self { target, taken, handled: BTreeSet::new(), pending: PendingBatch::default(), restored })
    }

    /// Sends the packs that no earlier call has sent, and returns those that cannot be used. Stops at a pack
    /// that is gone, because its replacement must come before the later packs.
    pub(super) async fn send_series(
        &mut self,
        repository: &Repository,
        sources: &[&LoadedSeries],
        selection: &Selection<'_>,
        on_progress: &mut impl FnMut(String),
    ) -> Result<Vec<PackFault>, Failure> {
        let groups = self.list_unsent(sources, selection);
        let total: u64 = sources.iter().map(|source| source.series.count_transactions()).sum();
        let mut remaining: u64 = groups.iter().map(|(_, group)| u64::from(group.outer.transactions)).sum();
        let mut count = |transactions: u32| {
            remaining -= u64::from(transactions);
            on_progress(format!("restored {} of {total} transactions", total.saturating_sub(remaining)));
        };
        count(0);
        let memory = Semaphore::new(READ_AHEAD_BYTES as usize);
        let (queue, downloads) = mpsc::channel(BATCH_TRANSACTIONS_MAX);
        let ((), faults) = tokio::join!(
            Box::pin(download(repository, groups, &memory, queue)),
            Box::pin(self.send_downloads(repository, downloads, selection, count))
        );
        // If the location has failed, the next restore begins after all that was read.
        let flushed = self.flush().await;
        if faults.is_err() {
            let _unreachable = self.taken.save(self.target).await;
        }
        flushed.and(faults)
    }

    /// Makes the peer forget the progress, and returns the counts.
    pub(super) async fn finish(self) -> Result<Restored, Failure> {
        self.taken.forget(self.target).await?;
        Ok(self.restored)
    }

    /// The packs to read, in their order. Counts those as present that an interrupted restore has stored.
    fn list_unsent<'s>(
        &mut self,
        sources: &[&'s LoadedSeries],
        selection: &Selection<'_>,
    ) -> Vec<(&'s LoadedSeries, PackGroup)> {
        let mut unsent = Vec::new();
        for &source in sources {
            let id_of = |name: PackName| identify_pack(&source.series.name, name);
            let packs = || source.series.packs.iter().copied();
            if selection.can_resume() {
                for PackGroup { outer, inner } in PackGroup::arrange(packs()) {
                    if self.taken.contains(id_of(outer)) && self.handled.insert(id_of(outer)) {
                        self.restored.present += u64::from(outer.transactions);
                        self.handled
                            .extend(inner.into_iter().map(id_of).filter(|id| self.taken.contains(*id)));
                    }
                }
            }
            let groups = PackGroup::arrange(packs().filter(|name| !self.handled.contains(&id_of(*name))));
            unsent.extend(groups.into_iter().map(|group| (source, group)));
        }
        unsent
    }

    async fn send_downloads(
        &mut self,
        repository: &Repository,
        mut downloads: mpsc::Receiver<Download<'_>>,
        selection: &Selection<'_>,
        mut count: impl FnMut(u32),
    ) -> Result<Vec<PackFault>, Failure> {
        let mut faults = Vec::new();
        loop {
            if downloads.is_empty() {
                self.flush().await?;
            }
            if self.taken.is_save_due() {
                self.taken.save(self.target).await?;
            }
            // The timeout lets the progress be saved while the location does not answer.
            let Ok(next) = timeout(SAVE_INTERVAL, downloads.recv()).await else { continue };
            let Some(Download { source, group, content, .. }) = next else { return Ok(faults) };
            let content = content?;
            let is_covered = content.as_ref().is_ok_and(|pack| group.is_covered_by(pack, &selection.erased));
            let (replaced, mut needed) =
                if is_covered { (group.inner, Vec::new()) } else { (Vec::new(), group.inner) };
            needed.push(group.outer);
            needed.sort_unstable();
            let mut outer = Some(content);
            for name in needed {
                let content = match outer.take_if(|_| name == group.outer) {
                    Some(content) => content,
                    None => Pack::read(repository, &source.series.name, name).await?,
                };
                match content {
                    Ok(pack) => self.add_pack(source, name, pack, &replaced, selection).await?,
                    Err(fault) => {
                        let is_gone = fault == ObjectFault::Gone;
                        faults.push((source.series.name.clone(), name, fault));
                        if is_gone {
                            return Ok(faults);
                        }
                    }
                }
            }
            count(group.outer.transactions);
        }
    }

    /// `replaced`: the packs that this one makes needless.
    async fn add_pack(
        &mut self,
        source: &LoadedSeries,
        name: PackName,
        mut pack: Pack,
        replaced: &[PackName],
        selection: &Selection<'_>,
    ) -> Result<(), Failure> {
        let ids =
            || replaced.iter().copied().chain([name]).map(|one| identify_pack(&source.series.name, one));
        let missed = pack.count_missed();
        if name.awaits_signatures() {
            // Other packs have the remaining transactions, with their new signatures.
            let waiting = source.series.incomplete((name.after, name.until));
            pack.retain(|_, one| {
                waiting.iter().any(|&(after, until)| after < one.position && one.position <= until)
            });
        }
        let has_revoked = selection.apply(source, &mut pack, &mut self.restored);
        if !self.pending.has_room_for(name, &pack) {
            self.flush().await?;
        }
        self.handled.extend(ids());
        self.restored.missed = self.restored.missed.saturating_add(missed);
        self.restored.present += self.pending.add(name, &pack, selection);
        self.pending.batch.accept_revoked |= has_revoked;
        // A resumed restore must read any other pack again, in order to report on it.
        if missed == 0 && !has_revoked && pack.batch.transactions.len() == name.transactions as usize {
            self.pending.packs.extend(ids());
        }
        Ok(())
    }

    async fn flush(&mut self) -> Result<(), Failure> {
        let PendingBatch { batch, mut void, mut given_up, packs, .. } = std::mem::take(&mut self.pending);
        if batch.transactions.is_empty() {
            return Ok(());
        }
        void.accept_revoked = batch.accept_revoked;
        given_up.accept_revoked = batch.accept_revoked;
        let mut result = self.target.restore_transactions(batch).await?;
        if result.refusals.is_empty() {
            self.taken.extend(packs);
        }
        self.restored.stored += result.stored;
        self.restored.present += result.present;
        self.restored.void +=
            self.deduct(void, |it| it.cause == REMOVED_WRITER, &mut result.refusals).await?;
        self.restored.given_up +=
            self.deduct(given_up, |it| !it.by_present_retention, &mut result.refusals).await?;
        self.restored.add_refusals(result.refusals);
        Ok(())
    }

    /// Takes the expected refusals of a part of a batch out of `refusals`, and returns their number. A peer
    /// only answers with sums, so that part is offered again by itself.
    async fn deduct(
        &mut self,
        part: TransactionBatch,
        is_expected: fn(&RestoreRefusal) -> bool,
        refusals: &mut Vec<RestoreRefusal>,
    ) -> Result<u64, Failure> {
        if part.transactions.is_empty() || !refusals.iter().any(is_expected) {
            return Ok(0);
        }
        let of_part = self.target.restore_transactions(part).await?.refusals;
        let mut deducted = 0;
        for refusal in of_part.into_iter().filter(is_expected) {
            if let Some(sum) =
                refusals.iter_mut().find(|it| it.cause == refusal.cause && it.reason == refusal.reason)
            {
                sum.count = sum.count.saturating_sub(refusal.count);
                deducted += refusal.count;
            }
            refusals.retain(|it| it.count > 0);
        }
        Ok(deducted)
    }
}
