//! The `SorchaPeerNetwork` manifest: its types, its CustomResourceDefinition, and a reader for YAML files.
//!
//! It depends only on kube's derive macros, not on its client or runtime.
//!
//! - [`SorchaPeerNetwork`], [`SorchaPeerNetworkSpec`], [`SorchaPeerNetworkStatus`]: the types;
//! - [`SorchaApplication`]: the resource by which a team declares an application of such a network;
//! - [`crd_yaml`]: the CustomResourceDefinitions, as committed in `generated/`;
//! - [`load`], [`load_file`]: read a manifest from YAML text, with errors that name line and field and say
//!   what to do;
//! - [`bounds::violations`]: the schema's ranges, lengths and patterns, applied without an API server;
//! - [`refused_values`]: values that the schema accepts, but that could lose or expose data;
//! - [`doubtful_values`]: valid values that deserve a warning.

#![allow(
    unreachable_pub,
    reason = "the derive of KubeSchema copies each struct into a function, `pub` included"
)]

mod application;
mod backup;
pub mod bounds;
mod crd;
mod declared;
mod default;
mod doubts;
mod duration;
mod grant;
mod load;
mod network_policy;
mod partner;
mod pool;
mod problem;
mod quantity;
mod ranges;
mod refusals;
mod register;
mod rule;
mod spec;
mod status;
mod telemetry;
mod tls;

pub use application::{Application, ExposeApplications, ServiceAccountRef};
pub use backup::{Backup, Restore};
pub use crd::{Resource, crd, crd_yaml, schema_with_examples, spec_schema};
pub use declared::{NetworkReference, SorchaApplication, SorchaApplicationSpec, SorchaApplicationStatus};
pub use doubts::doubtful_values;
pub use duration::DurationText;
pub use grant::ApplicationGrant;
pub use load::{Manifest, ManifestError, load, load_file};
pub use network_policy::{NetworkPolicyRules, PodChoice};
pub use partner::{Partner, PartnerFile, PartnerStatus};
pub use pool::{
    Expose, Gateway, Placement, PodTemplate, Pool, PoolRetention, Quantities, Resources, Retain, ServiceType,
    Spread, SpreadRule, Storage, TaintEffect, Toleration, TolerationOperator, TrafficPolicy,
};
pub use problem::Problem;
pub use quantity::Size;
pub use refusals::refused_values;
pub use register::{Register, RegisterRetention, RegisterStatus};
pub use spec::{
    Bootstrap, Discovery, Limits, Links, NAME_CHARACTERS_MAX, Nat, Proxy, RevokedPeer, Shutdown,
    SorchaPeerNetwork, SorchaPeerNetworkSpec,
};
pub use status::{PoolStatus, ProblemStatus, SorchaPeerNetworkStatus};
pub use telemetry::{Log, Monitoring, Traces};
pub use tls::{Delivery, Issuer, Tls};

/// API group of the manifest.
pub const GROUP: &str = "sorcha.org";
/// `apiVersion` of the manifest.
pub const API_VERSION: &str = "sorcha.org/v1alpha1";
/// `kind` of the manifest.
pub const KIND: &str = "SorchaPeerNetwork";
/// `kind` of a declared application.
pub const APPLICATION_KIND: &str = "SorchaApplication";
/// Five peers, with comments for a first look; `cargo xtask up` starts it.
pub const QUICKSTART: &str = include_str!("../examples/quickstart.yaml");
/// Every field with another value than its default.
pub const EVERYTHING: &str = include_str!("../examples/everything.yaml");
/// The manifests from which the field reference takes its examples. For each field, it uses the first
/// manifest that sets the field.
pub const REFERENCE_EXAMPLES: [&str; 2] = [EVERYTHING, include_str!("alternatives.yaml")];
