//! A cluster with its part of the network, and the commands of its administrator and its applications.

use std::fmt::Write as _;
use std::path::Path;

use anyhow::Context as _;
use serde_json::{Value, json};
use sorcha_e2e::cluster::{Cluster, ClusterNetwork};
use sorcha_e2e::lab::{self, Host, LINE, Lines};
use sorcha_e2e::node::{WITH_PEERS, address_of};
use sorcha_e2e::operator::Operator;
use sorcha_e2e::process::Process;
use sorcha_e2e::space::{Space, World};
use sorcha_e2e::{programs, wait};

use super::SOON;
use super::gateway::{self, Controller};

pub(super) const US: usize = 0;
pub(super) const UK: usize = 1;
pub(super) const ASIA: usize = 2;
/// Also the names of their manifests, and the registers in which they submit.
pub(super) const NAMES: [&str; 3] = ["us", "uk", "asia"];
/// Of the real node.
pub(super) const ZONE: &str = "uk-a";
/// The public name of the exposed peer in the USA.
const US_EDGE: &str = "edge-0.us.example";

pub(super) struct Site {
    pub(super) number: usize,
    pub(super) name: &'static str,
    namespace: String,
    cluster: SiteCluster,
}

enum SiteCluster {
    /// Everything runs in the host's network namespace.
    Simulated {
        _operator: Operator,
        world: Box<World>,
        host: Host,
    },
    Real {
        _gateway: Process,
        network: ClusterNetwork,
    },
}

fn spec(number: usize) -> Value {
    let name = NAMES[number];
    let mut spec = json!({"networkId": "ledger", "replicas": 2, "site": name, "tls": {"trustDomain": format!("{name}.example")}});
    if number == US {
        let expose =
            json!({"type": "LoadBalancer", "perPeer": true, "address": "edge-{ordinal}.us.example:7450"});
        spec["pools"] = json!([{"name": "edge", "replicas": 1, "expose": expose}]);
    } else if number == UK {
        let address = format!("peer-{{ordinal}}.uk.example:{}", gateway::PORT);
        spec["expose"] = json!({"address": address, "gateway": {"name": gateway::NAME}});
        spec["podTemplate"] =
            json!({"spec": {"hostAliases": [{"ip": Lines::address(US), "hostnames": [US_EDGE]}]}});
    }
    spec
}

impl Site {
    pub(super) fn simulated(number: usize, assets: &Path, host: Host, lines: &Lines) -> anyhow::Result<Self> {
        let name = NAMES[number];
        let namespace = format!("{WITH_PEERS}{name}");
        lines.connect(number, &host.namespace_file())?;
        let mut names = vec![(Lines::address(US), US_EDGE.to_owned())];
        names.extend((0..2).map(|ordinal| (Lines::address(UK), format!("peer-{ordinal}.uk.example"))));
        for (pool, ordinal) in [("peers", 0), ("peers", 1), ("peers", 2), ("edge", 0)] {
            let pod = format!("{name}-{pool}-{ordinal}");
            names.push((address_of(&namespace, &pod), format!("{pod}.{name}-{pool}.{namespace}.svc")));
        }
        host.resolve_only(&names)?;
        if number == US {
            // The load balancer.
            host.script(&format!(
                "echo 1 > /proc/sys/net/ipv4/conf/{LINE}/route_localnet; nft add table ip balancer
                 nft 'add chain ip balancer in {{ type nat hook prerouting priority dstnat; }}'
                 nft add rule ip balancer in iifname {LINE} tcp dport 7450 dnat to {}",
                address_of(&namespace, "us-edge-0")
            ))?;
        }
        let (world, operator) = host.enter(|| {
            let world = Box::new(World::start_on(assets, Some(host.clone()))?);
            let space = Space::create(&world, &namespace)?;
            space.network(name, &spec(number))?;
            let operator = space.operator()?;
            anyhow::Ok((world, operator))
        })??;
        Ok(Self {
            number,
            name,
            namespace,
            cluster: SiteCluster::Simulated { _operator: operator, world, host },
        })
    }

    pub(super) fn real(
        cluster: &'static Cluster,
        controller: &Controller,
        lines: &Lines,
    ) -> anyhow::Result<Self> {
        let name = NAMES[UK];
        let router = cluster.router_namespace_file()?;
        cluster.install()?;
        cluster
            .kubectl(&[
                "label",
                "nodes",
                "--all",
                "--overwrite",
                &format!("topology.kubernetes.io/zone={ZONE}"),
            ])?
            .ok()?;
        lines.connect(UK, &router)?;
        // Pods may leave the cluster on this line, with the router's address.
        let script = format!(
            "iptables -C FORWARD -o {LINE} -j ACCEPT || iptables -I FORWARD -o {LINE} -j ACCEPT
             iptables -t nat -C POSTROUTING -o {LINE} -j MASQUERADE || iptables -t nat -I POSTROUTING -o {LINE} -j MASQUERADE"
        );
        programs::run(lab::command_in(&router, "sh").args(["-ec", &script]))?.ok()?;
        let network = ClusterNetwork::new(cluster, name)?;
        let gateway = controller.start(cluster, &router, &network.namespace, "uk.example")?;
        network.apply(&spec(UK))?;
        let namespace = network.namespace.clone();
        Ok(Self { number: UK, name, namespace, cluster: SiteCluster::Real { _gateway: gateway, network } })
    }

