//! Keeps a copy of every root certificate that the peer has trusted, in the folder `kept-roots` of its state
//! directory. After the loss of a CA, a peer's disk may have the last copy of the root that verifies the
//! stored transactions.
//!
//! The peer never trusts a root because it is in this folder. An administrator has to make it a retired root.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use sorcha_peer_identity::tls::{CertificateStatus, KeptRoot, TlsState};
use sorcha_peer_store::Store;
use sorcha_pki::TrustBundle;
use sorcha_pki::authority::certificate_to_pem;
use sorcha_pki::files::{self, FileError, RETIRED_FILE, TRUST_FILE};
use sorcha_state_file::{Format, OnDamage, OnFailedWrite, Policy, StateFile};

use crate::handle::ConfigWarning;

/// Has a file `FINGERPRINT.crt` for each root.
const FOLDER: &str = "kept-roots";
const HISTORY_FILE: &str = "history.json";
/// The folder of the state directory in which a pod that enrols has its certificates.
const ENROLLED_FOLDER: &str = "tls";
/// How soon a failed write is repeated (a guess).
const RETRY_INTERVAL: Duration = Duration::from_secs(30);
/// The policies of the history and of each root. [`keep_roots`] reports and repeats a failed write of the
/// whole folder.
const HISTORY_POLICY: Policy<RootHistory> = Policy {
    format: Format::JSON,
    mode: 0o644,
    on_damage: OnDamage::Ignore,
    on_failed_write: OnFailedWrite::ReturnError,
};
const ROOT_POLICY: Policy<Vec<u8>> = Policy {
    format: Format::BYTES,
    mode: 0o644,
    on_damage: OnDamage::Ignore,
    on_failed_write: OnFailedWrite::ReturnError,
};

/// What became of the roots of the peer's own trust domain. Roots are named by their fingerprints.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
struct RootHistory {
    /// The roots in `ca.crt` at the last load.
    current: BTreeSet<String>,
    /// The roots in `ca.crt` and `retired.crt` at the last load.
    trusted: BTreeSet<String>,
    /// The roots that vanished with their CA, each with the store's last position at that time.
    lost: BTreeMap<String, u64>,
}

/// The content of the folder.
#[derive(Debug)]
struct RootFolder {
    path: PathBuf,
    /// DER, by fingerprint.
    roots: BTreeMap<String, Vec<u8>>,
    history: RootHistory,
    history_file: StateFile<RootHistory>,
}

impl RootFolder {
    /// Skips damaged files, because the peer runs without them.
    fn read(state_directory: &Path) -> Self {
        let path = state_directory.join(FOLDER);
        let history_file = StateFile::new(path.join(HISTORY_FILE), HISTORY_POLICY);
        let history = history_file.load().unwrap_or_default();
        let mut folder = Self { path, roots: BTreeMap::new(), history, history_file };
        for entry in std::fs::read_dir(&folder.path).into_iter().flatten().flatten() {
            folder.add(&read_bundle(&[entry.path()]));
        }
        // The pod may have enrolled before, and get its certificates from a Secret now.
        folder.add(&read_all_roots(&state_directory.join(ENROLLED_FOLDER)));
        folder
    }

    fn add(&mut self, bundle: &TrustBundle) {
        self.roots.extend(bundle.roots().map(|root| (hex::encode(root.sha256()), root.der().to_vec())));
    }

    /// Records a load of the certificates. `all` has the `current` and the retired roots, and `head` is the
    /// store's last position.
    ///
    /// In a planned replacement, the old and the new root overlap, so a root that goes then was withdrawn on
    /// purpose. The CA was lost if none of the previous current roots remains.
    fn record(&mut self, trust_domain: &str, current: &TrustBundle, all: &TrustBundle, head: u64) {
        self.add(all);
        let list_own = |bundle: &TrustBundle| -> BTreeSet<String> {
            let own = bundle.roots().filter(|root| root.trust_domain() == trust_domain);
            own.map(|root| hex::encode(root.sha256())).collect()
        };
        let trusted = list_own(all);
        let history = &mut self.history;
        if history.current.is_disjoint(&trusted) {
            history.lost.extend(history.trusted.difference(&trusted).map(|root| (root.clone(), head)));
        }
        history.current = list_own(current);
        history.trusted = trusted;
        // The CA was restored from a backup.
        history.lost.retain(|root, _| !history.current.contains(root));
    }

