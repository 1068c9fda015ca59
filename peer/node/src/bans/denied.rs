//! The bans of the file `denied` beside the configuration file.
//!
//! Its last valid content is saved in the state directory, for a start with a file that has invalid lines.

use std::path::Path;

use sorcha_peer_core::ban::{Ban, BannedBy};
use sorcha_peer_core::types::WallTime;
use sorcha_peer_core::types::bounds::BANS_MAX;
use sorcha_peer_identity::tls::Credentials;
use sorcha_pki::{BanTarget, Denied, SpiffeId, denied};
use sorcha_state_file::{Format, OnDamage, OnFailedWrite, Policy, StateFile};

use super::subject::subject_of;

/// The last valid content of the file `denied`, in the state directory.
const DENIED_FILE: &str = "denied-in-force";
const POLICY: Policy<Vec<u8>> = Policy {
    format: Format::BYTES,
    mode: 0o600,
    on_damage: OnDamage::Log(|damage| {
        tracing::warn!("the saved content of the file `denied` cannot be read: {damage}");
    }),
    on_failed_write: OnFailedWrite::Log(|error| {
        tracing::warn!("the content of the file `denied` could not be saved for the next start: {error}");
    }),
};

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

/// The saved content of the file `denied`, if there is any.
pub fn load_denied(state: &Path, own: &SpiffeId) -> Option<Denied> {
    let text = StateFile::new(state.join(DENIED_FILE), POLICY).load()?;
    Some(Denied::parse_valid_lines(&text, own).0)
}

/// Saves the content of the file `denied`.
pub fn save_denied(state: &Path, credentials: &Credentials) {
    let text = credentials.deny_list.denied.to_text();
    let _logged = StateFile::new(state.join(DENIED_FILE), POLICY).save_if_changed(&text.into_bytes());
}
