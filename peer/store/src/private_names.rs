//! The names of the private registers in the store, kept in memory, because the local API asks for them with every delivery.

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
    /// By the clock of its founder.
    founded: WallTime,
}

/// The private registers by their name without the trust domain. As many as the core admits.
#[derive(Debug, Default)]
pub struct PrivateNames(RwLock<BTreeMap<String, Vec<NamedRegister>>>);

impl PrivateNames {
    /// Notes a change of a register. Without declarations the register is forgotten.
    pub(crate) fn update(&self, update: &RegisterUpdate) {
        if update.declarations.is_empty() {
            self.0.write().retain(|_, registers| {
                registers.retain(|register| register.id != update.id);
                !registers.is_empty()
            });
        }
        self.insert(&update.declarations);
    }

    /// Notes the declarations of a register.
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

    /// When the private register with this full name was founded; `None`: there is none.
    pub fn founded(&self, full_name: &str) -> Option<WallTime> {
        let (_, name) = full_name.split_once('/')?;
        let all = self.0.read();
        all.get(name)?
            .iter()
            .find(|register| register.full_name == full_name)
            .map(|register| register.founded)
    }

    /// The full names of the registers that have this name after their trust domain.
    pub fn with_short_name(&self, name: &str) -> Vec<String> {
        self.0.read().get(name).into_iter().flatten().map(|register| register.full_name.clone()).collect()
    }

    /// All full names.
    pub fn list(&self) -> Vec<String> {
        self.0.read().values().flatten().map(|register| register.full_name.clone()).collect()
    }
}
