//! The commands `recover`, `save` and `recopy`, which repair a register after a restore or a fork, and the
//! deletion of a replica. None of them deletes the last copy of a docket unless the user has exported it with
//! `save`.

use serde::{Deserialize, Serialize};

use super::refusal::Refusal;
use super::target::{begin, find};
use crate::bridge::Bridge;
use crate::installation::services::Register;
use crate::network::channel::{Channel, peer_name, peer_uri};
use crate::network::messages::Fork;
use crate::registers::plan::Role;
use crate::registers::shared::{Gate, Repair, SharedRegister};
use crate::tasks::supervisor::Supervisor;

/// A page of saved dockets ends after the docket that exceeds this.
const PAGE_BYTES: usize = 4 << 20;

#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct RecoverRequest {
    /// A replica, by its name or URI.
    pub(crate) from: Option<String>,
    pub(crate) keep: bool,
}

#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct SaveRequest {
    /// `next` of the page before.
    pub(crate) next: Option<u64>,
    /// Asks for no page, but says that the last one is written. Only then do the dockets count as saved.
    pub(crate) written: bool,
}

/// Some of the dockets that only this side has.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct SavedPage {
    pub(crate) dockets: Vec<Box<serde_json::value::RawValue>>,
    /// `None`: this is the last page.
    pub(crate) next: Option<u64>,
}

/// The home's publisher does the work.
pub(crate) async fn recover(
    supervisor: &Supervisor,
    id: &str,
    request: RecoverRequest,
) -> Result<String, Refusal> {
    let bridge = &supervisor.bridge;
    let (_changing, view) = begin(supervisor).await?;
    let register = find(bridge, id, Role::Home)?;
    let is_held = *register.gate.borrow() == Gate::Held;
    let is_forked = register.observed.lock().fork.is_some();
    let (repair, message) = match request.from.map(|from| peer_uri(from.trim(), &view.uri)) {
        Some(_) if request.keep => return Err(Refusal::invalid("give --from or --keep, not both")),
        Some(from) => {
            let name = sorcha_text::excerpt(peer_name(&from, &view.uri));
            let status = bridge.status(&register);
            let height = bridge.services.register(id).await?.map_or(0, |record| record.height);
            let Some(copy) = status.copies.iter().find(|copy| copy.peer == from) else {
                return Err(Refusal::not_found(format!(
                    "'{name}' has not reported a copy of register {id}: `sorcha-bridge status` lists the copies"
                )));
            };
            if copy.dockets <= height && status.forked_at.is_none() {
                return Err(Refusal::conflict(format!(
                    "{name} has {} dockets and this installation already has {height}, so there is nothing to recover from that copy",
                    copy.dockets
                )));
            }
            if copy.dockets <= height || status.forked_at.is_some() && is_held {
                return Err(Refusal::conflict(format!(
                    "the {} dockets of {name} do not continue the chain of {height} dockets at this installation: see `sorcha-bridge status`",
                    copy.dockets
                )));
            }
            (
                Repair::Recover { from: Some(from) },
                format!("the dockets that this home lacks are taken from {name}"),
            )
        }
        None if !is_held => {
            return Err(Refusal::conflict(format!("register {id} has all dockets that it has published")));
        }
        None if request.keep => {
            let advice = "Run the bridge's `save` at each copy that has others, and then `recopy`";
            (Repair::Keep, format!("the dockets of this home count from now on. {advice}"))
        }
        None if is_forked && bridge.services.register(id).await?.is_some() => {
            return Err(Refusal::conflict(format!(
                "register {id} has forked, so nothing can be written back: restore this home again, or give --keep"
            )));
        }
        None => {
            (Repair::Recover { from: None }, "the dockets that the peer holds are written back".to_owned())
        }
    };
    register.request_repair(repair);
    Ok(message + "\n`sorcha-bridge status` shows the result")
}

/// How many of this installation's first dockets the other side is known to have too.
fn common_height(bridge: &Bridge, register: &SharedRegister) -> u64 {
    let assignment = &register.assignment;
    let status = bridge.status(register);
    let observed = register.observed.lock().clone();
    if assignment.role == Role::Home {
        let forks = status.copies.iter().filter_map(|copy| copy.fork).chain(observed.fork);
        let best_copy = status.copies.iter().map(|copy| copy.dockets).max();
        let with_rivals = observed.rivals.iter().map(|(_, overlap)| overlap.common);
        return forks.map(Fork::common_height).chain(with_rivals).min().or(best_copy).unwrap_or_default();
    }
    let notes = bridge.notes.borrow();
    let channels = [Channel::private(&assignment.id, &assignment.home), Channel::open(&assignment.id)];
    let offer = channels.iter().find_map(|channel| notes.offer(channel, &assignment.home));
    match (observed.fork, offer) {
        (Some(fork), _) => fork.common_height(),
        // A home with a problem may have lost what it has published.
        (None, Some(head)) if !head.problem.is_empty() => head.fork.map_or(0, Fork::common_height),
        (None, _) if status.state.is_heard() || observed.ahead_since_unix_ms.is_some() => {
            observed.head.unwrap_or_default()
        }
        (None, _) => 0,
    }
}

