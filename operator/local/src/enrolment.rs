//! Enrolment in local mode: lets a further peer get a certificate with a single-use join token. The network's
//! folder holds its certificate authority, and a file for each join token.
//!
//! The file holds the URI of the peer that may join, the token's digest and its expiry. Using the token
//! renames the file, which succeeds only once.

use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use jiff::Timestamp;
use parking_lot::Mutex;
use sorcha_cli::Failure;
use sorcha_operator_plan::Validated;
use sorcha_operator_services::Signer;
use sorcha_operator_services::enrolment::{
    IdentitySource, PodPeer, Refusal, VALIDITY_MAX, check_token, expiry, new_join_token, token_record,
};
use sorcha_pki::enrolment::{EnrolmentSource, JoinToken, NetworkRef};
use sorcha_pki::files::{read, read_authority, write};

use crate::NAMESPACE;
use crate::authority::read_signer;

/// Folder of join tokens, in that of the network.
const TOKENS: &str = "join";
const USED: &str = "used";
/// File with the address of the enrolment server of a running network.
const SOURCE: &str = "enrolment";

/// Reads a network's folder for the enrolment server.
#[derive(Debug, Clone)]
pub(crate) struct LocalIdentitySource {
    root: PathBuf,
    network: Arc<Mutex<Option<Validated>>>,
}

impl LocalIdentitySource {
    pub(crate) fn new(root: &Path) -> Self {
        Self { root: root.to_owned(), network: Arc::default() }
    }

    /// Replaces the manifest that decides which peers may join.
    pub(crate) fn update(&self, network: Validated) {
        *self.network.lock() = Some(network);
    }

    /// Writes the address of the enrolment server, for [`draft_token`].
    pub(crate) fn write_address(&self, network: &str, server: &str) -> std::io::Result<()> {
        let place = NetworkRef::new(NAMESPACE, network).map_err(std::io::Error::other)?;
        let source = EnrolmentSource { servers: vec![server.to_owned()], place };
        write(&self.root.join(SOURCE), source.to_string().as_bytes(), 0o600).map_err(std::io::Error::other)
    }

    fn network_at(&self, place: &NetworkRef) -> Option<Validated> {
        let network = self.network.lock().clone();
        network.filter(|network| place.namespace == NAMESPACE && place.network == network.name)
    }

    fn use_token(&self, token: &JoinToken, now: Timestamp) -> Result<(), Refusal> {
        // An id has only letters and digits, so it cannot name a file elsewhere.
        let file = self.root.join(TOKENS).join(&token.id);
        let used = file.with_extension(USED);
        let used_at = renamed_at(&used);
        let record = read(if used_at.is_some() { &used } else { &file }).map_err(|_| Refusal::JoinUnknown)?;
        let record: Vec<String> = String::from_utf8_lossy(&record).lines().map(str::to_owned).collect();
        check_token(token, &record, used_at, now)?;
        match std::fs::rename(&file, &used) {
            Ok(()) => Ok(()),
            Err(error) if error.kind() == ErrorKind::NotFound => Err(Refusal::JoinUsed(now)),
            Err(error) => Err(Refusal::Token(format!("it cannot be marked as used: {error}"))),
        }
    }
}

#[tonic::async_trait]
impl IdentitySource for LocalIdentitySource {
    async fn network(&self, place: &NetworkRef) -> Result<Option<Validated>, Refusal> {
        Ok(self.network_at(place))
    }

    async fn signer(&self, _: &NetworkRef, _: &Validated, _: Timestamp) -> Result<Signer, Refusal> {
        read_signer(&self.root.join("ca")).map_err(|error| Refusal::Authority(error.to_string()))
    }

    async fn redeem(&self, _: &NetworkRef, token: &JoinToken, now: Timestamp) -> Result<(), Refusal> {
        self.use_token(token, now)
    }

    async fn pod_peer(
        &self,
        _: &str,
        _: &NetworkRef,
        _: &Validated,
        _: Timestamp,
    ) -> Result<PodPeer, Refusal> {
        Err(Refusal::Token("there are no pods on this machine".to_owned()))
    }
}

/// A join token that is not valid until it is stored.
pub struct TokenDraft {
    pub token: JoinToken,
    /// The address of the enrolment server.
    pub server: String,
    folder: PathBuf,
}

