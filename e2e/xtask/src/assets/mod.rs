//! Programs for the tests that need a real Kubernetes, installed or built once and kept: API servers, Helm, a
//! whole node.
//!
//! The tests find them through `e2e/src/apiserver.rs`.

mod conda;
pub(crate) mod debian;
mod go;
mod sets;

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Instant;

use anyhow::{Context as _, Result, ensure};

use crate::shell::{human, print_line, run as run_command};
use sets::{
    ACTIONLINT, BENTO, CERT_MANAGER, GITOPS_HEALTH, GRPCURL, HELM_3, HELM_4, NATS_SERVER, NEWEST,
    NODE_EXTRAS, OLDEST, Set,
};

/// Build the programs that the Kubernetes tests need, or say that they are built already.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Builds etcd, kube-apiserver and kubectl of the oldest and the newest Kubernetes that is supported, Helm 3 and 4, grpcurl, kstatus
and cert-manager, and keeps them: a second call has nothing to do. Needs Go, about 25 minutes of one processor and 6 GB in Go's
caches the first time; with --node 2 minutes more. With micromamba in PATH, the programs that conda-forge has are taken
from there instead.

Tests find them in the default directory. KUBEBUILDER_ASSETS=<a directory with etcd, kube-apiserver and kubectl> takes
precedence.")]
pub(crate) struct Args {
    /// Also build what a whole node of the newest release needs: kubelet, scheduler, proxy, DNS.
    #[arg(long)]
    node: bool,
    /// Where the programs are kept, a directory for each version [default: sorcha/assets below XDG_CACHE_HOME
    /// or ~/.cache]. Tests and other commands look only in the default directory; for tests, set
    /// KUBEBUILDER_ASSETS to the directory of a version.
    #[arg(long, value_name = "DIR")]
    dir: Option<PathBuf>,
}

/// File that names the built releases of Kubernetes, one on each line, oldest first. The tests read it.
const BUILT_RELEASES: &str = "current";

/// What to do where the programs cannot be built.
const MANUAL_ALTERNATIVE: &str =
    "set KUBEBUILDER_ASSETS to a directory that holds etcd, kube-apiserver and kubectl.";

pub(crate) fn run(args: &Args) -> Result<()> {
    let started = Instant::now();
    let directory =
        args.dir.as_ref().map_or_else(default_directory, |given| Ok(std::path::absolute(given)?))?;
    // What most people need is built first, because a call may be ended at any time.
    let mut wanted = vec![&NEWEST];
    wanted.extend(NODE_EXTRAS.iter().filter(|_| args.node));
    wanted.extend([&HELM_3, &HELM_4, &GRPCURL, &OLDEST, &GITOPS_HEALTH, &CERT_MANAGER]);
    for set in &wanted {
        build(&directory, &[set])?;
        write_built_releases(&directory)?;
    }
    let shown: BTreeSet<PathBuf> = wanted.iter().map(|set| directory.join(set.directory)).collect();
    for path in shown {
        print_line(&path.display().to_string());
    }
    print_line(&format!("assets: {} sets of programs are built, {}", wanted.len(), human(started.elapsed())));
    if std::env::var_os("KUBEBUILDER_ASSETS").is_some() {
        print_line(
            "note: KUBEBUILDER_ASSETS is set, so tests take the API servers of that directory instead",
        );
    }
    Ok(())
}

/// Tells the tests which releases are built.
fn write_built_releases(directory: &Path) -> Result<()> {
    let releases = [&OLDEST, &NEWEST].into_iter().filter(|release| release.is_built(directory));
    let releases: String = releases.flat_map(|release| [release.version, "\n"]).collect();
    let list = directory.join(BUILT_RELEASES);
    // Tests that run meanwhile may read it: it is written only where it changes.
    if std::fs::read_to_string(&list).is_ok_and(|found| found == releases) {
        return Ok(());
    }
    std::fs::write(&list, releases).with_context(|| format!("{} cannot be written", list.display()))
}

/// Release of Kubernetes that a node runs.
pub(crate) const NODE_VERSION: &str = NEWEST.version;

fn node_sets() -> Vec<&'static Set> {
    NODE_EXTRAS.iter().chain([&NEWEST, &HELM_3]).collect()
}

/// Whether what a node needs is built or can be; an error says what is missing.
pub(crate) fn check_node() -> Result<()> {
    check_go(&missing(&default_directory()?, &node_sets()))
}

/// Builds what a node needs, and returns the path of each program.
pub(crate) fn build_node() -> Result<Vec<PathBuf>> {
    let assets = default_directory()?;
    build(&assets, &node_sets())?;
    Ok(node_sets().iter().flat_map(|set| set.paths(&assets)).collect())
}

