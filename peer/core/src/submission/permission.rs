//! Decides whether a submitted transaction goes to an open or a private register, and whether this peer may
//! publish there.
//!
//! The name of a private register begins with a trust domain, as in `partner.example/orders`. The trust
//! domains of the network are reserved for such names, because a transaction cannot be recalled once it has
//! gone to all peers.

use std::collections::BTreeSet;
use std::sync::Arc;

use sorcha_registers::trust_domain_of;

use crate::context::Context;
use crate::data::label;
use crate::data::register::{RegisterId, SignedDeclaration};
use crate::event::{Privacy, Submit, SubmitRefused};

/// Maximum number of offered trust domains that are remembered. Guess: many times the roots that a peer can
/// trust.
const DOMAINS_MAX: usize = 1024;

#[derive(Debug, Default)]
pub(crate) struct Permissions {
    /// The trust domains of the declarations that other peers have offered since the start, also of those
    /// that were refused.
    offered_domains: BTreeSet<String>,
    /// The labels of [`ProtocolConfig::kept_labels`](crate::ProtocolConfig::kept_labels) for which a
    /// declaration was offered.
    offered_labels: BTreeSet<String>,
}

impl Permissions {
    /// Notes the register names in declarations from another peer, so that this peer does not publish openly
    /// under such a name. The declarations need not be verified, because the names can only cause refusals.
    /// That matters if this peer lacks the root certificate of their signer.
    pub(crate) fn note_offers(&mut self, declarations: &[Arc<SignedDeclaration>], ctx: &Context) {
        for name in declarations.iter().map(|signed| &signed.declaration.name) {
            if self.offered_domains.len() < DOMAINS_MAX {
                self.offered_domains.insert(trust_domain_of(name).to_owned());
            }
            if ctx.config.kept_labels.contains(name) {
                self.offered_labels.insert(name.clone());
            }
        }
    }

    /// Checks that this peer may publish the submission. Returns the id of its register if that is private.
    pub(super) fn check(
        &self,
        submit: &Submit,
        privacy: Privacy,
        ctx: &Context,
    ) -> Result<Option<RegisterId>, SubmitRefused> {
        let register = || submit.register.clone();
        let Some((id, private)) = ctx.registers.named(&submit.register) else {
            if privacy == Privacy::Required {
                return Err(SubmitRefused::NotPrivate { register: register() });
            }
            self.check_open(&submit.register, ctx)?;
            let is_held = ctx.config.holds.contains(&submit.register);
            return if is_held { Ok(None) } else { Err(SubmitRefused::NotHeld { register: register() }) };
        };
        ctx.registers.check_takes_part(&submit.register).map_err(SubmitRefused::Withdrawn)?;
        if private.is_ambiguous(&ctx.uri) {
            return Err(SubmitRefused::Ambiguous { register: register() });
        }
        if !private.is_writer(&ctx.me) {
            return Err(SubmitRefused::NotAWriter { register: register() });
        }
        let wanted = submit.holders_wanted;
        let others = private.members.len() - 1;
        if wanted as usize > others {
            return Err(SubmitRefused::TooFewHolders { register: register(), wanted, others });
        }
        Ok(Some(id))
    }

    /// Checks that a label may be used as an open register. The caller has found no private register of this
    /// name.
    fn check_open(&self, label: &str, ctx: &Context) -> Result<(), SubmitRefused> {
        let config = &ctx.config;
        let register = || label.to_owned();
        if config.registers.open.iter().any(|open| open == label) {
            return Ok(());
        }
        if config.registers.only_listed {
            return Err(SubmitRefused::NotListed { register: register() });
        }
        // A label under which this peer published before it saved a list of its labels stays open, until a
        // private register of that name is declared.
        if config.kept_labels.contains(label) && !self.offered_labels.contains(label) {
            return Ok(());
        }
        if label::domain_of(label).is_some_and(|domain| self.is_of_network(&domain, label, ctx)) {
            return Err(SubmitRefused::Undeclared { register: register() });
        }
        Ok(())
    }

    /// Whether `domain`, with which `label` begins, is or was a trust domain of the network. Also true if the
    /// label differs from the name of a private register only in case or in surrounding spaces.
    fn is_of_network(&self, domain: &str, label: &str, ctx: &Context) -> bool {
        domain == trust_domain_of(&ctx.uri)
            || ctx.config.trust_domains.iter().any(|trusted| trusted == domain)
            || self.offered_domains.contains(domain)
            || ctx.registers.named(&label.trim().to_ascii_lowercase()).is_some()
    }
}
