//! The commands `config check`, which validates a configuration file with the certificates and files that it
//! names, and `config show`, which prints each setting with its source.

use std::path::{Path, PathBuf};
use std::time::Duration;

use serde::Serialize;
use sorcha_cli::{Cell, Console, Failure, Format, Tone, escape};
use sorcha_config::{Config, LoadedConfig, Mode};
use sorcha_peer_api::dashboard::settings::{SettingJson, absolute_path};
use sorcha_peer_node::certificates::sources::CertificateSources;
use sorcha_peer_store::has_store;
use sorcha_pki::SpiffeId;

use super::config_file::load;
use super::membership::DropIn;
use super::options::GlobalOptions;
use super::referenced_files::{Findings, run_within};
use super::{admin, cert, config_backup, referenced_files};

/// How long the peer's own files may take to answer. Guess: enough for a disk to spin up.
const FILES_TIMEOUT: Duration = Duration::from_secs(20);

pub(super) fn show(file: &Path, format: Format, console: &mut Console<'_>) -> Result<(), Failure> {
    let loaded = load(file, None, Mode::Lenient)?;
    table(&loaded.settings.iter().map(SettingJson::from).collect::<Vec<_>>(), format, console)
}

/// Shows the settings of the running peer that `--peer` names.
pub(super) async fn show_running(options: &GlobalOptions, console: &mut Console<'_>) -> Result<(), Failure> {
    table(&admin::settings(options).await?, options.output, console)
}

fn table(settings: &[SettingJson], format: Format, console: &mut Console<'_>) -> Result<(), Failure> {
    if format != Format::Table {
        return console.value(format, &settings);
    }
    let row = |setting: &SettingJson| {
        let tone = if setting.from == "default" { Tone::Dim } else { Tone::Good };
        vec![Cell::new(&setting.key), Cell::new(&setting.value), Cell::toned(&setting.from, tone)]
    };
    console.table(&["KEY", "VALUE", "FROM"], settings.iter().map(row))
}

/// The result of `config check` for a valid file.
#[derive(Debug, Serialize)]
struct Checked {
    file: PathBuf,
    uri: String,
    warnings: Vec<String>,
    /// `None` if the certificates are on another machine.
    certificate: Option<String>,
    state: PathBuf,
    /// What systemd's service needs for `backup.to`.
    #[serde(rename = "dropIn", skip_serializing_if = "Option::is_none")]
    drop_in: Option<DropIn>,
}

pub(super) fn check(file: &Path, format: Format, console: &mut Console<'_>) -> Result<(), Failure> {
    let LoadedConfig { config, warnings, .. } = load(file, None, Mode::Strict)?;
    let check_files = {
        let config = config.clone();
        let file = file.to_owned();
        move || {
            let mut findings = referenced_files::check(&config, &file);
            let certificate = check_identity(&config, &mut findings);
            (findings, certificate)
        }
    };
    let (mut findings, certificate) = run_within(FILES_TIMEOUT, check_files).ok_or_else(|| {
        Failure::Failed(format!(
            "a file that {} names does not answer: check the mounts of state.directory, tls.directory and the files of listen",
            file.display()
        ))
    })?;
    let drop_in = config_backup::check(&config, &mut findings);
    let Findings { faults, missing } = findings;
    if !faults.is_empty() {
        return Err(Failure::Usage([faults, missing].concat().join("\n")));
    }
    let warnings = warnings.iter().map(ToString::to_string).chain(missing).collect();
    let state = absolute_path(&config.state.directory);
    let checked = Checked { file: file.to_owned(), uri: config.uri(), warnings, certificate, state, drop_in };
    if format != Format::Table {
        return console.value(format, &checked);
    }
    for warning in &checked.warnings {
        writeln!(console.err, "{}: {}", file.display(), escape::text(warning))?;
    }
    writeln!(console.out, "{} is a valid configuration for {}", file.display(), checked.uri)?;
    writeln!(console.out, "its store is in {}", checked.state.display())?;
    let directory = absolute_path(&config.tls.directory);
    let directory = directory.display();
    match &checked.certificate {
        Some(certificate) => writeln!(console.out, "{certificate}")?,
        None => writeln!(
            console.out,
            "its certificates were not checked: {directory} is missing here, or closed to this user"
        )?,
    }
    if let Some(DropIn { path, content }) = &checked.drop_in {
        writeln!(
            console.out,
            "under systemd, the service can write its backup only if these lines are the whole of {}:",
            path.display()
        )?;
        console.print(&format!("\n{content}\n"))?;
        writeln!(console.out, "then run `systemctl daemon-reload` and `systemctl restart sorcha-peer`")?;
    }
    Ok(())
}

/// Checks the roster and the certificate. Returns a sentence about the certificate, or `None` if the
/// configuration is for another machine.
fn check_identity(config: &Config, findings: &mut Findings) -> Option<String> {
    let own = SpiffeId::new(&config.trust_domain, &config.network_id, &config.name);
    let sources = own
        .map_err(|error| error.to_string())
        .and_then(|own| CertificateSources::open(config, &own).map_err(|error| error.to_string()));
    let sources = sources.map_err(|fault| findings.faults.push(fault)).ok()?;
    if !config.tls.directory.exists() && !has_store(&config.state.directory) {
        return None;
    }
    match cert::check_certificate(config) {
        Ok(found) => Some(format!("its certificate is valid until {:.0}", found.not_after)),
        Err(failure) if sources.obtains_certificates() => {
            findings.missing.push(failure.to_string());
            Some("it starts without a valid certificate, and tries to get one".to_owned())
        }
        Err(failure) => {
            findings.faults.insert(0, failure.to_string());
            None
        }
    }
}
