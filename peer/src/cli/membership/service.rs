//! The systemd service that the packages install: prepares what it needs to run a new peer, and starts it.

use std::fs::Permissions;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;

use sorcha_cli::{Console, Failure};
use sorcha_pki::files;

use super::public_files;
use crate::cli::account::{Access, Account};
use crate::cli::config_file::FILE_DEFAULT;

const UNIT: &str = "sorcha-peer.service";
/// Where people, the tarball and the Debian package put the unit, in systemd's order of precedence
/// (systemd.unit(5)).
const UNIT_DIRECTORIES: [&str; 4] = [
    "/etc/systemd/system",
    "/usr/local/lib/systemd/system",
    "/usr/lib/systemd/system",
    "/lib/systemd/system",
];
/// Changes of the unit on this machine.
const DROP_IN_DIRECTORY: &str = "/etc/systemd/system/sorcha-peer.service.d";
/// Opens the unit's sandbox for another state directory. `packaging/postrm` knows it too.
const STATE_DROP_IN: &str = "state.conf";
/// Opens it for `backup.to`. The administrator writes this file.
const BACKUP_DROP_IN: &str = "backup.conf";
/// The line of a drop-in that lets the service read the home directories.
const SHOW_HOMES: &str = "ProtectHome=read-only\n";
/// The `StateDirectory=` of the unit.
pub(in crate::cli) const STATE_DEFAULT: &str = "/var/lib/sorcha";
/// The `StateDirectoryMode=` of the unit, which lets the group `sorcha` reach the admin token.
const STATE_MODE: u32 = 0o710;
/// Describes the service's user to systemd-sysusers(8).
const USER_DEFINITION: &str = "sorcha-peer.conf";
/// What a state directory may contain before its first peer: the mark of a mount point, and the remains of a
/// failed `init` or `join`.
const ENTRIES_OF_UNUSED_STATE: [&str; 4] = ["admin.token", "lost+found", "members", "tls"];

/// The installed service.
#[derive(Debug)]
pub(super) struct Service {
    unit: PathBuf,
}

impl Service {
    /// The service, if it is installed and reads this configuration file.
    pub(super) fn of_config(config: &Path) -> Option<Self> {
        let mut units = UNIT_DIRECTORIES.iter().map(|directory| Path::new(directory).join(UNIT));
        let unit = units.find(|unit| unit.exists())?;
        (config == Path::new(FILE_DEFAULT)).then_some(Self { unit })
    }

    /// Whether systemd manages this machine (sd_booted(3)).
    pub(super) fn can_start() -> bool {
        Path::new("/run/systemd/system").is_dir()
    }

    /// The last `User=` of the unit and its drop-ins.
    fn user_name(&self) -> Option<String> {
        let entries = std::fs::read_dir(DROP_IN_DIRECTORY).into_iter().flatten().flatten();
        let is_drop_in = |path: &PathBuf| path.extension().is_some_and(|extension| extension == "conf");
        let mut paths: Vec<PathBuf> = entries.map(|entry| entry.path()).filter(is_drop_in).collect();
        paths.sort();
        paths.insert(0, self.unit.clone());
        let texts: Vec<String> = paths.iter().filter_map(|path| std::fs::read_to_string(path).ok()).collect();
        let settings = texts.iter().flat_map(|text| text.lines()).filter_map(|line| line.split_once('='));
        let (_, name) = settings.rev().find(|(key, _)| key.trim() == "User")?;
        Some(name.trim().to_owned()).filter(|name| !name.is_empty())
    }

    /// Gives a new state directory to the service's user. Returns why the service cannot use the directory,
    /// if it cannot.
    pub(super) fn claim_state(&self, state: &Path) -> Result<Option<String>, Failure> {
        let is_root = rustix::process::geteuid().is_root();
        let Some(name) = self.user_name().filter(|name| is_root && name != "root") else { return Ok(None) };
        let Some(account) = Account::named(&name).or_else(|| create_user(&name)) else { return Ok(None) };
        let shown = state.display();
        if let Some(parent) = state.parent().filter(|parent| account.is_denied(Access::Enter, parent)) {
            return Ok(Some(format!(
                "the service's user {name} cannot enter {}: choose another --state, such as /srv/sorcha",
                parent.display()
            )));
        }
        let is_owned = Account::of_directory(state).is_some();
        files::make_directory(state).map_err(Failure::failed)?;
        let is_unused = std::fs::read_dir(state)?
            .flatten()
            .all(|entry| ENTRIES_OF_UNUSED_STATE.iter().any(|name| entry.file_name() == *name));
        // systemd gives the default directory to that user whatever it holds.
        if (is_unused && !is_owned) || state == Path::new(STATE_DEFAULT) {
            std::os::unix::fs::chown(state, Some(account.user), Some(account.group))?;
            std::fs::set_permissions(state, Permissions::from_mode(STATE_MODE))?;
        }
        Ok(account.is_denied(Access::Write, state).then(|| {
            format!(
                "the service's user {name} cannot write to {shown}: choose a new directory for --state, or run `chown -R {name}: {shown}`"
            )
        }))
    }

