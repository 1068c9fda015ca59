//! Loads and saves `bans.json` in the state directory: the bans that a person has set, or the core on
//! evidence of misbehaviour.

use std::path::Path;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use sorcha_peer_core::ban::{Ban, BannedBy};
use sorcha_peer_core::types::WallTime;
use sorcha_pki::SpiffeId;
use sorcha_state_file::{Format, OnDamage, OnFailedWrite, Policy, StateFile};
use sorcha_text::file::decode_text_leniently;
use tokio::sync::watch;

use super::subject::parse_subject;

/// The saved bans, in the state directory.
const BANS_FILE: &str = "bans.json";
/// Delay before the bans are saved again after an error (guess: a full disk is freed meanwhile).
const RETRY_DELAY: Duration = Duration::from_secs(10);
const POLICY: Policy<Vec<SavedBan>> = Policy {
    format: Format {
        // An administrator may have repaired the file in an editor that adds a byte order mark.
        decode: |bytes| Ok(serde_json::from_str(&decode_text_leniently(bytes))?),
        ..Format::PRETTY_JSON
    },
    mode: 0o600,
    on_damage: OnDamage::SetAside(|damage| {
        tracing::warn!("bans of earlier runs are not in force, because they cannot be read: {damage}");
        if let Some(aside) = &damage.kept_as {
            tracing::warn!("the file is kept as {}", aside.display());
        }
    }),
    on_failed_write: OnFailedWrite::Retry {
        delay: RETRY_DELAY,
        log: |error| tracing::warn!("bans are in force, but could not be saved for the next start: {error}"),
    },
};

/// A ban in [`BANS_FILE`].
#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
struct SavedBan {
    who: String,
    by: String,
    reason: String,
    since_unix_ms: u64,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    until_unix_ms: Option<u64>,
}

/// Loads the saved bans. A file that cannot be read is logged and kept under another name. If only some
/// of its bans are invalid, the others are returned, and a copy of the file is kept under that name.
pub fn load_saved(state: &Path, own: &SpiffeId) -> Vec<Ban> {
    let path = state.join(BANS_FILE);
    let file = StateFile::new(path.clone(), POLICY);
    let saved = file.load().unwrap_or_default();
    let saved_count = saved.len();
    let bans: Vec<Ban> = saved.into_iter().filter_map(|ban| ban.into_ban(own)).collect();
    if bans.len() < saved_count
        && let Err(error) = std::fs::copy(&path, file.aside_path())
    {
        tracing::warn!("{} has invalid bans, and no copy of it could be kept: {error}", path.display());
    }
    bans
}

/// Warns for as long as a damaged file of bans is kept aside, so also after a restart. Reads the disk.
pub fn find_lost_bans(state: &Path) -> Option<String> {
    let aside = StateFile::new(state.join(BANS_FILE), POLICY).aside_path();
    aside.exists().then(|| {
        format!(
            "{BANS_FILE} was damaged, so bans of earlier runs are not in force. Read them in {}, repeat those that you need \
             with `sorcha-peer ban`, and then delete that file",
            aside.display()
        )
    })
}

impl SavedBan {
    fn into_ban(self, own: &SpiffeId) -> Option<Ban> {
        let by = [BannedBy::Evidence, BannedBy::Person].into_iter().find(|by| by.as_str() == self.by)?;
        let (subject, name) = parse_subject(&self.who, own)
            .inspect_err(|error| tracing::warn!("a ban of an earlier run is not in force: {error}"))
            .ok()?;
        Some(Ban {
            subject,
            name: if name.is_empty() { self.who } else { name },
            by,
            reason: self.reason,
            since: WallTime::from_unix_ms(self.since_unix_ms),
            until: self.until_unix_ms.map(WallTime::from_unix_ms),
        })
    }
}

impl From<&Ban> for SavedBan {
    fn from(ban: &Ban) -> Self {
        Self {
            who: ban.name.clone(),
            by: ban.by.as_str().to_owned(),
            reason: ban.reason.clone(),
            since_unix_ms: ban.since.as_unix_ms(),
            until_unix_ms: ban.until.map(WallTime::as_unix_ms),
        }
    }
}

/// Leaves out the configured bans, because the peer reads those from its configuration at each start.
fn to_saved(bans: &[Ban]) -> Vec<SavedBan> {
    bans.iter().filter(|ban| ban.by != BannedBy::Configuration).map(SavedBan::from).collect()
}

/// Writes the file of bans. Clones share the file.
#[derive(Debug, Clone)]
pub struct BanFile {
    file: StateFile<Vec<SavedBan>>,
    latest: watch::Receiver<Vec<Ban>>,
}

impl BanFile {
    /// `latest`: the bans in force.
    pub fn new(state: &Path, latest: watch::Receiver<Vec<Ban>>) -> Self {
        Self { file: StateFile::new(state.join(BANS_FILE), POLICY), latest }
    }

    /// Waits until the bans in force are on disk.
    pub(crate) async fn save(&self) -> Result<(), String> {
        let Self { file, latest } = self.clone();
        let written = tokio::task::spawn_blocking(move || file.save_latest(|| to_saved(&latest.borrow())));
        written.await.map_err(|error| error.to_string())?.map_err(|error| error.to_string())
    }

    /// Saves the bans after each change, until their sender is dropped.
    pub async fn save_changes(self) {
        self.file.save_changes(self.latest, |bans| to_saved(bans)).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn own() -> SpiffeId {
        "spiffe://example.org/net/alice".parse().expect("a URI")
    }

    #[tokio::test]
    async fn bans_survive_a_restart_except_configured_ones() {
        let directory = tempfile::tempdir().expect("a directory");
        let ban = |by, name: &str, until| {
            let (subject, _) = parse_subject(name, &own()).expect("right");
            let name = name.to_owned();
            Ban { subject, name, by, reason: "it floods".into(), since: WallTime::from_unix_ms(5), until }
        };
        let until = Some(WallTime::from_unix_ms(9));
        let bans = vec![
            ban(BannedBy::Person, "10.0.0.0/8", None),
            ban(BannedBy::Evidence, "spiffe://example.org/net/bob", until),
            ban(BannedBy::Configuration, "192.0.2.7", None),
        ];
        let latest = watch::Sender::new(Vec::new());
        let saving = tokio::spawn(BanFile::new(directory.path(), latest.subscribe()).save_changes());
        latest.send_replace(bans.clone());
        drop(latest);
        saving.await.expect("it ends after the last write");
        assert_eq!(load_saved(directory.path(), &own()), bans[..2]);
        std::fs::write(directory.path().join(BANS_FILE), "nonsense").expect("written");
        assert_eq!(load_saved(directory.path(), &own()), []);
    }

    #[test]
    fn one_invalid_ban_is_reported_and_the_others_stay_in_force() {
        let directory = tempfile::tempdir().expect("a directory");
        let entry = |by: &str| format!(r#"{{"who":"bob","by":"{by}","reason":"","sinceUnixMs":5}}"#);
        let valid = entry(BannedBy::Person.as_str());
        for (text, is_reported) in
            [(format!("[{valid}]"), false), (format!("[{valid},{}]", entry("?")), true)]
        {
            std::fs::write(directory.path().join(BANS_FILE), &text).expect("written");
            assert_eq!(load_saved(directory.path(), &own()).len(), 1);
            assert_eq!(find_lost_bans(directory.path()).is_some(), is_reported, "{text}");
        }
    }
}
