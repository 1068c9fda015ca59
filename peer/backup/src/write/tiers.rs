//! Decides which neighbouring packs are merged. A transaction is written again only a few times on its way
//! into a full pack.

use std::ops::Range;

use sorcha_peer_wire::BATCH_TRANSACTIONS_MAX;

use crate::names::PackName;

/// A merged pack is no larger than one that the peer fills at once.
pub(super) const PACK_BYTES_MAX: u64 = 4 * 1024 * 1024;
/// The newest packs are merged once there are so many of a similar size. Guess.
const TIER_PACKS_MIN: usize = 10;
/// Packs that can get no further neighbour are merged if there are so many. Two are not worth writing again.
const CLOSED_PACKS_MIN: usize = 3;
/// Limits the time that one merge takes from the next run.
const MERGED_PACKS_MAX: usize = 256;

/// The indices of the packs that each merge joins. The packs must be sorted. No merge spans a gap, which
/// would hide it.
pub(super) fn plan_merges(packs: &[PackName]) -> Vec<Range<usize>> {
    let mut merges = Vec::new();
    let mut start = 0;
    while start < packs.len() {
        let end = start + count_fitting(&packs[start..]).max(1);
        if end == packs.len() {
            merges.extend((start..end).find(|first| is_full_tier(&packs[*first..])).map(|first| first..end));
        } else if end - start >= CLOSED_PACKS_MIN {
            merges.push(start..end);
        }
        start = end;
    }
    merges
}

/// How many of the first packs fit into one.
fn count_fitting(packs: &[PackName]) -> usize {
    let mut until = packs[0].after;
    let mut transactions = 0;
    let mut bytes = 0_u64;
    let fits = |pack: &&PackName| {
        let is_neighbour = pack.after <= until;
        until = until.max(pack.until);
        transactions += u64::from(pack.transactions);
        bytes = bytes.saturating_add(pack.checksum.bytes);
        is_neighbour && transactions <= BATCH_TRANSACTIONS_MAX as u64 && bytes <= PACK_BYTES_MAX
    };
    packs.iter().take(MERGED_PACKS_MAX).take_while(fits).count()
}

/// Whether there are enough packs, and merging them makes the first at least three times as large.
fn is_full_tier(packs: &[PackName]) -> bool {
    packs.len() >= TIER_PACKS_MIN
        && 3 * packs[0].checksum.bytes <= packs.iter().map(|pack| pack.checksum.bytes).sum::<u64>()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pack(after: u64, until: u64) -> PackName {
        let mut pack = PackName { after, until, transactions: (until - after) as u32, ..PackName::default() };
        pack.checksum.bytes = 500 * (until - after);
        pack
    }

    #[test]
    fn ten_thousand_small_runs_leave_few_packs_and_write_each_transaction_a_few_times() {
        let mut packs = Vec::new();
        let mut rewritten = 0;
        for run in 0..10_000 {
            packs.push(pack(run, run + 1));
            for merge in plan_merges(&packs).into_iter().rev() {
                let merged = pack(packs[merge.start].after, packs[merge.end - 1].until);
                rewritten += merged.transactions;
                packs.splice(merge, [merged]);
            }
            assert!(packs.len() <= 32, "{packs:?}");
        }
        assert!(packs.iter().all(|pack| pack.transactions as usize <= BATCH_TRANSACTIONS_MAX));
        assert!(rewritten <= 80_000, "{rewritten}");
    }

    #[test]
    fn no_merge_spans_a_gap() {
        let packs: Vec<_> = (0..5).chain(6..16).map(|after| pack(after, after + 1)).collect();
        assert_eq!(plan_merges(&packs), [0..5, 5..15]);
    }
}
