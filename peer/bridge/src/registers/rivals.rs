//! Finds the *rivals* of a home: other installations that also claim to seal its register. This happens when
//! a copy replaces a home that seemed lost, and the old home returns.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use super::agreement::Chain;
use crate::network::channel::Channel;
use crate::network::messages::{Cause, Choice, Fork, NoteContent};
use crate::network::notes::{NoteEntry, Notes};
use crate::network::view::PeerView;

/// Further rivals are ignored, so that the hashes for all of them fit into one note.
const RIVALS_MAX: usize = 4;
/// Each exchange of claims divides the dockets in doubt into so many parts. Five exchanges find a fork among
/// a million dockets.
const PARTS: u64 = 16;

/// Another home of a register, as its notes describe it.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Rival {
    /// SPIFFE URI.
    pub(crate) peer: String,
    /// For some heights, the hash of its last docket.
    pub(crate) hashes: BTreeMap<u64, String>,
    /// The channels that carry its notes.
    pub(crate) channels: BTreeSet<Channel>,
    /// When it last reported as a copy; 0: never.
    pub(crate) copied_until_unix_ms: u64,
    /// Whether this installation could subscribe to it.
    pub(crate) is_offered: bool,
    /// False for a home that is lost, and has only left its last note behind.
    pub(crate) is_running: bool,
}

/// How much of its chain a rival shares with this installation.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Overlap {
    /// The greatest height at which both are known to have the same hash.
    pub(crate) common: u64,
    /// The lowest height at which they are known to differ.
    pub(crate) differing: Option<u64>,
}

impl Rival {
    /// The number of its dockets.
    pub(crate) fn height(&self) -> u64 {
        self.hashes.last_key_value().map_or(0, |(height, _)| *height)
    }

    /// Its dockets, for a comparison with this home.
    pub(crate) fn chain(&self, overlap: Overlap) -> Chain {
        let fork =
            overlap.differing.map(|height| Fork { at: height - 1, is_exact: height == overlap.common + 1 });
        Chain { height: self.height(), fork, cause: Cause::OtherHome }
    }
}

impl Overlap {
    /// The heights whose hashes let the rival narrow the fork down. They include both bounds, so that no
    /// exchange loses ground.
    pub(crate) fn heights_in_doubt(self) -> impl Iterator<Item = u64> {
        let distance = self.differing.map_or(0, |height| height - self.common);
        (0..=PARTS).map(move |part| self.common + distance * part / PARTS)
    }
}

/// The other installations that claim to be the home of a register, the running ones first. `heartbeats`:
/// when each was last heard.
pub(crate) fn find_rivals(
    id: &str,
    notes: &Notes,
    view: &PeerView,
    heartbeats: &HashMap<String, u64>,
    now_unix_ms: u64,
) -> Vec<Rival> {
    let chosen_unix_ms = notes.choice(id).map_or(0, |(entry, _)| entry.note.unix_ms);
    let is_in_force = |entry: &&NoteEntry| {
        matches!(entry.note.content, NoteContent::Head(_) | NoteContent::Claim(_))
            && entry.origin != view.uri
            && !entry.note.is_ended
            && view.has_access(&entry.channel, &entry.origin)
            && view.has_access(&entry.channel, &view.uri)
    };
    let mut rivals: BTreeMap<&String, Rival> = BTreeMap::new();
    for entry in notes.about(id).filter(is_in_force) {
        let rival = rivals
            .entry(&entry.origin)
            .or_insert_with(|| Rival { peer: entry.origin.clone(), ..Rival::default() });
        rival.channels.insert(entry.channel.clone());
        if let NoteContent::Head(head) = &entry.note.content {
            // The last heartbeat of a lost home is older than the command that has replaced it.
            let heard = heartbeats.get(&entry.origin).filter(|heard| **heard > chosen_unix_ms);
            rival.is_running |= heard.is_some_and(|heard| head.is_heard(*heard, now_unix_ms));
            rival.is_offered = true;
            rival.hashes.entry(head.height).or_insert_with(|| head.hash.clone());
        } else if let NoteContent::Claim(claim) = &entry.note.content {
            rival.is_running |= claim.rivals.contains(&view.uri) && entry.is_recent(now_unix_ms);
            rival.copied_until_unix_ms = rival.copied_until_unix_ms.max(claim.copied_until_unix_ms);
            rival.hashes.extend(claim.hashes.clone());
        }
    }
    let mut rivals: Vec<Rival> = rivals.into_values().collect();
    rivals.sort_by_key(|rival| !rival.is_running);
    rivals.truncate(RIVALS_MAX);
    rivals
}

/// Whether a rival knows from a channel that this installation has the register. Any peer can offer any id,
/// and must not be answered with the height and hashes of a private register.
pub(crate) fn is_acquainted(notes: &Notes, channel: &Channel, own_uri: &str, rival: &str) -> bool {
    let mut own =
        notes.about(&channel.register).filter(|entry| entry.channel == *channel && entry.origin == own_uri);
    own.any(|entry| match &entry.note.content {
        _ if channel.is_private() => true,
        NoteContent::Choice(Choice::Subscribe { home, .. } | Choice::Unsubscribe { home }) => home == rival,
        NoteContent::Choice(_) => false,
        NoteContent::Head(_) => !entry.note.is_ended,
        NoteContent::Progress(progress) => progress.home == rival,
        NoteContent::Claim(claim) => {
            claim.copied_until_unix_ms > 0 && claim.rivals.iter().any(|named| named == rival)
        }
    })
}
