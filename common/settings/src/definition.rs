//! `SettingDefinition`: what the declaration of a setting says, apart from its Rust type. The reference
//! pages, the environment variables and the manifest's schema are made from lists of these.

use crate::value::{self, ValueKind};

/// The default of a setting that must be given.
pub const REQUIRED: &str = "(required)";
/// The default of `name`.
pub const HOST_NAME: &str = "(the host name)";
/// The default of `listen.tokenFile`. Loading a configuration replaces it with the path.
pub const OWN_TOKEN: &str = "(admin.token in the state directory)";
/// Turns a setting off. A setting with this default is optional.
pub const NONE: &str = "none";
/// The value of `proxy.url` that leaves the choice to `HTTPS_PROXY`.
pub const ENVIRONMENT: &str = "environment";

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
    /// Replaces `default` in a Kubernetes pod.
    pub pod_default: Option<&'static str>,
    /// For the reference and for `kubectl explain`, in Markdown.
    pub meaning: &'static str,
}

impl SettingDefinition {
    /// Whether [`NONE`] turns it off.
    pub fn is_optional(&self) -> bool {
        [NONE, OWN_TOKEN].contains(&self.default)
    }

    /// The default in milliseconds, in bytes, or as it is.
    pub fn default_number(&self) -> u64 {
        value::number(self.default)
    }
}
