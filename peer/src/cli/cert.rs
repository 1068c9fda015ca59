//! `cert`: certificates for peers without an operator.

mod network;
mod roots;

use std::net::IpAddr;
use std::path::{Path, PathBuf};

use clap::{Args, Subcommand};
use jiff::{SignedDuration, Timestamp};
use sorcha_cli::confirm::{ConfirmArgs, Effect};
use sorcha_cli::escape::{self, shell_word};
use sorcha_cli::{Console, Failure, Format};
use sorcha_config::Config;
use sorcha_peer_identity::tls::Credentials;
use sorcha_pki::files::{self, AUTHORITY_KEY_FILE, IdentityFiles, TRUST_FILE};
use sorcha_pki::{Authority, CertificateInfo, IssueRequest, SpiffeId, certificates_from_pem, describe};
use sorcha_settings::TLS_DIRECTORY_DEFAULT;
use sorcha_text::file::read_input;

use super::admin;
use super::config_file::host_name;
use super::options::GlobalOptions;

/// The directory for a new CA in example commands.
const EXAMPLE_CA_DIRECTORY: &str = "sorcha-ca";

/// Validity of a root in days: ten years, because a new one means a new certificate for each peer (guess).
const ROOT_DAYS: u32 = 3650;
/// Validity of a peer's certificate in days (docs/operating/certificates.md).
const LEAF_DAYS: u32 = 30;
/// The longest validity in days: a hundred years.
const DAYS_MAX: i64 = 36_500;

#[derive(Debug, Subcommand)]
pub(super) enum CertCommand {
    /// Print the fields of a certificate. If you give a directory, also check that a peer can use the files
    /// in it
    Show {
        /// PEM file, certificate directory of a peer, or directory of a CA. Use - for standard input
        /// [default: /var/lib/sorcha/tls, or the directory of the peer selected with --peer]
        path: Option<PathBuf>,
        /// Name of the peer. If PATH is a directory without tls.crt, the command reads NAME.crt and NAME.key
        /// [default: the host name]
        #[arg(long, value_name = "NAME", env = "SORCHA_NAME")]
        name: Option<String>,
    },
    /// Create a certificate authority (CA). Copy its ca.crt to every peer, and keep its ca.key secret
    CreateCa(CreateArgs),
    /// Issue a certificate for a peer, and write it to a directory
    Issue(IssueArgs),
    /// Create a CA and issue certificates for all peers of a network. Existing certificates are kept if they
    /// are valid
    Network(network::NetworkArgs),
}

#[derive(Debug, Args)]
pub(super) struct CreateArgs {
    /// Trust domain that the CA issues certificates for, such as example.org
    #[arg(long, value_name = "DOMAIN")]
    trust_domain: String,
    /// Directory for ca.crt and ca.key; existing files are not overwritten
    #[arg(long, value_name = "DIR")]
    out: PathBuf,
    /// Validity period in days
    #[arg(long, default_value_t = ROOT_DAYS, value_parser = clap::value_parser!(u32).range(1..=DAYS_MAX))]
    days: u32,
}

#[derive(Debug, Args)]
pub(super) struct IssueArgs {
    /// Directory of the CA
    #[arg(long, value_name = "DIR")]
    ca: PathBuf,
    /// Identity of the peer, as spiffe://TRUST-DOMAIN/NETWORK/PEER
    #[arg(long)]
    uri: SpiffeId,
    /// Directory to write tls.crt, tls.key and ca.crt to. Root certificates that are already in ca.crt are
    /// kept
    #[arg(long, value_name = "DIR")]
    out: PathBuf,
    /// Validity period in days
    #[arg(long, default_value_t = LEAF_DAYS, value_parser = clap::value_parser!(u32).range(1..=DAYS_MAX))]
    days: u32,
    /// Start of validity, such as 2030-01-01T00:00:00Z [default: five minutes ago]
    #[arg(long, value_name = "TIME", value_parser = parse_time)]
    not_before: Option<Timestamp>,
    /// End of validity, as an alternative to --days
    #[arg(long, value_name = "TIME", value_parser = parse_time, conflicts_with = "days")]
    not_after: Option<Timestamp>,
    /// DNS names to include in the certificate, for clients that verify host names. Peers verify only the URI
    #[arg(long, value_name = "NAME")]
    dns: Vec<String>,
    /// IP addresses to include in the certificate, for clients that verify them
    #[arg(long, value_name = "ADDRESS")]
    ip: Vec<IpAddr>,
    #[command(flatten)]
    confirm: ConfirmArgs,
}

