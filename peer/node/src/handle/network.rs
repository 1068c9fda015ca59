//! The part of the handle that knows the other peers: their links, their bans, and the members of a network
//! without an operator.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwap;
use sorcha_peer_core::Input;
use sorcha_peer_core::ban::Ban;
use sorcha_peer_core::types::PeerId;
use sorcha_peer_core::view::PeerView;
use sorcha_peer_net::reach::ReachHandle;
use sorcha_peer_net::transport::Traffic;
use sorcha_proto::v1::MembersResponse;

use super::command::Command;
use super::command_queue::{CommandQueue, Stopped};
use crate::bans::BanFile;

/// Another peer, with the traffic that the transport has counted for it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PeerWithTraffic {
    pub peer: PeerView,
    /// Bytes sent and received on the link to it, if there is one.
    pub traffic: Traffic,
}

/// Lists, pings and bans other peers.
#[derive(Debug)]
pub struct NetworkHandle {
    queue: CommandQueue,
    reach: ReachHandle,
    ban_file: BanFile,
    members: ArcSwap<MembersResponse>,
    removed_issuers: ArcSwap<Vec<String>>,
}

impl NetworkHandle {
    pub(super) fn new(queue: CommandQueue, reach: ReachHandle, ban_file: BanFile) -> Self {
        Self { queue, reach, ban_file, members: ArcSwap::default(), removed_issuers: ArcSwap::default() }
    }

    /// Whether other peers can dial this one.
    pub fn reach(&self) -> &ReachHandle {
        &self.reach
    }

    /// All other peers, by id.
    pub async fn peer_views(&self) -> Result<Vec<PeerView>, Stopped> {
        self.queue.inspect(|own| own.view.peers(own.now)).await
    }

    /// As [`Self::peer_views`], with the traffic of their links.
    pub async fn peers(&self) -> Result<Vec<PeerWithTraffic>, Stopped> {
        self.queue
            .inspect(|own| {
                let add_traffic = |peer: PeerView| PeerWithTraffic {
                    traffic: peer.link.as_ref().map_or_default(|link| own.transport.traffic(link.link)),
                    peer,
                };
                own.view.peers(own.now).into_iter().map(add_traffic).collect()
            })
            .await
    }

    /// The time of a round trip to a peer; `None` where there is no link, or it ended meanwhile.
    pub async fn ping(&self, peer: PeerId) -> Result<Option<Duration>, Stopped> {
        self.queue.ask(|reply| Command::Ping(peer, reply)).await
    }

    /// All bans, after an optional change: [`Input::Ban`] or [`Input::Unban`].
    pub async fn bans(&self, change: Option<Input>) -> Result<Vec<Ban>, Stopped> {
        if let Some(change) = change {
            self.queue.handle(change).await?;
        }
        self.queue.inspect(|peer| peer.view.bans()).await
    }

    /// Waits until the bans in force are on disk.
    pub async fn save_bans(&self) -> Result<(), String> {
        self.ban_file.save().await
    }

    /// The members of a network without an operator; none in other networks.
    pub fn members(&self) -> Arc<MembersResponse> {
        self.members.load_full()
    }

    pub(crate) fn set_members(&self, members: MembersResponse) {
        self.members.store(Arc::new(members));
    }

    /// See [`Input::Roster`].
    pub(crate) async fn set_roster(&self, members: BTreeSet<PeerId>) -> Result<(), Stopped> {
        self.queue.handle(Input::Roster(members)).await
    }

    /// The names of the removed members that can still issue valid certificates.
    pub fn removed_issuers(&self) -> Arc<Vec<String>> {
        self.removed_issuers.load_full()
    }

    pub(crate) fn set_removed_issuers(&self, names: Vec<String>) {
        self.removed_issuers.store(Arc::new(names));
    }
}
