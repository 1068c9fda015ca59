//! `spec.tls`: certificate authorities, and how peers get their certificates.

use kube::KubeSchema;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::duration::DurationText;

/// Certificates of the peers.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase", default = "Tls::default")]
pub struct Tls {
    /// The trust domain of the network's certificate authority (CA). It names your organisation or region, and is part of each peer's
    /// SPIFFE URI, `spiffe://<trust domain>/<network id>/<peer>`. Each partner needs a different trust domain, such as its own DNS domain.
    /// You cannot change it later. Limits: a DNS name of 1 to 253 characters. Default: sorcha.local.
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
    /// If true, the Secret that contains the CA is kept when you delete the network. A new network with the same name then trusts the same
    /// peers. Default: true.
    pub retain_authority: bool,
    /// The operator replaces the CA when its root certificate reaches this age. The replacement does not interrupt links. Limits: 24h to
    /// 87600h. Default: two thirds of the root certificate's ten-year lifetime.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rotate_authority_after: Option<DurationText>,
    /// A cert-manager issuer that signs the certificate of the network's CA. Use an issuer type that can sign CA certificates, such as `ca`
    /// or `vault`. The private key of the network's CA stays with the operator. Peers trust only the network's CA, not the issuer. A change
    /// to this field takes effect the next time the CA is replaced. Default: the CA is self-signed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub issuer: Option<Issuer>,
    /// The root certificates of other organisations, in PEM format. Their peers can join this network if they use the same `networkId`.
    /// Each root certificate is trusted only for its own trust domain. To also give an organisation's addresses and see its status, use
    /// `spec.partners` instead. Peers share all open registers with every root in this list. Limits: at most 16 entries. Default: none.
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
    /// The name of the issuer.
    #[schemars(length(min = 1, max = 253))]
    pub name: String,
    /// The kind of the issuer: `Issuer`, `ClusterIssuer`, or the kind of an external issuer. An `Issuer` must be in the network's
    /// namespace. Default: Issuer.
    #[serde(default = "issuer_kind")]
    #[schemars(length(min = 1, max = 63))]
    pub kind: String,
    /// The API group of the issuer. Default: cert-manager.io.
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

/// Controls how peers get their certificates. With `enrol`, each peer creates its own private key, which never leaves its volume. The peer
/// then uses its pod's ServiceAccount token to request a certificate from the operator. With `secret`, the operator creates the keys and
/// stores them in one Secret per pool. A Secret has room for about 900 peers, which limits the size of a pool. If you omit this field, an
/// existing network keeps its current method. Default: `enrol`, or `secret` if enrolment is turned off in the operator.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub enum Delivery {
    /// Each peer requests its own.
    Enrol,
    /// In a Secret for each pool.
    Secret,
}
