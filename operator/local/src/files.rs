//! Writes the files that the planned peer processes need: a folder per peer with its configuration, its bans and revocations, and its
//! certificate. The supervisor calls this for each new plan, and periodically to renew certificates.

use jiff::Timestamp;
use sorcha_cli::Failure;
use sorcha_config::PARTNERS_FILE;
use sorcha_crds::{Partner, PartnerFile};
use sorcha_operator_plan::partners::ADDRESSES_SHOWN;
use sorcha_operator_plan::processes::{PeerProcess, ProcessPlan};

use super::certificates::{self, PeerTrust};
use super::event::Event;
use super::replaced_roots::{self, parse_roots};
use super::state::{PeerFolder, StateDirectory, create_directory, write_if_changed};

/// First line of every `peer.yaml`.
const HEADING: &str = "# Written by `sorcha-operator local`; changes made here are overwritten.\n";

/// Writes what has changed. Returns the events of replaced roots and renewed certificates.
pub(super) fn write_plan(
    state: &StateDirectory,
    plan: &ProcessPlan,
    now: Timestamp,
) -> Result<Vec<Event>, Failure> {
    // Refuses another trust domain before any file is changed.
    let authority = certificates::load_or_create_authority(&state.ca(), &plan.trust_domain, now)?;
    let (replaced, warnings) =
        replaced_roots::update(&state.replaced_roots(), plan, authority.certificate_pem())?;
    write_partner_file(state, plan, authority.certificate_pem(), &replaced)?;
    for process in plan.peers.iter().chain(&plan.leaving) {
        let folder = PeerFolder(&process.directory);
        create_directory(&folder.state())?;
        let config = format!("{HEADING}{}", process.config.to_yaml());
        write_if_changed(&folder.config(), config.as_bytes(), 0o644)?;
        write_if_changed(&folder.denied(), process.denied.as_bytes(), 0o644)?;
        write_if_changed(&folder.config().with_file_name(PARTNERS_FILE), process.partners.as_bytes(), 0o644)?;
        // Before `ca.crt` loses a retired root, so that its transactions stay valid throughout.
        create_directory(&folder.tls())?;
        certificates::write_retired_roots(&folder.tls(), &process.retired_partner_roots, &replaced)?;
    }
    let renewed = renew_certificates(state, &plan.trust_domain, plan.peers.iter().chain(&plan.leaving), now)?;
    let warnings = warnings.into_iter().map(|message| Event::Warning { message });
    Ok(warnings.chain(renewed.into_iter().map(|peer| Event::Renewed { peer })).collect())
}

/// Writes what partners add to their `spec.partners`, as `kubectl sorcha partner show` prints it in a cluster.
fn write_partner_file(
    state: &StateDirectory,
    plan: &ProcessPlan,
    root: &str,
    replaced: &str,
) -> Result<(), Failure> {
    let listed = plan.peers.first().map_or("", |peer| &peer.retired_partner_roots);
    let retired = parse_roots([listed, replaced].concat().as_bytes()).into_iter();
    let first = plan.peers.iter().take(ADDRESSES_SHOWN);
    let partner = Partner {
        trust_domain: plan.trust_domain.clone(),
        addresses: first.flat_map(|peer| peer.config.texts("advertise")).collect(),
        roots: vec![root.to_owned()],
        retired_roots: retired.filter(|it| it.trust_domain == plan.trust_domain).map(|it| it.pem).collect(),
    };
    let file = PartnerFile { network_id: Some(plan.network_id.clone()), partners: vec![partner] };
    write_if_changed(&state.partner_file(), file.to_yaml().as_bytes(), 0o644).map(drop)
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
