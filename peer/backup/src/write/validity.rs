//! Sets apart the transactions that a peer has signed without a valid certificate. It signs them again later,
//! at the same positions, so they wait in partial packs of their own until the writer can copy the new
//! signatures.

use sorcha_cli::Failure;
use sorcha_peer_cursors::delivery::RunSet;

use crate::calls::{Peer, read_headers};
use crate::catalog::{Series, Stretch};
use crate::names::PackName;
use crate::pack::Pack;
use crate::verdict::Roots;

/// Divides a pack so that those transactions are in packs that await signatures.
pub(super) fn split_by_validity(pack: Pack, roots: &Roots) -> Vec<Pack> {
    let waiting = join_positions(roots.find_outside_validity(&pack));
    if waiting.is_empty() {
        return vec![pack];
    }
    let mut parts = Vec::new();
    let mut done = pack.batch.after;
    for (after, until) in waiting {
        let mut part = pack.cut(after, until);
        part.is_partial = true;
        parts.extend([pack.cut(done, after), part]);
        done = until;
    }
    parts.push(pack.cut(done, pack.batch.until));
    parts.retain(|part| part.batch.after < part.batch.until);
    parts
}

/// The positions that await signatures which the peer has by now.
pub(super) async fn find_signed_again(
    series: &Series,
    peer: &impl Peer,
    roots: &Roots,
) -> Result<Vec<Stretch>, Failure> {
    let mut signed = Vec::new();
    for (mut after, until) in series.incomplete((0, series.last_position())) {
        let mut waiting = series.partial_packs((after, until));
        waiting.retain(PackName::awaits_signatures);
        while after < until && !waiting.is_empty() {
            let pack = read_headers(peer, (after, until), 0).await?;
            let outside = roots.find_outside_validity(&pack);
            signed.extend(join_positions(pack.batch.transactions.iter().map(|one| one.position).filter(
                |position| {
                    !outside.contains(position)
                        && waiting.iter().any(|name| (name.after + 1..=name.until).contains(position))
                },
            )));
            after = pack.batch.until.max(after + 1);
        }
    }
    Ok(signed)
}

/// Joins consecutive positions.
fn join_positions(positions: impl IntoIterator<Item = u64>) -> Vec<Stretch> {
    let runs: RunSet = positions.into_iter().collect();
    runs.iter().map(|(first, last)| (first.saturating_sub(1), *last)).collect()
}
