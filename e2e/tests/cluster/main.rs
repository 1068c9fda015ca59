//! Networks on a real Kubernetes cluster with real pods, as seen by a user who installs the chart and applies
//! a manifest.
//!
//! `cargo xtask cluster test` runs these sequentially, on its own cluster or on the cluster of KUBECONFIG;
//! without a cluster each is skipped. `tests/operator/` tests the operator's requests to API servers.

mod applications;
mod backup;
mod disturbances;
mod drill;
mod lifecycle;
mod nodes;
mod recover;
mod sidecar;
mod sites;
mod slips;
mod smoke;
mod upgrade;
mod volumes;
