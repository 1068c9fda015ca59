//! Writes the files that the planned peer processes need: a folder per peer with its configuration, its bans and revocations, and its
//! certificate. The supervisor calls this for each new plan, and periodically to renew certificates.

use jiff::Timestamp;
use sorcha_cli::Failure;
use sorcha_operator_plan::processes::{PeerProcess, ProcessPlan};

use super::certificates::{self, PeerTrust};
use super::state::{PeerFolder, StateDirectory, create_directory, write_if_changed};

/// First line of every `peer.yaml`.
const HEADING: &str = "# Written by `sorcha-operator local`; changes made here are overwritten.\n";

/// Writes what has changed. Returns the peers whose certificate was renewed.
pub(super) fn write_plan(
    state: &StateDirectory,
    plan: &ProcessPlan,
    now: Timestamp,
) -> Result<Vec<String>, Failure> {
    // Refuses another trust domain before any file is changed.
    certificates::load_or_create_authority(&state.ca(), &plan.trust_domain, now)?;
    for process in plan.peers.iter().chain(&plan.leaving) {
        let folder = PeerFolder(&process.directory);
        create_directory(&folder.state())?;
        let config = format!("{HEADING}{}", process.config.to_yaml());
        write_if_changed(&folder.config(), config.as_bytes(), 0o644)?;
        write_if_changed(&folder.denied(), process.denied.as_bytes(), 0o644)?;
    }
    renew_certificates(state, &plan.trust_domain, plan.peers.iter().chain(&plan.leaving), now)
}

/// Issues certificates that are missing or no longer usable. Returns the peers whose certificate was renewed.
pub(super) fn renew_certificates<'a>(
    state: &StateDirectory,
    trust_domain: &str,
    peers: impl IntoIterator<Item = &'a PeerProcess>,
    now: Timestamp,
) -> Result<Vec<String>, Failure> {
    let authority = certificates::load_or_create_authority(&state.ca(), trust_domain, now)?;
    let mut renewed = Vec::new();
    for process in peers {
        let tls = PeerFolder(&process.directory).tls();
        let new = !tls.join(sorcha_pki::files::CERTIFICATE_FILE).exists();
        let trust = PeerTrust { denied: &process.denied, federated: &process.federated };
        if certificates::ensure_certificate(&tls, &authority, &process.uri, trust, now)? && !new {
            renewed.push(process.name.clone());
        }
    }
    Ok(renewed)
}
