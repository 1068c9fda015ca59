//! Decides what a report tells the asking peer about private registers.
//!
//! A member of a register learns how many of its transactions this peer holds, and how many it has not
//! delivered. An owner also learns the register's problems (see [`OwnerView`]). Any other peer learns
//! nothing.

use std::collections::BTreeSet;

use sorcha_peer_core::event::StoreFault;
use sorcha_peer_core::register::{RegisterId, Role};
use sorcha_peer_core::types::PeerId;
use sorcha_peer_core::view::StatusView;
use sorcha_peer_store::Store;
use sorcha_problems::{Command, OwnerView, Problem, public_forms, sort};
use sorcha_proto::v1;
use sorcha_registers::wildcard::matches_any;

use super::lag::{COUNTED_REGISTERS_MAX, Cutoffs, count_private};
use crate::handle::{NodeHandle, Stopped};

/// Registers whose owners are looked up for one report. The main loop decodes their declarations. Guess.
const DECODED_MAX: usize = 64;
/// Entries of the outbox that are counted, if it may have some that the asking peer must not know of. Guess.
const OUTBOX_ENTRIES_MAX: usize = 4_096;

/// For each of these peers, the private registers of which both it and this peer are members.
pub async fn list_shared(
    node: &NodeHandle,
    peers: Vec<PeerId>,
) -> Result<Vec<BTreeSet<RegisterId>>, Stopped> {
    let joined = node.store().kept_from().into_keys().flatten().collect();
    node.registers().disclosable(peers, joined).await
}

/// The private registers that this peer shares with the asking peer. The default shares none.
#[derive(Debug, Clone, Default)]
pub(super) struct SharedRegisters {
    asker_uri: String,
    ids: BTreeSet<RegisterId>,
}

impl SharedRegisters {
    pub(super) async fn with(node: &NodeHandle, asker_uri: &str) -> Result<Self, Stopped> {
        let ids = list_shared(node, vec![PeerId::of_uri(asker_uri)]).await?.pop().unwrap_or_default();
        Ok(Self { asker_uri: asker_uri.to_owned(), ids })
    }

    fn contains(&self, store: &Store, full_name: &str) -> bool {
        store.private_id(full_name).is_some_and(|id| self.ids.contains(&id))
    }

    /// Blocks the thread.
    pub(super) fn count_held(
        &self,
        store: &Store,
        cutoffs: &Cutoffs,
    ) -> Result<Vec<v1::RegisterCount>, StoreFault> {
        let count = |id: &RegisterId| {
            let from = cutoffs.get(id).copied().unwrap_or_default();
            let transactions = count_private(store, vec![(*id, from)])?;
            Ok(v1::RegisterCount { id: id.0.to_vec().into(), from_unix_ms: from.as_unix_ms(), transactions })
        };
        self.ids.iter().take(COUNTED_REGISTERS_MAX).map(count).collect()
    }

    /// The undelivered transactions of open registers and of the shared ones.
    pub(super) async fn count_undelivered(
        &self,
        node: &NodeHandle,
        status: &StatusView,
    ) -> Result<u64, Stopped> {
        if self.ids.len() == status.registers.held + status.registers.removed {
            return Ok(status.undelivered);
        }
        let is_shared = |name: &str| self.contains(node.store(), name);
        let waits = status.delivery_waits.iter().filter(|wait| wait.private.as_deref().is_none_or(is_shared));
        let mut undelivered = status.outbox_open + waits.map(|wait| wait.transactions).sum::<u64>();
        if status.outbox > status.outbox_open && !self.ids.is_empty() {
            let outbox = node.transactions().outbox(OUTBOX_ENTRIES_MAX).await?;
            let shared = outbox.iter().filter(|entry| entry.private.as_deref().is_some_and(is_shared));
            undelivered += shared.count() as u64;
        }
        Ok(undelivered)
    }

