//! `application add`: adds an application to a list of applications, and writes its new token.

use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use clap::{ArgGroup, Args};
use sorcha_cli::confirm::{ConfirmArgs, Effect};
use sorcha_cli::{Console, Failure};
use sorcha_peer_api::application_port::directory::APPLICATIONS_FILE;
use sorcha_peer_api::auth::applications::check_name;
use sorcha_pki::files;
use sorcha_text::{permitted_register_warning, private_name_warning, read_text_file};

use super::list::add_entry;
use super::secrets::{SECRET_MODE, default_secrets, hash_token, random_text};

/// `application add`.
#[derive(Debug, Args)]
#[command(group(ArgGroup::new("permissions").required(true).multiple(true)))]
pub(in crate::cli) struct AddArgs {
    /// Directory that `application init` has created, or the file that `listen.applicationsFile` names
    #[arg(value_name = "DIR")]
    list: PathBuf,
    /// Name of the new application
    #[arg(long, value_name = "NAME")]
    application: String,
    /// Registers that the application may read, separated by commas. `*` matches any text
    #[arg(long, value_name = "REGISTERS", value_delimiter = ',', group = "permissions")]
    read: Vec<String>,
    /// Registers that the application may submit to
    #[arg(long, value_name = "REGISTERS", value_delimiter = ',', group = "permissions")]
    write: Vec<String>,
    /// Registers that the application may submit to only if they are private
    #[arg(long, value_name = "REGISTERS", value_delimiter = ',', group = "permissions")]
    write_private: Vec<String>,
    /// Directory for the application's token [default: DIR-secrets]
    #[arg(long, value_name = "DIR")]
    secrets: Option<PathBuf>,
    #[command(flatten)]
    confirm: ConfirmArgs,
}

impl AddArgs {
    /// The given permissions, each with its key in the file and its verb in a sentence.
    fn list_permissions(&self) -> Vec<(&'static str, &'static str, &[String])> {
        let all = [
            ("read", "read", self.read.as_slice()),
            ("write", "submit to", self.write.as_slice()),
            ("writePrivate", "submit privately to", self.write_private.as_slice()),
        ];
        all.into_iter().filter(|(.., registers)| !registers.is_empty()).collect()
    }

    fn list_warnings(&self) -> impl Iterator<Item = String> {
        let all = self.read.iter().chain(&self.write).chain(&self.write_private);
        all.map(String::as_str)
            .filter_map(permitted_register_warning)
            .chain(self.write_private.iter().map(String::as_str).filter_map(private_name_warning))
    }
}

pub(super) fn add_application(args: &AddArgs, console: &mut Console<'_>) -> Result<(), Failure> {
    let name = &args.application;
    check_name(name).map_err(Failure::Usage)?;
    let is_file = args.list.is_file();
    let list_path = if is_file { args.list.clone() } else { args.list.join(APPLICATIONS_FILE) };
    let secrets = match &args.secrets {
        Some(secrets) => secrets.clone(),
        None if is_file => default_secrets(&args.list.with_extension(""))?,
        None => default_secrets(&args.list)?,
    };
    let token = random_text();
    let mut fields = vec![format!("tokenSha256: \"{}\"", hash_token(&token))];
    let mut actions = Vec::new();
    for (key, verb, registers) in args.list_permissions() {
        fields.push(format!("{key}: {}", serde_json::Value::from(registers)));
        actions.push(format!("{verb} {}", registers.join(", ")));
    }
    let list = read_text_file(&list_path).map_err(Failure::usage)?;
    let list = add_entry(&list, name, &fields)
        .map_err(|error| Failure::Usage(format!("{}: {error}", list_path.display())))?;
    let token_file = secrets.join(format!("{name}.token"));
    if token_file.exists() {
        return Err(Failure::Refused(format!(
            "{} exists, and may still be in use: delete it, or choose another name",
            token_file.display()
        )));
    }
    for warning in args.list_warnings() {
        console.warn(&warning);
    }
    let effect = Effect::new(format!("let application '{name}' {}", actions.join(", and ")));
    if args.confirm.confirm(console, &effect)?.is_dry_run() {
        return Ok(());
    }

    files::make_directory(&secrets).map_err(Failure::failed)?;
    files::write(&token_file, format!("{token}\n").as_bytes(), SECRET_MODE).map_err(Failure::failed)?;
    // A token that no list has would only block the next attempt.
    rewrite(&list_path, &list).inspect_err(|_| drop(std::fs::remove_file(&token_file)))?;
    writeln!(console.out, "added application '{name}': its token is in {}", token_file.display())?;
    if !is_file {
        writeln!(
            console.out,
            "copy {} to each serving peer, which loads it without a restart",
            list_path.display()
        )?;
    }
    Ok(())
}

/// Keeps the file's mode and owners, through which a running peer may read it.
fn rewrite(path: &Path, text: &str) -> Result<(), Failure> {
    let path = path.canonicalize()?;
    let before = path.metadata()?;
    files::write(&path, text.as_bytes(), before.mode() & 0o777).map_err(Failure::failed)?;
    // Only root can give a file away, and other users edit their own files.
    let _denied = std::os::unix::fs::chown(&path, Some(before.uid()), Some(before.gid()));
    Ok(())
}
