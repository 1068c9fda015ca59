//! A background task for the private registers that this peer owns. It signs a new declaration:
//!
//! - to remove members that are revoked, banned by the configuration, or were removed from the network since
//!   their grant,
//! - to fix the last valid transaction of a removed writer, as the members report what they hold,
//! - to repeat the removals of a removed owner,
//! - to replace a declaration that it signed while its clock was ahead,
//! - when the root certificate behind the existing signature is being replaced.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use backon::{BackoffBuilder as _, ExponentialBuilder};
use futures::stream::{self, StreamExt as _};
use jiff::Timestamp;
use sorcha_peer_core::types::bounds::PUBLISHED_AHEAD_MS_MAX;
use sorcha_peer_core::view::RegisterView;
use sorcha_peer_identity::tls::{Credentials, TlsState};
use sorcha_peer_identity::verify::find_declaration_signer;
use sorcha_peer_system::clock::wall_now;
use sorcha_registers::{Declaration, Edit, Role, SignedDeclaration};
use tokio::time::sleep;

use super::change::RegisterError;
use super::editor::RegisterEditor;
use super::shut_out::ShutOut;
use crate::handle::NodeHandle;

/// Between two checks while the certificates do not change: another owner may have added a peer that is shut
/// out here. Guess.
const CHECK_INTERVAL: Duration = Duration::from_secs(60);
/// Between two checks whether a restore has finished. Guess.
const RESTORE_CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// Delays after checks that left work undone.
const BACKOFF: ExponentialBuilder = ExponentialBuilder::new()
    .with_min_delay(Duration::from_millis(500))
    .with_max_delay(CHECK_INTERVAL)
    .without_max_times();
/// From a report on a removed writer until the check, so that one declaration answers the reports of all
/// linked members. Guess.
const REPORTS_DELAY: Duration = Duration::from_millis(500);
/// Registers that are changed at a time (guess: enough to share commits, and it leaves room for changes that
/// people ask for).
const CHANGES_MAX: usize = 128;

/// Whether a backup may still bring transactions of removed writers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum RestoreState {
    /// Also if there has been no restore, or the last one is abandoned.
    Complete,
    /// A restore has merged the backup's roster, and is running or was interrupted.
    Unfinished,
    Partial {
        began_unix_ms: u64,
    },
}

/// Checks all registers at the start, after each load of certificates, roots, revocations or roster, after
/// reports on a removed writer, and at an interval. Never ends.
///
/// Nothing is signed while `is_restoring` returns true. The store then lacks transactions of removed writers,
/// which a final removal would make invalid. After a partial restore, only the registers wait whose writers
/// were removed before `partial_restore_began`.
pub async fn maintain_declarations(
    node: NodeHandle,
    tls: Arc<TlsState>,
    is_restoring: impl Fn() -> bool,
    partial_restore_began: impl Fn() -> Option<u64>,
) {
    let mut loads = tls.loads();
    let mut backoff = BACKOFF.build();
    let read_restore = || {
        if is_restoring() {
            return RestoreState::Unfinished;
        }
        // Also in a network without a roster, a restore is partial for as long as it runs.
        let running = node.transactions().running_restore().began_unix_ms(wall_now());
        let began = partial_restore_began().max(running);
        began.map_or(RestoreState::Complete, |began_unix_ms| RestoreState::Partial { began_unix_ms })
    };
    loop {
        let restore = read_restore();
        let errors = update_all(&node, tls.current(), restore).await;
        let restore_ends = async {
            while read_restore() == restore {
                sleep(RESTORE_CHECK_INTERVAL).await;
            }
        };
        let wait = match errors.first() {
            None | Some(RegisterError::Stopped) => {
                backoff = BACKOFF.build();
                CHECK_INTERVAL
            }
            Some(error) => {
                let delay = backoff.next().unwrap_or(CHECK_INTERVAL);
                // The first attempts after a start fail until the peer has caught up.
                if delay >= CHECK_INTERVAL / 2 {
                    tracing::warn!(registers = errors.len(), "private registers are not up to date: {error}");
                }
                delay
            }
        };
        tokio::select! {
            _ = loads.changed() => backoff = BACKOFF.build(),
            () = node.history().wait_for_removal_report() => sleep(REPORTS_DELAY).await,
            () = restore_ends, if restore != RestoreState::Complete => {}
            () = sleep(wait) => {}
        }
    }
}

