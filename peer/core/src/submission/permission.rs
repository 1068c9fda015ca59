//! Decides whether a submitted transaction goes to an open register (any peer may hold it) or a private one
//! (members only), and whether this peer may publish there.
//!
//! A name that looks like a mistyped or unknown private register is refused, because a transaction cannot be
//! recalled once it has gone to all peers. The name of an open register is called a *label*. The name of a
//! private register begins with a *trust domain*, as in `partner.example/orders`.

use std::collections::BTreeSet;

use sorcha_registers::trust_domain_of;

use super::domain_knowledge::DomainKnowledge;
use crate::context::Context;
use crate::data::label::{self, Spelling};
use crate::data::register::RegisterId;
use crate::event::{Privacy, Submit, SubmitRefused};

/// Maximum number of labels in the cache of [`Permissions`]. A full cache is cleared. Guess: more than the
/// applications of one peer use.
const DISTINCT_MAX: usize = 1024;

/// Checks whether submissions may be published in their registers.
#[derive(Debug, Default)]
pub(crate) struct Permissions {
    pub(crate) domain_knowledge: DomainKnowledge,
    /// A cache of the labels that resemble no private register's name, so that not every submission is
    /// compared with every name.
    distinct: BTreeSet<String>,
    /// The version of the register table for which `distinct` is valid.
    distinct_version: u64,
}

impl Permissions {
    /// Checks that this peer may publish the submission. Returns the id of its register if that is private.
    pub(super) fn check(
        &mut self,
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
    fn check_open(&mut self, label: &str, ctx: &Context) -> Result<(), SubmitRefused> {
        let config = &ctx.config;
        let register = || label.to_owned();
        if config.registers.open.iter().any(|open| open == label) {
            return Ok(());
        }
        if config.registers.only_listed {
            return Err(SubmitRefused::NotListed { register: register() });
        }
        // A label that an earlier version of this peer has used stays open until a private register of that
        // name is declared.
        if config.kept_labels.contains(label) && !self.domain_knowledge.was_label_offered(label) {
            return Ok(());
        }
        if label::domain_of(label).is_some_and(|domain| self.is_of_network(&domain, label, ctx)) {
            return Err(SubmitRefused::Undeclared { register: register() });
        }
        if let Some(private) = self.find_near_name(label, ctx) {
            return Err(SubmitRefused::NearPrivate { register: register(), private });
        }
        let is_doubtful = label::has_private_form(label) && !config.used_labels.contains(label);
        if is_doubtful && !self.domain_knowledge.is_informed(ctx.now.time) {
            return Err(SubmitRefused::MayBePrivate { register: register() });
        }
        Ok(())
    }

    /// Whether `domain`, with which `label` begins, is or was a trust domain of the network.
    fn is_of_network(&self, domain: &str, label: &str, ctx: &Context) -> bool {
        domain == trust_domain_of(&ctx.uri)
            || ctx.config.trust_domains.iter().any(|trusted| trusted == domain)
            || self.domain_knowledge.was_domain_offered(domain)
            || ctx.registers.named(&label.trim().to_ascii_lowercase()).is_some()
    }

    /// The name of a private register that differs from the label only by a typing mistake.
    fn find_near_name(&mut self, label: &str, ctx: &Context) -> Option<String> {
        if self.distinct_version != ctx.registers.version || self.distinct.len() >= DISTINCT_MAX {
            self.distinct.clear();
            self.distinct_version = ctx.registers.version;
        }
        if ctx.registers.is_empty() || self.distinct.contains(label) {
            return None;
        }
        let spelling = Spelling::of(label);
        let near = ctx.registers.names().find(|name| spelling.is_near(name));
        if near.is_none() {
            self.distinct.insert(label.to_owned());
        }
        near.map(ToString::to_string)
    }
}
