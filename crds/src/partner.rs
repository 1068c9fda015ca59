//! The types of `spec.partners` and `status.partners`. A partner is another installation of the same network,
//! in another region or organisation, with its own operator, certificate authority and trust domain.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Pattern of an address that peers dial first: `host:port`, or the name of a service with SRV records.
pub(crate) const BOOTSTRAP_ADDRESS: &str = r"^((\[[0-9A-Fa-f:.]{2,45}\]|[A-Za-z0-9]([-A-Za-z0-9.]*[A-Za-z0-9])?):([1-9][0-9]{0,3}|[1-5][0-9]{4}|6[0-4][0-9]{3}|65[0-4][0-9]{2}|655[0-2][0-9]|6553[0-5])|_[A-Za-z0-9][-A-Za-z0-9]{0,61}\._tcp\.[A-Za-z0-9]([-A-Za-z0-9.]*[A-Za-z0-9])?)$";

/// Another installation of this network. It holds public data only.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Partner {
    /// The trust domain of the partner, which is `spec.tls.trustDomain` in the partner's manifest. Limits: a DNS name of 1 to 253
    /// characters.
    #[schemars(
        length(min = 1, max = 253),
        regex(pattern = r"^[a-z0-9]([-a-z0-9]{0,61}[a-z0-9])?(\.[a-z0-9]([-a-z0-9]{0,61}[a-z0-9])?)*$")
    )]
    pub trust_domain: String,
    /// Whether the partner's peers may read and write all open registers, including their history. With `false`, they get only the
    /// private registers of which they are members, and your peers must be 0.5.0 or later. An entry with `roots` needs this field.
    /// Default: none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub share_open_registers: Option<bool>,
    /// The addresses of some of the partner's peers, in the same format as `spec.bootstrap.addresses`. If the list is empty, the partner's
    /// peers must connect to yours. Limits: at most 8 entries. Default: none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 8), inner(length(min = 3, max = 261), regex(pattern = BOOTSTRAP_ADDRESS)))]
    pub addresses: Vec<String>,
    /// The root certificates of the partner's certificate authority (CA), in PEM format. While the partner replaces its CA, list both the
    /// old and the new certificate. If the list is empty, the partner's peers cannot link to yours. Limits: at most 4 entries. Default:
    /// none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(
        length(max = 4),
        inner(length(min = 64, max = 4096), regex(pattern = r"^-----BEGIN CERTIFICATE-----"))
    )]
    pub roots: Vec<String>,
    /// The partner's former root certificates, in PEM format. Peers use them to verify older transactions, but do not trust them for links.
    /// Limits: at most 20 entries. Default: none.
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

    /// Whether its peers get no open register.
    pub fn is_private_only(&self) -> bool {
        self.share_open_registers == Some(false)
    }

    /// Whether its peers would link to those of `own_trust_domain`, although the entry does not say whether
    /// they share the open registers.
    pub fn lacks_consent(&self, own_trust_domain: &str) -> bool {
        self.share_open_registers.is_none() && !self.is_retired() && self.trust_domain != own_trust_domain
    }
}

/// What an installation gives to its partners, as `kubectl sorcha partner show` prints it. Both fields are those of a manifest's spec.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct PartnerFile {
    /// The id of the network that the entries belong to.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub network_id: Option<String>,
    pub partners: Vec<Partner>,
}

impl PartnerFile {
    /// As YAML, with each root as a block of lines.
    pub fn to_yaml(&self) -> String {
        let quoted = |text: &String| serde_json::Value::from(text.as_str()).to_string();
        let mut lines: Vec<String> =
            self.network_id.iter().map(|id| format!("networkId: {}", quoted(id))).collect();
        lines.push("partners:".to_owned());
        for Partner { trust_domain, share_open_registers, addresses, roots, retired_roots } in &self.partners
        {
            lines.push(format!("- trustDomain: {}", quoted(trust_domain)));
            lines.extend(share_open_registers.map(|is_shared| format!("  shareOpenRegisters: {is_shared}")));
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
    /// The trust domain of the partner.
    #[schemars(length(max = 253))]
    pub trust_domain: String,
    /// True if transactions can pass between the partner's peers and yours.
    #[serde(default)]
    pub linked: bool,
    /// True if the partner's entry has `shareOpenRegisters: false`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub private_only: bool,
    /// The state of the connection to the partner: `Linked`, `LinkedIndirectly` (through another partner), `NotLinked`, `RootNotTrusted`,
    /// `Retired` or `Unknown`.
    #[serde(default)]
    #[schemars(length(max = 63))]
    pub state: String,
    /// The time when the partner was last linked, in RFC 3339 format. The field is absent if the partner is linked now or has never been
    /// linked.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 63))]
    pub last_contact: Option<String>,
    /// The partner's replication lag: the number of transactions that its most up-to-date peer is still missing. Only open registers are
    /// counted. The field is absent if the number is unknown.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 0))]
    pub behind: Option<i64>,
}

impl PartnerStatus {
    /// Whether the peers trust none of its roots for links.
    pub fn is_retired(&self) -> bool {
        self.state == "Retired"
    }

    /// Whether it is linked; `None` if it is retired or no peer reports on it.
    pub fn known_link(&self) -> Option<bool> {
        (!self.is_retired() && self.state != "Unknown").then_some(self.linked)
    }
}
