//! `application`: makes the directory of the port for applications, adds applications, and replaces its
//! certificate and tokens, for peers without an operator.
//!
//! All serving peers get the same directory. Tokens and the root's key go to a second directory, which the
//! peers do not get (see `secrets.rs`).

mod add;
mod list;
mod permissions;
mod secrets;

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use clap::{Args, Subcommand};
use jiff::Timestamp;
use sorcha_cli::confirm::{ConfirmArgs, Effect};
use sorcha_cli::{Console, Failure};
use sorcha_peer_api::application_port::directory::APPLICATIONS_FILE;
use sorcha_peer_api::auth::applications;
use sorcha_peer_cursors::failover::ServingPeers;
use sorcha_pki::applications::{ApplicationRoot, is_issued_by};
use sorcha_pki::files::{self, AUTHORITY_KEY_FILE, CERTIFICATE_FILE, KEY_FILE, TRUST_FILE};
use sorcha_pki::{certificates_from_pem, describe};
use sorcha_text::{parse_host_port, read_text_file};

use self::list::{FAILOVER_KEY_FILE, Peers, add_peers, read_token_hashes, set_token_hashes};
use self::permissions::PermissionArgs;
use self::secrets::{SECRET_MODE, find_secrets_directory, generate_secret, hash_token, write_secret};

/// The port of a serving peer that is named without one.
const PORT_DEFAULT: u16 = 7453;
const APPLICATION_DEFAULT: &str = "app";
const PUBLIC_MODE: u32 = 0o644;

#[derive(Debug, Subcommand)]
pub(super) enum ApplicationCommand {
    /// Create the files that the port for applications needs: a CA, a certificate and a list of applications.
    /// Run the command again to renew the certificate or to add a peer
    Init(InitArgs),
    /// Add an application with a new token and its permissions
    Add(add::AddArgs),
    /// Give an application a second token, so that you can replace the first without an outage. Both tokens
    /// work until you run `retire-token`
    AddToken(TokenArgs),
    /// Remove an application's old token, once the application uses the token from `add-token`
    RetireToken(TokenArgs),
}

#[derive(Debug, Args)]
pub(super) struct InitArgs {
    /// Directory to create. Copy it to each peer that serves applications, and set
    /// `listen.applicationsDirectory` to its path
    #[arg(value_name = "DIR")]
    directory: PathBuf,
    /// Name of a peer that serves applications, and the address that applications use to reach it. The
    /// default port is 7453
    #[arg(long, value_name = "NAME=HOST[:PORT]", value_parser = parse_serving_peer)]
    serving_peer: Vec<(String, String)>,
    /// Additional host name or IP address to include in the certificate, for example for a load balancer
    #[arg(long, value_name = "HOST")]
    host: Vec<String>,
    /// Directory for the CA's private key and the first application's token. The peers do not need these
    /// files [default: DIR-secrets]
    #[arg(long, value_name = "DIR")]
    secrets: Option<PathBuf>,
    /// Name of the first application, which needs --read, --write or --write-private [default: app]
    #[arg(long, value_name = "NAME", value_parser = parse_application)]
    application: Option<String>,
    #[command(flatten)]
    permissions: PermissionArgs,
    #[command(flatten)]
    confirm: ConfirmArgs,
}

/// `application add-token` and `application retire-token`.
#[derive(Debug, Args)]
pub(super) struct TokenArgs {
    /// Directory that `application init` has created
    #[arg(value_name = "DIR")]
    directory: PathBuf,
    /// Name of the application
    #[arg(long, value_name = "NAME", value_parser = parse_application, default_value = APPLICATION_DEFAULT)]
    application: String,
    /// Directory for the application's tokens [default: DIR-secrets]
    #[arg(long, value_name = "DIR")]
    secrets: Option<PathBuf>,
    #[command(flatten)]
    confirm: ConfirmArgs,
}

fn parse_serving_peer(text: &str) -> Result<(String, String), String> {
    let (name, address) =
        text.split_once('=').ok_or("write NAME=HOST:PORT, such as office=office.example.org:7453")?;
    let address = parse_host_port(address, Some(PORT_DEFAULT)).map_err(|error| error.advice().to_owned())?;
    let peer = (name.trim().to_owned(), address.to_string());
    ServingPeers::new(&format!("/{}", peer.0), vec![peer.clone()]).map(|_| peer)
}

