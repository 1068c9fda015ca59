//! The packages of `cargo xtask package` on machines of their own: installed by dpkg, used as the start page says.
//!
//! A machine is an overlay over this one, so that nothing is installed here.

use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context as _, ensure};
use rustix::process::Signal;
use serde_json::Value;
use sorcha_e2e::lab::{self, Host, Lab, Ports};
use sorcha_e2e::network::kill;
use sorcha_e2e::programs::{self, Said};
use sorcha_e2e::{figure, skip, wait};

const SOON: Duration = Duration::from_secs(40);

/// Whether this system can make such an overlay.
const TRIAL: &str = "mount -t tmpfs tmpfs \"$0\" && mkdir \"$0/changes\" \"$0/work\" \"$0/root\" &&
mount -t overlay overlay -o \"lowerdir=/,upperdir=$0/changes,workdir=$0/work\" \"$0/root\"";

/// Makes an overlay over the file system of this machine in the directory `$0`, and stays in it. Locks of dpkg would be those of this machine.
/// Without `auto-update` an installation does not index all manual pages, which takes seconds.
const OVERLAY: &str = "set -e
mount -t tmpfs tmpfs \"$0\"
mkdir \"$0/changes\" \"$0/work\" \"$0/root\"
mount -t overlay overlay -o \"lowerdir=/,upperdir=$0/changes,workdir=$0/work\" \"$0/root\"
mount --bind /proc \"$0/root/proc\"
mount --bind /dev \"$0/root/dev\"
rm -f \"$0/root/var/lib/dpkg/lock\"* \"$0/root/var/lib/man-db/auto-update\"
touch \"$0/root/overlay\"
exec chroot \"$0/root\" sleep infinity";

fn packages() -> PathBuf {
    programs::directory().join("../packages")
}

/// Why these tests cannot run.
fn lacks() -> Option<String> {
    let has_package = packages().join("SHA256SUMS").exists();
    let has_dpkg = Command::new("dpkg-deb").arg("--version").output().is_ok();
    match (has_package, has_dpkg) {
        (false, _) => Some("no packages are built: run `cargo xtask package`".to_owned()),
        (_, false) => Some("dpkg is missing".to_owned()),
        _ => lab::lacks(&[]).or_else(lacks_overlay),
    }
}

fn lacks_overlay() -> Option<String> {
    let directory = tempfile::tempdir().ok()?;
    let tried = Command::new("unshare").args(["--mount", "sh", "-c", TRIAL]).arg(directory.path()).output();
    let is_made = tried.is_ok_and(|tried| tried.status.success());
    (!is_made).then(|| "this system makes no overlay over its file system".to_owned())
}

fn package(name: &str) -> anyhow::Result<PathBuf> {
    let mut files = std::fs::read_dir(packages())?.flatten().map(|entry| entry.path());
    let is_it =
        |path: &PathBuf| path.file_name().is_some_and(|file| file.to_string_lossy().starts_with(name));
    Ok(files.find(is_it).with_context(|| format!("a package {name}"))?.canonicalize()?)
}

/// A machine with its own file system.
struct Machine {
    name: &'static str,
    directory: tempfile::TempDir,
    anchor: Child,
    peer: Option<Child>,
}

impl Machine {
    fn new(name: &'static str, host: &Host) -> anyhow::Result<Self> {
        let directory = tempfile::Builder::new().prefix("sorcha-machine-").tempdir()?;
        let mut anchor = host.command("unshare");
        anchor.args(["--mount", "sh", "-c", OVERLAY]).arg(directory.path()).stdin(Stdio::null());
        let machine = Self { name, directory, anchor: anchor.spawn()?, peer: None };
        // Until this file is there, commands would run on the machine of the tests.
        let is_there = || machine.run(&["test", "-e", "/overlay"]).ok()?.ok().ok();
        wait::until("the machine has its own file system", SOON, is_there)?;
        let package = package("sorcha-peer_")?.display().to_string();
        machine.run(&["dpkg", "--install", &package])?.ok()?;
        Ok(machine)
    }

    fn command(&self, arguments: &[&str]) -> Command {
        let mut command = Command::new("nsenter");
        command.args(["--target", &self.anchor.id().to_string(), "--mount", "--net", "--root", "--wd"]);
        command.arg("--").args(arguments).stdin(Stdio::null());
        command
    }

