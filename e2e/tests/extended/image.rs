//! Checks the built images. They contain only a program, CA roots and its writable directory, and the program
//! runs there as a non-root user without any other system file.
//!
//! Needs root for `chroot`. Without root, or without images (`cargo xtask image`), the tests are skipped.

use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context as _, ensure};
use serde_json::Value;
use sorcha_e2e::process::{Log, Process};
use sorcha_e2e::programs::{self, ProgramOutput};
use sorcha_e2e::{figure, require};
use sorcha_e2e::{image, ports};

/// User and group that the images name.
const NOBODY: u32 = 65_532;

/// Timeout for the peer to start or to stop.
const READY: Duration = Duration::from_secs(30);

/// A directory that contains only an image's files.
struct Root {
    directory: tempfile::TempDir,
    config: Value,
}

impl Root {
    fn unpack(program: &str) -> anyhow::Result<Result<Self, &'static str>> {
        let Some(oci) = image::archive(program, "oci") else {
            return Ok(Err(image::MISSING));
        };
        if !rustix::process::geteuid().is_root() {
            return Ok(Err("an empty root needs root: run as root"));
        }
        let directory = tempfile::Builder::new().prefix("sorcha-image-").tempdir()?;
        for below in ["archive", "root"] {
            std::fs::create_dir(directory.path().join(below))?;
        }
        let config = image::unpack(&oci, &directory.path().join("archive"), &directory.path().join("root"))?;
        // A temporary directory is accessible only to its owner, but the image's user must traverse it.
        let open = std::os::unix::fs::PermissionsExt::from_mode(0o755);
        std::fs::set_permissions(directory.path(), open)?;
        Ok(Ok(Self { directory, config }))
    }

    fn path(&self) -> PathBuf {
        self.directory.path().join("root")
    }

    /// A command that runs the entrypoint in this root, with the image's user and environment and no
    /// supplementary groups.
    fn command(&self, args: &[&str]) -> anyhow::Result<Command> {
        let config = &self.config["config"];
        let words = |name: &str| config[name].as_array().into_iter().flatten().filter_map(Value::as_str);
        let user = config["User"].as_str().context("the image names a user")?;
        let mut command = Command::new("chroot");
        command.arg(format!("--userspec={user}")).arg("--groups=").arg(self.path()).args(words("Entrypoint"));
        command.args(args).env_clear().stdin(Stdio::null());
        // Keep the test's PATH instead of the image's, because it is needed to find `chroot`.
        command
            .envs(words("Env").filter_map(|entry| entry.split_once('=')).filter(|(name, _)| *name != "PATH"));
        command.env("PATH", std::env::var_os("PATH").unwrap_or_default());
        Ok(command)
    }

    fn run(&self, args: &[&str]) -> anyhow::Result<ProgramOutput> {
        programs::run(&mut self.command(args)?)
    }

    /// Lists the root's contents as (path, owner, mode). Directory paths end with `/`.
    fn listing(&self) -> anyhow::Result<Vec<(String, u32, u32)>> {
        fn walk(top: &Path, at: &Path, found: &mut Vec<(String, u32, u32)>) -> anyhow::Result<()> {
            for entry in std::fs::read_dir(at)? {
                let entry = entry?;
                let metadata = entry.metadata()?;
                let name = entry.path().strip_prefix(top)?.to_string_lossy().into_owned();
                ensure!(metadata.is_dir() || metadata.is_file(), "{name} is neither file nor directory");
                let end = if metadata.is_dir() { "/" } else { "" };
                found.push((name + end, metadata.uid(), metadata.mode() & 0o7777));
                if metadata.is_dir() {
                    walk(top, &entry.path(), found)?;
                }
            }
            Ok(())
        }
        let mut found = Vec::new();
        walk(&self.path(), &self.path(), &mut found)?;
        found.sort();
        Ok(found)
    }
}

