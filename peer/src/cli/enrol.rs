//! The command `enrol`: a peer outside a Kubernetes cluster gets its first certificate from the network's
//! operator, in exchange for a join token.

use std::path::PathBuf;

use clap::Args;
use sorcha_cli::{Console, Failure};
use sorcha_config::{Config, Mode};
use sorcha_peer_node::certificates::sources::enrolment::{EnrolmentError, join};
use sorcha_pki::enrolment::JoinToken;

use super::config_file::{FILE_DEFAULT, load, proxy_of_environment};

#[derive(Debug, Clone, Args)]
pub(super) struct EnrolArgs {
    /// Address of the operator's enrolment service, usually on port 7460
    #[arg(long, value_name = "HOST:PORT")]
    server: String,
    /// Join token. Prefer --token-file, because other users of this machine can see this option in the
    /// process list
    #[arg(long, value_name = "TOKEN", required_unless_present = "token_file", conflicts_with = "token_file")]
    token: Option<String>,
    /// A file with the join token, or - for standard input
    #[arg(long, value_name = "FILE")]
    token_file: Option<PathBuf>,
    /// The peer's configuration file; the certificate is written to its tls.directory
    #[arg(long, value_name = "FILE", default_value = FILE_DEFAULT)]
    config: PathBuf,
    /// Directory to write the certificate to, if you have no configuration file
    #[arg(long, value_name = "DIR", conflicts_with = "config")]
    out: Option<PathBuf>,
}

pub(super) async fn enrol(args: &EnrolArgs, console: &mut Console<'_>) -> Result<(), Failure> {
    let text = match &args.token_file {
        Some(file) => sorcha_text::read_text_input(file).map_err(Failure::usage)?,
        None => args.token.clone().unwrap_or_default(),
    };
    let token: JoinToken = text.parse().map_err(|error| Failure::Usage(format!("the token: {error}")))?;
    let (directory, proxy) = if let Some(out) = &args.out {
        (out.clone(), proxy_of_environment(&token.uri)?)
    } else {
        let config = load(&args.config, None, Mode::Lenient)?.config;
        check_identity(&config, &token)?;
        (config.tls.directory, config.proxy)
    };
    let until =
        join(&token, &args.server, directory.clone(), proxy).await.map_err(|error| failure(&error))?;
    let uri = &token.uri;
    writeln!(
        console.out,
        "wrote the certificate of {uri} to {}: it is valid until {until:.0}, and the peer renews it while it runs",
        directory.display()
    )?;
    if args.out.is_some() {
        let domain = uri.trust_domain();
        let network = uri.network();
        let name = uri.peer();
        writeln!(
            console.out,
            "set in the peer's configuration: networkId: {network}, trustDomain: {domain}, name: {name}, and this directory as tls.directory"
        )?;
    }
    Ok(())
}

/// Fails if the token is for another peer than the configured one, which would not start with that
/// certificate.
fn check_identity(config: &Config, token: &JoinToken) -> Result<(), Failure> {
    if config.uri() == token.uri.as_str() {
        return Ok(());
    }
    let domain = token.uri.trust_domain();
    let network = token.uri.network();
    let name = token.uri.peer();
    Err(Failure::Usage(format!(
        "the token is for {}, but this peer is configured as {}: set networkId: {network}, trustDomain: {domain}, name: {name}, or use a token for this peer",
        token.uri,
        config.uri()
    )))
}

fn failure(error: &EnrolmentError) -> Failure {
    let message = error.to_string();
    match error {
        EnrolmentError::Unreachable { .. } => Failure::Unreachable(message),
        EnrolmentError::Refused { .. } => Failure::Refused(message),
        EnrolmentError::File(_) | EnrolmentError::Answer(_) => Failure::Failed(message),
    }
}
