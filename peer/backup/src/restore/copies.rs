//! Finds the series that a copy of the network, such as a test network, wrote while the original was running.
//!
//! A copy does more harm than to add its own transactions. Its cursors have acknowledged transactions that
//! the original's applications never got. If it has fewer peers, its declarations remove the other writers,
//! which voids their later transactions.

use crate::loaded::LoadedSeries;
use crate::options::RestoreArgs;

/// The older series of the same peer that were still written after this one began. A peer has only one store
/// at a time.
fn find_rivals<'a>(own: &'a LoadedSeries, all: &'a [LoadedSeries]) -> impl Iterator<Item = &'a LoadedSeries> {
    let name = &own.series.name;
    all.iter().filter(move |other| {
        other.series.name < *name
            && other.series.name.has_peer_of(name)
            && other.checkpoint.written_unix_ms > name.started_unix_ms
    })
}

/// Whether a series is of another network than its rival, and ended before that rival. One that went on
/// longer may be its successor.
fn is_copy_of(own: &LoadedSeries, rival: &LoadedSeries) -> bool {
    let ours = &own.checkpoint.network_instances;
    let theirs = &rival.checkpoint.network_instances;
    let is_other_network = if ours.is_empty() || theirs.is_empty() {
        let shares_root =
            own.checkpoint.network_roots.iter().any(|it| rival.checkpoint.network_roots.contains(it));
        !shares_root && !rival.journal.roots.is_empty() && !own.journal.roots.is_subset(&rival.journal.roots)
    } else {
        ours.iter().all(|instance| !theirs.contains(instance))
    };
    is_other_network && (1..rival.checkpoint.written_unix_ms).contains(&own.checkpoint.written_unix_ms)
}

fn is_skipped(own: &LoadedSeries, args: &RestoreArgs) -> bool {
    args.skip_series.contains(&own.series.name.to_string())
}

/// Whether a restore with these options uses a series.
pub(crate) fn is_restored(own: &LoadedSeries, all: &[LoadedSeries], args: &RestoreArgs) -> bool {
    let is_copy = find_rivals(own, all).any(|rival| !is_skipped(rival, args) && is_copy_of(own, rival));
    !is_skipped(own, args) && (args.include_copies || !is_copy)
}

/// A warning for each series that is left out as a copy, or that may be a copy and is restored.
pub(super) fn describe_copies(all: &[LoadedSeries], args: &RestoreArgs) -> Vec<String> {
    let describe = |own: &LoadedSeries| {
        let rival = find_rivals(own, all).find(|rival| !is_skipped(rival, args))?;
        let name = &own.series.name;
        let rival = &rival.series.name;
        Some(if is_restored(own, all, args) {
            format!(
                "The series {name} was written at the same time as {rival}. If a test network wrote it, restore into empty peers with --skip-series {name}."
            )
        } else {
            format!(
                "The series {name} is left out, because another network wrote it while the network of {rival} was running. If that was no test network, restore with --include-copies."
            )
        })
    };
    all.iter().filter(|own| !args.include_copies && !is_skipped(own, args)).filter_map(describe).collect()
}
