//! The types of `spec.partners` and `status.partners`. A partner is another installation of the same network, in another region or
//! organisation, with its own operator, certificate authority and trust domain.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Pattern of an address that peers dial first: `host:port`, or the name of a service with SRV records.
pub(crate) const BOOTSTRAP_ADDRESS: &str = r"^((\[[0-9A-Fa-f:.]{2,45}\]|[A-Za-z0-9]([-A-Za-z0-9.]*[A-Za-z0-9])?):([1-9][0-9]{0,3}|[1-5][0-9]{4}|6[0-4][0-9]{3}|65[0-4][0-9]{2}|655[0-2][0-9]|6553[0-5])|_[A-Za-z0-9][-A-Za-z0-9]{0,61}\._tcp\.[A-Za-z0-9]([-A-Za-z0-9.]*[A-Za-z0-9])?)$";

/// Another installation of this network. It holds public data only.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Partner {
    /// Its `spec.tls.trustDomain`, a DNS name of 1 to 253 characters.
    #[schemars(
        length(min = 1, max = 253),
        regex(pattern = r"^[a-z0-9]([-a-z0-9]{0,61}[a-z0-9])?(\.[a-z0-9]([-a-z0-9]{0,61}[a-z0-9])?)*$")
    )]
    pub trust_domain: String,
    /// Where some of its peers are reached, written like `spec.bootstrap.addresses`. At most 8; default: none, and its peers dial ours.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 8), inner(length(min = 3, max = 261), regex(pattern = BOOTSTRAP_ADDRESS)))]
    pub addresses: Vec<String>,
    /// The roots of its certificate authority, each as PEM: two while it replaces one. At most 4; default: none, and its peers cannot link.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(
        length(max = 4),
        inner(length(min = 64, max = 4096), regex(pattern = r"^-----BEGIN CERTIFICATE-----"))
    )]
    pub roots: Vec<String>,
    /// Its former roots, each as PEM. They verify the transactions that were signed under them, and allow no link. At most 20; default:
    /// none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(
        length(max = 20),
        inner(length(min = 64, max = 4096), regex(pattern = r"^-----BEGIN CERTIFICATE-----"))
    )]
    pub retired_roots: Vec<String>,
}

impl Partner {
    /// Whether it has left the network: its history stays valid, and its peers cannot link.
    pub fn is_retired(&self) -> bool {
        self.roots.is_empty()
    }
}

/// What an installation gives to its partners, as `kubectl sorcha partner show` prints it. Both fields are those of a manifest's spec.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct PartnerFile {
    /// The id of the network that the entries belong to.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub network_id: Option<String>,
    /// The entries.
    pub partners: Vec<Partner>,
}

impl PartnerFile {
    /// As YAML, with each root as a block of lines.
    pub fn to_yaml(&self) -> String {
        let quoted = |text: &String| serde_json::Value::from(text.as_str()).to_string();
        let mut lines: Vec<String> =
            self.network_id.iter().map(|id| format!("networkId: {}", quoted(id))).collect();
        lines.push("partners:".to_owned());
        for Partner { trust_domain, addresses, roots, retired_roots } in &self.partners {
            lines.push(format!("- trustDomain: {}", quoted(trust_domain)));
            lines.push(format!(
                "  addresses: [{}]",
                addresses.iter().map(quoted).collect::<Vec<_>>().join(", ")
            ));
            for (field, roots) in [("roots", roots), ("retiredRoots", retired_roots)] {
                lines.push(format!("  {field}:{}", if roots.is_empty() { " []" } else { "" }));
                for root in roots {
                    lines.push("  - |".to_owned());
                    lines.extend(root.lines().map(|line| format!("    {}", line.trim().escape_debug())));
                }
            }
        }
        lines.join("\n") + "\n"
    }
}

/// The last known state of a partner, over all peers of this network.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct PartnerStatus {
    /// Its trust domain.
    #[schemars(length(max = 253))]
    pub trust_domain: String,
    /// Whether transactions pass between its peers and ours.
    #[serde(default)]
    pub linked: bool,
    /// `Linked`, `LinkedIndirectly` (through another partner), `NotLinked`, `RootNotTrusted`, `Retired` or `Unknown`.
    #[serde(default)]
    #[schemars(length(max = 63))]
    pub state: String,
    /// When it was last linked, as RFC 3339. Missing while it is linked, and if it never was.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 63))]
    pub last_contact: Option<String>,
    /// Transactions of open registers that this network holds beyond the count of the partner's best peer. Missing if unknown.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 0))]
    pub behind: Option<i64>,
}

impl PartnerStatus {
    /// Whether it is linked; `None` if it is retired or no peer reports on it.
    pub fn known_link(&self) -> Option<bool> {
        (!matches!(self.state.as_str(), "Retired" | "Unknown")).then_some(self.linked)
    }
}
