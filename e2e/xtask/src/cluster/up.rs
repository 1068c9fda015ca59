//! `cargo xtask cluster up`: starts the one-node test cluster in new Linux namespaces, waits until it is
//! ready, and adds a DNS Service, a storage class and the project's images.

use std::fs::File;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use serde_json::{Value, json};

use super::kubectl::Kubectl;
use super::layout::{
    DNS_SERVICE, LINK_HERE, LINK_HERE_ADDRESS, LINK_THERE, Layout, MARK, NODE, NODE_ADDRESS, PAUSE_IMAGE,
    STORAGE_CLASS,
};
use super::{components, credentials, down, machine, packages};
use crate::shell::{Workspace, human, print_line, retry, run as run_command};
use crate::{assets, image, processes};

/// Start the node, or say that it runs; build and import the images of the programs.
#[derive(Debug, Default, clap::Args)]
pub(super) struct Args {
    /// Import the images of this directory and build none.
    #[arg(long, value_name = "DIR", conflicts_with = "no_images")]
    images: Option<PathBuf>,
    /// Import no images.
    #[arg(long)]
    no_images: bool,
}

/// Timeout for the node to become ready; 9 s were measured on an idle machine.
const READY_MAX: Duration = Duration::from_secs(180);

/// Starts the node unless it runs already, and imports the images.
pub(super) fn run(workspace: &Workspace, layout: &Layout, args: &Args) -> Result<()> {
    let started = Instant::now();
    machine::check(layout)?;
    packages::install()?;
    let programs = assets::build_node()?;
    let images = args.images.clone().map_or_else(|| image::directory(workspace), Ok)?;
    if args.images.is_none() && !args.no_images {
        image::run(workspace, &image::Args::default())?;
    }
    let prepared = Instant::now();
    if layout.running_pid().is_some() {
        print_line("the node runs already");
    } else {
        down::end(layout)?;
        start(layout, &programs)?;
    }
    import_pause(layout)?;
    let kubectl = Kubectl::new(layout);
    wait_until_ready(&kubectl)?;
    kubectl.apply(&cluster_services())?;
    for name in image::NAMES.into_iter().filter(|_| !args.no_images) {
        import(layout, &images.join(format!("{name}.oci.tar")))?;
    }
    print_line(&format!(
        "cluster: Kubernetes {} is ready in {} (prepared in {})",
        assets::NODE_VERSION,
        human(prepared.elapsed()),
        human(prepared - started)
    ));
    print_line(&format!("export KUBECONFIG={}", layout.kubeconfig().display()));
    Ok(())
}

fn start(layout: &Layout, programs: &[PathBuf]) -> Result<()> {
    let root = &layout.root;
    let is_empty = std::fs::read_dir(root).map_or(true, |mut entries| entries.next().is_none());
    if !is_empty {
        let is_node = layout.path(MARK).exists();
        ensure!(is_node, "{} holds other files: choose an empty directory with --state", root.display());
        // Left by a node that was not ended by `down`.
        std::fs::remove_dir_all(root)?;
    }
    std::fs::create_dir_all(layout.path("bin"))?;
    std::fs::write(layout.path(MARK), "Everything below is removed by `cargo xtask cluster down`.\n")?;
    for program in programs {
        let name = program.file_name().unwrap_or_default();
        std::os::unix::fs::symlink(program, layout.path("bin").join(name))?;
    }
    // A copy: the next build of xtask replaces the file that runs now.
    std::fs::copy(std::env::current_exe()?, layout.path("bin/xtask"))?;
    credentials::write(layout)?;
    components::write_files(layout)?;

    let log = File::create(layout.path("node.log"))?;
    // When the first process of a PID namespace ends, all others are killed, and the node's mounts and
    // interfaces vanish.
    let child = Command::new("setsid")
        .args(["unshare", "--mount", "--net", "--pid", "--fork", "--kill-child", "--mount-proc", "--"])
        .arg(layout.program("xtask"))
        .args(["cluster", "node", "--state"])
        .arg(root)
        .current_dir(root)
        .stdin(Stdio::null())
        .stdout(log.try_clone()?)
        .stderr(log)
        .spawn()
        .context("unshare does not start")?;
    std::fs::write(layout.pid(), child.id().to_string())?;
    link(child.id())
}