fn check_content(root: &Root, program: &str, own: &[(&str, u32, u32)]) -> anyhow::Result<()> {
    let mut wanted = vec![
        ("etc/", 0, 0o755),
        ("etc/ssl/", 0, 0o755),
        ("etc/ssl/certs/", 0, 0o755),
        ("etc/ssl/certs/ca-certificates.crt", 0, 0o644),
        (program, 0, 0o755),
    ];
    wanted.extend(own);
    wanted.sort_unstable();
    let found = root.listing()?;
    let found: Vec<(&str, u32, u32)> =
        found.iter().map(|(name, owner, mode)| (name.as_str(), *owner, *mode)).collect();
    ensure!(found == wanted, "the image holds {found:?}");
    ensure!(root.config["config"]["User"] == format!("{NOBODY}:{NOBODY}"), "it runs as another user");
    let roots = std::fs::read_to_string(root.path().join("etc/ssl/certs/ca-certificates.crt"))?;
    ensure!(roots.matches("-----BEGIN CERTIFICATE-----").count() > 50, "roots are missing");
    let version = root.run(&["--version"])?.ok()?.text();
    let wanted = format!("{program} {}", env!("CARGO_PKG_VERSION"));
    ensure!(version.starts_with(&wanted), "--version says {version:?}");
    Ok(())
}

#[test]
fn the_image_of_the_operator_holds_nothing_else_and_runs_as_nobody() -> anyhow::Result<()> {
    let root = require!(Root::unpack("sorcha-operator")?);
    check_content(&root, "sorcha-operator", &[])?;
    let definition = root.run(&["crd"])?.ok()?.text();
    ensure!(definition.contains("kind: CustomResourceDefinition"), "it prints no definition");
    // Without a cluster it reports an error and does not panic, even in an empty root.
    let output = root.run(&["run"])?;
    ensure!(output.code == Some(2) && output.err.contains("cluster"), "{output:?}");
    Ok(())
}

#[test]
fn the_image_of_the_peer_holds_nothing_else_and_a_peer_runs_in_it_as_nobody() -> anyhow::Result<()> {
    let root = require!(Root::unpack("sorcha-peer")?);
    let own = [("var/", 0, 0o755), ("var/lib/", 0, 0o755), ("var/lib/sorcha/", NOBODY, 0o750)];
    check_content(&root, "sorcha-peer", &own)?;

    // The image's own program makes the certificates. They and the configuration go where a container engine
    // would mount them.
    let network = ["cert", "network", "--trust-domain", "image.example", "--network-id", "image"];
    root.run(&[&network[..], &["--out", "/var/lib/sorcha/tls", "peer-0"]].concat())?.ok()?;
    let [peer, api, admin] = ports::free_ports()?.map(|port| format!("127.0.0.1:{port}"));
    let text = format!(
        "configVersion: 1\nnetworkId: image\ntrustDomain: image.example\nname: peer-0\n\
         listen: {{peer: '{peer}', api: '{api}', admin: '{admin}'}}\n\
         tls: {{directory: /var/lib/sorcha/tls/peer-0}}\nstate: {{directory: /var/lib/sorcha/state}}\n"
    );
    std::fs::write(root.path().join("var/lib/sorcha/peer.yaml"), text)?;
    let began = Instant::now();
    let mut command = root.command(&["run", "--config", "/var/lib/sorcha/peer.yaml"])?;
    let process = Process::spawn(&mut command, &Log::Combined(root.directory.path().join("log")))?;
    process.await_ready("the peer answers", READY, || {
        let output = root.run(&["--api", &api, "status", "-o", "json"]).ok()?;
        output.ok().ok()?.json().ok()
    })?;
    figure(&format!("answers {:.2} s after its start", began.elapsed().as_secs_f64()))?;
    let owner = std::fs::metadata(format!("/proc/{}", process.pid()))?.uid();
    ensure!(owner == NOBODY, "the peer runs as user {owner}");
    let kept = std::fs::metadata(root.path().join("var/lib/sorcha/state"))?.uid();
    ensure!(kept == NOBODY, "its state is user {kept}'s");

    let call = |args: &[&str]| {
        root.run(
            &[&["--api", &api, "--token-file=/var/lib/sorcha/state/admin.token", "-o", "json"], args]
                .concat(),
        )
    };
    let receipt = call(&["submit", "--text", "in an empty root"])?.ok()?.json()?;
    let read = call(&["tail", "--from", "earliest", "--count", "1"])?;
    ensure!(read.ok()?.json()?["id"] == receipt["id"], "another transaction is read");

    let ended = process.stop_within(READY)?;
    ensure!(ended.code() == Some(0), "it ends with {ended}: {}", process.log());
    Ok(())
}
