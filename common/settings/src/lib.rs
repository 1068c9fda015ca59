//! Defines every setting of a peer and of a bridge: key, accepted values, default and meaning.
//!
//! From these tables, `sorcha-config` reads configuration files and environment variables and prints the
//! reference pages, `sorcha-crds` generates fields of the manifest, and `sorcha-peer-core` takes its
//! defaults. [`HOLDERS_MAX`] is here because both the core and the clients of its API check it.

mod bridge;
mod table;
mod value;

pub use table::SETTINGS;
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

/// `sorcha-peer`.
pub const PEER: Program = Program { name: "sorcha-peer", variable_prefix: "SORCHA_", settings: SETTINGS };
/// `sorcha-bridge`.
pub const BRIDGE: Program =
    Program { name: "sorcha-bridge", variable_prefix: "SORCHA_BRIDGE_", settings: bridge::SETTINGS };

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

/// The default of a setting that must be given.
pub const REQUIRED: &str = "(required)";
/// The default of `name`.
pub const HOST_NAME: &str = "(the host name)";
/// Turns a setting off. A setting with this default is optional.
pub const NONE: &str = "none";
/// The value of `proxy.url` that leaves the choice to `HTTPS_PROXY`.
pub const ENVIRONMENT: &str = "environment";

/// Other peers that a peer counts as holders of one transaction (peers that have it on disk). Further ones
/// are not counted, so peers and clients refuse to wait for more.
pub const HOLDERS_MAX: u32 = 64;

/// The definition of one setting.
#[derive(Debug, Clone, Copy)]
pub struct SettingDefinition {
    /// Key in the configuration file, such as `links.climbAfter`.
    pub key: &'static str,
    /// The manifest's field below `spec` that the operator copies into the file.
    pub manifest_field: Option<&'static str>,
    pub kind: ValueKind,
    /// As it would be written in an environment variable; empty for an empty text or list.
    pub default: &'static str,
    /// For the reference and for `kubectl explain`, in Markdown.
    pub meaning: &'static str,
}

impl SettingDefinition {
    /// Whether [`NONE`] turns it off.
    pub fn is_optional(&self) -> bool {
        self.default == NONE
    }

    /// The default in milliseconds, in bytes, or as it is.
    pub fn default_number(&self) -> u64 {
        value::number(self.default)
    }
}

/// The setting with this key. Panics if it does not exist, as keys are constants in the code.
pub fn setting(key: &str) -> &'static SettingDefinition {
    let found = SETTINGS.iter().find(|setting| setting.key == key);
    found.unwrap_or_else(|| panic!("'{key}' is no setting: add it to common/settings/src/table.rs"))
}

#[cfg(test)]
mod tests {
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
        for setting in SETTINGS.iter().filter(|setting| !setting.is_optional()) {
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
}