fn parse_application(name: &str) -> Result<String, String> {
    applications::check_name(name).map(|()| name.to_owned())
}

pub(super) fn application(command: &ApplicationCommand, console: &mut Console<'_>) -> Result<(), Failure> {
    match command {
        ApplicationCommand::Init(args) => init(args, console),
        ApplicationCommand::Add(args) => add::add_application(args, console),
        ApplicationCommand::AddToken(args) => add_token(args, console),
        ApplicationCommand::RetireToken(args) => retire_token(args, console),
    }
}

/// Writes nothing until all input is known to be usable.
fn init(args: &InitArgs, console: &mut Console<'_>) -> Result<(), Failure> {
    let directory = &args.directory;
    let secrets = find_secrets_directory(args.secrets.as_deref(), directory)?;
    let list_path = directory.join(APPLICATIONS_FILE);
    let is_first_run = !list_path.exists();
    let name = args.application.as_deref().unwrap_or(APPLICATION_DEFAULT);
    let token = generate_secret();
    let list = if is_first_run {
        first_list(name, &args.permissions.to_fields(name, &token)?)
    } else if args.application.is_none() && args.permissions.is_empty() {
        read_text_file(&list_path).map_err(Failure::usage)?
    } else {
        return Err(Failure::Usage(format!(
            "{} exists: add application '{name}' to it with `sorcha-peer application add`, or edit its permissions there",
            list_path.display()
        )));
    };
    let (new_list, peers) = add_peers(&list, &args.serving_peer)
        .map_err(|error| Failure::Usage(format!("{}: {error}", list_path.display())))?;
    let hosts = certificate_hosts(args, &peers)?;
    let root = load_root(directory, &secrets)?;
    let certificate = root.issue(&hosts, Timestamp::now()).map_err(Failure::usage)?;
    let doubt = has_certificate_of_another_root(directory, &root).then(|| {
        format!(
            "the CA in {} did not issue the previous certificate, so applications may reject the new one. If you did not mean to change \
             the CA, run this command again with --secrets and the directory of the current CA",
            secrets.display()
        )
    });
    for warning in args.permissions.list_warnings() {
        console.warn(&warning);
    }
    let effect =
        Effect::new(format!("write a certificate for {} to {}", hosts.join(", "), directory.display()));
    if args.confirm.confirm(console, &effect.with_doubts(doubt))?.is_dry_run() {
        return Ok(());
    }

    let write = |directory: &Path, name: &str, content: &str, mode| {
        files::make_directory(directory).map_err(Failure::failed)?;
        files::write(&directory.join(name), content.as_bytes(), mode).map_err(Failure::failed)
    };
    if !secrets.join(AUTHORITY_KEY_FILE).exists() {
        write(&secrets, TRUST_FILE, root.certificate_pem(), PUBLIC_MODE)?;
        write(&secrets, AUTHORITY_KEY_FILE, root.key_pem(), SECRET_MODE)?;
    }
    let token_file = secrets.join(format!("{name}.token"));
    if is_first_run {
        write_secret(&token_file, &token)?;
    }
    if new_list.contains(FAILOVER_KEY_FILE) && !directory.join(FAILOVER_KEY_FILE).exists() {
        write_secret(&directory.join(FAILOVER_KEY_FILE), &generate_secret())?;
    }
    write(directory, KEY_FILE, &certificate.key_pem, SECRET_MODE)?;
    write(directory, CERTIFICATE_FILE, &certificate.certificate_pem, PUBLIC_MODE)?;
    if is_first_run || new_list != list {
        write(directory, APPLICATIONS_FILE, &new_list, SECRET_MODE)?;
    }

    let shown = directory.display();
    let until = certificate.not_after;
    writeln!(
        console.out,
        "wrote {shown}: its certificate is for {}, and valid until {until:.0}",
        hosts.join(", ")
    )?;
    if !is_first_run {
        return Ok(writeln!(
            console.out,
            "copy its files to each serving peer, which loads them without a restart"
        )?);
    }
    let mut addresses: Vec<String> = peers.values().map(|address| format!("https://{address}")).collect();
    if addresses.is_empty() {
        addresses.push(format!("https://HOST:{PORT_DEFAULT}"));
    }
    let ports: BTreeSet<&str> = peers.values().filter_map(|address| address.rsplit(':').next()).collect();
    let port = match Vec::from_iter(ports)[..] {
        [] => PORT_DEFAULT.to_string(),
        [port] => port.to_owned(),
        _ => "PORT".to_owned(),
    };

    Ok(writeln!(
        console.out,
        "\nCopy it to each serving peer, for the user that runs the peer. Then add this to the peer's configuration, and restart it:\n\n    \
         listen:\n      applications: \"[::]:{port}\"\n      applicationsDirectory: /etc/sorcha/applications\n\n\
         Application '{name}' needs:\n\n    SORCHA_API={}\n    SORCHA_CA_FILE={}\n    SORCHA_TOKEN_FILE={}\n\n\
         Keep {} off the peers. With it, this command renews the certificate and adds peers.",
        addresses.join(","),
        secrets.join(TRUST_FILE).display(),
        token_file.display(),
        secrets.display()
    )?)
}

