//! Checks the files that the settings `backup.*` name, for `config check` and `preflight`. Sends no request
//! to a bucket.

use std::path::Path;
use std::time::Duration;

use sorcha_backup::ConfiguredBackup;
use sorcha_cli::escape::shell_word;
use sorcha_peer_api::dashboard::settings::absolute_path;
use sorcha_settings::{BackupSection, Config};

use super::account::{Access, Account};
use super::membership::{DropIn, find_backup_drop_in, find_unhiding_setting, has_service};
use super::referenced_files::{Findings, run_within};

/// How long the backup's files may take to answer. Guess: a share that works answers within a second.
const TIMEOUT: Duration = Duration::from_secs(5);

/// Adds what would make the backup fail. Returns the drop-in that systemd's service lacks for it.
pub(super) fn check(config: &Config, findings: &mut Findings) -> Option<DropIn> {
    let backup = ConfiguredBackup::parse(&config.backup)
        .map_err(|failure| findings.faults.push(failure.to_string()))
        .ok()
        .flatten()?;
    if config.backup.key_file.is_none() && !config.backup.is_key_waived {
        findings.missing.push(
            "backup.keyFile: it is missing, so the peer only continues an existing backup: set it to a file from `backup key`, or to none for plain text"
                .to_owned(),
        );
    }
    let drop_in =
        backup.directory().and_then(|directory| find_backup_drop_in(&directory, &config.state.directory));
    let config = config.clone();
    if let Some(found) = run_within(TIMEOUT, move || check_files(&config, &backup)) {
        findings.faults.extend(found.faults);
        findings.missing.extend(found.missing);
    } else {
        findings
            .missing
            .push("backup.to: the backup's directory or key does not answer: check its mount".to_owned());
    }
    drop_in
}

fn check_files(config: &Config, backup: &ConfiguredBackup) -> Findings {
    let settings = &config.backup;
    let account = Account::of_directory(&config.state.directory);
    let mut checker =
        Checker { findings: Findings::default(), account, is_own_machine: config.state.directory.exists() };
    if let Some(file) = &settings.key_file
        && checker.check_readable("backup.keyFile", file)
        && let Err(failure) = backup.check_keys()
    {
        checker.findings.faults.push(format!("backup.keyFile: {failure}"));
    }
    match backup.directory() {
        Some(directory) => checker.check_directory(&directory),
        None => checker.check_credentials(settings, backup),
    }
    checker.findings
}

struct Checker {
    findings: Findings,
    /// The user that the peer runs as, if root runs the check.
    account: Option<Account>,
    /// Otherwise the configuration may be for another machine, and a missing file is only a warning.
    is_own_machine: bool,
}

impl Checker {
    /// Returns whether the path exists, so that its content can be checked.
    fn check_readable(&mut self, key: &str, path: &Path) -> bool {
        let shown = path.display();
        // Any other error comes again when the content is read, with its cause.
        if matches!(path.try_exists(), Ok(false)) {
            let list =
                if self.is_own_machine { &mut self.findings.faults } else { &mut self.findings.missing };
            list.push(format!("{key}: {shown} does not exist here"));
            return false;
        }
        if let Some(account) = self.account.filter(|account| account.is_denied(Access::Read, path)) {
            self.findings.faults.push(format!(
                "{key}: the peer's user cannot read {shown}: run `{}`, and check the directories above it",
                format_chown(account, path)
            ));
        } else if has_service() && !find_unhiding_setting(&absolute_path(path)).is_empty() {
            self.findings
                .missing
                .push(format!("{key}: systemd hides {shown} from the service: move it to /etc/sorcha"));
        }
        true
    }

    fn check_credentials(&mut self, settings: &BackupSection, backup: &ConfiguredBackup) {
        const KEY: &str = "backup.credentials";
        let Some(directory) = &settings.credentials else {
            // The peer may get other variables than this command.
            if backup.check_credentials().is_err() {
                self.findings.missing.push(format!(
                    "{KEY}: set it, unless the peer's environment has the bucket's AWS_ variables"
                ));
            }
            return;
        };
        if !self.check_readable(KEY, directory) {
            return;
        }
        for entry in std::fs::read_dir(directory).into_iter().flatten().flatten() {
            self.check_readable(KEY, &entry.path());
        }
        self.findings
            .faults
            .extend(backup.check_credentials().err().map(|failure| format!("{KEY}: {failure}")));
    }

    /// Only warns, because a volume may be mounted later.
    fn check_directory(&mut self, directory: &Path) {
        let shown = directory.display();
        if !directory.is_dir() {
            self.findings.missing.push(format!(
                "backup.to: there is no directory {shown} here: create it for the peer's user"
            ));
        } else if let Some(account) =
            self.account.filter(|account| account.is_denied(Access::Write, directory))
        {
            let chown = format_chown(account, directory);
            self.findings
                .missing
                .push(format!("backup.to: the peer's user cannot write to {shown}: run `{chown}`"));
        }
    }
}

fn format_chown(account: Account, path: &Path) -> String {
    format!("chown {}:{} {}", account.user, account.group, shell_word(&path.to_string_lossy()))
}
