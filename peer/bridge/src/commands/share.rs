//! The commands `share` and `unshare`, which control which other installations may copy a Sorcha register.
//! They run at the register's home.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use super::refusal::Refusal;
use super::target::{begin, check_room, find, resolve_member, stated};
use crate::bridge::Bridge;
use crate::installation::services::SYSTEM_REGISTER;
use crate::network::channel::{Channel, join_peer_names, peer_name, peer_uri};
use crate::network::members::set_members;
use crate::network::messages::{Choice, NoteContent};
use crate::network::view::{PeerView, PrivateShare};
use crate::registers::offers::Offer;
use crate::registers::plan::{Activity, Role};
use crate::tasks::supervisor::Supervisor;

#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct ShareRequest {
    pub(crate) with: Vec<String>,
    pub(crate) readers: Vec<String>,
    pub(crate) public: bool,
}

#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct UnshareRequest {
    /// Without any, sharing ends.
    pub(crate) peers: Vec<String>,
}

pub(crate) async fn share(
    supervisor: &Supervisor,
    id: &str,
    request: ShareRequest,
) -> Result<String, Refusal> {
    if request.public == (request.with.len() + request.readers.len() > 0) {
        return Err(Refusal::invalid("name the members with --with and --readers, or else give --public"));
    }
    let bridge = &supervisor.bridge;
    let (_changing, view) = begin(supervisor).await?;
    check_shareable(bridge, id).await?;
    let channel = bridge.register(id).and_then(|register| register.assignment.channel().cloned());
    let message = if request.public {
        if channel.is_some_and(|channel| channel.is_private()) {
            let advice = "to let every peer read all of it, run `sorcha-bridge unshare` first";
            return Err(Refusal::conflict(format!("register {id} is private: {advice}")));
        }
        bridge.publish_note(&Channel::open(id), NoteContent::Choice(Choice::Share)).await?;
        format!("register {id} is public: every peer of the network can read it and submit to it")
    } else {
        let message = add_members(bridge, &view, id, channel.as_ref(), &request).await?;
        let was_public = bridge.head_note(&Channel::open(id), &view.uri).is_some();
        message
            + if was_public {
                "\nwhat was published while it was public stays readable for every peer"
            } else {
                ""
            }
    };
    supervisor.reconcile().await;
    let rivals = bridge.offers().into_iter().filter(|offer| offer.id == id);
    let warn = |offer: Offer| {
        format!(
            "\nwarning: {} offers this register too: it has two homes until one becomes a copy, and `sorcha-bridge status` shows whether they differ",
            peer_name(&offer.home, &view.uri)
        )
    };
    Ok(message + &rivals.map(warn).collect::<String>())
}

pub(super) async fn check_shareable(bridge: &Bridge, id: &str) -> Result<(), Refusal> {
    if id == SYSTEM_REGISTER {
        return Err(Refusal::conflict("the system register cannot be shared: each installation has its own"));
    }
    check_not_stated(bridge, id)?;
    if let Some(copy) = bridge.register(id).filter(|it| it.assignment.role == Role::Replica) {
        if bridge.with_planner(|planner| planner.stated_home(id)).is_some() {
            return Err(stated(id, "`subscribe` or `registers` as a copy"));
        }
        if copy.assignment.activity != Activity::Unsubscribed {
            let home = peer_name(&copy.assignment.home, &bridge.view().uri);
            return Err(Refusal::conflict(format!(
                "register {id} is a copy: share it at its home {home}. If the home is permanently lost, unsubscribe here first"
            )));
        }
    }
    if bridge.services.register(id).await?.is_none() {
        return Err(Refusal::not_found(format!(
            "this installation does not have the register {id}: share it at its home"
        )));
    }
    check_room(bridge, id, Role::Home)
}

pub(super) fn check_not_stated(bridge: &Bridge, id: &str) -> Result<(), Refusal> {
    let is_stated = bridge.config.sharing.members().any(|member| member.id == id);
    if is_stated { Err(stated(id, "`share`")) } else { Ok(()) }
}