    pub(super) fn kubectl(&self, args: &[&str]) -> anyhow::Result<String> {
        match &self.cluster {
            SiteCluster::Simulated { world, host, .. } => Ok(host
                .enter(|| world.server.kubectl(&[&["-n", &self.namespace], args].concat()))??
                .ok()?
                .text()),
            SiteCluster::Real { network, .. } => network.kubectl(args),
        }
    }

    /// Runs `kubectl sorcha`.
    pub(super) fn plugin(&self, args: &[&str]) -> anyhow::Result<String> {
        let output = match &self.cluster {
            SiteCluster::Simulated { world, host, .. } => {
                let mut command = programs::command("kubectl-sorcha");
                command
                    .arg("--kubeconfig")
                    .arg(world.server.kubeconfig())
                    .args(["-n", &self.namespace])
                    .args(args);
                programs::run(&mut host.run(&command))
            }
            SiteCluster::Real { network, .. } => network.cluster.plugin(&self.namespace, args),
        };
        Ok(output?.ok()?.text())
    }

    /// Runs `sorcha-peer` beside the peer of a pod.
    pub(super) fn peer(&self, pod: &str, args: &[&str]) -> anyhow::Result<String> {
        let output = match &self.cluster {
            SiteCluster::Simulated { host, .. } => {
                let mut command = programs::command("sorcha-peer");
                command.args(args).env("SORCHA_API", format!("{}:7451", address_of(&self.namespace, pod)));
                programs::run(&mut host.run(&command))
            }
            SiteCluster::Real { network, .. } => network.cluster.beside_peer(&self.namespace, pod, args),
        };
        Ok(output?.ok()?.text())
    }

    pub(super) fn status(&self, pod: &str) -> anyhow::Result<Value> {
        Ok(serde_json::from_str(&self.peer(pod, &["status", "-o", "json", "--timeout", "5s"])?)?)
    }

    /// In the USA it is not exposed.
    pub(super) fn first_pod(&self) -> String {
        format!("{}-peers-0", self.name)
    }

    /// Submits with these options, and returns the id.
    pub(super) fn submit(&self, options: &[&str]) -> anyhow::Result<String> {
        let args = [&["submit", "--register", self.name, "--text", "order"], options].concat();
        Ok(self.peer(&self.first_pod(), &args)?.trim().to_owned())
    }

    pub(super) fn change(&self, spec: &Value) -> anyhow::Result<()> {
        let patch = json!({"spec": spec}).to_string();
        self.kubectl(&["patch", "spn", self.name, "--type", "merge", "-p", &patch]).map(drop)
    }

    pub(super) fn await_condition(&self, kind: &str) -> anyhow::Result<()> {
        let args = ["wait", &format!("--for=condition={kind}"), "--timeout=20s", "spn", self.name];
        wait::until(&format!("{} is {kind}", self.name), SOON, || self.kubectl(&args).ok().map(drop))
    }

    /// A field of every pod.
    fn pod_fields(&self, path: &str) -> anyhow::Result<Vec<String>> {
        let fields = self.kubectl(&["get", "pods", "-o", &format!("jsonpath={{.items[*]{path}}}")])?;
        Ok(fields.split_whitespace().map(str::to_owned).collect())
    }

    pub(super) fn pods(&self) -> anyhow::Result<Vec<String>> {
        self.pod_fields(".metadata.name")
    }

    /// Waits for so many ready pods, none of which has one of these UIDs.
    pub(super) fn await_pods(&self, count: usize, without: &[String]) -> anyhow::Result<()> {
        wait::until(&format!("{} has {count} ready pods", self.name), SOON, || {
            std::thread::sleep(std::time::Duration::from_millis(500));
            let is_new = self.pod_fields(".metadata.uid").ok()?.iter().all(|uid| !without.contains(uid));
            (is_new && self.pod_fields(".status.containerStatuses[0].ready").ok()? == vec!["true"; count])
                .then_some(())
        })
    }

    /// Replaces all pods at once.
    pub(super) fn restart(&self) -> anyhow::Result<()> {
        let uids = self.pod_fields(".metadata.uid")?;
        self.kubectl(&["delete", "pods", "--all", "--wait=false"])?;
        self.await_pods(uids.len(), &uids).context("while a partner is cut off")
    }

    /// For a failure: the conditions, and what each peer knows of the others.
    pub(super) fn story(&self) -> String {
        let or_error = |output: anyhow::Result<String>| output.unwrap_or_else(|error| format!("{error:#}\n"));
        let conditions = r#"jsonpath={range .status.conditions[*]}{.type}={.status} {.message}{"\n"}{end}"#;
        let mut story = format!(
            "\n--- {}\n{}",
            self.name,
            or_error(self.kubectl(&["get", "spn", self.name, "-o", conditions]))
        );
        for pod in self.pods().unwrap_or_default() {
            let _ = write!(story, "{pod}:\n{}", or_error(self.peer(&pod, &["peers"])));
        }
        story
    }
}
