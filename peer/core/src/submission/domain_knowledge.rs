//! Decides whether this peer knows enough to treat a name such as `partner.example/orders` as an open
//! register.
//!
//! The name could belong to a private register that this peer has not heard of, because its disk is new or it
//! lacks a partner's root certificate. Treating that register as open would send private data to every peer.
//! So this peer refuses new names of this form until it has learned about trust domains from a linked peer.
//! It also refuses them while it encounters certificates that it does not trust. A name is not new if this
//! peer has published under it in an earlier run, or if its configuration lists it as open (`permission.rs`).
//!
//! A private register's name begins with a *trust domain*, here `partner.example`. Linked peers *offer*
//! (send) the *declarations* of private registers, which are their signed member lists. A *label* is the name
//! of an open register.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use sorcha_registers::trust_domain_of;

use crate::context::Context;
use crate::data::register::SignedDeclaration;
use crate::types::Time;

/// How long after the first link this peer waits for the linked peers to offer their declarations and
/// records. Guess: several round trips of a slow WAN.
const OFFERS_WAIT: Duration = Duration::from_secs(3);
/// How long new names are refused after an untrusted certificate. Guess: longer than the longest pause
/// between two dials or exchanges of records.
const UNTRUSTED_TTL: Duration = Duration::from_secs(600);
/// Maximum number of offered trust domains that are remembered. Once it is reached, any domain may have been
/// offered, so `is_informed` stays false. Guess: many times the roots that a peer can trust.
const DOMAINS_MAX: usize = 1024;

/// What this peer has learnt of the network's trust domains since its start.
#[derive(Debug, Default)]
pub(crate) struct DomainKnowledge {
    /// No other peer is configured or known.
    pub(crate) is_alone: bool,
    /// When the first link came up, or the trusted domains changed after that.
    listening_since: Option<Time>,
    /// When a dial or a signature last failed because of an untrusted certificate.
    untrusted_at: Option<Time>,
    /// The trust domains of the declarations that other peers have offered, also of those that were refused.
    offered_domains: BTreeSet<String>,
    /// The labels of [`ProtocolConfig::kept_labels`](crate::ProtocolConfig::kept_labels) for which a
    /// declaration was offered.
    offered_labels: BTreeSet<String>,
}

impl DomainKnowledge {
    pub(crate) fn note_link(&mut self, now: Time) {
        self.listening_since.get_or_insert(now);
    }

    pub(crate) fn note_untrusted(&mut self, now: Time) {
        self.untrusted_at = Some(now);
    }

    /// Starts the wait for offers again, because this peer trusts a new domain. Untrusted certificates are
    /// forgotten: those that are still untrusted will be encountered again.
    pub(crate) fn note_new_trust_domains(&mut self, now: Time) {
        self.untrusted_at = None;
        self.listening_since = self.listening_since.map(|_| now);
    }

    /// Notes the names in declarations from another peer. They need not be verified, because they can only
    /// cause refusals.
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

    pub(super) fn was_domain_offered(&self, domain: &str) -> bool {
        self.offered_domains.contains(domain)
    }

    pub(super) fn was_label_offered(&self, label: &str) -> bool {
        self.offered_labels.contains(label)
    }

    /// Whether this peer has heard enough to conclude that a trust domain which it does not know is not part
    /// of the network.
    pub(super) fn is_informed(&self, now: Time) -> bool {
        let has_listened = self.listening_since.map_or(self.is_alone, |since| now >= since + OFFERS_WAIT);
        has_listened && !self.has_met_untrusted(now) && self.offered_domains.len() < DOMAINS_MAX
    }

    /// Until when a submission waits for [`Self::is_informed`]; `None`: waiting does not help.
    pub(super) fn wait_until(&self, ctx: &Context) -> Option<Time> {
        let until = self.listening_since.unwrap_or(ctx.began.time) + OFFERS_WAIT;
        (ctx.now.time < until && !self.has_met_untrusted(ctx.now.time)).then_some(until)
    }

    /// Whether a dial or a signature has recently failed because of an untrusted certificate.
    pub(crate) fn has_met_untrusted(&self, now: Time) -> bool {
        self.untrusted_at.is_some_and(|at| now < at + UNTRUSTED_TTL)
    }
}
