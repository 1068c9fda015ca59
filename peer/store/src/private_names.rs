//! The names of the private registers in the store. They are kept in memory, because the local API asks for
//! them with every delivery.
//!
//! A register's *full name* is a trust domain, a slash and a *short name*. Registers of different trust
//! domains may have the same short name.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::RwLock;
use sorcha_peer_core::register::{RegisterId, RegisterUpdate, SignedDeclaration};
use sorcha_peer_core::types::WallTime;

/// A private register that this peer is or was a member of.
#[derive(Debug)]
struct NamedRegister {
    id: RegisterId,
    full_name: String,
    /// The time of the register's earliest change, by the clock of its founder.
    founded: WallTime,
}

/// The private registers by short name. The core limits their number.
#[derive(Debug, Default)]
pub struct PrivateNames(RwLock<BTreeMap<String, Vec<NamedRegister>>>);

impl PrivateNames {
    /// Applies a change of a register. An update without declarations removes the register.
    pub(crate) fn update(&self, update: &RegisterUpdate) {
        if update.declarations.is_empty() {
            self.0.write().retain(|_, registers| {
                registers.retain(|register| register.id != update.id);
                !registers.is_empty()
            });
        }
        self.insert(&update.declarations);
    }

    /// Adds or replaces the register that these declarations describe. Does nothing if there are none.
    pub(crate) fn insert(&self, declarations: &[Arc<SignedDeclaration>]) {
        let Some(first) = declarations.first() else { return };
        let full_name = first.declaration.name.clone();
        let Some((_, name)) = full_name.split_once('/') else { return };
        let changes = declarations.iter().flat_map(|signed| &signed.declaration.history);
        let founded = WallTime::from_unix_ms(changes.map(|change| change.at_unix_ms).min().unwrap_or(0));
        let mut all = self.0.write();
        let registers = all.entry(name.to_owned()).or_default();
        registers.retain(|register| register.full_name != full_name);
        registers.push(NamedRegister { id: first.declaration.id(), full_name, founded });
    }

    /// When the private register with this full name was founded; `None`: there is none. The API hides an
    /// open transaction that has this name only if the peer received it at or after that time.
    pub fn founded(&self, full_name: &str) -> Option<WallTime> {
        let (_, name) = full_name.split_once('/')?;
        let all = self.0.read();
        all.get(name)?
            .iter()
            .find(|register| register.full_name == full_name)
            .map(|register| register.founded)
    }

    /// The full names of the registers with this short name.
    pub fn with_short_name(&self, name: &str) -> Vec<String> {
        self.0.read().get(name).into_iter().flatten().map(|register| register.full_name.clone()).collect()
    }

    /// Whether this peer knows no private register.
    pub fn is_empty(&self) -> bool {
        self.0.read().is_empty()
    }

    /// All full names.
    pub fn list(&self) -> Vec<String> {
        self.0.read().values().flatten().map(|register| register.full_name.clone()).collect()
    }
}