/// Signs a declaration for each register that needs one. Returns what has failed.
async fn update_all(
    node: &NodeHandle,
    credentials: Arc<Credentials>,
    restore: RestoreState,
) -> Vec<RegisterError> {
    let owned = node.registers().owned_names().await.unwrap_or_default();
    // Without a valid certificate nothing can be signed; loading a new one triggers the next check.
    if owned.is_empty() || credentials.certificate_fault(Timestamp::now()).is_some() {
        return Vec::new();
    }
    let rules = Arc::new(DeclarationRules { shut_out: ShutOut::by(&credentials), credentials, restore });
    let mut names = Vec::new();
    let mut delayed = BTreeSet::new();
    // One at a time: the declarations of all registers would take much memory.
    for name in owned {
        let Ok(Some(view)) = node.registers().find(name.clone()).await else { continue };
        match rules.next_edit(&view) {
            Some(edit) if rules.awaits_restore(&view, &edit) => delayed.extend([name]),
            Some(_) => names.push(name),
            None => {}
        }
    }
    node.transactions().running_restore().set_delayed_registers(delayed);
    let updates = stream::iter(names).map(|name: String| update(node.clone(), name, Arc::clone(&rules)));
    let results: Vec<Result<(), RegisterError>> = updates.buffer_unordered(CHANGES_MAX).collect().await;
    results.into_iter().filter_map(Result::err).collect()
}

async fn update(node: NodeHandle, name: String, rules: Arc<DeclarationRules>) -> Result<(), RegisterError> {
    let locked = RegisterEditor::new(&node).lock(&name).await?;
    // Another owner may have done it meanwhile.
    let Some(view) = &locked.view else { return Ok(()) };
    let Some(edit) = rules.next_edit(view) else { return Ok(()) };
    if rules.awaits_restore(view, &edit) {
        return Err(RegisterError::NotReady(format!(
            "register {name} waits up to 24 hours for a full restore, which may bring transactions of a removed writer"
        )));
    }
    let now = Arc::clone(&view.declaration);
    let removed: Vec<&str> =
        now.with_role(Role::Member).filter(|peer| !edit.members.contains_key(*peer)).collect();
    let peers = removed.join(", ");
    // While this peer was away, another owner may have removed the peer and added its successor, which a
    // second removal would end. The delay is safe, because a peer that is shut out gets no links meanwhile.
    let has_other_owner = rules.shut_out.remaining_owners(&now).any(|owner| owner != node.identity().uri);
    let has_successor = removed.iter().any(|peer| !rules.shut_out.excludes(peer));
    let may_be_outdated =
        has_successor && edit.members.len() > 1 || has_other_owner && view.linked.is_empty();
    if !removed.is_empty() && !view.is_caught_up && may_be_outdated {
        return Err(RegisterError::NotReady(format!(
            "this peer removes {peers} from register {name} when it has caught up with another member"
        )));
    }
    locked.declare(&now, edit).await?;
    if !peers.is_empty() {
        tracing::info!(
            register = name,
            peers,
            "removed peers that the network has shut out from a private register"
        );
    }
    Ok(())
}

/// What the declarations of this peer's registers must satisfy.
struct DeclarationRules {
    credentials: Arc<Credentials>,
    shut_out: ShutOut,
    restore: RestoreState,
}

