//! The addresses at which this peer has reached other members, kept outside the store.
//!
//! No member can dial a peer behind a NAT. If that peer has lost or forgotten the records of the other
//! members, it would otherwise stay cut off for as long as its bootstrap peer is away.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use sorcha_peer_core::path::LinkPath;
use sorcha_peer_core::types::TransportKind;
use sorcha_peer_core::view::PeerView;
use sorcha_state_file::{Format, OnDamage, OnFailedWrite, Policy, StateFile};

/// In the directory of the member's files. Each line has a member's name and its address.
const FALLBACK_FILE: &str = "fallback-addresses";
/// Members that are linked replace the others. Guess: each further address makes a cut-off peer dial the
/// others less often.
const ADDRESSES_MAX: usize = 3;
/// Delay before a failed write is repeated. Guess: the addresses rarely change, so no later write may come.
const RETRY_DELAY: Duration = Duration::from_secs(1);
const POLICY: Policy<FallbackAddresses> = Policy {
    format: Format {
        encode: FallbackAddresses::encode,
        decode: |bytes| Ok(FallbackAddresses::decode(bytes)),
    },
    mode: 0o600,
    on_damage: OnDamage::Ignore,
    on_failed_write: OnFailedWrite::Retry {
        delay: RETRY_DELAY,
        log: |error| tracing::debug!("cannot save the fallback addresses: {error}"),
    },
};

pub(super) fn open_file(members_directory: &Path) -> StateFile<FallbackAddresses> {
    StateFile::new(members_directory.join(FALLBACK_FILE), POLICY)
}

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
    /// Skips lines without a space.
    fn decode(bytes: &[u8]) -> Self {
        let text = String::from_utf8_lossy(bytes);
        let entries = text.lines().filter_map(|line| line.split_once(' ')).take(ADDRESSES_MAX);
        Self(entries.map(|(name, address)| (name.to_owned(), address.to_owned())).collect())
    }

    fn encode(&self) -> Vec<u8> {
        let lines: Vec<_> = self.0.iter().map(|(name, address)| format!("{name} {address}\n")).collect();
        lines.concat().into_bytes()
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
    use super::*;

    fn dialled<'a>(name: &'a str, address: &'a str) -> KnownMember<'a> {
        KnownMember { name, is_linked: true, dialled_address: Some(address) }
    }

    #[test]
    fn a_peer_without_its_store_dials_the_members_that_it_had_reached() {
        let state = tempfile::tempdir().unwrap();
        let file = open_file(state.path());
        let office = dialled("office", "office:1");
        let configured = ["office:1".to_owned()];
        let mut before = file.load().unwrap_or_default();
        before.update(&[office, dialled("depot", "depot:1")], &configured, |_| true);
        file.save(&before).unwrap();
        assert_eq!(std::fs::read(state.path().join(FALLBACK_FILE)).unwrap(), b"depot depot:1\n");

        let mut after = file.load().unwrap();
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
