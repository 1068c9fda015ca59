//! Checks a plan for local mode: names, identities, folders and ports must be unique, and each peer's
//! configuration must agree with them. An inconsistency is a bug of the planner.

use std::collections::BTreeSet;

use sorcha_text::address::is_dns_label;

use super::Inconsistency;
use crate::model::network::Validated;
use crate::processes::{ObservedMachine, PeerProcess, ProcessPlan};

/// Everything that is wrong with a plan for one machine; empty if nothing is.
pub fn check_processes(
    plan: &ProcessPlan,
    network: &Validated,
    machine: &ObservedMachine,
) -> Vec<Inconsistency> {
    let mut found = Vec::new();
    let wanted: Vec<(&str, u32)> = network
        .pools
        .iter()
        .flat_map(|pool| (0..pool.peers()).map(|ordinal| (pool.name.as_str(), ordinal)))
        .collect();
    if plan.peers.len() != wanted.len() {
        let message = format!("{} peers are planned and {} wanted.", plan.peers.len(), wanted.len());
        found.push(Inconsistency::new("plan", message));
    }
    once(plan.peers.iter().map(|peer| (&peer.name, peer.name.clone())), "name", &mut found);
    once(plan.peers.iter().map(|peer| (&peer.name, peer.uri.clone())), "identity", &mut found);
    once(plan.peers.iter().map(|peer| (&peer.name, peer.directory.clone())), "folder", &mut found);
    let ports = plan.peers.iter().flat_map(|peer| peer.ports.all().map(|port| (&peer.name, port)));
    once(ports, "port", &mut found);
    let listening: BTreeSet<String> =
        plan.peers.iter().map(|peer| format!("127.0.0.1:{}", peer.ports.peer)).collect();
    for (member, peer) in wanted.into_iter().zip(&plan.peers) {
        let mut problems = own_problems(peer, member, network, machine);
        problems.extend(bootstrap_problems(peer, &listening, network));
        found.extend(problems.into_iter().map(|message| Inconsistency::new(&peer.name, message)));
    }
    found
}

fn once<'a, T: Ord + std::fmt::Debug>(
    values: impl Iterator<Item = (&'a String, T)>,
    what: &str,
    found: &mut Vec<Inconsistency>,
) {
    let mut seen = BTreeSet::new();
    for (peer, value) in values {
        let shown = format!("{value:?}");
        if !seen.insert(value) {
            found.push(Inconsistency::new(peer, format!("its {what} {shown} is given twice.")));
        }
    }
}

fn own_problems(
    peer: &PeerProcess,
    (pool, ordinal): (&str, u32),
    network: &Validated,
    machine: &ObservedMachine,
) -> Vec<String> {
    let PeerProcess { name, uri, directory, ports, config, .. } = peer;
    let mut problems = Vec::new();
    if !is_dns_label(name) {
        problems.push("its name is not a DNS label.".to_owned());
    }
    let is_in_order = (peer.pool.as_str(), peer.ordinal) == (pool, ordinal);
    if !is_in_order || !name.ends_with(&format!("-{pool}-{ordinal}")) {
        problems.push(format!("it stands at place {ordinal} of pool {pool}."));
    }
    let taken = ports.all().into_iter().filter(|port| machine.ports_taken.contains(port));
    problems.extend(taken.map(|port| format!("another program uses its port {port}.")));
    if *uri != format!("spiffe://{}/{}/{name}", network.spec.tls.trust_domain, network.network_id) {
        problems.push(format!("its identity {uri} is not made of trust domain, network id and name."));
    }
    if !directory.starts_with(&machine.state_directory) {
        problems.push(format!("its folder {} is outside the network's.", directory.display()));
    }
    for (key, wanted) in [
        ("name", name.clone()),
        ("networkId", network.network_id.clone()),
        ("trustDomain", network.spec.tls.trust_domain.clone()),
        ("listen.peer", format!("127.0.0.1:{}", ports.peer)),
        ("listen.api", format!("127.0.0.1:{}", ports.api)),
        ("listen.admin", format!("127.0.0.1:{}", ports.admin)),
        ("tls.directory", directory.join("tls").display().to_string()),
        ("state.directory", directory.join("state").display().to_string()),
    ] {
        let written = config.text(key);
        if written != Some(&wanted) {
            problems.push(format!("its configuration says {key}: {written:?}, not {wanted:?}."));
        }
    }
    if let Err(refusal) = config.check() {
        problems.push(format!("it would not start with its configuration: {refusal}"));
    }
    if config.texts("advertise") != [config.text("listen.peer").unwrap_or_default()] {
        problems.push("it advertises an address that it does not listen on.".to_owned());
    }
    problems
}

fn bootstrap_problems(peer: &PeerProcess, listening: &BTreeSet<String>, network: &Validated) -> Vec<String> {
    let given = &network.spec.bootstrap.addresses;
    let addresses = peer.config.texts("bootstrap.addresses");
    let unknown =
        addresses.iter().filter(|address| !listening.contains(*address) && !given.contains(address));
    let mut problems: Vec<String> =
        unknown.map(|address| format!("it contacts {address} first, where no peer listens.")).collect();
    let missing = given.iter().filter(|address| !addresses.contains(address));
    problems.extend(missing.map(|address| format!("it does not know {address} from the manifest.")));
    if !addresses.iter().any(|address| listening.contains(address)) {
        problems.push("it contacts no peer of its own network first.".to_owned());
    }
    problems
}