/// Directories in which `kubectl` and `helm` lie once they are built.
pub(crate) fn clients() -> Result<[PathBuf; 2]> {
    let assets = default_directory()?;
    Ok([&NEWEST, &HELM_3].map(|set| assets.join(set.directory)))
}

/// Builds Helm alone, where it is missing.
pub(crate) fn build_helm() -> Result<()> {
    build(&default_directory()?, &[&HELM_3, &HELM_4])
}

/// Release of nats-server that is measured.
pub(crate) const NATS_VERSION: &str = NATS_SERVER.version;

/// Builds nats-server where it is missing, and returns its path.
pub(crate) fn build_nats_server() -> Result<PathBuf> {
    let assets = default_directory()?;
    build(&assets, &[&NATS_SERVER])?;
    NATS_SERVER.paths(&assets).next().context("the set has no program")
}

/// Installs or builds actionlint where it is missing.
pub(crate) fn build_actionlint() -> Result<()> {
    let assets = default_directory()?;
    if ACTIONLINT.is_built(&assets) { Ok(()) } else { ACTIONLINT.build(&assets) }
}

/// Builds Bento with Go, unless it is built already.
pub(crate) fn build_bento() -> Result<()> {
    let assets = default_directory()?;
    if BENTO.is_built(&assets) { Ok(()) } else { BENTO.build(&assets) }
}

/// The actionlint that [`build_actionlint`] has installed, otherwise the one of this machine.
pub(crate) fn find_actionlint() -> Option<PathBuf> {
    let assets = default_directory().ok().filter(|assets| ACTIONLINT.is_built(assets));
    let installed = assets.and_then(|assets| ACTIONLINT.paths(&assets).next());
    installed.or_else(|| debian::is_there("actionlint").then(|| "actionlint".into()))
}

/// Installs packages of conda-forge into a folder of the assets, and returns that folder. Returns `None` if
/// micromamba is missing or fails.
pub(crate) fn install_from_conda(folder: &str, packages: &[&str]) -> Result<Option<PathBuf>> {
    let directory = default_directory()?.join(folder);
    // An installation that was interrupted has no marker, and is repeated.
    let marker = directory.join(packages.join(","));
    if marker.is_file() {
        return Ok(Some(directory));
    }
    drop(std::fs::remove_dir_all(&directory));
    let mut micromamba = Command::new("micromamba");
    micromamba.args(["create", "--yes", "--quiet", "--channel", "conda-forge", "--prefix"]);
    if micromamba.arg(&directory).args(packages).output().is_ok_and(|output| output.status.success()) {
        std::fs::write(marker, "")?;
        return Ok(Some(directory));
    }
    drop(std::fs::remove_dir_all(&directory));
    Ok(None)
}

/// Builds the program of a Go module of this repository. Go's own cache makes that quick if nothing has
/// changed.
pub(crate) fn build_go_program(module: &Path, program: &Path) -> Result<()> {
    go::version("do without this command.")?;
    run_command(go::command(module, &["build", "-trimpath", "-o"]).arg(program))
}

fn missing<'a>(directory: &Path, wanted: &[&'a Set]) -> Vec<&'a Set> {
    wanted.iter().copied().filter(|set| !set.is_built(directory)).collect()
}

/// Whether these can be built; an error says which Go it takes.
fn check_go(missing: &[&Set]) -> Result<()> {
    if let Some(newest) = missing.iter().map(|set| set.go).max() {
        let found = go::version(MANUAL_ALTERNATIVE)?;
        ensure!(
            found >= newest,
            "Go {}.{} is too old: {}.{} or newer builds them. Install one (https://go.dev/dl), or {MANUAL_ALTERNATIVE}",
            found.0,
            found.1,
            newest.0,
            newest.1,
        );
    }
    Ok(())
}

fn build(directory: &Path, wanted: &[&Set]) -> Result<()> {
    let missing = missing(directory, wanted);
    check_go(&missing)?;
    for set in missing {
        set.build(directory).with_context(|| format!("{} {} is not built", set.what, set.version))?;
    }
    Ok(())
}

/// Where the programs are kept if `--dir` is not given.
pub(crate) fn default_directory() -> Result<PathBuf> {
    let variable = |name| std::env::var_os(name).map(PathBuf::from).filter(|path| path.is_absolute());
    let cache = variable("XDG_CACHE_HOME").or_else(|| variable("HOME").map(|home| home.join(".cache")));
    let cache = cache.context(
        "neither XDG_CACHE_HOME nor HOME is set: set one of them to choose where the programs are kept",
    )?;
    Ok(cache.join("sorcha/assets"))
}
