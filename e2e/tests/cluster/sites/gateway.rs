//! Traefik as the gateway of the real cluster, in the network namespace of its router.

use std::path::{Path, PathBuf};

use serde_json::json;
use sorcha_e2e::cluster::{Cluster, OPERATOR_NAMESPACE};
use sorcha_e2e::definitions::await_established;
use sorcha_e2e::process::{Log, Process};
use sorcha_e2e::{apiserver, lab};

pub(super) const NAME: &str = "edge";
pub(super) const PORT: u16 = 443;

/// Traefik, and the definitions of Gateway API.
pub(super) struct Controller {
    program: PathBuf,
    definitions: PathBuf,
}

impl Controller {
    /// The error says what is missing.
    pub(super) fn find() -> Result<Self, String> {
        let definitions = apiserver::built("gateway-api").filter(|it| it.is_dir());
        let definitions = definitions
            .ok_or("the definitions of Gateway API are missing (`cargo xtask test --install=kubernetes`)")?;
        Ok(Self { program: lab::find_traefik()?, definitions })
    }

    /// Starts a gateway for the routes of a namespace, and for all names below `domain`.
    pub(super) fn start(
        &self,
        cluster: &Cluster,
        router: &Path,
        namespace: &str,
        domain: &str,
    ) -> anyhow::Result<Process> {
        cluster
            .kubectl(&["apply", "--server-side", "--filename", &self.definitions.to_string_lossy()])?
            .ok()?;
        await_established(|args| cluster.kubectl(args))?;
        // A running operator takes two minutes to notice the definitions.
        cluster.kubectl(&["rollout", "restart", "deployment", "-n", OPERATOR_NAMESPACE])?.ok()?;
        let version = "gateway.networking.k8s.io/v1";
        let class = json!({
            "apiVersion": version, "kind": "GatewayClass", "metadata": {"name": "traefik"},
            "spec": {"controllerName": "traefik.io/gateway-controller"},
        });
        let gateway = json!({
            "apiVersion": version, "kind": "Gateway", "metadata": {"name": NAME, "namespace": namespace},
            "spec": {"gatewayClassName": "traefik", "listeners": [{
                "name": "peers", "protocol": "TLS", "port": PORT, "hostname": format!("*.{domain}"), "tls": {"mode": "Passthrough"},
            }]},
        });
        for object in [class, gateway] {
            cluster.kubectl_with(&["apply"], &object)?.ok()?;
        }
        let mut command = lab::command_in(router, &self.program);
        command.env_clear().env("KUBECONFIG", cluster.kubeconfig());
        command.args(["--providers.kubernetesgateway=true", "--global.checknewversion=false"]);
        Process::spawn(command.arg(format!("--entrypoints.peers.address=:{PORT}")), &Log::Inherited)
    }
}
