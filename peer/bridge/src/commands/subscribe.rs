//! The commands `subscribe` and `unsubscribe`, which start and stop copying a Sorcha register from its home.

use serde::{Deserialize, Serialize};

use super::refusal::Refusal;
use super::target::{begin, check_room, find, stated};
use crate::bridge::Bridge;
use crate::config::parse_organisation;
use crate::network::channel::{Channel, join_peer_names, peer_name, peer_uri};
use crate::network::messages::{Choice, NoteContent};
use crate::network::view::PeerView;
use crate::registers::offers::Offer;
use crate::registers::plan::{Activity, Assignment, Role, pseudonym};
use crate::tasks::supervisor::Supervisor;

#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct SubscribeRequest {
    /// The home, by its name or URI.
    pub(crate) from: Option<String>,
    pub(crate) organisation: Option<String>,
}

pub(crate) async fn subscribe(
    supervisor: &Supervisor,
    id: &str,
    request: SubscribeRequest,
) -> Result<String, Refusal> {
    let organisation =
        request.organisation.as_deref().map(parse_organisation).transpose().map_err(Refusal::invalid)?;
    let bridge = &supervisor.bridge;
    let (_changing, view) = begin(supervisor).await?;
    let present = bridge.register(id).map(|register| register.assignment.clone());
    if present.as_ref().is_some_and(|present| present.role == Role::Home) {
        check_step_down(bridge, &view, id, request.from.as_deref())?;
    }
    let (home, channel) = choose_home(bridge, &view, id, request.from.as_deref(), present.as_ref())?;
    let name = peer_name(&home, &view.uri);
    let is_subscribed =
        present.as_ref().is_some_and(|it| it.home == home && it.activity != Activity::Unsubscribed);
    if is_subscribed
        && (organisation.is_none() || present.as_ref().is_some_and(|it| it.organisation == organisation))
    {
        return Err(Refusal::conflict(format!("register {id} is copied from {name} already")));
    }
    // Otherwise any peer could offer the id of a register of this installation, and have its submissions
    // diverted.
    if present.is_none()
        && request.from.is_none()
        && let Some(record) = bridge.services.register(id).await?
        && !record.is_placeholder()
        && !bridge.is_copy(&record).await?
    {
        return Err(Refusal::conflict(format!(
            "this installation has a register {id} of its own: if that is a copy, run `sorcha-bridge subscribe {id} --from {name}`"
        )));
    }
    check_room(bridge, id, Role::Replica)?;
    let organisation = organisation.or(present.and_then(|present| present.organisation));
    bridge
        .publish_note(&channel, NoteContent::Choice(Choice::Subscribe { home: home.clone(), organisation }))
        .await?;
    supervisor.reconcile().await;
    Ok(format!("register {id} is copied from {name}: `sorcha-bridge status` shows how far"))
}

/// A home becomes a copy only of a second home that the administrator names.
fn check_step_down(bridge: &Bridge, view: &PeerView, id: &str, from: Option<&str>) -> Result<(), Refusal> {
    let named = from.map(|from| peer_uri(from.trim(), &view.uri));
    let mut rivals = bridge.rivals(id);
    rivals.retain(|rival| rival.is_running);
    if !rivals.iter().any(|rival| Some(&rival.peer) == named.as_ref()) {
        let homes = join_peer_names(rivals.iter().map(|rival| &rival.peer), &view.uri);
        let homes = if homes.is_empty() { "none" } else { homes.as_str() };
        return Err(Refusal::conflict(format!(
            "this installation is the home of register {id}: subscribe at the other installations. If the home has moved to another installation, name that one with --from while it runs. Other running homes: {homes}"
        )));
    }
    if bridge.config.sharing.lists(id) { Err(stated(id, "`share` or `registers`")) } else { Ok(()) }
}

/// The home's URI, and the channel in which the choice is stored. A home that was chosen before stays, unless
/// `from` names another.
fn choose_home(
    bridge: &Bridge,
    view: &PeerView,
    id: &str,
    from: Option<&str>,
    present: Option<&Assignment>,
) -> Result<(String, Channel), Refusal> {
    let mut offers: Vec<Offer> = bridge.offers().into_iter().filter(|offer| offer.id == id).collect();
    let wanted =
        from.map(|from| peer_uri(from.trim(), &view.uri)).or(present.map(|present| present.home.clone()));
    let stated_home = bridge.with_planner(|planner| planner.stated_home(id));
    if stated_home.is_some() && stated_home != wanted {
        return Err(stated(id, "`subscribe` or `registers` with another home"));
    }
    let homes = join_peer_names(offers.iter().map(|offer| &offer.home), &view.uri);
    offers.retain(|offer| wanted.as_ref().is_none_or(|wanted| offer.home == *wanted));
    match (offers.as_slice(), stated_home) {
        ([offer], _) => Ok((offer.home.clone(), offer.channel())),
        ([], Some(home)) if bridge.is_listed_as_public(id) => Ok((home, Channel::open(id))),
        ([], _) if homes.is_empty() => Err(Refusal::not_found(format!(
            "no peer offers register {id} to this installation: run the bridge's `share` at its home, and see `sorcha-bridge available`"
        ))),
        ([], Some(_)) => {
            Err(stated(id, &format!("`subscribe` with another home, but is offered by {homes}")))
        }
        ([], _) => Err(Refusal::not_found(format!(
            "register {id} is offered only by {homes}: pass the offering peer to --from"
        ))),
        _ => Err(Refusal::conflict(format!(
            "{homes} each claim to be the home of register {id}: choose with `sorcha-bridge subscribe {id} --from PEER`"
        ))),
    }
}

/// Stops copying. Returns whether the register was copied until now.
pub(crate) async fn unsubscribe(supervisor: &Supervisor, id: &str) -> Result<bool, Refusal> {
    let bridge = &supervisor.bridge;
    let (_changing, view) = begin(supervisor).await?;
    let Assignment { home, activity, .. } = find(bridge, id, Role::Replica)?.assignment.clone();
    let private = Channel::private(id, &home);
    let (channel, home) = match (activity, view.shares.get(&private).map(|share| share.is_member)) {
        (Activity::Unsubscribed, _) => return Ok(false),
        (Activity::Active(channel), _) => (channel, home),
        (_, Some(true)) => (private, home),
        // A removed member cannot write to the private register, and must not name it in the open.
        (_, Some(false)) => (Channel::open(&pseudonym(id)), String::new()),
        (Activity::Waiting(_), None) if bridge.with_planner(|planner| planner.stated_home(id)).is_some() => {
            return Err(stated(id, "`subscribe`"));
        }
        (_, None) => (Channel::open(id), home),
    };
    bridge.publish_note(&channel, NoteContent::Choice(Choice::Unsubscribe { home })).await?;
    // The plan keeps the register only if it exists here, and the list may be older than the copy.
    if let Ok(Some(record)) = bridge.services.register(id).await {
        bridge
            .records
            .send_modify(|records| drop(records.by_id.get_or_insert_default().insert(id.to_owned(), record)));
    }
    supervisor.reconcile().await;
    Ok(true)
}
