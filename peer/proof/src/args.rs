//! The arguments of `verify`: the file, and the roots and keys that the caller trusts.

use std::path::PathBuf;

use clap::Args;
use sorcha_cli::Failure;
use sorcha_pki::{SpiffeId, TrustBundle};
use sorcha_text::file::read_bytes;
use sorcha_text::fingerprint::parse_fingerprint;

/// `verify`.
#[derive(Debug, Clone, Args)]
#[command(
    after_long_help = "Exits with 1 if a line is not as its origin signed it, or if a number is missing."
)]
pub struct VerifyArgs {
    /// File from `export --signed`. Use - for standard input
    pub(crate) file: PathBuf,
    /// File with the root certificates that you trust, such as a peer's ca.crt or retired.crt. Can be
    /// repeated
    #[arg(long = "root", value_name = "FILE", required = true)]
    roots: Vec<PathBuf>,
    /// Accept only this key of this peer, and no peer without a pin. PEER is a name or a SPIFFE URI, and
    /// `cert show` prints the KEY. Can be repeated, also for one peer
    #[arg(long = "pin", value_name = "PEER=KEY", value_parser = Pin::parse)]
    pub(crate) pins: Vec<Pin>,
    /// Exit with 0 even if numbers are missing, as in the export of a search
    #[arg(long)]
    pub(crate) allow_incomplete: bool,
}

impl VerifyArgs {
    /// What messages call the file.
    pub(crate) fn file_name(&self) -> String {
        if self.file.as_os_str() == "-" {
            "standard input".to_owned()
        } else {
            self.file.display().to_string()
        }
    }

    /// Joins the roots of all files. A file may be empty, as `retired.crt` is before the first CA is
    /// replaced.
    pub(crate) fn read_roots(&self) -> Result<TrustBundle, Failure> {
        let mut roots = Vec::new();
        for path in &self.roots {
            let pem = read_bytes(path).map_err(Failure::usage)?;
            if pem.trim_ascii().is_empty() {
                continue;
            }
            let bundle = TrustBundle::from_pem(&pem)
                .map_err(|error| Failure::Usage(format!("{}: {error}", path.display())))?;
            roots.extend(bundle.roots().map(|root| root.der().to_vec()));
        }
        if roots.is_empty() {
            return Err(Failure::usage(
                "--root names no certificate: give the ca.crt of the signers' network",
            ));
        }
        TrustBundle::from_der(&roots).map_err(Failure::usage)
    }
}

/// A key that the caller knows to belong to a peer.
#[derive(Debug, Clone)]
pub(crate) struct Pin {
    /// A name or a SPIFFE URI.
    peer: String,
    /// The SHA-256 of the public key, in hexadecimal digits.
    key: String,
}

impl Pin {
    fn parse(text: &str) -> Result<Self, &'static str> {
        let advice = "write the peer, = and the 64 hexadecimal digits that `cert show` prints as `key`";
        let (peer, key) = text.split_once('=').filter(|(peer, _)| !peer.trim().is_empty()).ok_or(advice)?;
        Ok(Self { peer: peer.trim().to_ascii_lowercase(), key: parse_fingerprint(key).map_err(|_| advice)? })
    }

    pub(crate) fn matches(&self, signer: &SpiffeId, key: &str) -> bool {
        self.key == key && (self.peer == signer.peer() || self.peer == signer.as_str())
    }
}
