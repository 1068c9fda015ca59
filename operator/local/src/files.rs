//! Writes the files that the planned peer processes need: a folder per peer with its configuration, its bans
//! and revocations, and its certificate. The supervisor calls this for each new plan, after each step of a CA
//! rotation, and periodically to renew certificates.

use jiff::Timestamp;
use sorcha_cli::Failure;
use sorcha_config::{LOCAL_MODE_HEADING, PARTNERS_FILE};
use sorcha_crds::{Partner, PartnerFile};
use sorcha_operator_plan::partners::ADDRESSES_SHOWN;
use sorcha_operator_plan::processes::ProcessPlan;
use sorcha_operator_plan::{Validated, denied};
use sorcha_pki::files::CERTIFICATE_FILE;

use super::authority;
use super::certificates::{WantedIdentity, write_retired_roots};
use super::event::Event;
use super::replaced_roots::{self, parse_roots};
use super::state::{PeerFolder, StateDirectory, create_directory, write_if_changed};

/// Writes what has changed. Returns the events of replaced roots and renewed certificates.
pub(super) fn write_plan(
    state: &StateDirectory,
    network: &Validated,
    plan: &ProcessPlan,
    now: Timestamp,
) -> Result<Vec<Event>, Failure> {
    // Refuses another trust domain before any file is changed.
    let signer = authority::load_or_create(&state.ca(), &network.spec.tls.trust_domain, now)?;
    let trusted = signer.seen.trusted_with(&network.federated_roots());
    let retired = signer.seen.retired_with(&network.retired_partner_roots());
    let (replaced, warnings) = replaced_roots::update(&state.replaced_roots(), plan, &trusted, &retired)?;
    write_partner_file(state, network, plan, &signer.seen.bundle, &(retired.clone() + &replaced))?;
    let denied = denied::text(network);
    for process in plan.peers.iter().chain(&plan.leaving) {
        let folder = PeerFolder(&process.directory);
        create_directory(&folder.state())?;
        let config = format!("{LOCAL_MODE_HEADING}{}", process.config.to_yaml());
        write_if_changed(&folder.config(), config.as_bytes(), 0o644)?;
        write_if_changed(&folder.denied(), denied.as_bytes(), 0o644)?;
        write_if_changed(&folder.config().with_file_name(PARTNERS_FILE), process.partners.as_bytes(), 0o644)?;
        // Before `ca.crt` loses a retired root, so that its transactions stay valid throughout.
        create_directory(&folder.tls())?;
        write_retired_roots(&folder.tls(), &retired, &replaced)?;
    }
    let mut events: Vec<Event> = warnings.into_iter().map(|message| Event::Warning { message }).collect();
    for process in plan.peers.iter().chain(&plan.leaving) {
        let tls = PeerFolder(&process.directory).tls();
        let had_certificate = tls.join(CERTIFICATE_FILE).exists();
        let valid_from_unix_ms = denied::valid_from(network, &process.uri, now.as_millisecond());
        let wanted = WantedIdentity { uri: &process.uri, trusted_roots: &trusted, valid_from_unix_ms };
        if wanted.ensure(&tls, &signer.authority, now)? && had_certificate {
            events.push(Event::Renewed { peer: process.name.clone() });
        }
    }
    Ok(events)
}

/// Writes what partners add to their `spec.partners`, as `kubectl sorcha partner show` prints it in a
/// cluster.
fn write_partner_file(
    state: &StateDirectory,
    network: &Validated,
    plan: &ProcessPlan,
    own_roots: &str,
    retired_roots: &str,
) -> Result<(), Failure> {
    let trust_domain = &network.spec.tls.trust_domain;
    let list_own = |pem: &str| {
        let roots = parse_roots(pem.as_bytes()).into_iter();
        roots.filter(|root| root.trust_domain == *trust_domain).map(|root| root.pem).collect()
    };
    let first = plan.peers.iter().take(ADDRESSES_SHOWN);
    let partner = Partner {
        trust_domain: trust_domain.clone(),
        share_open_registers: Some(false),
        addresses: first.flat_map(|peer| peer.config.texts("advertise")).collect(),
        roots: list_own(own_roots),
        retired_roots: list_own(retired_roots),
    };
    let file = PartnerFile { network_id: Some(network.network_id.clone()), partners: vec![partner] };
    write_if_changed(&state.partner_file(), file.to_yaml().as_bytes(), 0o644).map(drop)
}
