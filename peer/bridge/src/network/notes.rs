//! Keeps the latest *note* of each kind, for each bridge and register. A note is a state update that a bridge
//! publishes as a transaction. There are four kinds:
//!
//! - A *choice* records what the bridge's user has shared or subscribed to. The bridge reads its choices back
//!   after a restart.
//! - A *head* is the home's offer of a register, with the height and hash that it has published.
//! - A *progress* note reports the height of a replica, and whether it has forked.
//! - A *claim* tells a home that another installation seals its register too.

use std::collections::{BTreeMap, HashMap};

use sorcha_proto::v1::Transaction;

use super::channel::{Channel, is_register_id};
use super::messages::{Choice, Claim, Head, Note, NoteContent, Progress};

/// Open notes of one other bridge: several times what 128 registers need. Further ones are ignored.
const OPEN_NOTES_PER_ORIGIN_MAX: usize = 1_024;
/// A bridge that has not repeated a note for so long counts as gone. It repeats its notes at least daily.
const AGE_MAX_MS: u64 = 3 * 24 * 3_600_000;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum NoteKind {
    Choice,
    Head,
    Progress,
    Claim,
}

impl NoteKind {
    fn of(content: &NoteContent) -> Self {
        match content {
            NoteContent::Choice(_) => Self::Choice,
            NoteContent::Head(_) => Self::Head,
            NoteContent::Progress(_) => Self::Progress,
            NoteContent::Claim(_) => Self::Claim,
        }
    }
}

/// A note, and how it came.
#[derive(Debug, Clone)]
pub(crate) struct NoteEntry {
    pub(crate) channel: Channel,
    /// SPIFFE URI.
    pub(crate) origin: String,
    pub(crate) note: Note,
    /// When it was last published, by the origin's clock, and when that arrived, by this peer's.
    pub(crate) published_unix_ms: u64,
    pub(crate) received_unix_ms: u64,
}

impl NoteEntry {
    pub(crate) fn is_choice(&self) -> bool {
        NoteKind::of(&self.note.content) == NoteKind::Choice
    }

    /// Whether the origin has published the note in the last few days.
    pub(crate) fn is_recent(&self, now_unix_ms: u64) -> bool {
        self.received_unix_ms + AGE_MAX_MS > now_unix_ms
    }

    pub(crate) fn received(channel: Channel, header: &Transaction, note: Note) -> Self {
        let published_unix_ms = header.published_unix_ms;
        let received_unix_ms = header.received_unix_ms;
        Self { channel, origin: header.origin.clone(), note, published_unix_ms, received_unix_ms }
    }
}

/// The table of notes.
#[derive(Debug, Default)]
pub(crate) struct Notes {
    /// Whether all notes that the peer held at the start have been read.
    pub(crate) is_loaded: bool,
    /// Whether they have been read again since the peer caught up, so that they include those of a lost disk.
    pub(crate) is_complete: bool,
    entries: BTreeMap<(Channel, String, NoteKind), NoteEntry>,
    open_counts: HashMap<String, usize>,
}

impl Notes {
    /// Keeps a note unless a later one is known. Returns whether it is new.
    pub(crate) fn insert(&mut self, entry: NoteEntry, own_uri: &str) -> bool {
        let kind = NoteKind::of(&entry.note.content);
        let is_own = entry.origin == own_uri;
        let is_entitled = match kind {
            NoteKind::Choice => is_own,
            NoteKind::Head => entry.channel.private_home.as_ref().is_none_or(|home| *home == entry.origin),
            NoteKind::Progress | NoteKind::Claim => true,
        };
        if !is_entitled
            || !is_register_id(&entry.note.register)
            || entry.note.register != entry.channel.register
        {
            return false;
        }
        let key = (entry.channel.clone(), entry.origin.clone(), kind);
        let order = |entry: &NoteEntry| (entry.note.unix_ms, entry.published_unix_ms);
        match self.entries.get(&key) {
            Some(known) if order(known) >= order(&entry) => return false,
            None if !is_own && !entry.channel.is_private() => {
                let count = self.open_counts.entry(entry.origin.clone()).or_default();
                if *count >= OPEN_NOTES_PER_ORIGIN_MAX {
                    return false;
                }
                *count += 1;
            }
            _ => {}
        }
        self.entries.insert(key, entry);
        true
    }

    pub(crate) fn all(&self) -> impl Iterator<Item = &NoteEntry> {
        self.entries.values()
    }

