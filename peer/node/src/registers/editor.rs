//! Changes a private register: locks it, signs its next declaration, and hands that to the core, which stores
//! and spreads it. The local API calls `RegisterEditor::change`; `upkeep` and `recovery` edit a
//! `LockedRegister`.
//!
//! A declaration that removes a writer only cuts it off. A second one makes its last valid transaction final,
//! when the members have reported what they hold. A command signs that one itself if the reports come at once
//! or if it is forced; otherwise `upkeep` does.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use jiff::Timestamp;
use sorcha_peer_core::types::PeerId;
use sorcha_peer_core::view::RegisterView;
use sorcha_peer_identity::tls::Credentials;
use sorcha_peer_identity::verify::{find_declaration_signer, sign_declaration};
use sorcha_registers::{
    Declaration, Edit, PeerPattern, Role, SignedDeclaration, TransactionNumber, full_name, trust_domain_of,
};
use sorcha_settings::DeclaredBy;
use tokio::time::{Instant, sleep};

use super::change::{Candidates, RegisterChange, RegisterError, resolve_members};
use super::shut_out::ShutOut;
use super::writer_removal::{expects_report, find_risk, needs_comparison, removed_writers};
use crate::handle::{NameGuard, NodeHandle};

/// How long a change that is not ready is tried again (guess: enough for one reconciliation, and short enough
/// for a person to wait).
const RETRY_TIMEOUT: Duration = Duration::from_secs(5);
/// How long a change waits for the answers of linked members. Guess: a few round trips.
const LINKED_MEMBERS_TIMEOUT: Duration = Duration::from_secs(2);
const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// Short, because each creation of a register waits for answers.
const ANSWER_POLL_INTERVAL: Duration = Duration::from_millis(5);

/// Changes the private registers of a running peer.
#[derive(Debug, Clone, Copy)]
pub struct RegisterEditor<'a> {
    node: &'a NodeHandle,
}

impl<'a> RegisterEditor<'a> {
    /// All editors of one peer share its locks, so the changes of a register run one at a time.
    pub fn new(node: &'a NodeHandle) -> Self {
        Self { node }
    }

    /// Changes a private register, and waits until that is durable here. `name` may lack the trust domain. A
    /// change that changes nothing makes no declaration.
    pub async fn change(self, name: &str, change: RegisterChange) -> Result<RegisterView, RegisterError> {
        let name = self.parse_name(name)?;
        let began = Instant::now();
        let removed_writers = loop {
            let attempt = async {
                if let RegisterChange::Add { peers, .. } = &change {
                    self.lock(&name).await?.remove_predecessors(peers).await?;
                }
                if let RegisterChange::Remove { peers, role: Role::Writer, .. } = &change {
                    self.lock(&name).await?.renew_unlimited_writers(peers).await?;
                }
                self.lock(&name).await?.apply(&change, began).await
            };
            match attempt.await {
                Err(RegisterError::NotReady(_)) if began.elapsed() < RETRY_TIMEOUT => {
                    sleep(POLL_INTERVAL).await;
                }
                result => break result?,
            }
        };
        if !removed_writers.is_empty() {
            let own = self.node.identity().uri.as_str();
            let has_reports = |view: &RegisterView| {
                !view.is_member || !removed_writers.iter().any(|writer| expects_report(view, own, writer))
            };
            self.wait_for_members(&name, has_reports).await?;
            let force = matches!(change, RegisterChange::Remove { force: true, .. });
            self.lock(&name).await?.finish_removals(&removed_writers, force).await?;
        }
        read_view(self.node, &name).await
    }

    /// Checks a change without making it. Returns the present declaration, and the one that would follow.
    pub async fn preview(
        self,
        name: &str,
        change: &RegisterChange,
    ) -> Result<(Arc<Declaration>, Declaration), RegisterError> {
        let name = self.parse_name(name)?;
        let (now, edit) = self.lock(&name).await?.plan(change).await?;
        let next = now.edited(&edit, &self.node.identity().uri, now.issued_unix_ms)?;
        Ok((now, next))
    }

    pub(super) fn parse_name(self, name: &str) -> Result<String, RegisterError> {
        full_name(name, trust_domain_of(&self.node.identity().uri))
            .map_err(|error| RegisterError::Invalid(error.to_string()))
    }