fn add_token(args: &TokenArgs, console: &mut Console<'_>) -> Result<(), Failure> {
    let name = &args.application;
    let token = generate_secret();
    let secrets = find_secrets_directory(args.secrets.as_deref(), &args.directory)?;
    let list_path = args.directory.join(APPLICATIONS_FILE);
    let invalid = |error: String| Failure::Usage(format!("{}: {error}", list_path.display()));
    let list = read_text_file(&list_path).map_err(Failure::usage)?;
    let (_, mut hashes) = read_token_hashes(&list, name).map_err(invalid)?;
    if hashes.len() > 1 {
        return Err(invalid(format!(
            "application '{name}' already has a second token: run `application retire-token` first"
        )));
    }
    hashes.push(hash_token(&token));
    let list = set_token_hashes(&list, name, &hashes).map_err(invalid)?;
    let effect = Effect::new(format!("create a second token with all permissions of application '{name}'"));
    if args.confirm.confirm(console, &effect)?.is_dry_run() {
        return Ok(());
    }

    let next_file = secrets.join(format!("{name}.token.next"));
    write_secret(&next_file, &token)?;
    files::write(&list_path, list.as_bytes(), SECRET_MODE).map_err(Failure::failed)?;
    Ok(writeln!(
        console.out,
        "application '{name}' now has two tokens. To finish the replacement:\n\n\
         1. Copy {} to each serving peer.\n\
         2. Give the application the new token, which is in {}.\n\
         3. Run this command with `retire-token` in place of `add-token`.",
        list_path.display(),
        next_file.display()
    )?)
}

/// Keeps the token of `add-token`. If its file is gone, keeps the last token of the list, which is where that
/// command puts it.
fn retire_token(args: &TokenArgs, console: &mut Console<'_>) -> Result<(), Failure> {
    let name = &args.application;
    let secrets = find_secrets_directory(args.secrets.as_deref(), &args.directory)?;
    let list_path = args.directory.join(APPLICATIONS_FILE);
    let invalid = |error: String| Failure::Usage(format!("{}: {error}", list_path.display()));
    let list = read_text_file(&list_path).map_err(Failure::usage)?;
    let (_, hashes) = read_token_hashes(&list, name).map_err(invalid)?;
    let [_, .., last] = hashes.as_slice() else {
        return Err(invalid(format!(
            "application '{name}' has no second token: run `application add-token` first"
        )));
    };
    let [token_file, next_file] = ["token", "token.next"].map(|end| secrets.join(format!("{name}.{end}")));
    let next =
        read_text_file(&next_file).ok().map(|token| hash_token(&token)).filter(|hash| hashes.contains(hash));
    let kept = next.as_ref().unwrap_or(last);
    let list = set_token_hashes(&list, name, std::slice::from_ref(kept)).map_err(invalid)?;
    let effect = Effect::new(format!("delete the old token of application '{name}'"));
    if args.confirm.confirm(console, &effect)?.is_dry_run() {
        return Ok(());
    }

    files::write(&list_path, list.as_bytes(), SECRET_MODE).map_err(Failure::failed)?;
    if next.is_some() {
        let from = next_file.display();
        let to = token_file.display();
        std::fs::rename(&next_file, &token_file)
            .map_err(|error| Failure::Failed(format!("cannot rename {from} to {to}: {error}")))?;
        writeln!(console.out, "renamed {from} to {to}")?;
    }
    Ok(writeln!(
        console.out,
        "removed the old token of application '{name}': it stops working once you copy {} to each serving peer",
        list_path.display()
    )?)
}