pub(super) async fn cert(
    command: &CertCommand,
    options: &GlobalOptions,
    console: &mut Console<'_>,
) -> Result<(), Failure> {
    match command {
        CertCommand::Show { path: None, name: None } if options.peer.is_some() => {
            let settings = admin::settings(options).await?;
            let value = |key| settings.iter().find(|setting| setting.key == key).map(|it| it.value.as_str());
            let directory = value("tls.directory").map_or(Path::new(TLS_DIRECTORY_DEFAULT), Path::new);
            show(directory, value("name"), options.output, console)
        }
        CertCommand::Show { path, name } => {
            let path = path.as_deref().unwrap_or(Path::new(TLS_DIRECTORY_DEFAULT));
            show(path, name.as_deref(), options.output, console)
        }
        CertCommand::CreateCa(args) => create(args, console),
        CertCommand::Issue(args) => issue(args, console),
        CertCommand::Network(args) => network::network(args, console),
    }
}

/// Advice on how to get a certificate, for the end of a message. Its commands can be pasted into a shell.
fn advise_issuing(trust_domain: &str, uri: &str, directory: &Path) -> String {
    let uri = shell_word(uri);
    let out = shell_word(&directory.display().to_string());
    let issue = format!("sorcha-peer cert issue --ca {EXAMPLE_CA_DIRECTORY} --uri {uri} --out {out}");
    if Path::new(EXAMPLE_CA_DIRECTORY).join(AUTHORITY_KEY_FILE).exists() {
        return format!("issue one: `{issue}`");
    }
    let domain = shell_word(trust_domain);
    format!(
        "issue one with the network's CA: `sorcha-peer cert issue --ca CA_DIR --uri {uri} --out {out}`; \
         only for a new network, create the CA first: \
         `sorcha-peer cert create-ca --trust-domain {domain} --out {EXAMPLE_CA_DIRECTORY} && {issue}`"
    )
}

fn parse_time(text: &str) -> Result<Timestamp, String> {
    let at = sorcha_text::parse_time(text).map_err(|error| error.advice().to_owned())?;
    Timestamp::from_millisecond(at).map_err(|_| "the year must be between -9999 and 9999".to_owned())
}

fn days(days: u32) -> SignedDuration {
    SignedDuration::from_hours(i64::from(days) * 24)
}

fn create(args: &CreateArgs, console: &mut Console<'_>) -> Result<(), Failure> {
    let authority =
        Authority::generate(&args.trust_domain, Timestamp::now(), days(args.days)).map_err(Failure::usage)?;
    files::write_authority(&args.out, &authority).map_err(Failure::failed)?;
    let out = args.out.display();
    let until = authority.not_after();
    Ok(writeln!(
        console.out,
        "created a CA for spiffe://{}/ in {out}: it is valid until {until:.0}; keep ca.key secret",
        args.trust_domain
    )?)
}

fn issue(args: &IssueArgs, console: &mut Console<'_>) -> Result<(), Failure> {
    let authority = files::read_authority(&args.ca).map_err(|error| {
        Failure::Usage(format!(
            "{error}; create a CA with `sorcha-peer cert create-ca`, and name its directory with --ca"
        ))
    })?;
    let now = Timestamp::now();
    let defaults = IssueRequest::new(args.uri.clone(), now);
    let request = IssueRequest {
        dns_names: args.dns.clone(),
        ip_addresses: args.ip.clone(),
        not_before: args.not_before.unwrap_or(defaults.not_before),
        not_after: args.not_after.unwrap_or_else(|| args.not_before.unwrap_or(now) + days(args.days)),
        ..defaults
    };
    let issued = authority.issue(&request).map_err(Failure::usage)?;
    let doubt = roots::is_replaced(&args.out, &authority)
        .then(|| format!("{}: give the new CA with --ca", roots::describe_replacement(&args.ca, &args.out)));
    let effect =
        Effect::new(format!("issue a certificate for {} from the CA in {}", args.uri, args.ca.display()));
    if args.confirm.confirm(console, &effect.with_doubts(doubt))?.is_dry_run() {
        return Ok(());
    }
    roots::write_certificate(&args.out, &issued, &authority, console)?;
    let until = request.not_after.min(authority.not_after());
    let out = args.out.display();
    Ok(writeln!(console.out, "wrote the certificate of {} to {out}: it is valid until {until:.0}", args.uri)?)
}