    /// Gives the linked members a moment to answer: reads the register until it `has_answers`, or the time is
    /// up.
    pub(super) async fn wait_for_members(
        self,
        name: &str,
        has_answers: impl Fn(&RegisterView) -> bool,
    ) -> Result<RegisterView, RegisterError> {
        let began = Instant::now();
        loop {
            let view = read_view(self.node, name).await?;
            if has_answers(&view) || began.elapsed() >= LINKED_MEMBERS_TIMEOUT {
                return Ok(view);
            }
            sleep(ANSWER_POLL_INTERVAL).await;
        }
    }

    /// Waits for other changes of the register with this full name, and reads it.
    pub(super) async fn lock(self, name: &'a str) -> Result<LockedRegister<'a>, RegisterError> {
        let node = self.node;
        let guard = node.registers().lock(name).await;
        let view = node.registers().find(name.to_owned()).await?;
        let credentials = node.registers().settings().tls.current();
        Ok(LockedRegister { node, name, credentials, view, guard })
    }
}

pub(super) struct LockedRegister<'a> {
    node: &'a NodeHandle,
    name: &'a str,
    credentials: Arc<Credentials>,
    /// `None`: this peer knows no register of that name.
    pub(super) view: Option<RegisterView>,
    guard: NameGuard,
}

