//! A Debian machine for a test: an overlay over this one in namespaces of its own, with or without systemd,
//! so that nothing is installed here.

use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use anyhow::Context as _;
use rustix::process::Signal;
use serde_json::Value;
use sorcha_e2e::lab::{self, Host};
use sorcha_e2e::process::{Log, Process, kill};
use sorcha_e2e::programs::{self, ProgramOutput};
use sorcha_e2e::small_disk::SmallDisk;
use sorcha_e2e::wait;

/// Nothing here takes longer, even on a busy machine.
pub(crate) const SOON: Duration = Duration::from_secs(120);

const BOOT: &str = include_str!("boot.sh");
/// Moves into the control group `$0`, which becomes the root of the machine's own hierarchy.
const ENTER: &str = "echo $$ >\"$0/cgroup.procs\" && exec unshare --cgroup --ipc --uts --mount --pid --fork --kill-child \"$@\"";
/// Whether this system can make the overlay.
const TRIAL: &str = "mount -t tmpfs tmpfs \"$0\" && mkdir \"$0/changes\" \"$0/work\" \"$0/root\" &&
mount -t overlay overlay -o \"lowerdir=/,upperdir=$0/changes,workdir=$0/work\" \"$0/root\"";
/// Several times what a package and its programs take, even with debug information.
const DISK_MEGABYTES: u32 = 4096;
const SYSTEMD: &str = "/lib/systemd/systemd";
const PATH: &str = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";

/// Where `cargo xtask package` has written the packages.
pub(crate) fn packages() -> PathBuf {
    programs::directory().join("../packages")
}

/// The package whose file name begins so, such as `sorcha-peer_`. Packages of earlier builds may lie beside
/// it.
pub(crate) fn package(prefix: &str) -> anyhow::Result<PathBuf> {
    let checksums = std::fs::read_to_string(packages().join("SHA256SUMS"))?;
    let name = checksums.split_whitespace().find(|name| name.starts_with(prefix));
    Ok(packages().join(name.with_context(|| format!("a package {prefix}"))?))
}

pub(crate) fn tarball() -> anyhow::Result<PathBuf> {
    package(concat!("sorcha-", env!("CARGO_PKG_VERSION")))
}

/// Fails with the reason why no machine can run here.
pub(crate) fn check_needs() -> Result<(), String> {
    if !packages().join("SHA256SUMS").exists() {
        return Err("no packages are built: run `cargo xtask package`".to_owned());
    }
    let needed = [
        ("/usr/bin/dpkg-deb", "dpkg"),
        ("/usr/bin/deb-systemd-helper", "init-system-helpers"),
        (SYSTEMD, "systemd"),
    ];
    if let Some((_, package)) = needed.iter().find(|(path, _)| !Path::new(path).exists()) {
        return Err(format!("{package} is not installed (`apt-get install {package}`)"));
    }
    lab::check_needs(&[])?;
    lacks_overlay().map_or(Ok(()), Err)?;
    create_control_group().map(drop).map_err(|error| format!("this system makes no control group: {error:#}"))
}

fn lacks_overlay() -> Option<String> {
    let directory = tempfile::tempdir().ok()?;
    let tried = Command::new("unshare").args(["--mount", "sh", "-c", TRIAL]).arg(directory.path()).output();
    let is_made = tried.is_ok_and(|tried| tried.status.success());
    (!is_made).then(|| "this system makes no overlay over its file system".to_owned())
}

/// A control group, which is removed with those below it when it is dropped.
struct ControlGroup(PathBuf);

fn create_control_group() -> anyhow::Result<ControlGroup> {
    let mounts = std::fs::read_to_string("/proc/mounts")?;
    let mut mounts = mounts.lines().map(|line| line.split(' ').collect::<Vec<&str>>());
    let mount = mounts.find(|fields| fields[2] == "cgroup2").context("cgroup2 is not mounted")?;
    Ok(ControlGroup(tempfile::Builder::new().prefix("sorcha-machine-").tempdir_in(mount[1])?.keep()))
}

impl Drop for ControlGroup {
    fn drop(&mut self) {
        let remove = || {
            let removed = Command::new("find").arg(&self.0).args(["-type", "d", "-delete"]).output();
            removed.ok()?.status.success().then_some(())
        };
        let _stays = wait::until("the machine's processes end", SOON, remove);
    }
}

/// Keeps the files of a machine from one boot to the next.
pub(crate) struct Disk {
    /// Unmounted before the directory is removed.
    _volume: SmallDisk,
    directory: tempfile::TempDir,
}

impl Disk {
    pub(crate) fn new() -> anyhow::Result<Self> {
        let directory = tempfile::Builder::new().prefix("sorcha-disk-").tempdir()?;
        let volume = SmallDisk::mount(directory.path(), DISK_MEGABYTES).context("cannot mount a tmpfs")?;
        Ok(Self { _volume: volume, directory })
    }
}

/// A machine with its own file system and processes.
pub(crate) struct Machine {
    directory: tempfile::TempDir,
    /// `unshare`, which waits for the first process.
    anchor: Child,
    /// Id of the first process.
    init: i32,
    peer: Option<Process>,
    _control_group: ControlGroup,
}

impl Machine {
    /// A machine on which no service manager runs, as in a container.
    pub(crate) fn without_systemd(host: &Host) -> anyhow::Result<Self> {
        Self::boot(host, None, &["sleep", "infinity"])
    }

    /// A machine that systemd has booted.
    pub(crate) fn with_systemd(host: &Host) -> anyhow::Result<Self> {
        Self::boot_systemd(host, None)
    }