/// A page of the dockets that the other side may lack.
pub(crate) async fn save(bridge: &Bridge, id: &str, request: SaveRequest) -> Result<SavedPage, Refusal> {
    let register = find(bridge, id, Role::Replica).or_else(|_| find(bridge, id, Role::Home))?;
    if request.written {
        let mut observed = register.observed.lock();
        observed.saved_record = observed.sent_record.take();
        return Ok(SavedPage { dockets: Vec::new(), next: None });
    }
    let record = read_record(bridge, id).await?;
    let mut dockets = Vec::new();
    let mut bytes = 0;
    let first = request.next.unwrap_or_else(|| common_height(bridge, &register));
    if request.next.is_none() {
        let mut observed = register.observed.lock();
        observed.saved_from = first;
        observed.sent_record = None;
        observed.saved_record = None;
    }
    for number in first..record.height {
        if bytes > PAGE_BYTES {
            return Ok(SavedPage { dockets, next: Some(number) });
        }
        if let Some(docket) = bridge.services.docket(id, number).await? {
            let docket = serde_json::value::to_raw_value(&docket).expect("texts and numbers");
            bytes += docket.get().len();
            dockets.push(docket);
        }
    }
    register.observed.lock().sent_record = Some(record);
    Ok(SavedPage { dockets, next: None })
}

pub(super) async fn read_record(bridge: &Bridge, id: &str) -> Result<Register, Refusal> {
    let missing = || Refusal::not_found(format!("this installation does not have the register {id}"));
    bridge.services.register(id).await?.ok_or_else(missing)
}

/// Fails unless deleting a copy loses nothing: its home has all of it, or the rest was saved. Returns its
/// record.
pub(crate) async fn check_deletable(bridge: &Bridge, id: &str) -> Result<Register, Refusal> {
    let register = find(bridge, id, Role::Replica)?;
    let record = read_record(bridge, id).await?;
    let common = common_height(bridge, &register);
    let observed = register.observed.lock().clone();
    if record.height <= common || observed.is_saved(&record, common) {
        return Ok(record);
    }
    Err(Refusal::conflict(format!(
        "this copy may have dockets that its home lacks: run `sorcha-bridge save {id} > dockets.jsonl` first"
    )))
}

/// Deletes a copy that [`check_deletable`] has returned. While it is subscribed, it is made again.
pub(crate) async fn delete_copy(bridge: &Bridge, record: &Register) -> Result<(), Refusal> {
    let register = find(bridge, &record.id, Role::Replica)?;
    let _writing = register.writing.lock().await;
    bridge.services.delete_register(record).await?;
    register.observed.lock().saved_record = None;
    register.changed.notify_one();
    Ok(())
}

pub(crate) async fn recopy(supervisor: &Supervisor, id: &str) -> Result<String, Refusal> {
    let bridge = &supervisor.bridge;
    let _changing = begin(supervisor).await?.0;
    let register = find(bridge, id, Role::Replica)?;
    let Some(channel) = register.assignment.channel() else {
        return Err(Refusal::conflict(format!(
            "the copy of register {id} was not deleted, because it would not be copied again: see `sorcha-bridge status`"
        )));
    };
    let record = check_deletable(bridge, id).await?;
    if bridge.head_note(channel, &register.assignment.home).is_some_and(|head| !head.problem.is_empty()) {
        return Err(Refusal::conflict(
            "the register's home has a problem, and may need this copy to recover: run the bridge's `status` at the home first",
        ));
    }
    let reminder = if register.observed.lock().saved_record.is_some() {
        format!(
            "\nrepeat in Sorcha the saved actions that the home lacks: they are in the file with the output of `save`, such as dockets-{id:.8}.jsonl"
        )
    } else {
        String::new()
    };
    delete_copy(bridge, &record).await?;
    Ok(format!("register {id} is copied again: `sorcha-bridge status` shows how far{reminder}"))
}
