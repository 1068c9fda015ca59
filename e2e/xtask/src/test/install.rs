//! `cargo xtask test --install`: installs and builds what tests would otherwise be skipped for. A second call
//! has little to do.

use std::process::Command;

use anyhow::{Context as _, Result};

use crate::assets;
use crate::assets::debian::{self, is_there};
use crate::shell::{Workspace, output, print_line, run as run_command, step};

/// A program that tests run, and the Debian package that provides it.
const NEEDED: &[(&str, &str)] = &[
    ("cc", "gcc"),
    ("curl", "curl"),
    ("git", "git"),
    ("jq", "jq"),
    ("make", "make"),
    ("openssl", "openssl"),
    ("python3", "python3"),
    ("pgrep", "procps"),
    ("script", "bsdutils"),
    ("xz", "xz-utils"),
    // `cargo xtask bench instructions`.
    ("valgrind", "valgrind"),
    // Alert rules and scraping.
    ("promtool", "prometheus"),
    // A sender of webhooks.
    ("prometheus-alertmanager", "prometheus-alertmanager"),
    // Proxies that links must pass.
    ("haproxy", "haproxy"),
    ("nginx", "nginx-light"),
    ("squid", "squid-openssl"),
    // Networks with real NATs: their rules, a STUN server, a router that maps ports, a name server.
    ("ip", "iproute2"),
    ("nft", "nftables"),
    ("turnserver", "coturn"),
    ("miniupnpd", "miniupnpd"),
    ("dnsmasq", "dnsmasq-base"),
    // Scanners that say what a TLS port offers, and what is weak in it.
    ("sslscan", "sslscan"),
    ("testssl", "testssl.sh"),
    // The databases of the client libraries' workers. PostgreSQL's package brings libpq.
    ("pg_ctlcluster", "postgresql"),
    ("sqlite3", "sqlite3"),
    // Where Sorcha's validator looks for blueprints.
    ("redis-server", "redis-server"),
    // An MQTT broker, with its clients.
    ("mosquitto", "mosquitto"),
    ("mosquitto_pub", "mosquitto-clients"),
    // A browser for the dashboards.
    ("chromium", "chromium"),
    ("chromedriver", "chromium-driver"),
    // Machines on which the Debian package is checked, installed and run as a service.
    ("deb-systemd-helper", "init-system-helpers"),
    ("lintian", "lintian"),
    ("setpriv", "util-linux"),
    ("strace", "strace"),
    ("systemd-analyze", "systemd"),
    ("useradd", "passwd"),
];

/// The version of axe-core, which checks the dashboards' accessibility.
const AXE_VERSION: &str = "4.14.2";

/// The web frameworks that receive the posts of `consume`, from npm and PyPI.
const EXPRESS_PACKAGE: &str = "express@5.3.0";
const FLASK_PACKAGE: &str = "flask==3.1.3";

/// The packages of conda-forge that build and run the .NET client library.
const DOTNET_PACKAGES: [&str; 2] = ["dotnet-sdk=10.0", "dotnet-runtime=10.0"];

/// The package of conda-forge with a gateway that routes by the server name of TLS.
const TRAEFIK_PACKAGES: [&str; 1] = ["traefik=3"];

/// The package of conda-forge with an S3 server that has versions and object lock.
const SEAWEEDFS_PACKAGES: [&str; 1] = ["seaweedfs=4"];

/// The Go module with the definitions of Gateway API, in the first minor version whose TLSRoute is v1.
const GATEWAY_API_MODULE: &str = "sigs.k8s.io/gateway-api@v1.5.1";

/// A part of what the tests need.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub(super) enum Part {
    /// Debian packages, axe-core and Express from npm, Flask from PyPI, .NET, Traefik and SeaweedFS from
    /// conda-forge, Bento, and actionlint for `cargo xtask lint`.
    Tools,
    /// API servers, a node, Helm, grpcurl, kstatus and cert-manager (`cargo xtask assets --node`), and the
    /// definitions of Gateway API.
    Kubernetes,
    /// The schemas for the tests of the chart (`cargo xtask chart --prepare`).
    Schemas,
    /// The programs of the releases (`cargo xtask released`).
    Released,
    /// Packages and images of this clone (`cargo xtask package` and `image`).
    Images,
}

/// Installs these parts, or all if none is named. A part that this machine cannot have is left out with a
/// note.
pub(super) fn install(workspace: &Workspace, parts: &[Part]) -> Result<()> {
    let parts = if parts.is_empty() { <Part as clap::ValueEnum>::value_variants() } else { parts };
    for part in parts {
        step(&format!("install {part:?}").to_lowercase(), || install_part(workspace, *part))?;
    }
    Ok(())
}