impl LockedRegister<'_> {
    /// Removes the earlier machines of these names, if the network has removed them and the register has not
    /// yet. Adding a name that is still listed would change nothing, and the pending removal would then hit
    /// the new machine.
    async fn remove_predecessors(self, added: &[String]) -> Result<(), RegisterError> {
        let Some(now) = self.view.as_ref().map(|view| Arc::clone(&view.declaration)) else { return Ok(()) };
        let own = self.node.identity().uri.as_str();
        let shut_out = ShutOut::by(&self.credentials);
        let parse = |given: &String| PeerPattern::parse(given, trust_domain_of(own), &now.network).ok();
        let patterns: Vec<PeerPattern> = added.iter().filter_map(parse).collect();
        let is_replaced = |peer: &str| {
            peer != own
                && patterns.iter().any(|pattern| pattern.matches(peer))
                && shut_out.ends_roles(&now, peer)
                && !shut_out.excludes(peer)
        };
        let mut edit = Edit::of(&now);
        edit.members.retain(|peer, _| !is_replaced(peer));
        self.declare_if_changed(&now, edit).await
    }

    /// Makes those of these members writers again whose future transactions stay valid, because a removed
    /// owner took their role. Only a new removal can record their last valid transaction.
    async fn renew_unlimited_writers(self, named: &[String]) -> Result<(), RegisterError> {
        let Some(now) = self.view.as_ref().map(|view| Arc::clone(&view.declaration)) else { return Ok(()) };
        let mut edit = Edit::of(&now);
        for peer in resolve_members(named, &now, &self.node.identity().uri)? {
            if let Some(roles) = edit.members.get_mut(peer) {
                roles.is_writer |= now.last_valid(peer) == Some(TransactionNumber::UNLIMITED);
            }
        }
        self.declare_if_changed(&now, edit).await
    }

    /// The present declaration, and the members, roles and retention after a change.
    async fn plan(&self, change: &RegisterChange) -> Result<(Arc<Declaration>, Edit), RegisterError> {
        let now = match (change, &self.view) {
            (RegisterChange::Create { .. }, _) => Arc::new(self.first_declaration()?),
            (_, Some(view)) => Arc::clone(&view.declaration),
            (_, None) => return Err(not_found(self.name)),
        };
        let own = self.node.identity().uri.as_str();
        let peers =
            if change.needs_known_peers() { self.node.network().peer_views().await? } else { Vec::new() };
        let known = peers.into_iter().map(|peer| peer.uri).collect();
        let edit =
            change.to_edit(&now, &Candidates { own, known, excluded: self.credentials.excluded_peers() })?;
        Ok((now, edit))
    }

    /// Signs a change that was asked for at `began`. Returns the writers that it has cut off.
    async fn apply(self, change: &RegisterChange, began: Instant) -> Result<Vec<String>, RegisterError> {
        let (now, mut edit) = self.plan(change).await?;
        let own = self.node.identity().uri.as_str();
        let mut writers = Vec::new();
        if let (RegisterChange::Remove { peers, role, force }, Some(view)) = (change, &self.view) {
            writers = removed_writers(view, &edit).into_iter().map(str::to_owned).collect();
            if *force {
                // Linked members may still report on a writer that is cut off now, if this peer can sign the
                // second step.
                let stays_owner = edit.members.get(own).is_some_and(|roles| roles.is_owner);
                let mut forced = resolve_members(peers, &now, own)?;
                forced.retain(|peer| !(stays_owner && writers.iter().any(|writer| writer == peer)));
                forced.retain(|peer| *role != Role::Owner || now.pending_removal(peer).is_none());
                edit.cutoffs = forced
                    .into_iter()
                    .map(|peer| (peer.to_owned(), view.removals.forced_cutoff(peer)))
                    .collect();
            } else {
                self.check_writer_removals(view, &edit, began).await?;
            }
        }
        if edit.changes(&now) {
            self.declare(&now, edit).await?;
        } else {
            // Nothing is signed, but a peer that is not an owner still gets the error.
            now.edited(&edit, own, now.issued_unix_ms)?;
            self.save_again().await?;
        }
        Ok(writers)
    }

    /// Makes the removals of these writers final, unless they wait for a member and are not forced. They need
    /// not wait for former members: `check_writer_removals` has shown that those hold nothing more.
    async fn finish_removals(self, writers: &[String], force: bool) -> Result<(), RegisterError> {
        let Some(view) = &self.view else { return Ok(()) };
        let now = Arc::clone(&view.declaration);
        let mut edit = Edit::of(&now);
        let finished =
            writers.iter().filter(|writer| force || view.removals.awaited(&now, writer).members.is_empty());
        edit.cutoffs = finished.map(|writer| (writer.clone(), view.removals.forced_cutoff(writer))).collect();
        if !now.has(&self.node.identity().uri, Role::Owner) {
            return Ok(());
        }
        self.declare_if_changed(&now, edit).await
    }

    async fn declare_if_changed(self, now: &Declaration, edit: Edit) -> Result<(), RegisterError> {
        if edit.changes(now) { self.declare(now, edit).await } else { Ok(()) }
    }

    /// Waits until this peer's latest declaration is durable. The caller may be repeating a change that the
    /// store refused.
    async fn save_again(&self) -> Result<(), RegisterError> {
        let own = self.node.identity().uri.as_str();
        let latest = self
            .view
            .as_ref()
            .and_then(|view| view.signed.iter().rfind(|one| &*one.declaration.signer == own));
        match latest.filter(|one| find_declaration_signer(&self.credentials, one).is_ok()) {
            Some(signed) => {
                self.node.registers().declare(Arc::clone(signed)).await?.map_err(RegisterError::Failed)
            }
            None => Ok(()),
        }
    }

    /// Fails if the edit could void confirmed transactions, and then starts the comparisons that may rule
    /// that out.
    async fn check_writer_removals(
        &self,
        view: &RegisterView,
        edit: &Edit,
        began: Instant,
    ) -> Result<(), RegisterError> {
        let own = self.node.identity().uri.as_str();
        let writers = removed_writers(view, edit);
        if writers.is_empty() {
            return Ok(());
        }
        // An invalid change fails at once.
        view.declaration.edited(edit, own, view.declaration.issued_unix_ms)?;
        let peers = self.node.network().peer_views().await?;
        let time = self.node.time_bounds().await?.earliest;
        let risk = writers.iter().find_map(|writer| find_risk(view, edit, own, writer, &peers, time));
        let compares_first = began.elapsed() < LINKED_MEMBERS_TIMEOUT && needs_comparison(view, &writers);
        let risk = risk.or_else(|| {
            compares_first
                .then(|| "this peer is comparing the register with its members: try again".to_owned())
        });
        let Some(risk) = risk else { return Ok(()) };
        self.node.registers().compare(view.id).await?;
        Err(RegisterError::NotReady(risk))
    }

    /// The first declaration of a new register, without members. Fails if this peer may not create the
    /// register.
    fn first_declaration(&self) -> Result<Declaration, RegisterError> {
        let name = self.name;
        let identity = self.node.identity();
        let settings = &self.node.registers().settings().configured;
        let domain = trust_domain_of(&identity.uri);
        if let Some(view) = &self.view {
            let founder = &view.declaration.founder;
            Err(RegisterError::Exists(format!(
                "register {name} exists already, created by {founder}: change it, or choose another name"
            )))
        } else if trust_domain_of(name) != domain {
            Err(RegisterError::Invalid(format!(
                "register {name} is not of this peer's trust domain {domain}: create it on a peer in the register's trust domain"
            )))
        } else if settings.declared_by == DeclaredBy::Operator {
            Err(RegisterError::NotAllowed(format!(
                "only the operator declares registers of {domain} (registers.declaredBy): add it to spec.registers in the manifest"
            )))
        } else if settings.open.iter().any(|open| open == name) {
            Err(RegisterError::Invalid(format!(
                "{name} is an open register (registers.open), and cannot become private: choose another name"
            )))
        } else {
            Ok(Declaration::founded(
                &identity.network,
                name,
                &identity.uri,
                sorcha_peer_system::random::bytes(),
            ))
        }
    }

    /// Signs the declaration that follows `now`, even if the edit changes nothing, and waits until it is
    /// durable.
    pub(super) async fn declare(self, now: &Declaration, mut edit: Edit) -> Result<(), RegisterError> {
        let own = self.node.identity().uri.as_str();
        let stays_writer = |peer: &str| edit.members.get(peer).is_some_and(|roles| roles.is_writer);
        if !now.with_role(Role::Writer).all(stays_writer) {
            edit.last_numbers = last_numbers(self.node, now).await?;
        }
        // A grant counts only if it is dated after the network's last removal of that name, which another
        // clock has dated.
        let removed_at = self.credentials.chains.last_removals();
        let added = edit.members.keys().filter(|peer| !now.has(peer, Role::Member));
        let earliest = added.filter_map(|peer| removed_at.get(peer)).max().map_or(0, |removed| removed + 1);
        edit.earliest_unix_ms = Some(self.node.time_bounds().await?.earliest.as_unix_ms());
        let next = now.edited(&edit, own, self.node.own_date().await?.as_unix_ms().max(earliest))?;
        self.sign(next).await
    }

    /// Signs a declaration, and waits until it is durable.
    pub(super) async fn sign(self, next: Declaration) -> Result<(), RegisterError> {
        let name = self.name;
        if let Some(fault) = self.credentials.certificate_fault(Timestamp::now()) {
            return Err(RegisterError::NotReady(format!(
                "this peer cannot sign for register {name}: {fault}"
            )));
        }
        let signed = sign_declaration(&self.credentials, next).map_err(|error| {
            RegisterError::Failed(format!("the change to register {name} could not be signed: {error}"))
        })?;
        self.admit(signed).await
    }

    /// Hands a declaration to the core, and waits until it is durable.
    pub(super) async fn admit(self, signed: Arc<SignedDeclaration>) -> Result<(), RegisterError> {
        // A task of its own holds the lock until the core has answered, also if the caller goes away.
        let node = self.node.clone();
        let guard = self.guard;
        let declared = tokio::spawn(async move {
            let result = node.registers().declare(signed).await;
            drop(guard);
            result
        });
        declared.await??.map_err(RegisterError::Failed)
    }
}

/// The last transaction of each writer in this peer's store, by URI.
async fn last_numbers(
    node: &NodeHandle,
    now: &Declaration,
) -> Result<BTreeMap<String, TransactionNumber>, RegisterError> {
    let store = node.store().clone();
    let id = now.id();
    let read = tokio::task::spawn_blocking(move || store.last_numbers(id)).await;
    let stored = read?.map_err(|fault| {
        RegisterError::Failed(format!(
            "the last transactions of register {} cannot be read: {fault}",
            now.name
        ))
    })?;
    let stored: BTreeMap<PeerId, TransactionNumber> = stored.into_iter().collect();
    let last_of = |uri: &str| Some((uri.to_owned(), *stored.get(&PeerId::of_uri(uri))?));
    Ok(now.with_role(Role::Writer).filter_map(last_of).collect())
}

pub(super) async fn read_view(node: &NodeHandle, name: &str) -> Result<RegisterView, RegisterError> {
    node.registers().find(name.to_owned()).await?.ok_or_else(|| not_found(name))
}

pub(super) fn not_found(name: &str) -> RegisterError {
    RegisterError::NotFound(format!(
        "this peer knows no private register {name}: see `sorcha-peer register list`, or ask at one of its members"
    ))
}
