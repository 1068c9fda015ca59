//! The addresses at which this peer has reached other members, kept outside the store.
//!
//! No member can dial a peer behind a NAT. If that peer has lost or forgotten the records of the other
//! members, it would otherwise stay cut off for as long as its bootstrap peer is away.

use std::collections::BTreeMap;

use sorcha_peer_core::path::LinkPath;
use sorcha_peer_core::types::TransportKind;
use sorcha_peer_core::view::PeerView;
use sorcha_pki::files::{read_optional, write};

use super::files::{MemberFiles, MembersError};

/// In the directory of the member's files. Each line has a member's name and its address.
const FALLBACK_FILE: &str = "fallback-addresses";
/// Members that are linked replace the others. Guess: each further address makes a cut-off peer dial the
/// others less often.
const ADDRESSES_MAX: usize = 3;

/// A member whose record this peer has.
#[derive(Debug, Clone, Copy)]
pub(super) struct KnownMember<'a> {
    name: &'a str,
    is_linked: bool,
    /// Set if this peer has opened the link, by a plain dial.
    dialled_address: Option<&'a str>,
}

impl<'a> From<&'a PeerView> for KnownMember<'a> {
    fn from(peer: &'a PeerView) -> Self {
        let dialled = peer.link.as_ref().filter(|link| {
            link.dialled && link.path == LinkPath::Direct && link.transport != TransportKind::Relayed
        });
        Self {
            name: peer.uri.rsplit('/').next().unwrap_or_default(),
            is_linked: peer.link.is_some(),
            dialled_address: dialled.map(|link| link.address.as_str()),
        }
    }
}

/// The last working addresses of a few members, by name.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct FallbackAddresses(BTreeMap<String, String>);

impl FallbackAddresses {
    pub(super) fn load(files: &MemberFiles) -> Result<Self, MembersError> {
        let bytes = read_optional(&files.directory.join(FALLBACK_FILE))?;
        let text = String::from_utf8_lossy(&bytes);
        let entries = text.lines().filter_map(|line| line.split_once(' ')).take(ADDRESSES_MAX);
        Ok(Self(entries.map(|(name, address)| (name.to_owned(), address.to_owned())).collect()))
    }

    pub(super) fn save(&self, files: &MemberFiles) -> Result<(), MembersError> {
        let lines: Vec<_> = self.0.iter().map(|(name, address)| format!("{name} {address}\n")).collect();
        Ok(write(&files.directory.join(FALLBACK_FILE), lines.concat().as_bytes(), 0o600)?)
    }

    /// Takes the addresses of the present links. Drops former members, and members that are at one of the
    /// `configured` addresses.
    pub(super) fn update(
        &mut self,
        known: &[KnownMember<'_>],
        configured: &[String],
        is_member: impl Fn(&str) -> bool,
    ) {
        let mut earlier = std::mem::take(&mut self.0);
        let mut present = Vec::new();
        for member in known {
            if let Some(address) = member.dialled_address {
                earlier.remove(member.name);
                present.push((member.name.to_owned(), address.to_owned()));
            }
        }
        let entries = present.into_iter().chain(earlier);
        let useful = entries.filter(|(name, address)| is_member(name) && !configured.contains(address));
        self.0 = useful.take(ADDRESSES_MAX).collect();
    }

    /// The addresses to dial now. A linked peer learns of the members from its neighbours, and a known member
    /// is dialled anyway.
    pub(super) fn list_needed(&self, known: &[KnownMember<'_>]) -> Vec<String> {
        let is_needed = |name: &str| known.iter().all(|member| !member.is_linked && member.name != name);
        self.0.iter().filter(|(name, _)| is_needed(name)).map(|(_, address)| address.clone()).collect()
    }
}

#[cfg(test)]
mod tests {
    use sorcha_pki::SpiffeId;

    use super::*;

    fn dialled<'a>(name: &'a str, address: &'a str) -> KnownMember<'a> {
        KnownMember { name, is_linked: true, dialled_address: Some(address) }
    }

    #[test]
    fn a_peer_without_its_store_dials_the_members_that_it_had_reached() {
        let state = tempfile::tempdir().unwrap();
        let files =
            MemberFiles::new(state.path(), state.path(), SpiffeId::new("acme", "acme", "shop").unwrap());
        std::fs::create_dir(&files.directory).unwrap();
        let office = dialled("office", "office:1");
        let configured = ["office:1".to_owned()];
        let mut before = FallbackAddresses::load(&files).unwrap();
        before.update(&[office, dialled("depot", "depot:1")], &configured, |_| true);
        before.save(&files).unwrap();

        let mut after = FallbackAddresses::load(&files).unwrap();
        after.update(&[], &configured, |_| true);
        let unlinked = |name| KnownMember { name, is_linked: false, dialled_address: None };
        assert_eq!(after.list_needed(&[]), ["depot:1"]);
        assert_eq!(after.list_needed(&[unlinked("office")]), ["depot:1"]);
        assert!(after.list_needed(&[unlinked("depot")]).is_empty());
        assert!(after.list_needed(&[office]).is_empty());
    }

    #[test]
    fn working_addresses_replace_old_ones_and_removed_members_are_dropped() {
        let mut fallback = FallbackAddresses::default();
        fallback.update(&[dialled("a", "a:1"), dialled("b", "b:1"), dialled("c", "c:1")], &[], |_| true);
        fallback.update(&[dialled("a", "a:2"), dialled("d", "d:1")], &[], |_| true);
        assert_eq!(fallback.list_needed(&[]), ["a:2", "b:1", "d:1"]);
        fallback.update(&[], &[], |name| name != "b");
        assert_eq!(fallback.list_needed(&[]), ["a:2", "d:1"]);
    }
}
