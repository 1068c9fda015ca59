//! The part of the handle that looks up registers, and passes their changes to the core.
//!
//! Private registers are looked up by their full names (see `sorcha_registers::full_name`).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use sorcha_peer_core::erasure::ErasuresView;
use sorcha_peer_core::failure_domain::FailureDomain;
use sorcha_peer_core::register::{RegisterId, SignedDeclaration};
use sorcha_peer_core::sequence::Series;
use sorcha_peer_core::types::{PeerId, WallTime};
use sorcha_peer_core::view::RegisterView;
use sorcha_peer_core::{Input, label};

use super::command::{Admission, Command};
use super::command_queue::{CommandQueue, Stopped};
use super::name_locks::{NameGuard, NameLocks};
use super::settings::RegisterSettings;

/// Looks up and changes registers.
#[derive(Debug)]
pub struct RegisterHandle {
    queue: CommandQueue,
    settings: RegisterSettings,
    own_domain: String,
    locks: Arc<NameLocks>,
}

impl RegisterHandle {
    pub(super) fn new(queue: CommandQueue, settings: RegisterSettings, own_domain: &str) -> Self {
        Self { queue, settings, own_domain: own_domain.to_owned(), locks: Arc::default() }
    }

    /// Settings for registers.
    pub fn settings(&self) -> &RegisterSettings {
        &self.settings
    }

    /// Whether this peer holds only some of the open registers.
    pub fn is_partial(&self) -> bool {
        self.settings.configured.is_partial()
    }

    /// Whether a label is in `registers.open`.
    pub fn is_listed_as_open(&self, label: &str) -> bool {
        self.settings.configured.open.iter().any(|open| open == label)
    }

    /// Whether a label has the form `<trusted domain>/<name>` and is not in `registers.open`. As for
    /// submissions, case and blanks do not matter.
    pub fn is_private_name(&self, label: &str) -> bool {
        let Some(domain) = label::domain_of(label).filter(|_| !self.is_listed_as_open(label)) else {
            return false;
        };
        domain == self.own_domain || self.settings.tls.current().trust_domains().contains(&domain)
    }

    /// Whether a pattern with `*` begins with a trusted domain, and so stands for private registers.
    pub fn is_private_pattern(&self, pattern: &str) -> bool {
        pattern.split_once('/').is_some_and(|(domain, _)| !domain.contains('*'))
            && self.is_private_name(pattern)
    }

    /// The full names of the private registers that this peer is or was a member of, in order.
    pub async fn names(&self) -> Result<Vec<Arc<str>>, Stopped> {
        self.queue.inspect(|peer| peer.view.register_names()).await
    }

    /// The full names of the private registers that this peer owns.
    pub(crate) async fn owned_names(&self) -> Result<Vec<String>, Stopped> {
        self.queue.inspect(|peer| peer.view.owned_registers()).await
    }

    /// Whether this peer is or was a member of any private register.
    pub(crate) async fn has_private(&self) -> Result<bool, Stopped> {
        let counts = self.queue.read_status().await?.registers;
        Ok(counts.held + counts.removed > 0)
    }

    /// The private register with this full name.
    pub async fn find(&self, full_name: String) -> Result<Option<RegisterView>, Stopped> {
        self.queue.inspect(move |peer| peer.view.register(&full_name)).await
    }

    /// Those of these private registers that exist. The main loop decodes their declarations, so ask for a
    /// few dozen at a time.
    pub async fn find_all(&self, full_names: &[Arc<str>]) -> Result<Vec<RegisterView>, Stopped> {
        let names = full_names.to_vec();
        self.queue
            .inspect(move |peer| names.iter().filter_map(|name| peer.view.register(name)).collect())
            .await
    }

    /// The erasures of the private register with this full name.
    pub async fn erasures(&self, full_name: String) -> Result<Option<ErasuresView>, Stopped> {
        self.queue.inspect(move |peer| peer.view.erasures(&full_name)).await
    }

    /// Whether no member of a private register is outside this peer's failure domain.
    pub async fn is_confined(&self, full_name: String, domain: FailureDomain) -> Result<bool, Stopped> {
        self.queue.inspect(move |peer| peer.view.is_confined(&full_name, domain)).await
    }

    /// For each of these peers, those of the private registers that it may learn of.
    pub async fn disclosable(
        &self,
        remotes: Vec<PeerId>,
        registers: BTreeSet<RegisterId>,
    ) -> Result<Vec<BTreeSet<RegisterId>>, Stopped> {
        self.queue
            .inspect(move |peer| {
                let list_for = |remote: &PeerId| -> BTreeSet<RegisterId> {
                    registers.iter().copied().filter(|id| peer.view.may_disclose(*id, remote)).collect()
                };
                remotes.iter().map(list_for).collect()
            })
            .await
    }

    /// For each private register that this peer does not keep for ever, the time before which retention may
    /// have removed its transactions.
    pub(crate) async fn cutoffs(&self) -> Result<BTreeMap<RegisterId, WallTime>, Stopped> {
        let (retentions, now) = self.queue.inspect(|peer| (peer.view.retentions(), peer.now.wall)).await?;
        let cutoffs = retentions.into_iter().filter_map(|(series, retention)| {
            let Series::Private(id) = series else { return None };
            let age_ms = u64::try_from(retention.age.as_millis()).unwrap_or(u64::MAX);
            Some((id, WallTime::from_unix_ms(now.as_unix_ms().saturating_sub(age_ms))))
        });
        Ok(cutoffs.collect())
    }

    /// Waits until no other task changes this private register, and keeps them out until the guard is
    /// dropped.
    pub(crate) async fn lock(&self, full_name: &str) -> NameGuard {
        self.locks.lock(full_name).await
    }

    /// Has a declaration verified and admitted, and waits until it is durable. The inner error says why it is
    /// not.
    pub async fn declare(&self, signed: Arc<SignedDeclaration>) -> Result<Result<(), String>, Stopped> {
        self.admit(Admission::Declaration(signed)).await
    }

    /// As [`Self::declare`], for any change.
    pub async fn admit(&self, admission: Admission) -> Result<Result<(), String>, Stopped> {
        self.queue.ask(|reply| Command::Admit(admission, reply)).await
    }

    /// Starts reconciliation with the linked members of a private register. [`RegisterView::compared`] shows
    /// the result.
    pub(crate) async fn compare(&self, id: RegisterId) -> Result<(), Stopped> {
        self.queue.handle(Input::CompareRegister(id)).await
    }

    /// See [`Input::Leaving`].
    pub(crate) async fn set_leaving(&self, register: RegisterId, is_leaving: bool) -> Result<(), Stopped> {
        self.queue.handle(Input::Leaving { register, is_leaving }).await
    }

    /// See [`Input::CheckCopies`].
    pub(crate) async fn check_copies(&self, register: RegisterId, is_new: bool) -> Result<(), Stopped> {
        self.queue.handle(Input::CheckCopies { register, is_new }).await
    }
}
