//! Remembers the private registers whose declarations this peer refuses, so that its status can name them.
//! Other members offer a refused declaration again and again, so a refusal that is not repeated is forgotten.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::time::Duration;

use sorcha_registers::trust_domain_of;

use crate::context::register_table::RegisterTable;
use crate::event::Event;
use crate::types::Time;
use crate::view::RefusedRegister;

/// Most registers that are remembered. A further one replaces the oldest refusal of the trust domain that has
/// the most refusals.
const REGISTERS_MAX: usize = 32;
/// A reason is cut to this length, because it may quote the remote peer.
const REASON_CHARS_MAX: usize = 500;
/// A refusal is forgotten unless it is repeated within this time. That is more than twice the time after
/// which a member offers a refused register again.
const REFUSAL_TTL: Duration = Duration::from_secs(180);
/// Refusals in a register that this peer holds are reported only once they have recurred for this long, which
/// is two exchanges. Brief refusals of outdated declarations are normal while a change spreads.
const FAULT_AFTER: Duration = Duration::from_secs(20);

#[derive(Debug)]
struct Refusal {
    reason: String,
    first: Time,
    last: Time,
}

/// The latest refusal of each register, by its full name.
#[derive(Debug, Default)]
pub(crate) struct RefusedRegisters(BTreeMap<String, Refusal>);

impl RefusedRegisters {
    /// Forgets the refusals of a register when one of its declarations is admitted, or when the administrator
    /// changes whether this peer takes part in it.
    pub(crate) fn observe(&mut self, event: &Event) {
        if let Event::RegisterChanged { register, .. } | Event::ParticipationChanged { register, .. } = event
        {
            self.0.remove(register);
        }
    }

    /// Records that a declaration or an erasure of this register was refused.
    pub(crate) fn record(&mut self, register: &str, reason: &str, now: Time) {
        self.0.retain(|_, refusal| now.since(refusal.last) < REFUSAL_TTL);
        let first = self.0.remove(register).map_or(now, |refusal| refusal.first);
        if self.0.len() >= REGISTERS_MAX {
            let domains: Vec<&str> = self.0.keys().map(|name| trust_domain_of(name)).collect();
            let count = |domain: &str| domains.iter().filter(|other| **other == domain).count();
            let evicted = self
                .0
                .iter()
                .min_by_key(|(name, refusal)| (Reverse(count(trust_domain_of(name))), refusal.last));
            if let Some(name) = evicted.map(|(name, _)| name.clone()) {
                self.0.remove(&name);
            }
        }
        let reason = reason.chars().take(REASON_CHARS_MAX).collect();
        self.0.insert(register.to_owned(), Refusal { reason, first, last: now });
    }

    /// Why this peer refuses declarations of the register, if that needs attention. A name conflict is
    /// reported by the register itself.
    pub(crate) fn reason(&self, name: &str, table: &RegisterTable, now: Time) -> Option<String> {
        let refusal = self.0.get(name).filter(|refusal| now.since(refusal.last) < REFUSAL_TTL)?;
        let is_fault = table.named(name).is_none_or(|(_, register)| {
            register.conflict.is_none() && refusal.last.since(refusal.first) >= FAULT_AFTER
        });
        is_fault.then(|| refusal.reason.clone())
    }

    /// All refusals that need attention, followed by up to `REGISTERS_MAX` suspended registers: those that
    /// this peer has stopped serving because it had no room for an erasure.
    pub(crate) fn views(&self, table: &RegisterTable, now: Time) -> Vec<RefusedRegister> {
        let view = |name: &String| {
            Some(RefusedRegister { name: name.clone(), reason: self.reason(name, table, now)? })
        };
        let suspension = |name: &str| {
            Some(RefusedRegister { name: name.to_owned(), reason: table.check_takes_part(name).err()? })
        };
        self.0
            .keys()
            .filter_map(view)
            .chain(table.suspended().take(REGISTERS_MAX).filter_map(suspension))
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_refusal_ends_with_an_admission_or_with_the_offers_and_few_are_kept() {
        let mut refused = RefusedRegisters::default();
        let table = RegisterTable::default();
        let now = Time::ZERO;
        refused.record("a/orders", "its root is retired", now);
        assert_eq!(refused.views(&table, now).len(), 1);
        assert_eq!(refused.views(&table, now + REFUSAL_TTL), []);
        refused.observe(&Event::RegisterChanged {
            register: "a/orders".to_owned(),
            number: 2,
            is_member: true,
            signer: String::new(),
            changes: String::new(),
        });
        assert_eq!(refused.views(&table, now), []);
        refused.record("a.org/orders", "its root is retired", now);
        for number in 0..1000 {
            refused.record(&format!("a/{number}"), "its root is retired", now);
        }
        assert_eq!(refused.views(&table, now).len(), REGISTERS_MAX);
        assert!(
            refused.reason("a.org/orders", &table, now).is_some(),
            "one trust domain does not displace another"
        );
    }
}
