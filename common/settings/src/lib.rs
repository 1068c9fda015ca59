//! Declares every setting of a peer and of a bridge once: key, type, accepted values, default and meaning.
//!
//! A declaration in `table.rs` or `bridge.rs` is a field of a section, such as [`DiscoverySection`]. A part
//! of a program gets its sections whole, so a new setting reaches it without further code. From the same
//! declarations, `sorcha-config` reads files and environment variables and prints the reference pages, and
//! `sorcha-crds` describes and validates fields of the manifest.
//!
//! This crate does no I/O, because the pure core depends on it. [`HOLDERS_MAX`] is here because both the core
//! and the clients of its API check it.

pub mod bridge;
mod definition;
mod origin;
mod parser;
pub mod proxy;
mod section;
mod table;
mod types;
mod value;

use std::sync::LazyLock;

pub use definition::{ENVIRONMENT, HOST_NAME, NONE, OWN_TOKEN, REQUIRED, SettingDefinition};
pub use origin::Origin;
pub use parser::BRIDGE_REGISTERS_MAX;
pub use section::{Section, Source};
pub use table::*;
pub use types::{ApiAddress, Compression, DeclaredBy, LogFormat, RegisterHome, TransportKind};
pub use value::{Range, ValueKind};

/// A program with a configuration file.
#[derive(Debug, Clone, Copy)]
pub struct Program {
    /// As people type it.
    pub name: &'static str,
    /// What its environment variables begin with.
    pub variable_prefix: &'static str,
    /// In the order of the file and its reference.
    pub settings: &'static [SettingDefinition],
}

/// All settings of a peer, in the order of the configuration file and its reference.
pub static SETTINGS: LazyLock<Vec<SettingDefinition>> = LazyLock::new(section::list_definitions::<Config>);
static BRIDGE_SETTINGS: LazyLock<Vec<SettingDefinition>> =
    LazyLock::new(section::list_definitions::<bridge::Config>);

/// `sorcha-peer`.
pub static PEER: LazyLock<Program> =
    LazyLock::new(|| Program { name: "sorcha-peer", variable_prefix: "SORCHA_", settings: &SETTINGS });
/// `sorcha-bridge`.
pub static BRIDGE: LazyLock<Program> = LazyLock::new(|| Program {
    name: "sorcha-bridge",
    variable_prefix: "SORCHA_BRIDGE_",
    settings: &BRIDGE_SETTINGS,
});

impl Program {
    /// The environment variable that overrides a setting in the file: `SORCHA_LINKS_CLIMB_AFTER`.
    pub fn variable(&self, setting: &SettingDefinition) -> String {
        let mut name = String::from(self.variable_prefix);
        for letter in setting.key.chars() {
            if letter.is_ascii_uppercase() {
                name.push('_');
            }
            name.push(if letter == '.' { '_' } else { letter.to_ascii_uppercase() });
        }
        name
    }
}

/// Other peers that a peer counts as holders of one transaction (peers that have it on disk). Further ones
/// are not counted, so peers and clients refuse to wait for more.
pub const HOLDERS_MAX: u32 = 64;

/// The setting with this key. Panics if it does not exist, as keys are constants in the code.
pub fn setting(key: &str) -> &'static SettingDefinition {
    let found = SETTINGS.iter().find(|setting| setting.key == key);
    found.unwrap_or_else(|| panic!("'{key}' is no setting: add it to common/settings/src/table.rs"))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn variables_are_named_after_their_keys() {
        let variable = |key| PEER.variable(setting(key));
        assert_eq!(variable("name"), "SORCHA_NAME");
        assert_eq!(variable("listen.peer"), "SORCHA_LISTEN_PEER");
        assert_eq!(variable("discovery.refreshInterval"), "SORCHA_DISCOVERY_REFRESH_INTERVAL");
        assert_eq!(BRIDGE.variable(&BRIDGE.settings[0]), "SORCHA_BRIDGE_REGISTERS");
    }

    #[test]
    fn every_default_is_within_its_range() {
        for setting in PEER.settings.iter().chain(BRIDGE.settings).filter(|setting| !setting.is_optional()) {
            let is_in_range = match setting.kind {
                ValueKind::Duration(range) | ValueKind::Bytes(range) => {
                    range.contains(setting.default_number())
                }
                ValueKind::Integer { min, max, .. } => {
                    (min..=max).contains(&(setting.default_number() as u32))
                }
                _ => continue,
            };
            assert!(is_in_range, "{}", setting.key);
        }
    }

    #[test]
    fn every_setting_has_its_own_variable_and_a_description() {
        for program in [*PEER, *BRIDGE] {
            let mut variables = BTreeSet::new();
            for setting in program.settings {
                assert!(variables.insert(program.variable(setting)), "{} is declared twice", setting.key);
                assert!(setting.meaning.ends_with('.'), "{} needs a doc comment", setting.key);
            }
        }
    }
}
