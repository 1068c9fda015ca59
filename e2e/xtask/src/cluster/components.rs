//! Command lines and configuration files of the programs that make up the one-node test cluster (etcd,
//! containerd, Kubernetes, DNS). They work with cgroup v1 or v2, in a network without outside access.

use std::process::Command;

use anyhow::Result;
use serde_json::{Value, json};

use super::layout::{
    API_PORT, BRIDGE, CGROUP, DNS_SERVICE, Layout, NODE, NODE_ADDRESS, PAUSE_IMAGE, PODS, SERVICES,
};

/// The command of each program, in start order. None waits for another: each retries until its dependencies
/// are up. They run in the node's directory, so that paths may be relative.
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
    let mut containerd = Command::new("containerd");
    containerd.args(["--config", "containerd.toml"]);
    let mut api_server = program("kube-apiserver");
    api_server.args([
        "--etcd-servers=http://127.0.0.1:2379",
        "--bind-address=0.0.0.0",
        &format!("--advertise-address={NODE_ADDRESS}"),
        &format!("--secure-port={API_PORT}"),
        "--tls-cert-file=pki/server.crt",
        "--tls-private-key-file=pki/server.key",
        "--client-ca-file=pki/ca.crt",
        "--token-auth-file=pki/tokens.csv",
        "--kubelet-certificate-authority=pki/ca.crt",
        "--kubelet-client-certificate=pki/kubelet-client.crt",
        "--kubelet-client-key=pki/kubelet-client.key",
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
    let mut kubelet = program("kubelet");
    kubelet.args([
        "--kubeconfig=pki/kubelet.kubeconfig",
        "--config=kubelet.json",
        &format!("--root-dir={}", layout.text("kubelet")),
        &format!("--hostname-override={NODE}"),
        &format!("--node-ip={NODE_ADDRESS}"),
    ]);
    let mut proxy = program("kube-proxy");
    proxy.arg("--config=kube-proxy.json");
    let mut dns = program("coredns");
    dns.args(["-conf", "Corefile"]);
    let mut volumes = program("xtask");
    volumes.args(["cluster", "volumes", "--state"]).arg(&layout.root);
    vec![etcd, containerd, api_server, controllers, scheduler, kubelet, proxy, dns, volumes]
}

/// Writes the programs' configuration files.
pub(super) fn write_files(layout: &Layout) -> Result<()> {
    std::fs::create_dir_all(layout.path("cni"))?;
    let files = [
        ("containerd.toml", containerd(layout)),
        ("cni/pods.conflist", network(layout).to_string()),
        ("kubelet.json", kubelet(layout).to_string()),
        ("kube-proxy.json", kube_proxy(layout).to_string()),
        ("Corefile", corefile(layout)),
    ];
    for (name, text) in files {
        std::fs::write(layout.path(name), text)?;
    }
    Ok(())
}

fn containerd(layout: &Layout) -> String {
    let root = layout.text("containerd");
    let state = layout.text("run/containerd");
    let socket = layout.containerd();
    let cni = layout.text("cni");
    format!(
        r#"version = 2
root = "{root}"
state = "{state}"
disabled_plugins = ["io.containerd.snapshotter.v1.btrfs", "io.containerd.snapshotter.v1.zfs", "io.containerd.snapshotter.v1.devmapper", "io.containerd.snapshotter.v1.aufs"]
[grpc]
  address = "{socket}"
[plugins."io.containerd.grpc.v1.cri"]
  sandbox_image = "{PAUSE_IMAGE}"
  # Without CAP_SYS_RESOURCE, which a container of CI may lack, no sandbox could lower its score.
  restrict_oom_score_adj = true
  [plugins."io.containerd.grpc.v1.cri".cni]
    bin_dir = "/usr/lib/cni"
    conf_dir = "{cni}"
  [plugins."io.containerd.grpc.v1.cri".containerd.runtimes.runc]
    runtime_type = "io.containerd.runc.v2"
    [plugins."io.containerd.grpc.v1.cri".containerd.runtimes.runc.options]
      SystemdCgroup = false
"#
    )
}

fn network(layout: &Layout) -> Value {
    json!({
        "cniVersion": "0.4.0",
        "name": "pods",
        "plugins": [{
            "type": "bridge",
            "bridge": BRIDGE,
            "isGateway": true,
            "hairpinMode": true,
            "ipam": {
                "type": "host-local",
                "ranges": [[{"subnet": PODS}]],
                "routes": [{"dst": "0.0.0.0/0"}],
                "dataDir": layout.text("addresses"),
            },
        }],
    })
}

fn kubelet(layout: &Layout) -> Value {
    json!({
        "apiVersion": "kubelet.config.k8s.io/v1beta1",
        "kind": "KubeletConfiguration",
        "address": NODE_ADDRESS,
        "tlsCertFile": layout.text("pki/server.crt"),
        "tlsPrivateKeyFile": layout.text("pki/server.key"),
        "authentication": {
            "anonymous": {"enabled": false},
            "webhook": {"enabled": true},
            "x509": {"clientCAFile": layout.text("pki/ca.crt")},
        },
        "authorization": {"mode": "Webhook"},
        "containerRuntimeEndpoint": format!("unix://{}", layout.containerd()),
        "cgroupDriver": "cgroupfs",
        "cgroupRoot": format!("/{CGROUP}"),
        "failCgroupV1": false,
        "failSwapOn": false,
        "oomScoreAdj": 0,
        "makeIPTablesUtilChains": false,
        "resolvConf": "",
        "clusterDNS": [DNS_SERVICE],
        "clusterDomain": "cluster.local",
        "podLogsDir": layout.text("logs/pods"),
        "serializeImagePulls": false,
        // No eviction and no image garbage collection: the disk belongs to the host, and a deleted image
        // cannot be pulled again.
        "evictionHard": {"memory.available": "0%", "nodefs.available": "0%", "imagefs.available": "0%",
                         "nodefs.inodesFree": "0%", "imagefs.inodesFree": "0%"},
        "imageGCHighThresholdPercent": 100,
        // Mounted ConfigMaps and Secrets are refreshed at this interval, as in every cluster.
        "syncFrequency": "60s",
    })
}

fn kube_proxy(layout: &Layout) -> Value {
    json!({
        "apiVersion": "kubeproxy.config.k8s.io/v1alpha1",
        "kind": "KubeProxyConfiguration",
        "clientConnection": {"kubeconfig": layout.credentials("proxy")},
        "hostnameOverride": NODE,
        "clusterCIDR": PODS,
        "mode": "iptables",
        "iptables": {"minSyncPeriod": "0s"},
        // Zero leaves the kernel's conntrack settings alone; the node's network namespace has none to set.
        "conntrack": {"maxPerCore": 0, "min": 0, "tcpEstablishedTimeout": "0s", "tcpCloseWaitTimeout": "0s"},
    })
}

/// The DNS server's configuration: it resolves the cluster's names, and answers NXDOMAIN for all others,
/// since there is no outside access.
fn corefile(layout: &Layout) -> String {
    format!(
        "cluster.local in-addr.arpa {{
    bind {NODE_ADDRESS}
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
    bind {NODE_ADDRESS}
    template ANY ANY {{
        rcode NXDOMAIN
    }}
}}
",
        layout.credentials("admin")
    )
}