    /// Lets the service write to the state directory: its unit makes all others read-only.
    pub(super) fn allow_state(state: &Path) -> Result<(), Failure> {
        let path = Path::new(DROP_IN_DIRECTORY).join(STATE_DROP_IN);
        let state = state.canonicalize()?;
        if state != Path::new(STATE_DEFAULT) {
            public_files::write(&path, &state_drop_in(&state))?;
        } else if std::fs::remove_file(&path).is_err() {
            return Ok(());
        }
        if Self::can_start() {
            // If this fails, so does the start, which says why.
            run_systemctl(&["daemon-reload"]);
        }
        Ok(())
    }

    /// Stops the service, and returns whether it was running.
    pub(super) fn stop() -> Result<bool, Failure> {
        let was_running = run_systemctl(&["is-active", "--quiet", UNIT]);
        if run_systemctl(&["stop", "--quiet", UNIT]) {
            Ok(was_running)
        } else {
            Err(Failure::Failed(format!(
                "nothing was changed, because {UNIT} cannot be stopped: run this command with sudo"
            )))
        }
    }

    /// Undoes [`Self::stop`]. `systemctl` prints its own error.
    pub(super) fn start_again() {
        run_systemctl(&["start", UNIT]);
    }

    /// Starts the service, now and at every boot.
    pub(super) fn start(console: &mut Console<'_>) -> Result<(), Failure> {
        if !run_systemctl(&["enable", "--now", "--quiet", UNIT]) {
            return Err(Failure::Failed(format!(
                "the service did not start: `systemctl status {UNIT}` says why"
            )));
        }
        Ok(writeln!(
            console.out,
            "The peer runs, and starts with this machine. To use it without sudo, run `sudo usermod -aG sorcha $USER` and log in again."
        )?)
    }
}

/// Returns whether it has succeeded.
fn run_systemctl(args: &[&str]) -> bool {
    Command::new("systemctl").args(args).status().is_ok_and(|status| status.success())
}

/// Whether systemd runs the peer of the default configuration file.
pub(in crate::cli) fn has_service() -> bool {
    Service::of_config(Path::new(FILE_DEFAULT)).is_some() && Service::can_start()
}

/// Creates the user of a service from the tarball, which has no script that would.
fn create_user(name: &str) -> Option<Account> {
    Command::new("systemd-sysusers").arg(USER_DEFINITION).output().ok()?;
    Account::named(name)
}

/// A path within the quotes of a unit's setting.
fn escape_path(path: &Path) -> String {
    path.display().to_string().replace('\\', "\\\\").replace('"', "\\\"").replace('%', "%%")
}

/// The line of a drop-in without which the unit's sandbox hides this path; empty if the sandbox does not hide
/// it.
pub(in crate::cli) fn find_unhiding_setting(path: &Path) -> &'static str {
    let is_in = |directories: &[&str]| directories.iter().any(|directory| path.starts_with(directory));
    if is_in(&["/home", "/root", "/run/user"]) {
        SHOW_HOMES
    } else if is_in(&["/tmp", "/var/tmp"]) {
        "PrivateTmp=no\n"
    } else {
        ""
    }
}

/// The settings of systemd.exec(5) that open the unit's sandbox for this directory.
fn state_drop_in(state: &Path) -> String {
    let path = escape_path(state);
    let hidden_by = find_unhiding_setting(state);
    format!(
        "# Written by `sorcha-peer init` or `join` for state.directory of {FILE_DEFAULT}.\n\
         [Unit]\nRequiresMountsFor=\"{path}\"\n\n[Service]\nReadWritePaths=\"{path}\"\n{hidden_by}"
    )
}

/// A file that changes the unit.
#[derive(Debug, serde::Serialize)]
pub(in crate::cli) struct DropIn {
    pub(in crate::cli) path: PathBuf,
    pub(in crate::cli) content: String,
}

/// The drop-in that lets the service write its backup to this directory. `None` if it needs none, or has this
/// one already.
pub(in crate::cli) fn find_backup_drop_in(directory: &Path, state: &Path) -> Option<DropIn> {
    // The drop-in does not name the directory. systemd would look it up before each start, and fail or hang
    // if it is on a lost share. The permissions of the files still confine the service's user.
    let is_in_system = ["/usr", "/etc", "/boot", "/efi"].iter().any(|system| directory.starts_with(system));
    let mut content = format!("[Service]\nProtectSystem={}\n", if is_in_system { "no" } else { "full" });
    match find_unhiding_setting(directory) {
        // The drop-in of the state directory comes later, and makes the home directories read-only again.
        SHOW_HOMES if find_unhiding_setting(state) == SHOW_HOMES => {
            content = format!("[Service]\nReadWritePaths=\"-{}\"\n", escape_path(directory));
        }
        SHOW_HOMES => content.push_str("ProtectHome=no\n"),
        other => content.push_str(other),
    }
    let path = Path::new(DROP_IN_DIRECTORY).join(BACKUP_DROP_IN);
    let is_installed = std::fs::read_to_string(&path)
        .is_ok_and(|installed| installed.split_whitespace().eq(content.split_whitespace()));
    (!is_installed && !directory.starts_with(STATE_DEFAULT)).then_some(DropIn { path, content })
}
