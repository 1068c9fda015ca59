//! Checks the files that a peer reads beside its configuration and certificates, for `config check` and
//! `preflight`: tokens, applications, proxy credentials, enrolment files, `partners` and the file `denied`,
//! which lists banned and revoked peers. A starting peer repeats a part of these checks.

use std::path::{Path, PathBuf};
use std::sync::mpsc;
use std::time::Duration;

use sorcha_cli::Failure;
use sorcha_config::{Config, DENIED_FILE, PARTNERS_FILE};
use sorcha_peer_api::application_port::directory::{
    APPLICATIONS_FILE, check_applications, check_certificate,
};
use sorcha_peer_api::auth::applications::{self, TOKEN_BYTES_MAX};
use sorcha_peer_node::partners;
use sorcha_pki::enrolment::{EnrolmentSource, SOURCE_FILE};
use sorcha_pki::files::{CERTIFICATE_FILE, IdentityFiles, KEY_FILE, RETIRED_FILE, TRUST_FILE};
use sorcha_pki::{Denied, SpiffeId, TrustBundle, files};
use sorcha_text::{clean_token, decode_text};

use super::account::{Access, Account};

/// The problems, each with the path of its file.
#[derive(Debug, Default)]
pub(super) struct Findings {
    /// The peer would not start, or could not use the file.
    pub(super) faults: Vec<String>,
    /// The file does not exist here, which may differ on the machine that the configuration is for. Also the
    /// doubts in spite of which the peer starts.
    pub(super) missing: Vec<String>,
}

/// Runs a check on its own thread, because a call to a lost network share may never return. `None` after the
/// timeout.
pub(super) fn run_within<T: Send + 'static>(
    timeout: Duration,
    check: impl FnOnce() -> T + Send + 'static,
) -> Option<T> {
    let (sender, result) = mpsc::sync_channel(1);
    std::thread::spawn(move || drop(sender.send(check())));
    result.recv_timeout(timeout).ok()
}

struct Checker {
    findings: Findings,
    /// The user that the peer runs as, if root runs the check.
    account: Option<Account>,
}

/// Checks each file that `config` names, and those beside its own file.
pub(super) fn check(config: &Config, configuration: &Path) -> Findings {
    let account = Account::of_directory(&config.state.directory);
    let mut checker = Checker { findings: Findings::default(), account };
    // Standard input has no directory.
    if configuration.as_os_str() != "-" {
        checker.check_access(configuration, Access::Read);
        let denied = configuration.with_file_name(DENIED_FILE);
        checker.check(&denied, None, |content| check_denied(content, config));
        let partners_file = configuration.with_file_name(PARTNERS_FILE);
        checker.warn(&partners_file, partners::find_faults(&partners_file));
        checker.check_access(&partners_file, Access::Read);
    }
    // The peer creates the default file.
    let is_needed = |file: &&PathBuf| file.exists() || **file != config.default_token_file();
    if let Some(file) = config.listen.token_file.as_ref().filter(is_needed) {
        checker.check(file, Some("listen.tokenFile"), check_token);
    }
    if let Some(file) = &config.listen.applications_file {
        checker.check(file, Some("listen.applicationsFile"), |_| applications::check(file));
        checker.warn_about_applications(file);
    }
    if let Some(directory) =
        config.listen.applications_directory.as_ref().filter(|_| config.listen.applications.is_some())
    {
        checker.check_application_port(directory, &config.uri());
    }
    let credentials = config.proxy.as_ref().map(|proxy| &proxy.credentials);
    if let Some(sorcha_config::proxy::Credentials::Directory(directory)) = credentials {
        let key = Some("proxy.credentialsDirectory");
        checker.check(&directory.join("username"), key, check_one_line);
        // A proxy's URL may have a name without a password.
        let check_password =
            |content: &[u8]| if content.is_empty() { Ok(()) } else { check_one_line(content) };
        checker.check(&directory.join("password"), key, check_password);
    }
    checker.check(&config.tls.directory.join(SOURCE_FILE), None, check_enrolment);
    if let Some(directory) = &config.tls.enrolment {
        checker.check(&directory.join(SOURCE_FILE), Some("tls.enrolment"), check_enrolment);
        for name in [TRUST_FILE, RETIRED_FILE] {
            checker.check(&directory.join(name), None, check_roots);
        }
    }
    if let Ok(identity) = IdentityFiles::of(&config.tls.directory, &config.name) {
        for path in [&identity.certificate, &identity.key, &identity.trust, &identity.retired] {
            checker.check_access(path, Access::Read);
        }
    }
    for path in store_files(&config.state.directory) {
        checker.check_access(&path, Access::Write);
    }
    checker.findings
}

/// Fails if `denied` has an invalid line, or a list of applications has an unknown key. Either may be a
/// safeguard that the peer would lack. [`check`] finds these faults too.
pub(super) fn check_start(config: &Config, configuration: &Path) -> Result<(), Failure> {
    let refuse = |path: &Path, fault: String| Failure::Usage(format!("{}: {fault}", path.display()));
    let denied = configuration.with_file_name(DENIED_FILE);
    let content = files::read_optional(&denied).map_err(Failure::usage)?;
    check_denied(&content, config).map_err(|fault| refuse(&denied, fault))?;
    let listen = &config.listen;
    let port_directory = listen.applications_directory.as_ref().filter(|_| listen.applications.is_some());
    let of_port = port_directory.map(|directory| directory.join(APPLICATIONS_FILE));
    let mut lists = listen.applications_file.iter().chain(&of_port);
    lists.try_for_each(|list| applications::check_keys(list).map_err(|fault| refuse(list, fault)))
}

