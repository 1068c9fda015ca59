//! Command lines and configuration of the test cluster's control plane: etcd, the API server, the
//! controllers, the scheduler, DNS and the volume provisioner. It runs no pods, so a test can destroy any
//! node.

use std::process::Command;

use anyhow::Result;

use super::layout::{API_PORT, CONTROL_PLANE_ADDRESS, Layout, SERVICES};

/// The command of each program, in start order. None waits for another: each retries until its dependencies
/// are up. They run in the cluster's directory, so that paths may be relative.
pub(super) fn commands(layout: &Layout) -> Vec<Command> {
    let program = |name: &str| Command::new(layout.program(name));
    let mut etcd = program("etcd");
    etcd.args([
        "--data-dir=etcd",
        "--listen-client-urls=http://127.0.0.1:2379",
        "--advertise-client-urls=http://127.0.0.1:2379",
        "--listen-peer-urls=http://127.0.0.1:2380",
        // Without fsync a killed etcd still loses nothing, and the data need not survive a crash of the
        // machine.
        "--unsafe-no-fsync",
    ]);
    let mut api_server = program("kube-apiserver");
    api_server.args([
        "--etcd-servers=http://127.0.0.1:2379",
        "--bind-address=0.0.0.0",
        &format!("--advertise-address={CONTROL_PLANE_ADDRESS}"),
        &format!("--secure-port={API_PORT}"),
        "--tls-cert-file=pki/server.crt",
        "--tls-private-key-file=pki/server.key",
        "--client-ca-file=pki/ca.crt",
        "--kubelet-certificate-authority=pki/ca.crt",
        "--kubelet-client-certificate=pki/admin.crt",
        "--kubelet-client-key=pki/admin.key",
        "--kubelet-preferred-address-types=InternalIP",
        "--authorization-mode=Node,RBAC",
        "--enable-admission-plugins=NodeRestriction",
        "--allow-privileged=true",
        &format!("--service-cluster-ip-range={SERVICES}"),
        "--service-account-issuer=https://kubernetes.default.svc.cluster.local",
        "--service-account-key-file=pki/server.crt",
        "--service-account-signing-key-file=pki/server.key",
    ]);
    let mut controllers = program("kube-controller-manager");
    controllers.args([
        "--kubeconfig=pki/controllers.kubeconfig",
        "--leader-elect=false",
        "--use-service-account-credentials=true",
        "--service-account-private-key-file=pki/server.key",
        "--root-ca-file=pki/ca.crt",
    ]);
    let mut scheduler = program("kube-scheduler");
    scheduler.args(["--kubeconfig=pki/scheduler.kubeconfig", "--leader-elect=false"]);
    let mut dns = program("coredns");
    dns.args(["-conf", "Corefile"]);
    let mut volumes = program("xtask");
    volumes.args(["cluster", "volumes", "--state"]).arg(&layout.root);
    vec![etcd, api_server, controllers, scheduler, dns, volumes]
}

pub(super) fn write_files(layout: &Layout) -> Result<()> {
    Ok(std::fs::write(layout.path("Corefile"), corefile(layout))?)
}

/// The DNS server's configuration: it resolves the cluster's names, and answers NXDOMAIN for all others,
/// since there is no outside access.
fn corefile(layout: &Layout) -> String {
    format!(
        "cluster.local in-addr.arpa {{
    bind {CONTROL_PLANE_ADDRESS}
    errors
    ready 127.0.0.1:8181
    cache 5 {{
        denial 1000 1
    }}
    kubernetes {{
        kubeconfig {}
        ttl 2
        pods disabled
    }}
}}
. {{
    bind {CONTROL_PLANE_ADDRESS}
    template ANY ANY {{
        rcode NXDOMAIN
    }}
}}
",
        layout.credentials("admin")
    )
}
