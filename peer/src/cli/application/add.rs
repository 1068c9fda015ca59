//! `application add`: adds an application to a list of applications, and writes its new token.

use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use clap::Args;
use sorcha_cli::confirm::{ConfirmArgs, Effect};
use sorcha_cli::{Console, Failure};
use sorcha_peer_api::application_port::directory::APPLICATIONS_FILE;
use sorcha_peer_api::auth::applications::check_name;
use sorcha_pki::files;
use sorcha_text::read_text_file;

use super::list::add_entry;
use super::permissions::PermissionArgs;
use super::secrets::{find_secrets_directory, generate_secret, write_secret};

#[derive(Debug, Args)]
pub(in crate::cli) struct AddArgs {
    /// Directory that `application init` has created, or the file that `listen.applicationsFile` names
    #[arg(value_name = "DIR")]
    list: PathBuf,
    /// Name of the new application
    #[arg(long, value_name = "NAME")]
    application: String,
    #[command(flatten)]
    permissions: PermissionArgs,
    /// Directory for the application's token [default: DIR-secrets]
    #[arg(long, value_name = "DIR")]
    secrets: Option<PathBuf>,
    #[command(flatten)]
    confirm: ConfirmArgs,
}

pub(super) fn add_application(args: &AddArgs, console: &mut Console<'_>) -> Result<(), Failure> {
    let name = &args.application;
    check_name(name).map_err(Failure::Usage)?;
    let is_file = args.list.is_file();
    let list_path = if is_file { args.list.clone() } else { args.list.join(APPLICATIONS_FILE) };
    let list_name = if is_file { args.list.with_extension("") } else { args.list.clone() };
    let secrets = find_secrets_directory(args.secrets.as_deref(), &list_name)?;
    let token = generate_secret();
    let fields = args.permissions.to_fields(name, &token)?;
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
    for warning in args.permissions.list_warnings() {
        console.warn(&warning);
    }
    let effect = Effect::new(format!("let application '{name}' {}", args.permissions.describe()));
    if args.confirm.confirm(console, &effect)?.is_dry_run() {
        return Ok(());
    }

    write_secret(&token_file, &token)?;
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