    fn save(&self) -> Result<(), FileError> {
        files::make_directory(&self.path)?;
        for (fingerprint, der) in &self.roots {
            let file = StateFile::new(self.path.join(format!("{fingerprint}.crt")), ROOT_POLICY);
            file.save_if_changed(&certificate_to_pem(der).into_bytes())?;
        }
        self.history_file.save_if_changed(&self.history)
    }

    fn list_untrusted(&self, trusted: &TrustBundle) -> Vec<KeptRoot> {
        let untrusted = self.roots.iter().filter(|(_, der)| trusted.roots().all(|root| root.der() != *der));
        untrusted
            .map(|(fingerprint, der)| KeptRoot {
                der: der.clone(),
                file: self.path.join(format!("{fingerprint}.crt")),
                lost_at_position: self.history.lost.get(fingerprint).copied(),
            })
            .collect()
    }
}

fn read_bundle(paths: &[PathBuf]) -> TrustBundle {
    let readable = paths.iter().filter_map(|path| TrustBundle::from_pem(&files::read(path).ok()?).ok());
    let roots = readable.flat_map(|bundle| Vec::from_iter(bundle.roots().map(|root| root.der().to_vec())));
    TrustBundle::from_der(&roots.collect::<Vec<_>>()).unwrap_or_default()
}

fn read_all_roots(tls_directory: &Path) -> TrustBundle {
    read_bundle(&[tls_directory.join(TRUST_FILE), tls_directory.join(RETIRED_FILE)])
}

/// Keeps the roots in `tls_directory` if none are recorded yet, as in an older state directory. An enrolment
/// may replace these roots before the peer has loaded them.
pub(super) fn keep_before_enrolment(state_directory: &Path, tls_directory: &Path, trust_domain: &str) {
    let mut folder = RootFolder::read(state_directory);
    if !state_directory.is_dir() || !folder.history.current.is_empty() {
        return;
    }
    let current = read_bundle(&[tls_directory.join(TRUST_FILE)]);
    folder.record(trust_domain, &current, &read_all_roots(tls_directory), 0);
    if !folder.roots.is_empty()
        && let Err(error) = folder.save()
    {
        tracing::warn!("cannot keep a copy of the root certificates: {error}");
    }
}

/// Follows each load of the certificates. Ends at once in a network with a roster, which lists the former
/// roots itself.
pub async fn keep_roots(tls: Arc<TlsState>, store: Store, state_directory: PathBuf) {
    let mut loads = tls.loads();
    let mut folder = RootFolder::read(&state_directory);
    let mut is_saved = true;
    loop {
        let credentials = tls.current();
        if credentials.has_roster {
            return;
        }
        if credentials.certificate_status != CertificateStatus::SelfSigned {
            let head = *store.head().borrow();
            folder.record(credentials.uri.trust_domain(), &credentials.bundle, &credentials.all_roots, head);
            tls.set_kept_roots(folder.list_untrusted(&credentials.all_roots));
            let saving = tokio::task::spawn_blocking(move || (folder.save(), folder));
            let Ok((outcome, returned)) = saving.await else { return };
            folder = returned;
            if is_saved && let Err(error) = &outcome {
                tracing::warn!("cannot keep a copy of the root certificates, and will retry: {error}");
            }
            is_saved = outcome.is_ok();
        }
        tokio::select! {
            _loaded = loads.changed() => {}
            () = tokio::time::sleep(RETRY_INTERVAL), if !is_saved => {}
        }
    }
}

