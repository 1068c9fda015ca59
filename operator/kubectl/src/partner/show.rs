//! `partner show`: collects a network's own entry for the `spec.partners` of others. It reads no Secret.

use std::time::{Duration, Instant};

use kube::ResourceExt as _;
use sorcha_cli::{Console, Failure, Format};
use sorcha_client::client::TIMEOUT_DEFAULT;
use sorcha_crds::{Partner, PartnerFile, SorchaPeerNetwork};
use sorcha_operator_plan::names;
use sorcha_pki::TrustBundle;
use sorcha_pki::authority::certificate_to_pem;
use sorcha_pki::files::{RETIRED_FILE, TRUST_FILE};

use super::former_roots::find_unlisted;
use crate::PROGRAM;
use crate::cluster::{Cluster, status_of};

/// Addresses of one entry of `spec.partners`.
const ADDRESSES_MAX: usize = 8;
/// Between two looks at a network that the operator has not reconciled yet.
const POLL_INTERVAL: Duration = Duration::from_millis(250);

pub(super) async fn show(
    cluster: &Cluster,
    network: &SorchaPeerNetwork,
    addresses: &[String],
    console: &mut Console<'_>,
) -> Result<(), Failure> {
    let mut partner = await_own_entry(cluster, network).await?;
    if !addresses.is_empty() {
        partner.addresses = addresses.to_vec();
    }
    let spec = sorcha_crds::SorchaPeerNetworkSpec { partners: vec![partner], ..Default::default() };
    if let Some(problem) = sorcha_crds::bounds::violations(&spec).first() {
        return Err(Failure::Usage(format!("partners would refuse this entry: {problem}")));
    }
    if spec.partners[0].addresses.is_empty() {
        writeln!(
            console.err,
            "{PROGRAM}: no address of this network is known, so it links only to partners that have one; set spec.expose, wait for its load balancer, or use --address"
        )?;
    }
    print(cluster, network, spec.partners, console)
}

/// Prints entries as a file for `partner add`.
pub(super) fn print(
    cluster: &Cluster,
    network: &SorchaPeerNetwork,
    partners: Vec<Partner>,
    console: &mut Console<'_>,
) -> Result<(), Failure> {
    let file = PartnerFile { network_id: Some(network_id(network)), partners };
    match cluster.global.output {
        Format::Json => console.value(Format::Json, &file),
        _ => console.print(&file.to_yaml()),
    }
}

pub(super) fn network_id(network: &SorchaPeerNetwork) -> String {
    network.spec.network_id.clone().unwrap_or_else(|| network.name_any())
}

/// The network's entry without addresses. It has no roots while the operator has not published them.
pub(super) async fn read_own_roots(
    cluster: &Cluster,
    network: &SorchaPeerNetwork,
) -> Result<Partner, Failure> {
    let name = names::trust_bundle(&network.name_any());
    let data = cluster.read_config_map("reading the trusted roots", &name).await?;
    let trust_domain = network.spec.tls.trust_domain.clone();
    let own_roots = |key: &str| -> Result<Vec<String>, Failure> {
        let Some(pem) = data.get(key).filter(|pem| !pem.is_empty()) else { return Ok(Vec::new()) };
        let bundle = TrustBundle::from_pem(pem.as_bytes())
            .map_err(|error| Failure::Failed(format!("{key} of the ConfigMap {name}: {error}")))?;
        let own = bundle.roots().filter(|root| root.trust_domain() == trust_domain);
        Ok(own.map(|root| certificate_to_pem(root.der())).collect())
    };
    let roots = own_roots(TRUST_FILE)?;
    let retired_roots = own_roots(RETIRED_FILE)?;
    let mut own = Partner { trust_domain, roots, retired_roots, ..Partner::default() };
    if let Some(entry) = network.spec.partners.iter().find(|entry| entry.trust_domain == own.trust_domain) {
        own.retired_roots.extend(find_unlisted(&entry.retired_roots, &own));
    }
    Ok(own)
}

/// The network's entry, with the addresses of its status. Waits for the operator, so that the command can
/// follow `kubectl apply` at once.
async fn await_own_entry(cluster: &Cluster, network: &SorchaPeerNetwork) -> Result<Partner, Failure> {
    let name = network.name_any();
    let networks = cluster.networks();
    let began = Instant::now();
    loop {
        let status = status_of(&cluster.call("reading the network", networks.get(&name)).await?);
        let partner = read_own_roots(cluster, network).await?;
        let is_current = status.observed_generation >= network.metadata.generation;
        let is_late = began.elapsed() > cluster.global.timeout.unwrap_or(TIMEOUT_DEFAULT);
        if !partner.roots.is_empty() && (is_current || is_late) {
            let addresses = status.addresses.into_iter().take(ADDRESSES_MAX).collect();
            return Ok(Partner { addresses, ..partner });
        }
        if is_late {
            let message =
                format!("{name} has no certificate authority yet: `{PROGRAM} status {name}` says why");
            return Err(Failure::TimedOut(message));
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}
