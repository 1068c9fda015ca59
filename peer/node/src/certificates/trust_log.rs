//! Records changes of the trusted roots, and of the bans and revocations in the file `denied`, in the log of
//! administrative actions.

use std::sync::Arc;

use sorcha_config::DENIED_FILE;
use sorcha_peer_identity::tls::TlsState;
use sorcha_pki::files::TRUST_FILE;

use crate::admin_log::{AdminLog, FileItem, TrackedFile};

/// Follows each load of the certificates. Never ends.
pub async fn record_trust_changes(tls: Arc<TlsState>, log: AdminLog) {
    let mut denied = TrackedFile::open(&log, DENIED_FILE, "ban.configured");
    let mut trusted = TrackedFile::open(&log, TRUST_FILE, "trust.changed");
    let mut loads = tls.loads();
    loads.mark_changed();
    while loads.changed().await.is_ok() {
        let credentials = tls.current();
        denied.update(
            credentials.deny_list.denied.to_text().lines().map(|line| line.to_owned().into()).collect(),
        );
        let roots = credentials.bundle.roots().map(|root| {
            let digest = hex::encode(root.sha256());
            FileItem::from(format!("root {digest} of trust domain {}", root.trust_domain()))
        });
        trusted.update(roots.collect());
    }
}
