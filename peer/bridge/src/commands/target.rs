//! Resolves a command's arguments: a register id or its prefix, and peer names.
//!
//! The bridge stores the user's earlier `share` and `subscribe` choices in its peer. A command can run only
//! after the bridge has loaded them.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use sorcha_config::BRIDGE_REGISTERS_MAX;
use sorcha_text::excerpt;
use tokio::sync::MutexGuard;

use super::refusal::Refusal;
use crate::bridge::Bridge;
use crate::network::channel::{is_register_id, peer_name, peer_uri};
use crate::network::view::PeerView;
use crate::registers::plan::{Role, over_limit};
use crate::registers::shared::SharedRegister;
use crate::tasks::supervisor::Supervisor;

/// A little longer than a starting peer may take to settle.
const READY_WAIT: Duration = Duration::from_secs(12);
const ID_PREFIX_MIN: usize = 4;

/// Waits until the plan is up to date, and keeps others from changing it.
pub(super) async fn begin(supervisor: &Supervisor) -> Result<(MutexGuard<'_, ()>, Arc<PeerView>), Refusal> {
    let bridge = &supervisor.bridge;
    bridge.refresh_view().await?;
    let ready = async {
        drop(bridge.view.subscribe().wait_for(|view| view.is_settled()).await);
        drop(bridge.is_planned.subscribe().wait_for(|is_planned| *is_planned).await);
    };
    if tokio::time::timeout(READY_WAIT, ready).await.is_err() {
        return Err(Refusal::unavailable(
            "the bridge has not yet loaded its shares and subscriptions from the peer: check the bridge's log",
        ));
    }
    let changing = supervisor.changing.lock().await;
    supervisor.reconcile().await;
    Ok((changing, bridge.view()))
}

/// The id of a register that is written in any case, as a UUID, or as the beginning of one that the bridge
/// knows.
pub(crate) fn resolve_register(bridge: &Bridge, text: &str) -> Result<String, Refusal> {
    let digits = text.trim().trim_end_matches(['.', '…']).replace('-', "").to_ascii_lowercase();
    if is_register_id(&digits) {
        return Ok(digits);
    }
    let shown = excerpt(text);
    if !(ID_PREFIX_MIN..32).contains(&digits.len()) || !digits.bytes().all(|byte| byte.is_ascii_hexdigit()) {
        return Err(Refusal::invalid(format!(
            "'{shown}' is not the id of a register: write its 32 hexadecimal digits, or the first {ID_PREFIX_MIN} or more"
        )));
    }
    let mut known: BTreeSet<String> = bridge.offers().into_iter().map(|offer| offer.id).collect();
    known.extend(bridge.registers.read().iter().map(|register| register.id().to_owned()));
    known.extend(bridge.records.borrow().by_id.iter().flat_map(|records| records.keys().cloned()));
    known.retain(|id| id.starts_with(&digits));
    match (known.pop_first(), known.len()) {
        (Some(id), 0) => Ok(id),
        (Some(_), more) => {
            Err(Refusal::invalid(format!("{} registers begin with '{shown}': write more digits", more + 1)))
        }
        (None, _) => Err(Refusal::not_found(format!(
            "no register begins with '{shown}': see `sorcha-bridge status` and `available`"
        ))),
    }
}

/// The SPIFFE URI of a peer that is to become a member. A bare name never stands for a partner's peer, which
/// would get the history at once.
pub(super) fn resolve_member(view: &PeerView, text: &str) -> Result<String, Refusal> {
    let shown = excerpt(text);
    let text = text.trim();
    let uri = peer_uri(text, &view.uri);
    if text.is_empty() || text.contains(['*', ' ']) {
        return Err(Refusal::invalid(format!(
            "'{shown}' is not a peer: write its name or its SPIFFE URI, and separate several peers with commas"
        )));
    }
    if uri == view.uri {
        return Err(Refusal::invalid(format!(
            "'{shown}' is the peer of this installation: list only the peers of other installations"
        )));
    }
    match view.peer(text).filter(|peer| peer.uri != uri) {
        Some(partner) => {
            Err(Refusal::invalid(format!("'{shown}' belongs to another organisation: write {}", partner.uri)))
        }
        None => Ok(uri),
    }
}

/// A register that this bridge has in this role.
pub(super) fn find(bridge: &Bridge, id: &str, role: Role) -> Result<Arc<SharedRegister>, Refusal> {
    let what = if role == Role::Home { "shared from" } else { "copied at" };
    let advice = match bridge.register(id) {
        Some(register) if register.assignment.role == role => return Ok(register),
        Some(copy) if role == Role::Home => {
            format!("run this at its home {}", peer_name(&copy.assignment.home, &bridge.view().uri))
        }
        Some(_) => "this is its home, so run the command at an installation that has a copy".to_owned(),
        None => "see `sorcha-bridge status`".to_owned(),
    };
    Err(Refusal::not_found(format!("register {id} is not {what} this installation: {advice}")))
}

/// Fails if a register would be one too many in this role.
pub(super) fn check_room(bridge: &Bridge, id: &str, role: Role) -> Result<(), Refusal> {
    let registers = bridge.registers.read();
    let others = registers
        .iter()
        .map(|it| &it.assignment)
        .filter(|it| it.role == role && it.id != id && it.channel().is_some());
    if others.count() < BRIDGE_REGISTERS_MAX { Ok(()) } else { Err(Refusal::conflict(over_limit(role))) }
}

/// The refusal for what a setting states.
pub(super) fn stated(id: &str, setting: &str) -> Refusal {
    Refusal::conflict(format!(
        "register {id} is in the setting {setting}: change it there, and restart the bridge"
    ))
}
