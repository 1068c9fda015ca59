//! `cargo xtask package`: builds packages for machines without Rust: a tarball, Debian packages, a manifest
//! for krew (the plugin manager of kubectl), a bill of materials for each program, and checksums.

mod deb;
mod files;
mod sbom;

use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::UNIX_EPOCH;

use anyhow::{Context as _, Result, ensure};

use crate::image::archive::digest;
use crate::pgo;
use crate::shell::{Usage, Workspace, output as run_for_text, print_line};
use crate::static_programs::{Platform, build, read_static};
use deb::{Build, Package};
use files::{File, archive, gzip};
use sbom::{CrateGraph, Program, Toolchain};

const SERVICE: &str = include_str!("../../../../peer/packaging/sorcha-peer.service");
const SERVICE_PATH: &str = "lib/systemd/system/sorcha-peer.service";
const SERVICE_USER: &str = include_str!("../../../../peer/packaging/sysusers.conf");
const PEER_SCRIPTS: [(&str, &str); 4] = [
    ("preinst", include_str!("../../../../peer/packaging/preinst")),
    ("postinst", include_str!("../../../../peer/packaging/postinst")),
    ("prerm", include_str!("../../../../peer/packaging/prerm")),
    ("postrm", include_str!("../../../../peer/packaging/postrm")),
];
const LICENCE: &str = include_str!("../../../../LICENSE");

const PEER: (&str, &str) = ("sorcha-peer", "sorcha-peer");
/// The programs, as (cargo package, binary).
const PROGRAMS: [(&str, &str); 4] = [
    PEER,
    ("sorcha-operator", "sorcha-operator"),
    ("sorcha-operator", "kubectl-sorcha"),
    ("sorcha-bridge", "sorcha-bridge"),
];

/// Build packages: a tarball, Debian packages with systemd services, bills of materials, and checksums.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Builds static programs, which run on any Linux. The same programs give the same bytes at one commit, whose time
the files get unless SOURCE_DATE_EPOCH is set. Each program gets a bill of materials in CycloneDX (*.cdx.json).

  sudo apt install ./target/packages/sorcha-peer_0.5.0_amd64.deb
  sudo tar -xzf target/packages/sorcha-0.5.0-amd64.tar.gz -C /usr/local --strip-components=1")]
pub(crate) struct Args {
    /// Directory to write to [default: packages in cargo's target directory]
    #[arg(long, value_name = "DIR")]
    output: Option<PathBuf>,
    /// Build nothing, take the static programs of this directory. The bills of materials assume that they
    /// were built together from this clone
    #[arg(long, value_name = "DIR")]
    programs: Option<PathBuf>,
    /// Build a faster peer with `cargo xtask pgo`. It differs from build to build
    #[arg(long, conflicts_with = "programs")]
    pgo: bool,
    /// Processors that the packages are for
    #[arg(long, value_enum, default_value_t)]
    target: Platform,
    /// Where the tarball will be published: writes it into the manifest for krew, the package manager of
    /// kubectl
    #[arg(long, value_name = "URL")]
    url: Option<String>,
    /// The maintainer that the Debian packages name
    #[arg(
        long,
        value_name = "NAME <ADDRESS>",
        default_value = "Sorcha Peer Network <packages@sorcha.invalid>"
    )]
    maintainer: String,
}