    /// The notes about a register, on all channels.
    pub(crate) fn about<'a>(&'a self, register: &str) -> impl Iterator<Item = &'a NoteEntry> {
        let first = (Channel::open(register), String::new(), NoteKind::Choice);
        self.entries
            .range(first..)
            .map(|(_, entry)| entry)
            .take_while(move |entry| entry.channel.register == register)
    }

    /// The time for a new note of this bridge: later than its earlier ones, also after its clock was set
    /// back.
    pub(crate) fn next_time(
        &self,
        register: &str,
        content: &NoteContent,
        own_uri: &str,
        now_unix_ms: u64,
    ) -> u64 {
        let is_replaced = |entry: &&NoteEntry| {
            entry.origin == own_uri && NoteKind::of(&entry.note.content) == NoteKind::of(content)
        };
        self.about(register)
            .filter(is_replaced)
            .map(|entry| entry.note.unix_ms + 1)
            .fold(now_unix_ms, u64::max)
    }

    /// The user's latest choice about a register.
    pub(crate) fn choice<'a>(&'a self, register: &str) -> Option<(&'a NoteEntry, &'a Choice)> {
        let choices = self.about(register).filter_map(|entry| match &entry.note.content {
            NoteContent::Choice(choice) => Some((entry, choice)),
            _ => None,
        });
        choices.max_by_key(|(entry, _)| entry.note.unix_ms)
    }

    fn find(&self, channel: &Channel, origin: &str, kind: NoteKind) -> Option<&NoteEntry> {
        self.entries.get(&(channel.clone(), origin.to_owned(), kind))
    }

    /// The note of a home, unless the home has ended it.
    pub(crate) fn offer(&self, channel: &Channel, home: &str) -> Option<&Head> {
        self.head(channel, home).filter(|(entry, _)| !entry.note.is_ended).map(|(_, head)| head)
    }

    pub(crate) fn head(&self, channel: &Channel, home: &str) -> Option<(&NoteEntry, &Head)> {
        let entry = self.find(channel, home, NoteKind::Head)?;
        let NoteContent::Head(head) = &entry.note.content else { return None };
        Some((entry, head))
    }

    /// The home that a replica follows.
    pub(crate) fn home_of(&self, channel: &Channel, replica: &str) -> Option<&str> {
        let entry = self.find(channel, replica, NoteKind::Progress)?;
        let NoteContent::Progress(progress) = &entry.note.content else { return None };
        Some(&progress.home)
    }

    /// Whether a replica has said that it no longer copies on this channel.
    pub(crate) fn has_left(&self, channel: &Channel, replica: &str) -> bool {
        self.find(channel, replica, NoteKind::Progress).is_some_and(|entry| entry.note.is_ended)
    }

    /// Whether a home has said that it no longer shares on this channel.
    pub(crate) fn has_stepped_down(&self, channel: &Channel, home: &str) -> bool {
        self.head(channel, home).is_some_and(|(entry, _)| entry.note.is_ended)
    }

    /// The claim of a home, unless it has ended.
    pub(crate) fn claim(&self, channel: &Channel, home: &str) -> Option<&Claim> {
        let entry = self.find(channel, home, NoteKind::Claim)?;
        let NoteContent::Claim(claim) = &entry.note.content else { return None };
        (!entry.note.is_ended).then_some(claim)
    }

    /// When an installation last reported as a replica of a register; 0: no note says that it was one.
    pub(crate) fn copied_until(&self, register: &str, origin: &str) -> u64 {
        let times = self.about(register).filter(|entry| entry.origin == origin).map(|entry| {
            match &entry.note.content {
                NoteContent::Progress(_) => entry.note.unix_ms,
                NoteContent::Claim(claim) => claim.copied_until_unix_ms,
                _ => 0,
            }
        });
        times.max().unwrap_or_default()
    }

    /// What the replicas of a home last reported.
    pub(crate) fn progress<'a>(
        &'a self,
        channel: &'a Channel,
        home: &'a str,
    ) -> impl Iterator<Item = (&'a NoteEntry, &'a Progress)> {
        self.about(&channel.register).filter_map(move |entry| match &entry.note.content {
            NoteContent::Progress(progress)
                if entry.channel == *channel && progress.home == home && !entry.note.is_ended =>
            {
                Some((entry, progress))
            }
            _ => None,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const REGISTER: &str = "0f6d2c1e8b5a4d3f9e7c6b5a49382716";

    fn entry(channel: Channel, origin: &str, unix_ms: u64, content: NoteContent) -> NoteEntry {
        let note = Note { register: channel.register.clone(), unix_ms, is_ended: false, content };
        NoteEntry { channel, origin: origin.to_owned(), note, published_unix_ms: 0, received_unix_ms: 0 }
    }

    #[test]
    fn the_latest_own_choice_counts_in_any_order_of_arrival() {
        let mut notes = Notes::default();
        let choice =
            |channel, origin, unix_ms, choice| entry(channel, origin, unix_ms, NoteContent::Choice(choice));
        assert!(notes.insert(choice(Channel::private(REGISTER, "me"), "me", 7, Choice::Unshare), "me"));
        assert!(notes.insert(choice(Channel::open(REGISTER), "me", 5, Choice::Share), "me"));
        assert!(!notes.insert(choice(Channel::private(REGISTER, "me"), "me", 6, Choice::Share), "me"));
        assert!(!notes.insert(choice(Channel::open(REGISTER), "other", 9, Choice::Share), "me"));
        assert_eq!(notes.choice(REGISTER).map(|(_, choice)| choice), Some(&Choice::Unshare));
        assert_eq!(notes.next_time(REGISTER, &NoteContent::Choice(Choice::Share), "me", 1), 8);
    }

    #[test]
    fn a_peer_can_neither_speak_for_a_private_home_nor_crowd_out_other_offers() {
        let mut notes = Notes::default();
        let mut offer = |channel, origin| {
            notes.insert(entry(channel, origin, 1, NoteContent::Head(Head::default())), "me")
        };
        assert!(!offer(Channel::private(REGISTER, "home"), "member"));
        let kept = (0..2 * OPEN_NOTES_PER_ORIGIN_MAX)
            .filter(|id| offer(Channel::open(&format!("{id:032x}")), "flood"));
        assert_eq!(kept.count(), OPEN_NOTES_PER_ORIGIN_MAX);
        assert!(offer(Channel::open(REGISTER), "home"));
    }
}