fn first_list(application: &str, fields: &[String]) -> String {
    let fields = fields.join("\n  ");
    format!(
        "# The same at all serving peers; changes count within a second. `sorcha-peer application add` adds an application.\n\
         applications:\n- name: \"{application}\"\n  {fields}\n"
    )
}

/// The hosts of the serving peers and of `--host`, and those of the last certificate, so that a renewal needs
/// no arguments.
fn certificate_hosts(args: &InitArgs, peers: &Peers) -> Result<Vec<String>, Failure> {
    let of_peers = peers.values().filter_map(|address| Some(parse_host_port(address, None).ok()?.host));
    let mut hosts: BTreeSet<String> = of_peers.chain(args.host.iter().cloned()).collect();
    let last = files::read(&args.directory.join(CERTIFICATE_FILE)).ok();
    if let Some(last) = last.and_then(|pem| describe(certificates_from_pem(&pem).ok()?.first()?).ok()) {
        hosts.extend(last.dns_names.into_iter().chain(last.ip_addresses.iter().map(ToString::to_string)));
    }
    if hosts.is_empty() {
        let message = "the certificate needs a host: name each peer with --serving-peer NAME=HOST:PORT";
        return Err(Failure::Usage(message.to_owned()));
    }
    Ok(hosts.into_iter().collect())
}

fn has_certificate_of_another_root(directory: &Path, root: &ApplicationRoot) -> bool {
    let first = |pem: &[u8]| certificates_from_pem(pem).ok()?.into_iter().next();
    let last = files::read(&directory.join(CERTIFICATE_FILE)).ok().and_then(|pem| first(&pem));
    last.zip(first(root.certificate_pem().as_bytes())).is_some_and(|(last, root)| !is_issued_by(&last, &root))
}

/// The root in `secrets`, or a new one for a directory without a certificate.
fn load_root(directory: &Path, secrets: &Path) -> Result<ApplicationRoot, Failure> {
    let key = secrets.join(AUTHORITY_KEY_FILE);
    let certificate = directory.join(CERTIFICATE_FILE);
    if key.exists() {
        let read = |path: &Path| files::read(path).map_err(Failure::usage);
        return ApplicationRoot::from_pem(read(&secrets.join(TRUST_FILE))?, read(&key)?)
            .map_err(|error| Failure::Usage(format!("{} holds no usable root: {error}", secrets.display())));
    }
    if certificate.exists() {
        return Err(Failure::Usage(format!(
            "there is no {} to renew the certificate with: name its directory with --secrets, or delete {} for a new root, which all \
             applications then need",
            key.display(),
            certificate.display()
        )));
    }
    ApplicationRoot::generate("applications", Timestamp::now()).map_err(Failure::failed)
}

#[cfg(test)]
mod tests {
    use sorcha_peer_api::application_port::directory::{check_applications, check_certificate};

    use super::*;

    fn run(directory: &Path, peers: &[&str]) -> Result<String, String> {
        let read = Vec::from_iter((!directory.join(APPLICATIONS_FILE).exists()).then(|| "orders".to_owned()));
        let args = InitArgs {
            permissions: PermissionArgs { read, ..PermissionArgs::default() },
            directory: directory.to_owned(),
            serving_peer: peers.iter().map(|peer| parse_serving_peer(peer)).collect::<Result<_, _>>()?,
            host: Vec::new(),
            secrets: None,
            application: None,
            confirm: ConfirmArgs::default(),
        };
        let mut out = Vec::new();
        let mut err = Vec::new();
        init(&args, &mut Console::plain("sorcha-peer", &mut out, &mut err)).map_err(|it| it.to_string())?;
        Ok(String::from_utf8_lossy(&[err, out].concat()).into_owned())
    }

