//! The checks of `register remove` before and after it cuts a writer off. No I/O.
//!
//! What the remaining members hold of the writer stays valid (`sorcha_registers::PendingRemovals`). But a
//! transaction is lost to them if it was confirmed only by peers that leave too. The command refuses that
//! unless it is forced.

use sorcha_peer_core::types::{PeerId, WallTime};
use sorcha_peer_core::view::{PeerView, RegisterView};
use sorcha_registers::{Edit, Role};

use super::name_list::summarize_names;

/// If it is not known when a writer was last online, members that were removed within this time count as
/// holders of its transactions. Guess: the peers of one firm are removed on one day.
const FORMER_HOLDER_MS: u64 = 24 * 60 * 60 * 1000;

pub(super) fn removed_writers<'a>(view: &'a RegisterView, edit: &Edit) -> Vec<&'a str> {
    let stays = |peer: &str| edit.members.get(peer).is_some_and(|roles| roles.is_writer);
    view.declaration.with_role(Role::Writer).filter(|peer| !stays(peer)).collect()
}

/// Whether one of the `writers` that are about to be removed is linked, and may hold transactions that this
/// peer lacks.
pub(super) fn needs_comparison(view: &RegisterView, writers: &[&str]) -> bool {
    let mut peers = writers.iter().map(|uri| PeerId::of_uri(uri));
    peers.any(|peer| is_exchanging(view, peer) && !view.compared.contains(&peer))
}

/// Whether the removal of `writer` waits for a report that will come in a moment, from this peer or a linked
/// one.
pub(super) fn expects_report(view: &RegisterView, own: &str, writer: &str) -> bool {
    view.removals
        .awaited(&view.declaration, writer)
        .members
        .into_iter()
        .any(|uri| uri == own || is_exchanging(view, PeerId::of_uri(uri)))
}

fn is_exchanging(view: &RegisterView, peer: PeerId) -> bool {
    view.linked.contains(&peer) && !view.refusing.contains(&peer)
}

/// Why the removal of `writer` by the owner `own` could void confirmed transactions, and what to do. `peers`:
/// all known peers.
pub(super) fn find_risk(
    view: &RegisterView,
    edit: &Edit,
    own: &str,
    writer: &str,
    peers: &[PeerView],
    now: WallTime,
) -> Option<String> {
    let declaration = &view.declaration;
    let id = PeerId::of_uri(writer);
    let name = &declaration.name;
    if writer == own || view.compared.contains(&id) {
        return None;
    }
    let known = |id: PeerId| peers.iter().find(|peer| peer.id == id);
    let last_seen = known(id).and_then(|peer| peer.last_seen);
    let since = last_seen.map_or(now.as_unix_ms().saturating_sub(FORMER_HOLDER_MS), WallTime::as_unix_ms);
    let may_hold_more = |uri: &&str| {
        let peer = PeerId::of_uri(uri);
        let holds_none = view.refusing.contains(&peer);
        let last_change = declaration.changes(uri, Role::Member).last();
        // A former member that is linked was most likely linked, and compared, before its removal.
        let is_away = || known(peer).is_none_or(|peer| peer.link.is_none());
        let was_member =
            last_change.is_some_and(|change| change.is_grant || change.at_unix_ms > since && is_away());
        let leaves = was_member && !edit.members.contains_key(*uri);
        *uri != own && *uri != writer && leaves && !holds_none && !view.compared.contains(&peer)
    };
    let holders = summarize_names(declaration.peers().filter(may_hold_more))?;
    Some(format!(
        "removing {writer} from register {name} could void transactions that were confirmed to it, because this peer cannot \
         synchronise with the writer or with {holders}, which will no longer be members: try again when either the writer or \
         all of those peers are connected, or accept the loss with --force"
    ))
}
