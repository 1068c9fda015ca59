//! `spec.tls`: certificate authorities, and how peers get their certificates.

use kube::KubeSchema;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::duration::DurationText;

/// Certificates of the peers.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase", default = "Tls::default")]
pub struct Tls {
    /// Trust domain of the network's own certificate authority, first part of every peer's identity
    /// `spiffe://<trust domain>/<network id>/<peer>`. Organisations that connect their networks each choose
    /// their own, such as their DNS domain. A DNS name of 1 to 253 characters; default sorcha.local. Cannot be changed.
    #[schemars(
        length(min = 1, max = 253),
        regex(pattern = r"^[a-z0-9]([-a-z0-9]{0,61}[a-z0-9])?(\.[a-z0-9]([-a-z0-9]{0,61}[a-z0-9])?)*$")
    )]
    #[x_kube(validation = Rule::new("self == oldSelf")
        .message("spec.tls.trustDomain cannot be changed: it is part of every peer's identity. Make a new network instead."))]
    pub trust_domain: String,
    /// How peers get their certificates.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub delivery: Option<Delivery>,
    /// Keep the Secret with the certificate authority when the manifest is deleted, so that a new network of the same name
    /// trusts the same peers. Default true.
    pub retain_authority: bool,
    /// The operator replaces its certificate authority when the root reaches this age, without interrupting links. 24h to 87600h; default:
    /// when a third of the root's lifetime of ten years is left.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rotate_authority_after: Option<DurationText>,
    /// Issuer of cert-manager that signs the certificate authority; it must be able to sign authorities (CA, Vault, ...). The key stays with
    /// the operator, and peers trust only this authority, not the issuer's. A change takes effect with the next root. Default: the authority is
    /// self-signed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub issuer: Option<Issuer>,
    /// Roots of other organisations, each as PEM: peers of their trust domains with the same `networkId` can join this network. A root is
    /// trusted for its own trust domain only. At most 16; default: none.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schemars(
        length(max = 16),
        inner(length(min = 64, max = 4096), regex(pattern = r"^-----BEGIN CERTIFICATE-----"))
    )]
    pub federated: Vec<String>,
}

impl Default for Tls {
    fn default() -> Self {
        Self {
            trust_domain: "sorcha.local".to_owned(),
            delivery: None,
            retain_authority: true,
            rotate_authority_after: None,
            issuer: None,
            federated: Vec::new(),
        }
    }
}

/// An issuer of cert-manager.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Issuer {
    /// Its name, 1 to 253 characters.
    #[schemars(length(min = 1, max = 253))]
    pub name: String,
    /// `Issuer` (in the namespace of the network), `ClusterIssuer`, or a kind of another group. Default Issuer.
    #[serde(default = "issuer_kind")]
    #[schemars(length(min = 1, max = 63))]
    pub kind: String,
    /// Group of its API; default cert-manager.io.
    #[serde(default = "issuer_group")]
    #[schemars(length(min = 1, max = 253))]
    pub group: String,
}

fn issuer_kind() -> String {
    "Issuer".to_owned()
}

fn issuer_group() -> String {
    "cert-manager.io".to_owned()
}

/// How peers get their certificates. `enrol`: each peer creates its own key, which never leaves its volume, and requests a certificate from
/// the operator with its pod's token. `secret`: the operator creates the keys and stores them in a Secret for each pool, which limits a
/// pool to some 900 peers. Default: unchanged where the network has peers, else enrol, or secret where the operator runs without enrolment.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub enum Delivery {
    /// Each peer requests its own.
    Enrol,
    /// In a Secret for each pool.
    Secret,
}