/// `channel`: on which the register is shared now.
async fn add_members(
    bridge: &Bridge,
    view: &PeerView,
    id: &str,
    channel: Option<&Channel>,
    request: &ShareRequest,
) -> Result<String, Refusal> {
    let resolve = |peers: &[String]| {
        peers.iter().map(|peer| resolve_member(view, peer)).collect::<Result<BTreeSet<_>, _>>()
    };
    let writers = resolve(&request.with)?;
    let readers = resolve(&request.readers)?;
    if let Some(both) = writers.intersection(&readers).next() {
        return Err(Refusal::invalid(format!(
            "{} is in --with and in --readers: give it one role",
            peer_name(both, &view.uri)
        )));
    }
    // The members of a share that has ended do not return with a new one.
    let present = channel.and_then(|channel| view.shares.get(channel)).cloned().unwrap_or_default();
    let members = PrivateShare {
        writers: &(&present.writers - &readers) | &writers,
        readers: &(&present.readers - &writers) | &readers,
        ..present
    };
    set_members(bridge.peer.client().await?, id, &view.uri, &members.writers, &members.readers).await?;
    bridge.mark_private(id).await?;
    bridge.refresh_view().await?;
    bridge.publish_note(&Channel::private(id, &view.uri), NoteContent::Choice(Choice::Share)).await?;
    let unknown = (&writers | &readers).into_iter().filter(|uri| view.peer(uri).is_none());
    let warn = |uri: String| {
        format!("\nno peer {} is known at the moment: check its name", peer_name(&uri, &view.uri))
    };
    Ok(describe_members(id, &members, view) + &unknown.map(warn).collect::<String>())
}

fn describe_members(id: &str, members: &PrivateShare, view: &PeerView) -> String {
    let roles = [(&members.writers, "can read and submit"), (&members.readers, "can read")];
    let sentences = roles
        .into_iter()
        .filter(|(peers, _)| !peers.is_empty())
        .map(|(peers, may)| format!("{} {may}", join_peer_names(peers, &view.uri)));
    format!("register {id} is private: {}", sentences.collect::<Vec<_>>().join("; "))
}

pub(crate) async fn unshare(
    supervisor: &Supervisor,
    id: &str,
    request: UnshareRequest,
) -> Result<String, Refusal> {
    let bridge = &supervisor.bridge;
    let (_changing, view) = begin(supervisor).await?;
    let register = find(bridge, id, Role::Home)?;
    check_not_stated(bridge, id)?;
    let private = Channel::private(id, &view.uri);
    let is_private =
        register.assignment.channel().map_or(view.shares.contains_key(&private), Channel::is_private);
    let message = if is_private {
        remove_members(bridge, &view, &private, &request.peers).await?
    } else if !request.peers.is_empty() {
        let advice = "run `sorcha-bridge share --with` with the peers that should keep access";
        return Err(Refusal::conflict(format!(
            "register {id} is public, so no peer can be left out: {advice}"
        )));
    } else if bridge.with_planner(|planner| planner.is_stated_public(id)) {
        return Err(stated(id, "`registers`"));
    } else {
        bridge.publish_note(&Channel::open(id), NoteContent::Choice(Choice::Unshare)).await?;
        format!("register {id} is no longer shared; what was published stays readable for every peer")
    };
    supervisor.reconcile().await;
    Ok(message)
}

async fn remove_members(
    bridge: &Bridge,
    view: &PeerView,
    channel: &Channel,
    peers: &[String],
) -> Result<String, Refusal> {
    let id = &channel.register;
    let mut members = view.shares.get(channel).filter(|_| !peers.is_empty()).cloned().unwrap_or_default();
    for uri in peers.iter().map(|peer| peer_uri(peer.trim(), &view.uri)).collect::<BTreeSet<_>>() {
        if uri == view.uri {
            return Err(Refusal::invalid(
                "the register's home cannot be removed: to stop sharing, run `sorcha-bridge unshare` without naming a peer",
            ));
        }
        if !members.writers.remove(&uri) && !members.readers.remove(&uri) {
            let name = sorcha_text::excerpt(peer_name(&uri, &view.uri));
            return Err(Refusal::not_found(format!(
                "'{name}' is not a member of register {id}: see `sorcha-bridge status`"
            )));
        }
    }
    let is_ended = members.writers.is_empty() && members.readers.is_empty();
    if is_ended {
        // While the members are there, they hold the choice too.
        bridge.publish_note(channel, NoteContent::Choice(Choice::Unshare)).await?;
    }
    set_members(bridge.peer.client().await?, id, &view.uri, &members.writers, &members.readers).await?;
    bridge.refresh_view().await?;
    let state = if is_ended {
        format!("register {id} is no longer shared")
    } else {
        describe_members(id, &members, view)
    };
    Ok(state + "\nformer members keep what they have")
}
