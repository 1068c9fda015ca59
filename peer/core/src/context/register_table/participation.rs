//! Tracks the private registers that this peer declines to hold even though it is listed as a member. It
//! declines a register that it has left or suspended, and any register beyond its limit for one trust domain.

use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::Arc;

use sorcha_registers::{REGISTERS_MAX, trust_domain_of};

use super::RegisterTable;
use crate::data::participation::Participation;
use crate::data::register::{RegisterId, Role};
use crate::view::Size;

/// Most registers of each trust domain other than this peer's own. The root certificates that this peer
/// trusts bound the number of trust domains.
pub(super) const FOREIGN_REGISTERS_MAX: usize = REGISTERS_MAX / 4 * 3;

/// The entries whose names begin with `domain` and a slash. The range ends at `0`, which is the character
/// after `/`.
fn in_domain<'a, V>(
    by_name: &'a BTreeMap<Arc<str>, V>,
    domain: &str,
) -> impl Iterator<Item = (&'a Arc<str>, &'a V)> + use<'a, V> {
    let first = format!("{domain}/");
    let end = format!("{domain}0");
    by_name.range::<str, _>((Bound::Included(first.as_str()), Bound::Excluded(end.as_str())))
}

impl RegisterTable {
    pub(crate) fn size(&self) -> Size {
        // Count the trust domains by jumping from the first name of each to the first name of the next.
        let next_domain = |name: &&Arc<str>| {
            let end: Arc<str> = format!("{}0", trust_domain_of(name)).into();
            self.by_name.range(end..).next().map(|(name, _)| name)
        };
        let domains = std::iter::successors(self.by_name.keys().next(), next_domain).count().max(1);
        Size {
            name: "private registers",
            len: self.by_id.len(),
            max: domains * REGISTERS_MAX + self.participations.len(),
        }
    }

    /// Returns a message for the user if the trust domain of this name has no room for a further register.
    /// Registers that this peer has left do not count.
    pub(super) fn check_room(&self, name: &str, me: &str) -> Result<(), String> {
        let domain = trust_domain_of(name);
        let max = if domain == trust_domain_of(me) { REGISTERS_MAX } else { FOREIGN_REGISTERS_MAX };
        if self.by_id.len() < max {
            return Ok(());
        }
        let left =
            in_domain(&self.participations, domain).filter(|(_, state)| **state == Participation::Left);
        if in_domain(&self.by_name, domain).count() < max + left.count() {
            return Ok(());
        }
        Err(format!(
            "this peer holds {max} private registers of {domain}, which is its limit: run `sorcha-peer register leave` to make room"
        ))
    }

    pub(crate) fn participation(&self, id: &RegisterId) -> Participation {
        self.get(id).and_then(|register| self.participations.get(&register.name)).copied().unwrap_or_default()
    }

    /// Returns a message for the user if this peer has left or suspended the register of this name. The check
    /// goes by name, so it also refuses a new register with that name.
    pub(crate) fn check_takes_part(&self, name: &str) -> Result<(), String> {
        self.participations.get(name).and_then(|state| state.describe_withdrawal(name)).map_or(Ok(()), Err)
    }

    pub(crate) fn suspended(&self) -> impl Iterator<Item = &str> {
        self.participations
            .iter()
            .filter(|(_, state)| **state == Participation::Suspended)
            .map(|(name, _)| &**name)
    }

    /// The registers whose erasures do not count towards the limit of their trust domain, because the
    /// administrator has left or resumed them.
    pub(crate) fn counted_apart(&self, domain: &str) -> impl Iterator<Item = &RegisterId> {
        let apart =
            in_domain(&self.participations, domain).filter(|(_, state)| **state != Participation::Suspended);
        apart.filter_map(|(name, _)| self.by_name.get(name))
    }

    /// Sets whether this peer takes part in a register. After it has left or suspended the register, the
    /// other subsystems see it as neither a member nor an owner.
    pub(crate) fn set_participation(&mut self, id: RegisterId, participation: Participation, me: &str) {
        if participation == self.participation(&id) {
            return;
        }
        let Some(mut register) = self.remove(&id) else { return };
        let declaration = register.declaration();
        let has_role = |role| !participation.is_withdrawn() && declaration.has(me, role);
        register.is_member = has_role(Role::Member);
        register.is_owner = has_role(Role::Owner);
        register.is_caught_up = false;
        register.conflict = None;
        if register.is_member {
            self.sets.entry(register.members.clone()).or_default().insert(id);
        }
        if participation == Participation::Declared {
            self.participations.remove(&register.name);
        } else {
            self.participations.insert(register.name.clone(), participation);
        }
        self.by_name.insert(register.name.clone(), id);
        self.by_id.insert(id, register);
        self.version += 1;
    }
}
