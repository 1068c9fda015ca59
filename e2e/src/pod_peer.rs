//! Runs the peer of a simulated pod (`node.rs`) as a process, on an address of its own.

use std::net::Ipv4Addr;
use std::path::Path;
use std::time::Duration;

use serde_json::Value;

use crate::lab::Host;
use crate::peer_program::PeerProgram;
use crate::pod_files::{address_of, text};
use crate::process::{Log, Process};

/// Starts the peer of a pod whose files are in `at`.
pub(crate) fn spawn(at: &Path, pod: &Value, host: Option<&Host>) -> anyhow::Result<Process> {
    let namespace = &text(&pod["metadata"]["namespace"]);
    let name = &text(&pod["metadata"]["name"]);
    let address = address_of(namespace, name);
    let config = std::fs::read_to_string(at.join("config/peer.yaml"))?;
    let mut command = PeerProgram { host: host.cloned(), ..PeerProgram::current() }.command();
    // A peer that enrols keeps its certificate on its volume.
    if config.contains("enrolment: /run/sorcha/tls") {
        command.env("SORCHA_TLS_ENROLMENT", at.join("tls"));
        command.env("SORCHA_TLS_DIRECTORY", at.join("state/tls"));
    } else {
        command.env("SORCHA_TLS_DIRECTORY", at.join("tls"));
    }
    if config.contains("applicationsDirectory: /run/sorcha/applications") {
        command.env("SORCHA_LISTEN_APPLICATIONS", format!("{address}:7453"));
        command.env("SORCHA_LISTEN_APPLICATIONS_DIRECTORY", at.join("sorcha-applications"));
    }
    let containers = pod["spec"]["containers"].as_array().into_iter().flatten();
    if containers.into_iter().any(|container| text(&container["image"]).contains("broken")) {
        command.env("SORCHA_LOG_LEVEL", "broken");
    }
    if host.is_some() {
        command.env("SORCHA_ADVERTISE", advertised(name, pod));
    } else {
        command.env("SORCHA_ADVERTISE", format!("{address}:7450"));
        command.env("SORCHA_BOOTSTRAP_ADDRESSES", seeds(namespace, &config));
    }
    command
        .args(["run", "--config"])
        .arg(at.join("config/peer.yaml"))
        .env("KUBERNETES_SERVICE_HOST", "127.0.0.1")
        .env("SORCHA_NAME", name)
        .env("SORCHA_LISTEN_PEER", format!("{address}:7450"))
        .env("SORCHA_LISTEN_API", format!("{address}:7451"))
        .env("SORCHA_LISTEN_ADMIN", format!("{address}:7452"))
        .env("SORCHA_STATE_DIRECTORY", at.join("state"));
    Process::spawn_tied(&mut command, &Log::Combined(at.join("peer.log")))
}

/// The addresses in a pod's environment, expanded as by a kubelet.
fn advertised(name: &str, pod: &Value) -> String {
    let mut variables = pod["spec"]["containers"][0]["env"].as_array().into_iter().flatten();
    let addresses = variables
        .find(|variable| variable["name"] == "SORCHA_ADVERTISE")
        .map(|variable| text(&variable["value"]));
    let ordinal = name.rsplit('-').next().unwrap_or_default();
    addresses.unwrap_or_default().replace("$(SORCHA_NAME)", name).replace("$(PEER_ORDINAL)", ordinal)
}

/// The seeds in a configuration file, with names such as `<peer>.<pool>.<namespace>.svc:7450` replaced by pod
/// addresses.
fn seeds(namespace: &str, config: &str) -> String {
    let hosts = config.split(|c: char| !(c.is_ascii_alphanumeric() || ".-:".contains(c)));
    // Only addresses of other simulated pods are kept, so that no test dials beyond this machine.
    let of_pods = hosts.clone().filter(|host| host.starts_with("127.") && host.ends_with(":7450"));
    let peers = hosts.filter_map(|host| host.strip_suffix(".svc:7450")?.split('.').next());
    let mut addresses: Vec<String> = peers
        .map(|peer| format!("{}:7450", address_of(namespace, peer)))
        .chain(of_pods.map(str::to_owned))
        .collect();
    addresses.sort();
    addresses.dedup();
    addresses.join(",")
}

/// Whether the peer reports that it is ready; `None` if it does not answer within a second.
pub(crate) fn probe_readiness(address: Ipv4Addr) -> Option<bool> {
    let answer = crate::plain::request(
        &format!("{address}:7452"),
        "GET",
        "/readyz",
        None,
        &[],
        Duration::from_secs(1),
    );
    Some(answer.ok()?.code == 200)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn seeds_are_found_by_address() {
        let config = "bootstrap:\n  addresses:\n  - a-peers-0.a-peers.b.svc:7450\n  - other.example:7450\n";
        assert_eq!(seeds("b", config), format!("{}:7450", address_of("b", "a-peers-0")));
    }
}
