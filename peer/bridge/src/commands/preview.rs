//! Works out the effect of the commands that delete a register's dockets or change which peers can read it.
//! Changes nothing.

use serde::{Deserialize, Serialize};
use sorcha_cli::text::count;

use super::refusal::Refusal;
use super::repair::{RecoverRequest, check_deletable, read_record};
use super::share::{ShareRequest, UnshareRequest, check_not_stated, check_shareable};
use super::target::{find, resolve_member};
use crate::bridge::Bridge;
use crate::network::channel::{Channel, peer_name};
use crate::registers::plan::Role;

/// What a command would do.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Preview {
    /// Completes the sentence "This would …".
    pub(crate) action: String,
    /// Reasons to think that the command is a mistake.
    pub(crate) doubts: Vec<String>,
}

impl Preview {
    fn new(action: String) -> Self {
        Self { action, doubts: Vec::new() }
    }
}

pub(crate) async fn share(bridge: &Bridge, id: &str, request: &ShareRequest) -> Result<Preview, Refusal> {
    bridge.refresh_view().await?;
    check_shareable(bridge, id).await?;
    let view = bridge.view();
    let dockets = count(read_record(bridge, id).await?.height, "docket");
    let mut doubts = Vec::new();
    let mut names = Vec::new();
    for peer in request.with.iter().chain(&request.readers) {
        let uri = resolve_member(&view, peer)?;
        let name = peer_name(&uri, &view.uri).to_owned();
        if view.peer(&uri).is_none() {
            doubts.push(format!(
                "any machine that joins as {name} gets the register, and none is known by that name now"
            ));
        }
        names.push(name);
    }
    if request.public && view.shares.contains_key(&Channel::private(id, &view.uri)) {
        doubts.push(format!("register {id} has been private, and its whole history becomes public"));
    }
    let readers = if request.public { "every peer of the network".to_owned() } else { names.join(", ") };
    let action = format!("send register {id} with its {dockets} to {readers}, which cannot be taken back");
    Ok(Preview { action, doubts })
}

pub(crate) fn unshare(bridge: &Bridge, id: &str, request: &UnshareRequest) -> Result<Preview, Refusal> {
    find(bridge, id, Role::Home)?;
    check_not_stated(bridge, id)?;
    let peers = if request.peers.is_empty() { "any peer".to_owned() } else { request.peers.join(", ") };
    Ok(Preview::new(format!("no longer send new dockets of register {id} to {peers}")))
}

pub(crate) async fn unsubscribe(bridge: &Bridge, id: &str, purges: bool) -> Result<Preview, Refusal> {
    find(bridge, id, Role::Replica)?;
    let copy = if purges {
        format!("delete its {} here", count(check_deletable(bridge, id).await?.height, "docket"))
    } else {
        "keep the copy".to_owned()
    };
    Ok(Preview::new(format!("stop copying register {id}, and {copy}")))
}

pub(crate) async fn recover(bridge: &Bridge, id: &str, request: &RecoverRequest) -> Result<Preview, Refusal> {
    let register = find(bridge, id, Role::Home)?;
    let height = bridge.services.register(id).await?.map_or(0, |record| record.height);
    let dockets = count(height, "docket");
    if !request.keep {
        let source = request.from.as_deref().unwrap_or("this installation's peer");
        return Ok(Preview::new(format!(
            "add to the {dockets} of register {id} the later ones that {source} has"
        )));
    }
    let status = bridge.status(&register);
    let view = bridge.view();
    let is_recoverable = status.forked_at.is_none();
    let longer = status.copies.iter().filter(|copy| is_recoverable && copy.dockets > height);
    let doubts = longer.map(|copy| {
        let name = peer_name(&copy.peer, &view.uri);
        format!("{name} has {} dockets: to get them back, use --from {name} instead of --keep", copy.dockets)
    });
    let action = format!("continue register {id} from its {dockets} here, and abandon all others");
    Ok(Preview { action, doubts: doubts.collect() })
}

pub(crate) async fn recopy(bridge: &Bridge, id: &str) -> Result<Preview, Refusal> {
    let dockets = count(check_deletable(bridge, id).await?.height, "docket");
    Ok(Preview::new(format!("delete the copy of register {id} with its {dockets}, and copy it again")))
}