fn install_part(workspace: &Workspace, part: Part) -> Result<()> {
    let xtask = |args: &[&str]| run_command(workspace.cargo(["xtask"]).args(args));
    match part {
        Part::Tools => {
            install_packages()?;
            if let Err(error) = assets::build_actionlint() {
                print_line(&format!("left out: actionlint needs micromamba or Go: {error:#}"));
            }
            if let Err(error) = assets::build_bento() {
                print_line(&format!("left out: Bento needs Go: {error:#}"));
            }
            if assets::install_from_conda("dotnet", &DOTNET_PACKAGES)?.is_none() {
                print_line(
                    "left out: micromamba cannot install .NET; the tests use the SDK 10 on the PATH (https://dot.net)",
                );
            }
            if assets::install_from_conda("traefik", &TRAEFIK_PACKAGES)?.is_none() {
                print_line(
                    "left out: micromamba cannot install Traefik; the tests use version 3 on the PATH",
                );
            }
            if assets::install_from_conda("seaweedfs", &SEAWEEDFS_PACKAGES)?.is_none() {
                print_line("left out: micromamba cannot install SeaweedFS; the tests use `weed` on the PATH");
            }
            install_web_frameworks()?;
            install_axe()
        }
        Part::Kubernetes | Part::Schemas if !is_there("go") => {
            print_line("left out: it needs Go (https://go.dev/dl)");
            Ok(())
        }
        Part::Kubernetes => {
            xtask(&["assets", "--node"])?;
            install_gateway_api()
        }
        Part::Schemas => xtask(&["chart", "--prepare"]),
        Part::Released => xtask(&["released"]),
        Part::Images if !cfg!(all(target_os = "linux", target_arch = "x86_64")) => {
            print_line("left out: the tests of packages and images run on Linux x86_64 only");
            Ok(())
        }
        Part::Images => {
            xtask(&["package"])?;
            // The programs of the packages, so that they are built once.
            let programs = workspace.target_directory()?.join("x86_64-unknown-linux-gnu/image");
            xtask(&["image", "--programs", &programs.display().to_string()])
        }
    }
}

fn install_packages() -> Result<()> {
    let mut missing = debian::missing(NEEDED);
    let venv = Command::new("python3").args(["-c", "import ensurepip"]).output();
    if !venv.is_ok_and(|output| output.status.success()) {
        missing.push("python3-venv");
    }
    if missing.is_empty() {
        return Ok(());
    }
    if !is_there("apt-get") {
        print_line(&format!(
            "left out: install the equivalents of the Debian packages {}",
            missing.join(" ")
        ));
        return Ok(());
    }
    debian::install(&missing)
}

fn install_gateway_api() -> Result<()> {
    let directory = assets::default_directory()?.join("gateway-api");
    std::fs::create_dir_all(&directory)?;
    let module = output(
        Command::new("go").args(["mod", "download", "-json", GATEWAY_API_MODULE]).current_dir(&directory),
    )?;
    let module: serde_json::Value = serde_json::from_str(&module)?;
    let sources = std::path::Path::new(module["Dir"].as_str().context("go names no folder of the module")?);
    for file in std::fs::read_dir(sources.join("config/crd/standard"))? {
        let file = file?;
        // A copy would be read-only, as the files in Go's cache are.
        std::fs::write(directory.join(file.file_name()), std::fs::read(file.path())?)?;
    }
    Ok(())
}

fn install_web_frameworks() -> Result<()> {
    let npm = ["npm", "install", "--silent", "--ignore-scripts", EXPRESS_PACKAGE, "--prefix"];
    let pip = ["python3", "-m", "pip", "install", "--quiet", "--upgrade", FLASK_PACKAGE, "--target"];
    for (folder, package, command) in
        [("express", EXPRESS_PACKAGE, &npm[..]), ("flask", FLASK_PACKAGE, &pip[..])]
    {
        let directory = assets::default_directory()?.join(folder);
        let marker = directory.join(package);
        if marker.is_file() {
            continue;
        }
        match output(Command::new(command[0]).args(&command[1..]).arg(&directory)) {
            Ok(_) => std::fs::write(marker, "")?,
            Err(error) => {
                drop(std::fs::remove_dir_all(&directory));
                print_line(&format!("left out: {package} cannot be installed: {error:#}"));
            }
        }
    }
    Ok(())
}

fn install_axe() -> Result<()> {
    let directory = assets::default_directory()?.join("axe-core");
    if directory.join("package/axe.min.js").is_file() {
        return Ok(());
    }
    if !is_there("npm") {
        print_line("left out: axe-core needs Node.js 26 or later (https://nodejs.org)");
        return Ok(());
    }
    std::fs::create_dir_all(&directory)?;
    let pack = ["pack", "--silent", &format!("axe-core@{AXE_VERSION}")];
    run_command(Command::new("npm").args(pack).current_dir(&directory))?;
    let archive = format!("axe-core-{AXE_VERSION}.tgz");
    run_command(Command::new("tar").args(["-xzf", &archive]).current_dir(&directory))
}
