//! `cert network`: creates a CA and the certificates of all peers of a small network. Repeated, it keeps the
//! valid ones.

use std::path::{Path, PathBuf};

use clap::Args;
use jiff::{SignedDuration, Timestamp};
use sha2::{Digest, Sha256};
use sorcha_cli::confirm::{ConfirmArgs, Effect};
use sorcha_cli::{Console, Failure};
use sorcha_pki::files::{self, AUTHORITY_KEY_FILE};
use sorcha_pki::{Authority, IssueRequest, SpiffeId};

use super::{ROOT_DAYS, check_directory, days, roots};

/// A certificate that expires within this time is replaced (docs/operating/certificates.md).
const RENEW_BEFORE: SignedDuration = SignedDuration::from_hours(10 * 24);

#[derive(Debug, Args)]
pub(crate) struct NetworkArgs {
    /// Trust domain of the CA
    #[arg(long, value_name = "DOMAIN")]
    trust_domain: String,
    /// Network that the peers belong to
    #[arg(long, value_name = "NETWORK")]
    network_id: String,
    /// Output directory. It gets a subdirectory `ca` for the CA, and one subdirectory per peer
    #[arg(long, value_name = "DIR")]
    out: PathBuf,
    /// Names of the peers
    #[arg(required = true, value_name = "PEER")]
    peers: Vec<String>,
    #[command(flatten)]
    confirm: ConfirmArgs,
}

pub(super) fn network(args: &NetworkArgs, console: &mut Console<'_>) -> Result<(), Failure> {
    let now = Timestamp::now();
    let ca = args.out.join("ca");
    let is_new = !ca.join(AUTHORITY_KEY_FILE).exists();
    let authority = if is_new {
        Authority::generate(&args.trust_domain, now, days(ROOT_DAYS)).map_err(Failure::usage)?
    } else {
        files::read_authority(&ca).map_err(Failure::failed)?
    };
    let mut due = Vec::new();
    for peer in &args.peers {
        let uri = format!("spiffe://{}/{}/{peer}", args.trust_domain, args.network_id);
        let uri: SpiffeId = uri.parse().map_err(Failure::usage)?;
        let directory = args.out.join(peer);
        if !is_usable(&directory, peer, &uri, &authority, now) {
            let certificate = authority.issue(&IssueRequest::new(uri, now)).map_err(Failure::usage)?;
            due.push((directory, certificate));
        }
    }

    let issued =
        if due.len() == 1 { "1 certificate".to_owned() } else { format!("{} certificates", due.len()) };
    let age = if is_new { "a new" } else { "the" };
    let mut effect = Effect::new(format!("issue {issued} from {age} CA in {}", ca.display()));
    if let Some(directory) = find_replacement(&args.out, &authority) {
        let doubt = format!("{}: move the new CA there", roots::describe_replacement(&ca, &directory));
        if due.is_empty() {
            console.warn(&doubt);
        } else {
            effect = effect.with_doubts([doubt]);
        }
    }
    if args.confirm.confirm(console, &effect)?.is_dry_run() {
        return Ok(());
    }
    if is_new {
        files::write_authority(&ca, &authority).map_err(Failure::failed)?;
    }
    for (directory, certificate) in &due {
        roots::write_certificate(directory, certificate, &authority, console)?;
    }
    let kept = args.peers.len() - due.len();
    Ok(writeln!(console.out, "{issued} issued, {kept} kept, in {}", args.out.display())?)
}

/// The directory of a peer that has moved on to another CA. Peers that the command does not name count too.
fn find_replacement(out: &Path, authority: &Authority) -> Option<PathBuf> {
    let directories = std::fs::read_dir(out).ok()?.flatten().map(|entry| entry.path());
    directories.filter(|directory| roots::is_replaced(directory, authority)).min()
}

/// Whether the existing certificate can be kept. That of another CA is replaced, unless that CA is the
/// successor of this one.
fn is_usable(directory: &Path, peer: &str, uri: &SpiffeId, authority: &Authority, now: Timestamp) -> bool {
    let root: [u8; 32] = Sha256::digest(authority.certificate()).into();
    check_directory(directory, peer).is_ok_and(|found| {
        found.uri == *uri
            && found.not_after > now + RENEW_BEFORE
            && (found.issuer_sha256 == root || roots::is_replaced(directory, authority))
    })
}