pub(crate) fn run(workspace: &Workspace, args: &Args) -> Result<()> {
    ensure!(
        !args.pgo || args.target == Platform::of_this_machine(),
        Usage(format!(
            "--pgo runs the peer, so it needs a machine with {} processors",
            args.target.architecture()
        ))
    );
    let faster_peer = args.pgo.then(|| pgo::build(workspace)).transpose()?;
    let built = args.programs.clone().map_or_else(|| build(workspace, args.target, &PROGRAMS), Ok)?;
    let output = match &args.output {
        Some(directory) => directory.clone(),
        None => workspace.target_directory()?.join("packages"),
    };
    std::fs::create_dir_all(&output).with_context(|| format!("{} cannot be made", output.display()))?;
    let version = env!("CARGO_PKG_VERSION");
    let architecture = args.target.architecture();

    // Completions and manual pages come from running the programs, so they need programs for this machine.
    let runnable = match Platform::of_this_machine() {
        own if own == args.target => built.clone(),
        own => build(workspace, own, &PROGRAMS)?,
    };
    let mut peer = program_files(faster_peer.as_ref().unwrap_or(&built), &runnable, "sorcha-peer")?;
    let program_files = |name| program_files(&built, &runnable, name);
    let mut operator = program_files("sorcha-operator")?;
    operator.extend(program_files("kubectl-sorcha")?);
    let bridge = program_files("sorcha-bridge")?;

    let mut checksums = String::new();
    let mut write = |name: &str, content: &[u8]| -> Result<()> {
        let path = output.join(name);
        std::fs::write(&path, content).with_context(|| format!("{} cannot be written", path.display()))?;
        print_line(&format!("{} ({} KiB)", path.display(), content.len() >> 10));
        checksums.extend([&digest(content), "  ", name, "\n"]);
        Ok(())
    };
    let shared = Build { architecture, maintainer: &args.maintainer, unix_seconds: source_time(workspace)? };
    peer.push(File::plain(SERVICE_PATH, SERVICE));
    for package in debian_packages(&peer, &operator, &bridge) {
        write(&format!("{}_{version}_{architecture}.deb", package.name), &package.to_bytes(&shared)?)?;
    }
    let own = tarball_files();
    let programs = peer.iter().chain(&operator).chain(&bridge).filter(|file| file.path != SERVICE_PATH);
    let all: Vec<&File> = programs.chain(&own).collect();
    let tarball = archive(&all, &format!("sorcha-{version}/"), shared.unix_seconds)?;
    let name = format!("sorcha-{version}-{architecture}.tar.gz");
    write(&name, &tarball)?;
    if let Some(url) = &args.url {
        let manifest =
            krew_manifest(&format!("{}/{name}", url.trim_end_matches('/')), &digest(&tarball), args.target);
        write("sorcha.yaml", manifest.as_bytes())?;
    }
    for (program, bill) in bills_of_materials(workspace, args, &all, shared.unix_seconds)? {
        write(&format!("{program}-{version}-{architecture}.cdx.json"), bill.as_bytes())?;
    }
    std::fs::write(output.join("SHA256SUMS"), checksums)?;
    Ok(())
}

/// The name and the bill of materials of each program among `files`.
fn bills_of_materials(
    workspace: &Workspace,
    args: &Args,
    files: &[&File],
    unix_seconds: u64,
) -> Result<Vec<(&'static str, String)>> {
    let toolchain = if args.programs.is_some() {
        Toolchain::default()
    } else {
        Toolchain::detect(workspace, args.target)?
    };
    let built_together = CrateGraph::resolve(workspace, args.target, &PROGRAMS)?;
    let peer_alone = args.pgo.then(|| CrateGraph::resolve(workspace, args.target, &[PEER])).transpose()?;
    let mut bills = Vec::new();
    for (package, name) in PROGRAMS {
        let crates = peer_alone.as_ref().filter(|_| (package, name) == PEER).unwrap_or(&built_together);
        let file = files.iter().find(|file| file.path == format!("bin/{name}"));
        let binary = &file.with_context(|| format!("{name} is not packaged"))?.content;
        let bill = Program { name, package, binary }.bill_of_materials(crates, &toolchain, unix_seconds)?;
        bills.push((name, format!("{bill:#}\n")));
    }
    Ok(bills)
}