/// Reads a certificate directory and checks that a peer could use it now.
pub(super) fn check_directory(directory: &Path, name: &str) -> Result<Credentials, Failure> {
    Credentials::check(directory, name, Timestamp::now()).map_err(Failure::usage)
}

/// Checks that the configured peer could use its certificate directory now.
pub(super) fn check_certificate(config: &Config) -> Result<Credentials, Failure> {
    let directory = &config.tls.directory;
    let wanted = config.uri();
    let advice = advise_issuing(&config.trust_domain, &wanted, directory);
    let found = check_directory(directory, &config.name)
        .map_err(|failure| Failure::Usage(format!("{failure}; {advice}")))?;
    if found.uri.as_str() == wanted {
        return Ok(found);
    }
    let file = IdentityFiles::of(directory, &config.name).map_err(Failure::usage)?.certificate;
    Err(Failure::Usage(format!(
        "{} is the certificate of {}, but the configuration is for {wanted}: correct networkId, trustDomain and name, or {advice}",
        file.display(),
        found.uri
    )))
}

fn show(path: &Path, name: Option<&str>, format: Format, console: &mut Console<'_>) -> Result<(), Failure> {
    // The directory of a CA has a root and its key, but no peer certificate.
    let is_ca = path.is_dir() && path.join(AUTHORITY_KEY_FILE).exists();
    let name = name.map(str::to_owned).or_else(host_name).unwrap_or_default();
    let file = match (path.is_dir(), is_ca) {
        (true, true) => path.join(TRUST_FILE),
        (true, false) => IdentityFiles::of(path, &name).map_err(Failure::usage)?.certificate,
        (false, _) => path.to_owned(),
    };
    let about = |error: &dyn std::fmt::Display| Failure::Usage(format!("{}: {error}", file.display()));
    let pem = read_input(&file).map_err(Failure::usage)?;
    let chain = certificates_from_pem(&pem).map_err(|error| about(&error))?;
    let described: Vec<CertificateInfo> =
        chain.iter().map(|der| describe(der)).collect::<Result<_, _>>().map_err(|error| about(&error))?;
    if format == Format::Table {
        for (index, certificate) in described.iter().enumerate() {
            if index > 0 {
                writeln!(console.out)?;
            }
            table(certificate, console)?;
        }
    } else {
        console.value(format, &described)?;
    }
    if path.is_dir() && !is_ca {
        check_directory(path, &name)?;
    }
    Ok(())
}

fn table(certificate: &CertificateInfo, console: &mut Console<'_>) -> Result<(), Failure> {
    let addresses: Vec<String> = certificate.ip_addresses.iter().map(ToString::to_string).collect();
    let kind = if certificate.is_ca { "CA" } else { "leaf" };
    let lines = [
        ("identity", certificate.uris.join(", ")),
        ("subject", certificate.subject.clone()),
        ("issuer", certificate.issuer.clone()),
        ("kind", kind.to_owned()),
        ("valid from", format!("{:.0}", certificate.not_before)),
        ("valid until", format!("{:.0}", certificate.not_after)),
        ("DNS names", certificate.dns_names.join(", ")),
        ("addresses", addresses.join(", ")),
        ("serial", certificate.serial.clone()),
        ("SHA-256", certificate.sha256.clone()),
        ("key", certificate.key_sha256.clone()),
    ];
    console.fields(13, &lines.map(|(name, value)| (name, escape::text(&value))))
}