impl TokenDraft {
    /// Makes the token valid.
    pub fn store(&self, validity: Duration, now: Timestamp) -> Result<(), Failure> {
        let Self { token, folder, .. } = self;
        let failed = |error: &dyn std::fmt::Display| {
            Failure::Usage(format!("the token cannot be stored in {}: {error}", folder.display()))
        };
        let text = token_record(token, expiry(validity, now)).join("\n") + "\n";
        std::fs::create_dir_all(folder).map_err(|error| failed(&error))?;
        delete_old(folder);
        write(&folder.join(&token.id), text.as_bytes(), 0o600).map_err(|error| failed(&error))
    }
}

/// Makes a token with which a peer of this name can join once.
pub(crate) fn draft_token(root: &Path, network: &Validated, peer: &str) -> Result<TokenDraft, Failure> {
    let failed = |error: &dyn std::fmt::Display| {
        let name = &network.name;
        Failure::Usage(format!("the network {name} does not run from {}: {error}", root.display()))
    };
    let source = read(&root.join(SOURCE)).map_err(|error| failed(&error))?;
    let source: EnrolmentSource = String::from_utf8_lossy(&source).parse().map_err(|error| failed(&error))?;
    let authority = read_authority(&root.join("ca")).map_err(|error| failed(&error))?;
    let token = new_join_token(network, peer, &source.place, authority.certificate())?;
    Ok(TokenDraft { token, server: source.servers.concat(), folder: root.join(TOKENS) })
}

/// Deletes the files of tokens that have expired.
fn delete_old(folder: &Path) {
    for entry in std::fs::read_dir(folder).into_iter().flatten().flatten() {
        let age = entry.metadata().and_then(|it| it.modified()).ok().and_then(|it| it.elapsed().ok());
        if age.is_some_and(|age| age > VALIDITY_MAX) {
            let _ = std::fs::remove_file(entry.path());
        }
    }
}

/// When a file was renamed; none if it does not exist.
fn renamed_at(file: &Path) -> Option<Timestamp> {
    use std::os::unix::fs::MetadataExt as _;
    Timestamp::from_second(std::fs::metadata(file).ok()?.ctime()).ok()
}

#[cfg(test)]
mod tests {
    use jiff::SignedDuration;
    use sorcha_pki::files::write_authority;

    use super::*;

    #[test]
    fn a_join_token_is_valid_once_and_until_it_expires() {
        let directory = tempfile::tempdir().unwrap();
        let root = directory.path();
        let network =
            sorcha_operator_plan::validate(&sorcha_crds::load(sorcha_crds::QUICKSTART).unwrap()).unwrap();
        let now = Timestamp::now();
        let hour = Duration::from_secs(3600);
        let made = |peer: &str| {
            let draft = draft_token(root, &network, peer)?;
            draft.store(hour, now).map(|()| (draft.token, draft.server))
        };
        assert!(made("laptop").unwrap_err().to_string().contains("does not run from"));
        let domain = &network.spec.tls.trust_domain;
        let authority = sorcha_pki::Authority::generate(domain, now, SignedDuration::from_hours(9)).unwrap();
        write_authority(&root.join("ca"), &authority).unwrap();
        let source = LocalIdentitySource::new(root);
        source.write_address(&network.name, "127.0.0.1:7460").unwrap();
        source.update(network.clone());

        let (token, server) = made("laptop").unwrap();
        assert_eq!(server, "127.0.0.1:7460");
        assert_eq!(source.network_at(&token.place), Some(network.clone()));
        let other = JoinToken { secret: [0; 32], ..token.clone() };
        assert!(matches!(source.use_token(&other, now), Err(Refusal::JoinUnknown)));
        source.use_token(&token, now).unwrap();
        assert!(matches!(source.use_token(&token, now), Err(Refusal::JoinUsed(_))));
        let (late, _) = made("laptop").unwrap();
        let after = source.use_token(&late, now + SignedDuration::from_hours(2));
        assert!(matches!(after, Err(Refusal::JoinExpired(_))));
        let taken = made("quickstart-peers-1");
        assert!(matches!(taken, Err(Failure::Usage(why)) if why.contains("the network's own peers")));
    }
}