    /// This peer's problems as the asking peer may see them, the most urgent first.
    pub(super) async fn disclose(
        &self,
        node: &NodeHandle,
        problems: &[Problem],
    ) -> Result<Vec<Problem>, Stopped> {
        let mut owned = BTreeSet::new();
        if !self.ids.is_empty() && problems.iter().any(|problem| problem.private) {
            let named: BTreeSet<&str> = problems.iter().flat_map(list_named).map(String::as_str).collect();
            let mut names = node.registers().names().await?;
            names.retain(|name| self.contains(node.store(), name));
            names.sort_by_key(|name| !named.contains(&**name));
            names.truncate(DECODED_MAX);
            let views = node.registers().find_all(&names).await?;
            let of_asker = views.iter().filter(|view| view.declaration.has(&self.asker_uri, Role::Owner));
            owned.extend(of_asker.map(|view| view.declaration.name.clone()));
        }
        Ok(disclose_to_owner(problems, &node.identity().name, &owned))
    }
}

fn list_named(problem: &Problem) -> &[String] {
    match &problem.owner_view {
        OwnerView::Nothing => &[],
        OwnerView::Code(names) | OwnerView::Whole(names) => names,
    }
}

/// The problems of `peer` as the owner of the registers `owned` may see them. `problems` has the most urgent
/// first.
fn disclose_to_owner(problems: &[Problem], peer: &str, owned: &BTreeSet<String>) -> Vec<Problem> {
    let mut shown = Vec::new();
    let mut others = Vec::new();
    let mut shown_codes = BTreeSet::new();
    for problem in problems {
        match &problem.owner_view {
            _ if !problem.private => others.push(problem.clone()),
            OwnerView::Whole(names) if !names.is_empty() && names.iter().all(|name| owned.contains(name)) => {
                shown.push(problem.clone());
            }
            OwnerView::Code(patterns) if owned.iter().any(|name| matches_any(patterns, name)) => {
                // The number of such problems stays hidden.
                if shown_codes.insert(&problem.code) {
                    shown.push(reduce_to_code(problem, peer));
                }
            }
            _ => others.push(problem.clone()),
        }
    }
    shown.extend(public_forms(&others, peer));
    sort(&mut shown);
    shown
}

fn reduce_to_code(problem: &Problem, peer: &str) -> Problem {
    let reduced = Problem {
        code: problem.code.clone(),
        severity: problem.severity,
        subject: peer.to_owned(),
        message: format!("{peer} has the problem {}.", problem.code),
        seen_by: vec![peer.to_owned()],
        muted_until_unix_ms: problem.muted_until_unix_ms,
        ..Problem::default()
    };
    reduced.with_command(format!("See its details on {peer}:"), Command::peer(["status"]))
}

#[cfg(test)]
mod tests {
    use sorcha_problems::Code;

    use super::*;

    #[test]
    fn an_owner_learns_the_problems_of_its_registers_and_of_no_others() {
        let names = |names: &[&str]| names.iter().map(ToString::to_string).collect::<Vec<_>>();
        for (view, expected) in [
            (OwnerView::whole_for("acme/prices"), "CursorStuck of secret"),
            (OwnerView::code_for_any(), "CursorStuck of till"),
            (OwnerView::Code(names(&["acme/p*"])), "CursorStuck of till"),
            (OwnerView::Code(names(&["acme/w*"])), "LocalProblem of till"),
            (OwnerView::Whole(names(&["acme/prices", "acme/wages"])), "LocalProblem of till"),
            (OwnerView::Whole(Vec::new()), "LocalProblem of till"),
            (OwnerView::Nothing, "LocalProblem of till"),
        ] {
            let stuck = Problem::new(Code::CursorStuck, "secret", "secret is stuck.").private_if(true);
            let problems = [stuck.for_owners(view)];
            let shown = disclose_to_owner(&problems, "till", &["acme/prices".to_owned()].into());
            let [one] = shown.as_slice() else { panic!("{shown:?}") };
            assert_eq!(format!("{} of {}", one.code, one.subject), expected, "{problems:?}");
            assert_eq!(one.message.contains("secret"), expected.contains("secret"));
            let for_others = disclose_to_owner(&problems, "till", &BTreeSet::new());
            assert_eq!(for_others, public_forms(&problems, "till"));
        }
    }
}
