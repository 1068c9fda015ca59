//! Tests `sorcha-operator run` against real API servers of the oldest and the newest supported Kubernetes,
//! with real controllers, a simulated node, and the chart's permissions. `cargo xtask assets` builds the
//! servers; without them each test is skipped.

mod applications;
mod authority;
mod backup;
mod declared;
mod election;
mod enrolment;
mod exposure;
mod faults;
mod gitops;
mod harness;
mod issuer;
mod keeping;
mod monitoring;
mod nodes;
mod objects;
mod openshift;
mod outside;
mod owners;
mod partners;
mod peers;
mod plugin;
mod pools;
mod quiet;
mod recover;
mod rights;
mod rollback;
mod taking_back;
mod trouble;
mod upgrade;