/// Warns of a lost CA's root while the store has transactions from before the loss. May read the disk.
pub fn find_lost_root(tls: &TlsState, store: &Store) -> Option<ConfigWarning> {
    let has_older = |position: u64| store.position_before_oldest().is_ok_and(|before| before < position);
    let root = tls.kept_roots().into_iter().find(|root| root.lost_at_position.is_some_and(has_older))?;
    Some(ConfigWarning::public(format!(
        "the root of the former CA is no longer trusted, so new peers cannot get the older transactions. Unless its key was stolen, \
         make it a retired root: on Kubernetes run `kubectl sorcha recover`, and elsewhere use the copy in {}",
        root.file.display()
    )))
}

#[cfg(test)]
mod tests {
    use jiff::Timestamp;
    use sorcha_pki::Authority;
    use sorcha_pki::authority::ROOT_VALIDITY;

    use super::*;

    const DOMAIN: &str = "example.org";

    fn generate_root(domain: &str) -> Vec<u8> {
        Authority::generate(domain, Timestamp::now(), ROOT_VALIDITY).unwrap().certificate().to_vec()
    }

    /// Starts a peer with these roots. Returns each root that it keeps without trusting it, and whether the
    /// root counts as lost.
    fn load(state: &Path, current: &[&Vec<u8>], retired: &[&Vec<u8>]) -> BTreeMap<Vec<u8>, bool> {
        let bundle = |roots: &[&Vec<u8>]| {
            TrustBundle::from_der(&roots.iter().copied().cloned().collect::<Vec<_>>()).unwrap()
        };
        let all = bundle(&[current, retired].concat());
        let mut folder = RootFolder::read(state);
        folder.record(DOMAIN, &bundle(current), &all, 7);
        folder.save().unwrap();
        let untrusted = folder.list_untrusted(&all).into_iter();
        untrusted.map(|root| (root.der, root.lost_at_position.is_some())).collect()
    }

    #[test]
    fn the_roots_of_a_lost_ca_are_reported_whenever_they_are_not_retired() {
        let state = tempfile::tempdir().unwrap();
        let [first, second, new] = [DOMAIN; 3].map(generate_root);
        assert!(load(state.path(), &[&second], &[&first]).is_empty());
        let both = BTreeMap::from([(first.clone(), true), (second.clone(), true)]);
        assert_eq!(load(state.path(), &[&new], &[]), both);
        assert!(load(state.path(), &[&new], &[&first, &second]).is_empty());
        assert_eq!(load(state.path(), &[&new], &[]), both);
    }

    #[test]
    fn a_root_that_was_withdrawn_on_purpose_is_kept_but_not_lost() {
        let state = tempfile::tempdir().unwrap();
        let [stolen, new, partner] = [DOMAIN, DOMAIN, "partner.example"].map(generate_root);
        load(state.path(), &[&stolen, &partner], &[]);
        load(state.path(), &[&stolen, &new, &partner], &[]);
        assert_eq!(load(state.path(), &[&new], &[]), BTreeMap::from([(stolen, false), (partner, false)]));
    }

    #[test]
    fn the_root_that_an_earlier_version_has_left_survives_the_first_enrolment() {
        let state = tempfile::tempdir().unwrap();
        let [old, new] = [DOMAIN; 2].map(generate_root);
        let tls = state.path().join(ENROLLED_FOLDER);
        let enrol = |root: &[u8]| {
            files::swap_identity(&tls, &[(TRUST_FILE, certificate_to_pem(root).as_bytes(), 0o644)]).unwrap();
        };
        enrol(&old);
        keep_before_enrolment(state.path(), &tls, DOMAIN);
        enrol(&new);
        assert_eq!(load(state.path(), &[&new], &[]), BTreeMap::from([(old, true)]));
    }

    #[test]
    fn a_damaged_history_loses_no_root() {
        let state = tempfile::tempdir().unwrap();
        let [old, new] = [DOMAIN; 2].map(generate_root);
        load(state.path(), &[&old], &[]);
        std::fs::write(state.path().join(FOLDER).join(HISTORY_FILE), "{").unwrap();
        assert!(load(state.path(), &[&new], &[]).contains_key(&old));
    }
}
