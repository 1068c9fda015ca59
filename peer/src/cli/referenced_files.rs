//! Checks the files that a peer reads beside its configuration and certificates, for `config check` and `preflight`: tokens, applications,
//! proxy credentials, enrolment files and the file `denied`, which lists banned and revoked peers.

use std::path::Path;

use sorcha_config::{Config, DENIED_FILE};
use sorcha_pki::enrolment::{EnrolmentSource, SOURCE_FILE};
use sorcha_pki::files::{RETIRED_FILE, TRUST_FILE};
use sorcha_pki::{Denied, SpiffeId, TrustBundle, files};
use sorcha_text::{clean_token, decode_text};

use crate::api::applications::{self, TOKEN_BYTES_MAX};

/// The problems, each with the path of its file.
#[derive(Debug, Default)]
pub(super) struct Findings {
    /// The peer would refuse or ignore the file.
    pub(super) faults: Vec<String>,
    /// The file does not exist here. It may exist on the machine that the configuration is for.
    pub(super) missing: Vec<String>,
}

/// Checks each file that `config` names, and those beside its own file.
pub(super) fn check(config: &Config, configuration: &Path) -> Findings {
    let mut findings = Findings::default();
    // Standard input has no directory.
    if configuration.as_os_str() != "-" {
        let denied = configuration.with_file_name(DENIED_FILE);
        findings.check(&denied, None, |content| check_denied(content, config));
    }
    if let Some(file) = &config.token_file {
        findings.check(file, Some("listen.tokenFile"), check_token);
    }
    if let Some(file) = &config.applications_file {
        findings.check(file, Some("listen.applicationsFile"), |_| applications::read(file).map(drop));
    }
    let credentials = config.proxy.as_ref().map(|proxy| &proxy.credentials);
    if let Some(sorcha_config::proxy::Credentials::Directory(directory)) = credentials {
        for name in ["username", "password"] {
            findings.check(&directory.join(name), Some("proxy.credentialsDirectory"), check_one_line);
        }
    }
    findings.check(&config.tls_directory.join(SOURCE_FILE), None, check_enrolment);
    if let Some(directory) = &config.tls_enrolment {
        findings.check(&directory.join(SOURCE_FILE), Some("tls.enrolment"), check_enrolment);
        for name in [TRUST_FILE, RETIRED_FILE] {
            findings.check(&directory.join(name), None, check_roots);
        }
    }
    findings
}

impl Findings {
    /// Checks the content of a file. `key`: the setting that names it; a file without one is optional.
    fn check(&mut self, path: &Path, key: Option<&str>, check: impl FnOnce(&[u8]) -> Result<(), String>) {
        let shown = path.display();
        if path.exists() {
            let content = files::read(path).map_err(|error| error.to_string());
            let checked =
                content.and_then(|content| check(&content).map_err(|wrong| format!("{shown}: {wrong}")));
            self.faults.extend(checked.err());
        } else if let Some(key) = key {
            self.missing.push(format!("{key}: {shown} does not exist here"));
        }
    }
}

/// A file that was probably meant as `denied`: editors on Windows add an extension that is not shown.
pub(super) fn misnamed_denied_file(configuration: &Path) -> Option<String> {
    let there = configuration.with_file_name(DENIED_FILE);
    if configuration.as_os_str() == "-" || there.exists() {
        return None;
    }
    let is_meant = |name: &String| {
        let lower = name.to_ascii_lowercase();
        let has_ending = || ["txt", "yaml", "conf"].iter().any(|it| lower == format!("{DENIED_FILE}.{it}"));
        name != DENIED_FILE && (lower == DENIED_FILE || has_ending())
    };
    let folder = there.parent().filter(|folder| !folder.as_os_str().is_empty()).unwrap_or(Path::new("."));
    let mut names =
        std::fs::read_dir(folder).ok()?.filter_map(|entry| entry.ok()?.file_name().into_string().ok());
    let name = names.find(is_meant)?;
    Some(format!(
        "{} is ignored: rename it to {DENIED_FILE} if it lists the peers to deny",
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
