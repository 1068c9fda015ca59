//! Copies transactions from the peer into packs.

use std::cell::Cell;
use std::ops::AddAssign;
use std::sync::Arc;

use futures::{TryStreamExt as _, stream};
use sorcha_cli::Failure;
use sorcha_cli::text::bytes;
use sorcha_proto::v1::{ReadTransactionsRequest, TransactionBatch};

use super::validity::{find_signed_again, split_by_validity};
use crate::calls::Peer;
use crate::catalog::{Series, Stretch};
use crate::journal::ErasedIds;
use crate::names::{ObjectName, PackName, SeriesName};
use crate::objects::{Repository, compute};
use crate::pack::Pack;
use crate::progress::Progress;
use crate::verdict::Roots;

/// Packs that are encoded or uploaded at a time, each with about 8 MiB of memory. Guess: fills a line with a
/// long round trip.
const UPLOADS_MAX: usize = 4;

/// What one run has copied.
#[derive(Debug, Clone, Copy, Default, serde::Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Copied {
    pub(crate) new_transactions: u64,
    pub(crate) new_bytes: u64,
    /// Whether anything had changed at the peer, or was missing in the backup.
    pub(crate) changed: bool,
}

impl AddAssign for Copied {
    fn add_assign(&mut self, more: Self) {
        self.new_transactions += more.new_transactions;
        self.new_bytes += more.new_bytes;
        self.changed |= more.changed;
    }
}

/// How far a series and its peer are.
#[derive(Debug, Clone, Copy)]
pub(super) struct Positions {
    /// That of the last checkpoint.
    pub(super) acknowledged: u64,
    /// The last that the series has had.
    pub(super) last: u64,
    /// The peer's last.
    pub(super) head: u64,
    /// Whether this run has listed the location. Otherwise a second writer may have acknowledged more.
    pub(super) is_listed: bool,
}

/// Copies the positions up to the head that no pack covers, and those with awaited signatures.
/// Leaves out the `erased` bodies, even if the peer still has them.
///
/// Returns `None` if the peer has removed positions, and only a new listing can tell whether the backup ever
/// had them.
pub(super) async fn copy_missing(
    repo: &Repository,
    series: &mut Series,
    peer: &impl Peer,
    positions: Positions,
    erased: Arc<ErasedIds>,
    roots: Arc<Roots>,
) -> Result<Option<Copied>, Failure> {
    let Positions { acknowledged, last, head, is_listed } = positions;
    let needs_listing = Cell::new(false);
    let mut copied = Copied::default();
    let mut progress = Progress::start();
    let name = series.name.clone();
    let signed_again = find_signed_again(series, peer, &roots).await?;
    let gaps = series.gaps((0, last)).into_iter().chain(signed_again).map(|gap| (gap, false));
    for ((after, until), is_new) in gaps.chain((last < head).then_some(((last, head), true))) {
        // What the peer had removed before the series began was never missed. In a pack that is written again
        // it may have been there.
        let ignored = if after < acknowledged { 0 } else { name.start_position };
        let batches = stream::try_unfold(after, |after| read_batch(peer, (after, until), is_new, ignored))
            .try_take_while(|batch| {
                needs_listing.set(!is_listed && !batch.removed.is_empty());
                std::future::ready(Ok(!needs_listing.get()))
            });
        let mut uploads = std::pin::pin!(
            batches
                .map_ok(|batch| upload(repo, &name, batch, acknowledged, &erased, &roots))
                .try_buffered(UPLOADS_MAX)
        );
        while let Some(packs) = uploads.try_next().await? {
            for pack in packs {
                series.insert(ObjectName::Pack(pack));
                copied.new_transactions += u64::from(pack.transactions);
                copied.new_bytes += pack.checksum.bytes;
            }
            progress.show(&format!(
                "backed up {} transactions, {}",
                copied.new_transactions,
                bytes(copied.new_bytes)
            ));
        }
        if needs_listing.get() {
            return Ok(None);
        }
    }
    Ok(Some(copied))
}

/// The next batch of a stretch, and the position after which the following one begins. `is_new`: the stretch
/// ends at the peer's head. Removed positions up to `ignored` are left out.
async fn read_batch(
    peer: &impl Peer,
    (after, until): Stretch,
    is_new: bool,
    ignored: u64,
) -> Result<Option<(TransactionBatch, u64)>, Failure> {
    if after >= until {
        return Ok(None);
    }
    let request = ReadTransactionsRequest { after, until, ..ReadTransactionsRequest::default() };
    let mut batch = peer.read_transactions(request).await?;
    let next = batch.until;
    if batch.after != after || !(after + 1..=until).contains(&next) {
        return Err(Failure::Failed("the peer sent positions that were not requested".to_owned()));
    }
    batch.removed.retain_mut(|run| {
        run.first = run.first.max(ignored + 1);
        run.first <= run.last
    });
    if is_new && next == until {
        // A restart of the peer raises its head without a transaction, which is no change.
        let used =
            batch.transactions.last().map(|last| last.position).max(batch.removed.last().map(|run| run.last));
        let Some(used) = used else { return Ok(None) };
        batch.until = used;
    }
    Ok(Some((batch, next)))
}

async fn upload(
    repo: &Repository,
    series: &SeriesName,
    batch: TransactionBatch,
    acknowledged: u64,
    erased: &Arc<ErasedIds>,
    roots: &Arc<Roots>,
) -> Result<Vec<PackName>, Failure> {
    let keys = repo.keys.clone();
    let series_name = series.clone();
    let erased = Arc::clone(erased);
    let roots = Arc::clone(roots);
    let encode = move || {
        let mut pack = Pack::of(batch)?;
        pack.retain(|envelope, transaction| {
            transaction.body.take_if(|_| erased.covers(envelope));
            true
        });
        let parts = split_by_validity(pack, &roots).into_iter().map(|mut part| {
            // The lost pack may have had the transactions that the peer has removed since.
            part.is_partial |= part.batch.removed.iter().any(|run| run.first <= acknowledged);
            part.encode(&keys, &series_name)
        });
        Ok::<_, String>(parts.collect::<Vec<_>>())
    };
    let parts = compute(encode).await?.map_err(|how| Failure::Failed(format!("the peer's answer {how}")))?;
    let mut names = Vec::new();
    for (name, content) in parts {
        repo.location.write(series.path_of(&ObjectName::Pack(name)), content).await?;
        names.push(name);
    }
    Ok(names)
}
