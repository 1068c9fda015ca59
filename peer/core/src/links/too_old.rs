//! `TooOldPeers`: the peers whose links this peer has refused because of their version. The status names
//! them, so that their administrators upgrade them.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::message::Hello;
use crate::types::{PeerId, Time};
use crate::view::{Size, TooOldPeer};

/// A refused peer is reported for this long. One that keeps running tries again several times meanwhile.
const REPORTED_FOR: Duration = Duration::from_secs(10 * 60);
/// Most peers that are reported at a time. Further ones follow as these are upgraded.
const PEERS_MAX: usize = 64;

/// The refused peers, each with the time of its latest refusal.
#[derive(Debug, Default)]
pub(crate) struct TooOldPeers(BTreeMap<PeerId, (TooOldPeer, Time)>);

impl TooOldPeers {
    pub(super) fn size(&self) -> Size {
        Size { name: "peers that are too old", len: self.0.len(), max: PEERS_MAX }
    }

    /// Records that the peer with this URI and hello is refused, and returns its description.
    pub(super) fn refuse(&mut self, uri: &str, hello: &Hello, now: Time) -> TooOldPeer {
        let software = hello.record.as_ref().map(|signed| &signed.record.software);
        // `software` ends in the version, after a space or a slash.
        let version = software.and_then(|software| software.rsplit([' ', '/']).next());
        let is_version = |text: &&str| text.split('.').all(|part| part.parse::<u16>().is_ok());
        let peer = TooOldPeer { uri: uri.to_owned(), version: version.filter(is_version).map(str::to_owned) };
        let id = PeerId::of_uri(uri);
        self.0.retain(|other, (_, at)| *other != id && now.since(*at) < REPORTED_FOR);
        if self.0.len() < PEERS_MAX {
            self.0.insert(id, (peer.clone(), now));
        }
        peer
    }

    /// Forgets a peer that has been upgraded.
    pub(super) fn forget(&mut self, peer: &PeerId) {
        self.0.remove(peer);
    }

    pub(crate) fn list(&self, now: Time) -> Vec<TooOldPeer> {
        let recent = self.0.values().filter(|(_, at)| now.since(*at) < REPORTED_FOR);
        recent.map(|(peer, _)| peer.clone()).collect()
    }
}