impl DeclarationRules {
    /// What this peer has to sign for a register, if anything.
    fn next_edit(&self, view: &RegisterView) -> Option<Edit> {
        let own = self.credentials.uri.as_str();
        if !view.declaration.has(own, Role::Owner) {
            return None;
        }
        let mut edit = Edit::of(&view.declaration);
        if must_correct_date(view.signed.iter().map(|one| &*one.declaration), own, wall_now().as_unix_ms()) {
            // Without cutoffs, because a declaration that only sets those must be dated after the previous
            // one.
            return Some(edit);
        }
        edit.cutoffs = view.removals.cutoffs_to_sign(&view.declaration);
        edit.members.retain(|peer, _| peer == own || !self.shut_out.ends_roles(&view.declaration, peer));
        (edit.changes(&view.declaration) || self.must_sign_again(&view.signed)).then_some(edit)
    }

    /// Whether an edit could void transactions that a restore has left in the backup. A ban or a
    /// revocation has no time, and counts as earlier than the restore.
    fn awaits_restore(&self, view: &RegisterView, edit: &Edit) -> bool {
        let began = match self.restore {
            RestoreState::Complete => return false,
            RestoreState::Unfinished => return true,
            RestoreState::Partial { began_unix_ms } => began_unix_ms,
        };
        let removed =
            view.declaration.with_role(Role::Writer).filter(|peer| !edit.members.contains_key(*peer));
        removed.chain(edit.cutoffs.keys().map(String::as_str)).any(|writer| {
            self.shut_out.writer_removed_at(&view.declaration, writer).is_none_or(|at| at <= began)
        })
    }

    /// Whether a new member could not verify these declarations, now or once the roots other than this peer's
    /// have retired. `signed` is oldest first.
    fn must_sign_again(&self, signed: &[Arc<SignedDeclaration>]) -> bool {
        let credentials = &*self.credentials;
        let root_of = |one: &Arc<SignedDeclaration>| {
            find_declaration_signer(credentials, one).ok().map(|chain| chain.root_sha256)
        };
        let has_own_root = |one: &Arc<SignedDeclaration>| root_of(one) == Some(credentials.issuer_sha256);
        let will_last = match signed.iter().rfind(|one| &*one.declaration.signer == credentials.uri.as_str())
        {
            Some(own) => has_own_root(own),
            None => signed.iter().any(has_own_root),
        };
        !will_last || signed.last().and_then(root_of).is_none()
    }
}

/// Whether the other members refuse the latest declaration of a signer, because its date is too far in the
/// future.
///
/// The wrong clock may also have decided which transactions count as expired. Such a declaration waits for
/// its date, because the members would otherwise delete those transactions early.
fn must_correct_date<'a>(
    declarations: impl Iterator<Item = &'a Declaration>,
    signer: &str,
    now_unix_ms: u64,
) -> bool {
    let latest = declarations
        .filter(|one| &*one.signer == signer)
        .max_by_key(|one| (one.recoveries, one.number, one.issued_unix_ms));
    latest.is_some_and(|one| {
        one.issued_unix_ms.saturating_sub(now_unix_ms) > PUBLISHED_AHEAD_MS_MAX
            && one.expired_before_unix_ms == 0
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_declaration_from_the_future_is_signed_again_once() {
        let own = "spiffe://example.org/net/alice";
        let now_ms = 1_000;
        let tomorrow_ms = 86_400_000;
        let founded =
            Declaration::founded("net", "example.org/orders", own, sorcha_peer_system::random::bytes());
        let mut edit = Edit::of(&founded);
        edit.members.entry(own.to_owned()).or_default().is_owner = true;
        let ahead = founded.edited(&edit, own, tomorrow_ms).unwrap();
        assert!(must_correct_date([&ahead].into_iter(), own, now_ms));
        assert!(!must_correct_date([&ahead].into_iter(), own, tomorrow_ms - PUBLISHED_AHEAD_MS_MAX));
        assert!(!must_correct_date([&ahead].into_iter(), "spiffe://example.org/net/bob", now_ms));
        let lengthened = Declaration { expired_before_unix_ms: tomorrow_ms - 60_000, ..ahead.clone() };
        assert!(!must_correct_date([&lengthened].into_iter(), own, now_ms));

        let again = ahead.edited(&Edit::of(&ahead), own, now_ms).unwrap();
        assert!(!must_correct_date([&again, &ahead].into_iter(), own, now_ms));
    }
}