/// The files that the store opens for writing; damaged copies have longer names.
fn store_files(state: &Path) -> impl Iterator<Item = PathBuf> {
    let list =
        |folder: &Path| std::fs::read_dir(folder).into_iter().flatten().flatten().map(|entry| entry.path());
    let files = list(state).filter(|path| path.file_stem().is_some_and(|stem| stem == "store"));
    files.chain(list(&state.join("store")).filter(|path| path.is_file()))
}

impl Checker {
    fn check_application_port(&mut self, directory: &Path, own_uri: &str) {
        let setting = Some("listen.applicationsDirectory");
        let list = directory.join(APPLICATIONS_FILE);
        self.check(&list, setting, |_| check_applications(directory, own_uri));
        self.warn_about_applications(&list);
        let pair = [CERTIFICATE_FILE, KEY_FILE].map(|name| directory.join(name));
        for file in &pair {
            self.check(file, setting, |_| Ok(()));
        }
        if pair.iter().all(|file| std::fs::File::open(file).is_ok()) {
            let fault = check_certificate(directory).err();
            self.findings.faults.extend(fault.map(|fault| format!("{}: {fault}", directory.display())));
        }
    }

    fn warn(&mut self, path: &Path, warnings: impl IntoIterator<Item = String>) {
        self.findings
            .missing
            .extend(warnings.into_iter().map(|warning| format!("{}: {warning}", path.display())));
    }

    fn warn_about_applications(&mut self, applications_file: &Path) {
        // Only the running peer knows which private registers exist.
        self.warn(
            applications_file,
            applications::warnings(applications_file, &|_| true).unwrap_or_default(),
        );
        for file in applications::referenced_files(applications_file) {
            self.check_access(&file, Access::Read);
        }
    }

    /// Root can open every file, so a check under `sudo` tries an existing one as the peer's user too.
    fn check_access(&mut self, path: &Path, access: Access) {
        if let Some(account) = self.account.filter(|account| path.exists() && account.is_denied(access, path))
        {
            self.findings.faults.push(format!(
                "{} cannot be opened by user {}, which owns state.directory: correct the owner or mode of the file and its directories",
                path.display(),
                account.user
            ));
        }
    }

    /// Checks the content of a file. `key`: the setting that names it; a file without one is optional.
    fn check(&mut self, path: &Path, key: Option<&str>, check: impl FnOnce(&[u8]) -> Result<(), String>) {
        let shown = path.display();
        if path.exists() {
            let content = files::read(path).map_err(|error| error.to_string());
            let checked =
                content.and_then(|content| check(&content).map_err(|wrong| format!("{shown}: {wrong}")));
            self.findings.faults.extend(checked.err());
            self.check_access(path, Access::Read);
        } else if let Some(key) = key {
            self.findings.missing.push(format!("{key}: {shown} does not exist here"));
        }
    }
}

/// A file that was probably meant as `denied`: editors on Windows add an extension that is not shown.
pub(super) fn misnamed_denied_file(configuration: &Path) -> Option<String> {
    let there = configuration.with_file_name(DENIED_FILE);
    if configuration.as_os_str() == "-" || there.exists() {
        return None;
    }
    let resembles_denied = |name: &String| {
        let lower = name.to_ascii_lowercase();
        let has_ending = || ["txt", "yaml", "conf"].iter().any(|it| lower == format!("{DENIED_FILE}.{it}"));
        name != DENIED_FILE && (lower == DENIED_FILE || has_ending())
    };
    let folder = there.parent().filter(|folder| !folder.as_os_str().is_empty()).unwrap_or(Path::new("."));
    let mut names =
        std::fs::read_dir(folder).ok()?.filter_map(|entry| entry.ok()?.file_name().into_string().ok());
    let name = names.find(resembles_denied)?;
    Some(format!(
        "the peer does not read {}: rename it to {DENIED_FILE}, or remove it",
        there.with_file_name(name).display()
    ))
}

fn check_denied(content: &[u8], config: &Config) -> Result<(), String> {
    let own = SpiffeId::new(&config.trust_domain, &config.network_id, &config.name);
    let own = own.map_err(|error| error.to_string())?;
    Denied::parse(content, &own).map(drop).map_err(|error| error.to_string())
}

fn check_token(content: &[u8]) -> Result<(), String> {
    let text = decode_text(content).map_err(|error| error.to_string())?;
    let token = clean_token(&text);
    match token.len() {
        0 => Err("the file contains no token".to_owned()),
        _ if token.contains(char::is_control) => Err("the token must be one line of text".to_owned()),
        bytes if bytes > TOKEN_BYTES_MAX => {
            Err(format!("the token has {bytes} bytes, the maximum is {TOKEN_BYTES_MAX}"))
        }
        _ => Ok(()),
    }
}

fn check_one_line(content: &[u8]) -> Result<(), String> {
    let text = decode_text(content).map_err(|error| error.to_string())?;
    let text = text.trim_end_matches('\n');
    let is_line = !text.is_empty() && !text.chars().any(char::is_control);
    is_line.then_some(()).ok_or_else(|| "the file must contain one line of text".to_owned())
}

fn check_enrolment(content: &[u8]) -> Result<(), String> {
    let text = decode_text(content).map_err(|error| error.to_string())?;
    text.parse::<EnrolmentSource>().map(drop).map_err(|error| error.to_string())
}

fn check_roots(content: &[u8]) -> Result<(), String> {
    match TrustBundle::from_pem(content) {
        Err(error) if !content.trim_ascii().is_empty() => Err(error.to_string()),
        _ => Ok(()),
    }
}
