//! A background task for the private registers that this peer owns. It signs a new declaration (a register's members and roles):
//!
//! - to remove members that are revoked, banned by the configuration, or were removed from the network since their grant,
//! - to repeat the removals of a removed owner,
//! - when the root certificate behind the existing signature is being replaced.

use std::sync::Arc;
use std::time::Duration;

use backon::{BackoffBuilder as _, ExponentialBuilder};
use futures::stream::{self, StreamExt as _};
use jiff::Timestamp;
use sorcha_peer_core::view::RegisterView;
use sorcha_peer_identity::tls::{Credentials, TlsState};
use sorcha_peer_identity::verify::find_declaration_signer;
use sorcha_registers::{Edit, Role, SignedDeclaration};
use tokio::time::timeout;

use super::change::RegisterError;
use super::editor::RegisterEditor;
use super::shut_out::ShutOut;
use crate::handle::NodeHandle;

/// Between two checks while the certificates do not change: another owner may have added a peer that is shut out here. Guess.
const CHECK_INTERVAL: Duration = Duration::from_secs(60);
/// Delays after checks that left work undone.
const BACKOFF: ExponentialBuilder = ExponentialBuilder::new()
    .with_min_delay(Duration::from_millis(500))
    .with_max_delay(CHECK_INTERVAL)
    .without_max_times();
/// Registers that are changed at a time (guess: enough to share commits, and it leaves room for changes that people ask for).
const CHANGES_MAX: usize = 128;

/// Checks all registers at the start, after each load of certificates, roots, revocations or roster, and at an interval. Never ends.
pub async fn maintain_declarations(node: NodeHandle, tls: Arc<TlsState>) {
    let mut loads = tls.loads();
    let mut backoff = BACKOFF.build();
    loop {
        let errors = update_all(&node, tls.current()).await;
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
        if timeout(wait, loads.changed()).await.is_ok() {
            backoff = BACKOFF.build();
        }
    }
}

/// Signs a declaration for each register that needs one. Returns what has failed.
async fn update_all(node: &NodeHandle, credentials: Arc<Credentials>) -> Vec<RegisterError> {
    let owned = node.owned_registers().await.unwrap_or_default();
    // Without a valid certificate nothing can be signed; loading a new one triggers the next check.
    if owned.is_empty() || credentials.certificate_fault(Timestamp::now()).is_some() {
        return Vec::new();
    }
    let rules = Arc::new(DeclarationRules { shut_out: ShutOut::by(&credentials), credentials });
    let mut names = Vec::new();
    // One at a time: the declarations of all registers would take much memory.
    for name in owned {
        if matches!(node.register(name.clone()).await, Ok(Some(view)) if rules.next_edit(&view).is_some()) {
            names.push(name);
        }
    }
    let updates = stream::iter(names).map(|name: String| update(node.clone(), name, Arc::clone(&rules)));
    let results: Vec<Result<(), RegisterError>> = updates.buffer_unordered(CHANGES_MAX).collect().await;
    results.into_iter().filter_map(Result::err).collect()
}

async fn update(node: NodeHandle, name: String, rules: Arc<DeclarationRules>) -> Result<(), RegisterError> {
    let locked = RegisterEditor::new(&node).lock(&name).await?;
    // Another owner may have done it meanwhile.
    let Some(view) = &locked.view else { return Ok(()) };
    let Some(edit) = rules.next_edit(view) else { return Ok(()) };
    let now = Arc::clone(&view.declaration);
    let removed: Vec<&str> =
        now.with_role(Role::Member).filter(|peer| !edit.members.contains_key(*peer)).collect();
    let peers = removed.join(", ");
    // Not forced: an owner that was away would invalidate transactions that other members hold. The delay is safe, because a peer that is
    // shut out gets no links meanwhile.
    locked.declare(&now, edit, false).await?;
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
}

impl DeclarationRules {
    /// What this peer has to sign for a register, if anything.
    fn next_edit(&self, view: &RegisterView) -> Option<Edit> {
        let own = self.credentials.uri.as_str();
        if !view.declaration.has(own, Role::Owner) {
            return None;
        }
        let mut edit = Edit::of(&view.declaration);
        let members = edit.members.len();
        edit.members.retain(|peer, _| peer == own || !self.shut_out.ends_roles(&view.declaration, peer));
        (edit.members.len() < members || view.needs_signature || self.must_sign_again(&view.signed))
            .then_some(edit)
    }

    /// Whether a new member could not verify these declarations, now or once the roots other than this peer's have retired. `signed` is
    /// oldest first.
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
