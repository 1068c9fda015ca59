//! The commands `config check`, which validates a configuration file with the certificates and files that it
//! names, and `config show`, which prints each setting with its source.

use std::path::{Path, PathBuf};

use serde::Serialize;
use sorcha_cli::{Cell, Console, Failure, Format, Tone, escape};
use sorcha_config::{LoadedConfig, Mode};
use sorcha_peer_api::dashboard::settings::{SettingJson, absolute_path};

use super::config_file::load;
use super::membership::DropIn;
use super::options::GlobalOptions;
use super::{admin, cert, config_backup, referenced_files};

pub(super) fn show(file: &Path, format: Format, console: &mut Console<'_>) -> Result<(), Failure> {
    let loaded = load(file, None, Mode::Run)?;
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
    /// The state directory.
    state: PathBuf,
    /// What systemd's service needs for `backup.to`.
    #[serde(rename = "dropIn", skip_serializing_if = "Option::is_none")]
    drop_in: Option<DropIn>,
}

pub(super) fn check(file: &Path, format: Format, console: &mut Console<'_>) -> Result<(), Failure> {
    let LoadedConfig { config, warnings, .. } = load(file, None, Mode::Check)?;
    let mut findings = referenced_files::check(&config, file);
    let drop_in = config_backup::check(&config, &mut findings);
    let referenced_files::Findings { faults, missing } = findings;
    let has_directory = config.tls.directory.exists();
    let (certificate, failure) = match has_directory.then(|| cert::check_certificate(&config)).transpose() {
        Ok(found) => (found.map(|it| format!("its certificate is valid until {:.0}", it.not_after)), None),
        Err(failure) => (None, Some(failure.to_string())),
    };
    let faults: Vec<String> = failure.into_iter().chain(faults).collect();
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
        None => writeln!(console.out, "its certificates were not checked: there is no {directory} here")?,
    }
    if let Some(DropIn { path, content }) = &checked.drop_in {
        writeln!(
            console.out,
            "under systemd, the service can write its backup only with these lines in {}:",
            path.display()
        )?;
        console.print(&format!("\n{content}\n"))?;
        writeln!(console.out, "then run `systemctl daemon-reload` and `systemctl restart sorcha-peer`")?;
    }
    Ok(())
}