/// Connects the node to the host with a veth pair. `outermost` is the id of the `unshare` process.
fn link(outermost: u32) -> Result<()> {
    // The namespaces exist once `unshare` has a child, and all of its descendants are in them.
    let inner = retry(Duration::from_secs(10), Duration::from_millis(10), || {
        let first = processes::descendants(outermost).pop_first();
        first.context("the node's first process does not start")
    })?;
    let namespace = inner.to_string();
    let ip = |args: &[&str]| run_command(Command::new("ip").args(args));
    ip(&["link", "add", LINK_HERE, "type", "veth", "peer", "name", LINK_THERE, "netns", &namespace])?;
    ip(&["address", "add", LINK_HERE_ADDRESS, "dev", LINK_HERE])?;
    ip(&["link", "set", LINK_HERE, "up"])
}

fn wait_until_ready(kubectl: &Kubectl) -> Result<()> {
    let condition = "jsonpath={.status.conditions[?(@.type==\"Ready\")].status}";
    let outcome = retry(READY_MAX, Duration::from_millis(200), || {
        let is_ready = kubectl.run(&["get", "node", NODE, "--request-timeout=2s", "-o", condition])?;
        ensure!(is_ready == "True", "the node is not ready");
        // Pods cannot be created until the default service account exists.
        kubectl.run(&["get", "serviceaccount", "default", "-n", "default"]).map(drop)
    });
    outcome.with_context(|| format!("no node after {}: see its logs", human(READY_MAX)))
}

/// The Service that leads the pods' DNS address to the node's DNS server, and the default storage class.
fn cluster_services() -> Value {
    let port = |name: &str, protocol: &str| json!({"name": name, "port": 53, "protocol": protocol});
    let ports = [port("dns", "UDP"), port("dns-tcp", "TCP")];
    json!({"apiVersion": "v1", "kind": "List", "items": [
        {
            "apiVersion": "v1",
            "kind": "Service",
            "metadata": {"name": "kube-dns", "namespace": "kube-system"},
            "spec": {"clusterIP": DNS_SERVICE, "ports": ports},
        },
        {
            "apiVersion": "discovery.k8s.io/v1",
            "kind": "EndpointSlice",
            "metadata": {
                "name": "kube-dns",
                "namespace": "kube-system",
                "labels": {"kubernetes.io/service-name": "kube-dns"},
            },
            "addressType": "IPv4",
            "endpoints": [{"addresses": [NODE_ADDRESS], "conditions": {"ready": true}}],
            "ports": ports,
        },
        {
            "apiVersion": "storage.k8s.io/v1",
            "kind": "StorageClass",
            "metadata": {
                "name": STORAGE_CLASS,
                "annotations": {"storageclass.kubernetes.io/is-default-class": "true"},
            },
            "provisioner": "sorcha.org/test-volumes",
            "reclaimPolicy": "Retain",
            "allowVolumeExpansion": true,
            "volumeBindingMode": "Immediate",
        },
    ]})
}

/// Builds and imports the pause image, whose container holds a pod's namespaces.
fn import_pause(layout: &Layout) -> Result<()> {
    let (name, tag) = PAUSE_IMAGE.split_once(':').context("it has a tag")?;
    let archive = layout.path("pause.oci.tar");
    std::fs::write(&archive, image::of_program(name, tag, &std::fs::read(layout.program("pause"))?)?)?;
    retry(READY_MAX, Duration::from_millis(50), || {
        ensure!(Path::new(&layout.containerd()).exists(), "containerd does not start: see its log");
        Ok(())
    })?;
    import(layout, &archive)
}

/// Imports an image archive into the node's containerd.
pub(super) fn import(layout: &Layout, archive: &Path) -> Result<()> {
    let mut ctr = Command::new("ctr");
    ctr.args(["--address", &layout.containerd(), "--namespace", "k8s.io", "images", "import"]);
    run_command(ctr.arg(archive).stdout(Stdio::null()))
        .with_context(|| format!("{} cannot be imported", archive.display()))
}