    #[test]
    fn a_second_run_adds_a_peer_and_keeps_the_root_the_keys_and_the_edits() {
        let parent = tempfile::tempdir().expect("a temporary directory");
        let directory = parent.path().join("apps");
        let secrets = parent.path().join("apps-secrets");
        let read = |path: PathBuf| std::fs::read_to_string(path).expect("written");
        let output = run(&directory, &["a=a.example.org", "b=[::1]:9"]).expect("created");
        assert!(output.contains("SORCHA_API=https://a.example.org:7453,https://[::1]:9\n"), "{output}");
        let mut names: Vec<_> =
            std::fs::read_dir(&directory).unwrap().map(|it| it.unwrap().file_name()).collect();
        names.sort();
        assert_eq!(names, ["applications.yaml", "failover.key", "tls.crt", "tls.key"]);
        let error = check_applications(&directory, "spiffe://x/y/c").expect_err("not listed");
        assert!(error.contains("'c', is not listed"), "{error}");

        let list = directory.join(APPLICATIONS_FILE);
        let edited =
            read(list.clone()).replace("applications:\n", "applications:\n- {name: b, token: t} # mine\n");
        std::fs::write(&list, edited).expect("written");
        let kept =
            || [secrets.join("ca.crt"), secrets.join("app.token"), directory.join("failover.key")].map(read);
        let before = kept();
        let output = run(&directory, &["c=10.0.0.3"]).expect("renewed");
        assert!(output.contains("for 10.0.0.3, ::1, a.example.org,"), "{output}");
        assert!(kept() == before && read(list).contains("# mine"));
        for name in ["a", "b", "c"] {
            check_applications(&directory, &format!("spiffe://x/y/{name}")).expect(name);
        }
        check_certificate(&directory).expect("usable");
        let der = |path| certificates_from_pem(read(path).as_bytes()).expect("PEM").remove(0);
        assert!(is_issued_by(&der(directory.join("tls.crt")), &der(secrets.join("ca.crt"))));

        std::fs::remove_dir_all(&secrets).expect("removed");
        assert!(run(&directory, &[]).expect_err("no root").contains("--secrets"));
    }

    #[test]
    fn a_renewal_that_changes_the_root_needs_confirmation() {
        let parent = tempfile::tempdir().expect("a temporary directory");
        let [directory, other] = ["apps", "other"].map(|name| parent.path().join(name));
        let is_refused = |directory: &Path| {
            run(directory, &["a=a.example.org"]).err().is_some_and(|error| error.contains("--yes"))
        };
        assert!(!is_refused(&directory) && !is_refused(&other));
        std::fs::copy(other.join(CERTIFICATE_FILE), directory.join(CERTIFICATE_FILE)).expect("copied");
        assert!(is_refused(&directory) && !is_refused(&other));
    }

    #[test]
    fn wrong_arguments_write_nothing() {
        let parent = tempfile::tempdir().expect("a temporary directory");
        for (peers, expected) in [
            (&[][..], "needs a host"),
            (&["a.example.org"], "NAME=HOST:PORT"),
            (&["A B=host"], "not a valid peer name"),
        ] {
            let error = run(&parent.path().join("apps"), peers).expect_err(expected);
            assert!(error.contains(expected), "{error}");
        }
        assert_eq!(std::fs::read_dir(parent.path()).expect("readable").count(), 0);
    }

    #[test]
    fn a_second_token_is_added_and_then_replaces_the_first() {
        let parent = tempfile::tempdir().expect("a temporary directory");
        let directory = parent.path().join("apps");
        let secrets = parent.path().join("apps-secrets");
        run(&directory, &["a=a.example.org"]).expect("created");
        let read = |path: PathBuf| std::fs::read_to_string(path).expect("written");
        let hash_of = |file: &str| hash_token(&read(secrets.join(file)));
        let listed = || read_token_hashes(&read(directory.join(APPLICATIONS_FILE)), "app").expect("listed").1;
        let args = TokenArgs {
            directory: directory.clone(),
            application: "app".to_owned(),
            secrets: None,
            confirm: ConfirmArgs::default(),
        };
        let mut out = Vec::new();
        let mut err = Vec::new();
        let mut console = Console::plain("sorcha-peer", &mut out, &mut err);

        retire_token(&args, &mut console).expect_err("the only token stays");
        add_token(&args, &mut console).expect("added");
        add_token(&args, &mut console).expect_err("the second token is not overwritten");
        let next = hash_of("app.token.next");
        assert_eq!(listed(), [hash_of("app.token"), next.clone()]);
        check_applications(&directory, "spiffe://x/y/a").expect("a peer reads both");

        retire_token(&args, &mut console).expect("retired");
        assert_eq!(hash_of("app.token"), next);
        assert_eq!(listed(), [next]);
    }
}
