//! Writes the files that the planned peer processes need: a folder per peer with its configuration, its bans
//! and revocations, and its certificate. The supervisor calls this for each new plan, after each step of a CA
//! rotation, and periodically to renew certificates.

use jiff::Timestamp;
use sorcha_cli::Failure;
use sorcha_config::PARTNERS_FILE;
use sorcha_crds::{Partner, PartnerFile};
use sorcha_operator_plan::observed::SigningRoot;
use sorcha_operator_plan::partners::ADDRESSES_SHOWN;
use sorcha_operator_plan::processes::ProcessPlan;
use sorcha_operator_services::Signer;

use super::authority::read_signer;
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
    certificates::load_or_create_authority(&state.ca(), &plan.trust_domain, now)?;
    let signer = read_signer(&state.ca())?;
    let (replaced, warnings) = replaced_roots::update(&state.replaced_roots(), plan, &signer.seen)?;
    write_partner_file(state, plan, &signer.seen, &replaced)?;
    for process in plan.peers.iter().chain(&plan.leaving) {
        let folder = PeerFolder(&process.directory);
        create_directory(&folder.state())?;
        let config = format!("{HEADING}{}", process.config.to_yaml());
        write_if_changed(&folder.config(), config.as_bytes(), 0o644)?;
        write_if_changed(&folder.denied(), process.denied.as_bytes(), 0o644)?;
        write_if_changed(&folder.config().with_file_name(PARTNERS_FILE), process.partners.as_bytes(), 0o644)?;
        // Before `ca.crt` loses a retired root, so that its transactions stay valid throughout.
        create_directory(&folder.tls())?;
        let retired = signer.seen.retired_with(&process.retired_partner_roots);
        certificates::write_retired_roots(&folder.tls(), &retired, &replaced)?;
    }
    let renewed = renew_certificates(&signer, plan, now)?;
    let warnings = warnings.into_iter().map(|message| Event::Warning { message });
    Ok(warnings.chain(renewed.into_iter().map(|peer| Event::Renewed { peer })).collect())
}

/// Writes what partners add to their `spec.partners`, as `kubectl sorcha partner show` prints it in a
/// cluster.
fn write_partner_file(
    state: &StateDirectory,
    plan: &ProcessPlan,
    own: &SigningRoot,
    replaced: &str,
) -> Result<(), Failure> {
    let listed = plan.peers.first().map_or("", |peer| &peer.retired_partner_roots);
    let retired = parse_roots((own.retired_with(listed) + replaced).as_bytes()).into_iter();
    let first = plan.peers.iter().take(ADDRESSES_SHOWN);
    let partner = Partner {
        trust_domain: plan.trust_domain.clone(),
        share_open_registers: Some(false),
        addresses: first.flat_map(|peer| peer.config.texts("advertise")).collect(),
        roots: parse_roots(own.bundle.as_bytes()).into_iter().map(|it| it.pem).collect(),
        retired_roots: retired.filter(|it| it.trust_domain == plan.trust_domain).map(|it| it.pem).collect(),
    };
    let file = PartnerFile { network_id: Some(plan.network_id.clone()), partners: vec![partner] };
    write_if_changed(&state.partner_file(), file.to_yaml().as_bytes(), 0o644).map(drop)
}

/// Issues certificates that are missing or no longer usable. Returns the peers whose certificate was renewed.
fn renew_certificates(signer: &Signer, plan: &ProcessPlan, now: Timestamp) -> Result<Vec<String>, Failure> {
    let mut renewed = Vec::new();
    for process in plan.peers.iter().chain(&plan.leaving) {
        let tls = PeerFolder(&process.directory).tls();
        let new = !tls.join(sorcha_pki::files::CERTIFICATE_FILE).exists();
        let roots = signer.seen.trusted_with(&process.federated);
        let other_roots = roots.strip_prefix(signer.authority.certificate_pem()).unwrap_or(&roots);
        let trust = PeerTrust { denied: &process.denied, other_roots };
        if certificates::ensure_certificate(&tls, &signer.authority, &process.uri, trust, now)? && !new {
            renewed.push(process.name.clone());
        }
    }
    Ok(renewed)
}