    fn run(&self, arguments: &[&str]) -> anyhow::Result<Said> {
        programs::run(&mut self.command(arguments))
    }

    /// Types a command that runs the peer, since no service manager does here.
    fn start(&mut self, arguments: &[&str]) -> anyhow::Result<()> {
        let log = std::fs::File::create(self.directory.path().with_extension(self.name))?;
        let mut command = self.command(arguments);
        self.peer = Some(command.stdout(log.try_clone()?).stderr(log).spawn()?);
        wait::until(&format!("{} answers", self.name), SOON, || self.status())
            .with_context(|| {
                std::fs::read_to_string(self.directory.path().with_extension(self.name)).unwrap_or_default()
            })
            .map(drop)
    }

    fn status(&self) -> Option<Value> {
        self.run(&["sorcha-peer", "status", "-o", "json"]).ok()?.ok().ok()?.json().ok()
    }
}

impl Drop for Machine {
    fn drop(&mut self) {
        if let Some(peer) = &mut self.peer {
            kill(peer.id().cast_signed(), Signal::TERM);
            let _ended = peer.wait();
        }
        let _log = std::fs::remove_file(self.directory.path().with_extension(self.name));
        let _gone = self.anchor.kill();
        let _ended = self.anchor.wait();
    }
}

#[test]
fn five_offices_are_built_by_typing_what_the_start_page_says() -> anyhow::Result<()> {
    if let Some(reason) = lacks() {
        skip!("packages::offices", reason);
    }
    let (lab, began) = (Lab::new()?, Instant::now());
    let homes = [lab.public.gateway(Ports::Kept)?, lab.public.gateway(Ports::Random)?];
    let mut office = Machine::new("office", &lab.public.host()?)?;
    office.start(&["sorcha-peer", "init", "acme"])?;
    let hosts = [lab.public.host()?, lab.public.host()?, homes[0].lan.host()?, homes[1].lan.host()?];
    let mut machines = Vec::new();
    for (name, host) in ["berlin", "paris", "oslo", "rome"].into_iter().zip(&hosts) {
        let invitation = office.run(&["sorcha-peer", "invite", name])?.ok()?.text();
        let mut machine = Machine::new(name, host)?;
        machine.start(&["sorcha-peer", "join", invitation.trim()])?;
        machines.push(machine);
    }
    office.run(&["sorcha-peer", "submit", "--text", "hello"])?.ok()?;
    for machine in &machines {
        let holds = || (machine.status()?["transactions"] == 1).then_some(());
        wait::until(&format!("{} has the transaction", machine.name), SOON, holds)?;
    }
    // Everything belongs to the user that the service runs as.
    let owners = office.run(&["find", "/var/lib/sorcha", "!", "-user", "sorcha"])?.ok()?.text();
    ensure!(owners.is_empty(), "not the service's: {owners}");
    figure("packages::offices", &format!("installed and linked after {:.1?}", began.elapsed()))
}

#[test]
fn systemd_accepts_the_service_and_checksums_match() -> anyhow::Result<()> {
    if let Some(reason) = lacks() {
        skip!("packages::service", reason);
    }
    programs::run(
        Command::new("sha256sum").args(["--check", "--strict", "SHA256SUMS"]).current_dir(packages()),
    )?
    .ok()?;
    let lab = Lab::new()?;
    let machine = Machine::new("service", &lab.public.host()?)?;
    machine.run(&["sorcha-peer", "--version"])?.ok()?;
    // Small systems install no manual pages.
    let contents =
        programs::run(Command::new("dpkg-deb").arg("--contents").arg(package("sorcha-peer_")?))?.ok()?;
    ensure!(contents.text().contains("/man1/sorcha-peer-join.1.gz"), "{}", contents.text());
    if machine.run(&["which", "systemd-analyze"])?.code != Some(0) {
        skip!("packages::service", "systemd-analyze is missing");
    }
    let unit = "/usr/lib/systemd/system/sorcha-peer.service";
    let said = machine.run(&["systemd-analyze", "verify", "--man=no", unit])?.ok()?;
    ensure!(!said.err.contains("sorcha-peer.service"), "{}", said.err);
    let exposure = machine.run(&["systemd-analyze", "security", "--offline=true", "--threshold=20", unit])?;
    ensure!(exposure.code == Some(0), "{}", exposure.text());
    figure("packages::service", exposure.text().lines().last().unwrap_or_default())
}
