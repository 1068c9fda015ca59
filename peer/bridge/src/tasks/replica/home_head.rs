//! What a replica knows about the end of its home's register. Two sources tell it: the home's note, and each
//! docket that the home publishes.

use crate::network::messages::Head;

/// The latest that the home has said about its register.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct HomeHead {
    /// By the home's clock.
    pub(super) unix_ms: u64,
    pub(super) height: u64,
    /// Of the last docket. An old docket that is published again names the height, but not this hash.
    pub(super) hash: Option<String>,
    pub(super) name: String,
}

impl HomeHead {
    pub(super) fn from_note(unix_ms: u64, head: &Head) -> Self {
        Self { unix_ms, height: head.height, hash: Some(head.hash.clone()), name: head.name.clone() }
    }

    /// Takes the home's current note. An older note still supplies a missing hash, because the home writes
    /// no new note until its register changes, and the replica cannot notice a fork without the hash.
    pub(super) fn apply_note(&mut self, note: Self) {
        if self.unix_ms < note.unix_ms {
            *self = note;
        } else if self.height == note.height && self.hash.is_none() {
            self.hash = note.hash;
        }
    }

    /// Takes what the message of a docket says. If the home writes notes, only a note lowers the height: an
    /// old docket that is published again may name a height that is already outdated.
    pub(super) fn apply_docket(&mut self, mut docket: Self, has_note: bool) {
        if docket.unix_ms < self.unix_ms || has_note && docket.height < self.height {
            return;
        }
        if docket.height == self.height && docket.hash.is_none() {
            docket.hash = self.hash.take();
        }
        *self = docket;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn head(unix_ms: u64, height: u64, hash: Option<&str>) -> HomeHead {
        HomeHead { unix_ms, height, hash: hash.map(str::to_owned), name: "Orders".to_owned() }
    }

    #[test]
    fn an_old_docket_that_is_published_again_leaves_the_hash_of_the_last_one() {
        for has_note in [false, true] {
            let mut known = head(10, 9, Some("last"));
            known.apply_docket(head(11, 9, None), has_note);
            assert_eq!(known, head(11, 9, Some("last")));
        }
    }

    #[test]
    fn an_older_note_supplies_only_the_hash_of_its_own_height() {
        let mut known = head(10, 8, Some("earlier"));
        known.apply_docket(head(12, 9, None), true);
        known.apply_note(head(10, 8, Some("earlier")));
        assert_eq!(known, head(12, 9, None));
        known.apply_note(head(11, 9, Some("last")));
        assert_eq!(known, head(12, 9, Some("last")));
    }

    #[test]
    fn only_a_note_lowers_the_height_of_a_home_that_writes_notes() {
        let mut known = head(10, 9, Some("last"));
        known.apply_docket(head(11, 8, Some("earlier")), true);
        assert_eq!(known, head(10, 9, Some("last")));
        known.apply_note(head(12, 8, Some("earlier")));
        assert_eq!(known, head(12, 8, Some("earlier")));
    }
}
