//! Keeps `init`, `join` and `recover` from overwriting the keys and the certificate of a peer that lives in
//! their state directory.

use std::path::Path;

use sorcha_cli::Failure;
use sorcha_pki::files::{self, CERTIFICATE_FILE};
use sorcha_pki::trust::leaf_identity_of;
use sorcha_pki::{SpiffeId, certificates_from_pem};

use crate::cli::config_file::{self, FILE_DEFAULT};

/// Fails unless the new peer `uri` may use the directory. A stopped peer may join again under its own name,
/// and keep its transactions.
pub(super) fn check_vacant(state: &Path, uri: &SpiffeId) -> Result<(), Failure> {
    let configured =
        config_file::peek(Path::new(FILE_DEFAULT)).filter(|config| config.state.directory == state);
    let resident = read_identity(state).or_else(|| configured.as_ref()?.uri().parse().ok());
    let is_taken = resident.as_ref().is_some_and(|resident| resident != uri) || configured.is_some();
    if !is_taken && !sorcha_peer_store::is_in_use(state) {
        return Ok(());
    }
    let resident = match resident {
        Some(uri) => format!("the peer {} of the network {}", uri.peer(), uri.network()),
        None => "a running peer".to_owned(),
    };
    Err(Failure::Refused(format!(
        "nothing was changed, because {} belongs to {resident}. For a second peer, choose another directory with --state. To replace that \
         peer, add --replace",
        state.display()
    )))
}

pub(super) fn read_identity(state: &Path) -> Option<SpiffeId> {
    let pem = files::read(&state.join("tls").join(CERTIFICATE_FILE)).ok()?;
    leaf_identity_of(certificates_from_pem(&pem).ok()?.first()?).ok()
}