    /// A machine that systemd has booted from this disk. Dropping the machine cuts its power, and the disk
    /// can then boot again.
    pub(crate) fn from_disk(host: &Host, disk: &Disk) -> anyhow::Result<Self> {
        Self::boot_systemd(host, Some(disk))
    }

    fn boot_systemd(host: &Host, disk: Option<&Disk>) -> anyhow::Result<Self> {
        let machine = Self::boot(host, disk, &[SYSTEMD, "--unit=multi-user.target", "--log-target=null"])?;
        wait::until("systemd has booted", SOON, || {
            machine.shell("systemctl is-active multi-user.target").ok()
        })?;
        machine.shell("systemctl start systemd-journald")?;
        Ok(machine)
    }

    fn boot(host: &Host, disk: Option<&Disk>, init: &[&str]) -> anyhow::Result<Self> {
        let directory = tempfile::Builder::new().prefix("sorcha-machine-").tempdir()?;
        let top = disk.map_or_else(|| directory.path().join("top"), |disk| disk.directory.path().to_owned());
        std::fs::create_dir_all(&top)?;
        let control_group = create_control_group()?;
        // Started by `enter`, because `ip netns exec` hides the control groups behind a new /sys.
        let mut command = Command::new("sh");
        command
            .args(["-c", ENTER])
            .arg(&control_group.0)
            .args(["sh", "-c", BOOT, "boot"])
            .arg(top)
            .args(init);
        let log = directory.path().join("boot.log");
        command.stdin(Stdio::null()).stderr(std::fs::File::create(&log)?);
        let anchor = host.enter(|| command.spawn())??;
        let mut children = Command::new("pgrep");
        children.args(["--parent", &anchor.id().to_string()]);
        let mut machine = Self { directory, anchor, init: 0, peer: None, _control_group: control_group };
        // Until the file is there, commands would run on the machine of the tests.
        machine.init = wait::until("the machine has its own file system", SOON, || {
            let init: i32 = programs::run(&mut children).ok()?.text().trim().parse().ok()?;
            Path::new(&format!("/proc/{init}/root/overlay")).exists().then_some(init)
        })
        .with_context(|| std::fs::read_to_string(log).unwrap_or_default())?;
        Ok(machine)
    }

    fn command(&self, arguments: &[&str]) -> Command {
        let mut command = Command::new("nsenter");
        command.args(["--target", &self.init.to_string(), "--mount", "--net", "--pid", "--uts", "--ipc"]);
        command
            .args(["--root", "--wd", "--"])
            .args(arguments)
            .env_clear()
            .env("PATH", PATH)
            .stdin(Stdio::null());
        command
    }

    /// Runs a command as root.
    pub(crate) fn run(&self, arguments: &[&str]) -> anyhow::Result<ProgramOutput> {
        programs::run(&mut self.command(arguments))
    }

    /// Runs commands as root until one fails. Returns both their outputs.
    pub(crate) fn shell(&self, script: &str) -> anyhow::Result<String> {
        let output = self.run(&["sh", "-ec", script])?.ok().with_context(|| script.to_owned())?;
        Ok(format!("{}{}", output.text(), output.err).trim().to_owned())
    }

    /// Copies a file of the tests' machine to this path below `/`, where commands run.
    pub(crate) fn copy_in(&self, file: &Path, to: &str) -> anyhow::Result<()> {
        let copy = programs::run(Command::new("cp").arg(file).arg(format!("/proc/{}/root/{to}", self.init)));
        copy?.ok().map(drop)
    }

    /// Installs a Debian package. Returns what dpkg and its scripts print.
    pub(crate) fn install(&self, package: &Path) -> anyhow::Result<String> {
        self.copy_in(package, "package.deb")?;
        self.shell("dpkg --install package.deb; rm package.deb")
    }

    /// Types a command that runs the peer, where no service manager does.
    pub(crate) fn start(&mut self, arguments: &[&str]) -> anyhow::Result<()> {
        let log = Log::Combined(self.directory.path().join("log"));
        self.peer = Some(Process::spawn(&mut self.command(arguments), &log)?);
        let peer = self.peer.as_ref().context("it has just started")?;
        peer.await_ready("the peer answers", SOON, || self.status()).map(drop)
    }

    pub(crate) fn status(&self) -> Option<Value> {
        self.run(&["sorcha-peer", "status", "-o", "json"]).ok()?.ok().ok()?.json().ok()
    }

    /// Waits until a field of the status has this value.
    pub(crate) fn await_status(&self, field: &str, value: impl Into<Value>) -> anyhow::Result<()> {
        let value: Value = value.into();
        wait::until(&format!("{field} is {value}"), SOON, || (self.status()?[field] == value).then_some(()))
            .with_context(|| {
                format!("{:?}\n{:?}", self.status(), self.shell("journalctl --unit sorcha-peer"))
            })
    }

    /// Whether the service runs and whether it starts with the machine, such as `active enabled`.
    pub(crate) fn service_state(&self) -> anyhow::Result<String> {
        let ask = |question: &str| {
            Ok::<_, anyhow::Error>(self.run(&["systemctl", question, "sorcha-peer"])?.text())
        };
        Ok(format!("{} {}", ask("is-active")?.trim(), ask("is-enabled")?.trim()))
    }
}

impl Drop for Machine {
    fn drop(&mut self) {
        // The end of the first process ends all others.
        if self.init > 0 {
            kill(self.init, Signal::KILL);
        } else {
            let _gone = self.anchor.kill();
        }
        // `nsenter` must live to reap the peer, because the first process cannot end before that.
        if let Some(peer) = &self.peer {
            let _ended = peer.await_end_within(SOON);
        }
        let _ended = self.anchor.wait();
    }
}
