//! Runs a network as supervised processes on this machine, from the same manifest and plan as in a cluster.
//!
//! The *supervisor* is the process `sorcha-operator local`. A peer is *linked* when it has all the links that
//! it needs (see `is_linked` in `status.rs`).
//!
//! Each step has a file: `load` the manifest, `observe` the machine, plan and check (in
//! `sorcha-operator-plan`), write `files` and `certificates`, then `supervise` the `fleet`, which has a task
//! per `peer`. `report` writes each `event`. The plan alone decides names, ports and configuration. `poll`
//! collects the peers' reports, from which the `monitor` lists the network's problems and rotates its
//! `authority`.

mod authority;
mod binary;
mod certificates;
pub mod dashboard;
mod endpoints;
mod enrolment;
mod event;
mod files;
mod fleet;
mod leftover;
mod load;
mod lock;
mod log;
mod monitor;
mod observe;
mod options;
mod peer;
mod poll;
mod port_reservation;
mod process;
mod registers;
mod renewal;
mod replaced_roots;
mod report;
mod restarts;
mod signals;
mod state;
mod status;
mod supervise;
mod watch;

use std::path::Path;

use sorcha_cli::Failure;
use sorcha_operator_services::manifest::check_namespace;

pub use enrolment::TokenDraft;
pub use options::Options;
pub use supervise::run;

/// The namespace of every network on a machine.
const NAMESPACE: &str = "local";

/// Makes a join token for a network that runs on this machine from this manifest. `namespace` must not
/// contradict the manifest.
pub fn join_token(
    manifest: &Path,
    namespace: Option<&str>,
    state_directory: Option<&Path>,
    peer: &str,
) -> Result<TokenDraft, Failure> {
    let text = sorcha_text::read_text_input(manifest).map_err(Failure::usage)?;
    let network = load::LocalManifest::parse(&text).map_err(Failure::Usage)?;
    check_namespace(namespace, network.network.namespace.as_deref()).map_err(Failure::Usage)?;
    let base = state::find_base(state_directory)?;
    enrolment::draft_token(&base.join(network.name()), &network.network, peer)
}
