//! The bans of the file `denied` beside the configuration file.

use sorcha_peer_core::ban::{Ban, BannedBy};
use sorcha_peer_core::types::WallTime;
use sorcha_peer_core::types::bounds::BANS_MAX;
use sorcha_peer_identity::tls::Credentials;
use sorcha_pki::{BanTarget, denied};

use super::subject::subject_of;

const _: () = assert!(denied::BANS_PER_FILE_MAX <= BANS_MAX, "the core must hold every ban of the file");

/// The bans in the network's configuration.
pub fn list_configured(credentials: &Credentials, now: WallTime) -> Vec<Ban> {
    let ban = |target: &BanTarget| Ban {
        subject: subject_of(target),
        name: target.to_string(),
        by: BannedBy::Configuration,
        reason: "the network's configuration says so".to_owned(),
        since: now,
        until: None,
    };
    credentials.deny_list.denied.bans.iter().map(ban).collect()
}