fn debian_packages<'a>(peer: &'a [File], operator: &'a [File], bridge: &'a [File]) -> [Package<'a>; 3] {
    [
        Package {
            name: "sorcha-peer",
            synopsis: "peer-to-peer transaction network: a peer, as a service",
            contents: "This package has the peer, its command line and a systemd service.",
            depends: "passwd",
            scripts: &PEER_SCRIPTS,
            checks_upgrade: peer.iter().find(|file| file.path == "bin/sorcha-peer"),
            files: peer,
        },
        Package {
            name: "sorcha-operator",
            synopsis: "peer-to-peer transaction network: operator and kubectl plugin",
            contents: "This package runs networks of peers on Kubernetes or on one machine.",
            depends: "",
            scripts: &[],
            checks_upgrade: None,
            files: operator,
        },
        Package {
            name: "sorcha-bridge",
            synopsis: "peer-to-peer transaction network: bridge to Sorcha installations",
            contents: "This package shares the registers of Sorcha installations through a peer.",
            depends: "",
            scripts: &[],
            checks_upgrade: None,
            files: bridge,
        },
    ]
}

/// What only the tarball has. It is unpacked into `/usr/local`, and runs no script: `init` and `join` create
/// the service's user.
fn tarball_files() -> Vec<File> {
    let licences = PROGRAMS.map(|(_, name)| File::plain(format!("share/doc/{name}/copyright"), LICENCE));
    let service = File::plain(SERVICE_PATH, SERVICE.replace("=/usr/bin/", "=/usr/local/bin/"));
    let user = File::plain("lib/sysusers.d/sorcha-peer.conf", SERVICE_USER);
    licences.into_iter().chain([service, user]).collect()
}

/// When the sources last changed, in Unix seconds (reproducible-builds.org/specs/source-date-epoch).
fn source_time(workspace: &Workspace) -> Result<u64> {
    if let Ok(given) = std::env::var("SOURCE_DATE_EPOCH") {
        return Ok(given
            .parse()
            .map_err(|_| Usage(format!("SOURCE_DATE_EPOCH is '{given}': set it to Unix seconds")))?);
    }
    let committed =
        run_for_text(Command::new("git").args(["log", "-1", "--format=%ct"]).current_dir(workspace.root()));
    if let Some(seconds) = committed.ok().and_then(|text| text.trim().parse().ok()) {
        return Ok(seconds);
    }
    Ok(workspace.root().join("Cargo.toml").metadata()?.modified()?.duration_since(UNIX_EPOCH)?.as_secs())
}

/// A program with its completions and manual pages.
fn program_files(built: &Path, runnable: &Path, name: &str) -> Result<Vec<File>> {
    let program = runnable.join(name);
    let mut files =
        vec![File { path: format!("bin/{name}"), mode: 0o755, content: read_static(&built.join(name))? }];
    for (shell, path) in [
        ("bash", format!("share/bash-completion/completions/{name}")),
        ("zsh", format!("share/zsh/vendor-completions/_{name}")),
        ("fish", format!("share/fish/vendor_completions.d/{name}.fish")),
    ] {
        files.push(File::plain(path, run_for_text(Command::new(&program).args(["completions", shell]))?));
    }
    let pages = tempfile::tempdir()?;
    run_for_text(Command::new(&program).arg("manual").arg(pages.path()))?;
    for page in std::fs::read_dir(pages.path())? {
        let page = page?;
        let path = format!("share/man/man1/{}.gz", page.file_name().to_string_lossy());
        files.push(File::plain(path, gzip(&std::fs::read(page.path())?)?));
    }
    Ok(files)
}

/// For `kubectl krew install --manifest=sorcha.yaml` (krew.sigs.k8s.io/docs/developer-guide/plugin-manifest).
fn krew_manifest(url: &str, sha256: &str, platform: Platform) -> String {
    let version = env!("CARGO_PKG_VERSION");
    let architecture = platform.architecture();
    format!(
        "apiVersion: krew.googlecontainertools.github.com/v1alpha2
kind: Plugin
metadata:
  name: sorcha
spec:
  version: v{version}
  shortDescription: See and steer the peers of a Sorcha network
  platforms:
  - selector:
      matchLabels: {{os: linux, arch: {architecture}}}
    uri: {url}
    sha256: {sha256}
    bin: kubectl-sorcha
    files:
    - {{from: sorcha-{version}/bin/kubectl-sorcha, to: .}}
    - {{from: sorcha-{version}/share/doc/kubectl-sorcha/copyright, to: LICENSE}}
"
    )
}
