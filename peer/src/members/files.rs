//! The files of a member of a network without an operator: its key and the roster, the signed list of members and their certificates. An
//! issuer, a member that issues certificates, also keeps its CA and the invitations that it has created.
//!
//! The commands and the running peer both use these files. `write_tls` derives the certificate directory that `tls` reads from them.

use std::fs::{self, File};
use std::path::{Path, PathBuf};

use jiff::{SignedDuration, Timestamp};
use sorcha_config::Config;
use sorcha_pki::authority::ROOT_VALIDITY;
use sorcha_pki::files::{
    AUTHORITY_KEY_FILE, CERTIFICATE_FILE, FileError, KEY_FILE, RETIRED_FILE, ROSTER_FILE, TRUST_FILE,
    make_directory, read, read_authority, read_identity, read_optional, swap_identity, write,
    write_authority,
};
use sorcha_pki::{Authority, KeyError, KeyWithRequest, PublicKey, SigningKey, SpiffeId};
use sorcha_proto::v1;
use sorcha_roster::{
    IssueError, IssuedInvitation, Issuer, JoinError, MemberCertificate, Roster, RosterError,
};

/// In the state directory.
const DIRECTORY: &str = "members";
/// The member's key, which stays the same when its certificate is renewed.
const MEMBER_KEY_FILE: &str = "member.key";
/// Its lock lets one process at a time change the files.
const LOCK_FILE: &str = "lock";
/// The root of an issuer with its key.
const ISSUER_DIRECTORY: &str = "issuer";
/// One file for each invitation, named after its id.
const INVITATION_DIRECTORY: &str = "invitations";
/// Bytes of an invitation's id (roster.proto).
const INVITATION_ID_BYTES: usize = 8;
/// How long an expired invitation is kept.
const INVITATION_KEPT: SignedDuration = SignedDuration::from_hours(30 * 24);

/// Where the files are, and whose they are.
#[derive(Debug, Clone)]
pub struct MemberFiles {
    pub(super) directory: PathBuf,
    tls: PathBuf,
    /// The member.
    pub uri: SpiffeId,
}

/// Why the membership was not read or changed.
#[derive(Debug, thiserror::Error)]
pub enum MembersError {
    /// The system refused.
    #[error(transparent)]
    File(#[from] FileError),
    /// The lock of the files.
    #[error("{} cannot be locked: {source}", path.display())]
    Lock {
        /// The file.
        path: PathBuf,
        /// Why.
        source: std::io::Error,
    },
    /// The member's key is damaged.
    #[error("the member's key: {0}")]
    Key(#[from] KeyError),
    /// A roster is invalid.
    #[error(transparent)]
    Roster(#[from] RosterError),
    /// No certificate was issued.
    #[error(transparent)]
    Issue(#[from] IssueError),
    /// A new member is refused.
    #[error(transparent)]
    Join(#[from] JoinError),
}

impl MemberFiles {
    /// The files of a peer with these directories. They may not exist yet.
    pub fn new(state: &Path, tls: &Path, uri: SpiffeId) -> Self {
        Self { directory: state.join(DIRECTORY), tls: tls.to_owned(), uri }
    }

    /// The files of a configured peer; `None` if it belongs to no network with a roster.
    pub fn of(config: &Config, uri: &SpiffeId) -> Option<Self> {
        let files = Self::new(&config.state_directory, &config.tls_directory, uri.clone());
        files.has_roster().unwrap_or(false).then_some(files)
    }

    /// Whether the peer belongs to a network with a roster. Fails if that cannot be checked, for example for lack of permission.
    pub fn has_roster(&self) -> Result<bool, MembersError> {
        let path = self.directory.join(ROSTER_FILE);
        path.try_exists().map_err(|source| FileError::Io { path, verb: "read", source }.into())
    }

    /// Changes whenever the roster does.
    pub(super) fn roster_version(&self) -> Option<(u64, std::time::SystemTime)> {
        use std::os::unix::fs::MetadataExt as _;
        let metadata = fs::metadata(self.directory.join(ROSTER_FILE)).ok()?;
        Some((metadata.ino(), metadata.modified().ok()?))
    }

    /// The member's key. It is created if there is none.
    pub fn key(&self) -> Result<SigningKey, MembersError> {
        let path = self.directory.join(MEMBER_KEY_FILE);
        let pem = match read_optional(&path)? {
            pem if !pem.is_empty() => pem,
            _ => {
                let created = KeyWithRequest::generate().map_err(IssueError::from)?;
                make_directory(&self.directory)?;
                write(&path, created.key_pem.as_bytes(), 0o600)?;
                created.key_pem.as_bytes().to_vec()
            }
        };
        Ok(SigningKey::from_pem(&pem)?)
    }

    /// The public half of [`Self::key`].
    pub fn public_key(&self) -> Result<PublicKey, MembersError> {
        Ok(PublicKey::from_point(self.key()?.public_key()).ok_or(KeyError::Unusable)?)
    }

    /// The roster.
    pub fn roster(&self) -> Result<Roster, MembersError> {
        Ok(Roster::from_bytes(&read(&self.directory.join(ROSTER_FILE))?)?)
    }

    /// Writes the first roster of this member.
    pub fn create_roster(&self, roster: &Roster) -> Result<(), MembersError> {
        make_directory(&self.directory)?;
        Ok(write(&self.directory.join(ROSTER_FILE), &roster.to_bytes(), 0o600)?)
    }

    /// Changes the roster while no other process does. Returns it with the result of `change`.
    pub fn change_roster<T>(
        &self,
        change: impl FnOnce(&mut Roster) -> Result<T, MembersError>,
    ) -> Result<(Roster, T), MembersError> {
        let path = self.directory.join(LOCK_FILE);
        let locked = File::create(&path).and_then(|file| file.lock().map(|()| file));
        let _lock = locked.map_err(|source| MembersError::Lock { path, source })?;
        let before = self.roster()?;
        let mut roster = before.clone();
        let result = change(&mut roster)?;
        if roster != before {
            self.create_roster(&roster)?;
        }
        Ok((roster, result))
    }

    /// What this peer issues certificates with; `None` if it is no issuer.
    pub fn issuer(&self) -> Result<Option<Issuer>, MembersError> {
        let directory = self.directory.join(ISSUER_DIRECTORY);
        if !directory.join(AUTHORITY_KEY_FILE).exists() {
            return Ok(None);
        }
        Ok(Some(Issuer::new(read_authority(&directory)?)?))
    }

    /// Creates a root for this peer, or returns the existing one.
    pub fn create_issuer(&self, now: Timestamp) -> Result<Issuer, MembersError> {
        if let Some(issuer) = self.issuer()? {
            return Ok(issuer);
        }
        let authority = Authority::generate(self.uri.trust_domain(), now, ROOT_VALIDITY);
        let authority = authority.map_err(IssueError::from)?;
        make_directory(&self.directory)?;
        write_authority(&self.directory.join(ISSUER_DIRECTORY), &authority)?;
        Ok(Issuer::new(authority)?)
    }

    fn invitation(&self, id: &[u8]) -> PathBuf {
        self.directory.join(INVITATION_DIRECTORY).join(hex::encode(id))
    }

    /// Stores an invitation that this peer has created.
    pub fn write_invitation(&self, id: &[u8], invitation: &IssuedInvitation) -> Result<(), MembersError> {
        let path = self.invitation(id);
        make_directory(&self.directory.join(INVITATION_DIRECTORY))?;
        Ok(write(&path, invitation.to_text().as_bytes(), 0o600)?)
    }

    /// Deletes invitations that expired long ago. Until then a new member is told why it is refused.
    pub fn delete_old_invitations(&self, now: Timestamp) {
        // There may be none yet.
        for entry in fs::read_dir(self.directory.join(INVITATION_DIRECTORY)).into_iter().flatten().flatten() {
            let text = fs::read_to_string(entry.path()).unwrap_or_default();
            let is_old = |it: IssuedInvitation| now.duration_since(it.expires) > INVITATION_KEPT;
            if IssuedInvitation::from_text(&text).is_ok_and(is_old) {
                // The next call tries again.
                let _ = fs::remove_file(entry.path());
            }
        }
    }

    /// Admits the new member that has sent this request. `None` if another peer has created its invitation.
    pub fn admit(&self, request: &v1::JoinRequest, now: Timestamp) -> Result<Option<Roster>, MembersError> {
        if request.invitation.len() != INVITATION_ID_BYTES {
            return Err(JoinError::Invalid.into());
        }
        let text = read_optional(&self.invitation(&request.invitation))?;
        let Some(issuer) = self.issuer()?.filter(|_| !text.is_empty()) else { return Ok(None) };
        let (roster, ()) = self.change_roster(|roster| {
            let mut invitation = IssuedInvitation::from_text(&String::from_utf8_lossy(&text))?;
            let key = invitation.redeem(request, now)?;
            self.write_invitation(&request.invitation, &invitation)?;
            let member = roster.member(invitation.uri.peer()).and_then(|member| member.certificate.as_ref());
            // If the roster has this key already, the new member has only repeated its request.
            if member.is_none_or(|known| known.key != key) {
                issuer.admit(roster, &invitation.uri, &key, now)?;
            }
            Ok(())
        })?;
        Ok(Some(roster))
    }

    /// Writes the directory that `tls` reads, if it differs: the newest valid certificate of this peer, and the roots to trust.
    pub fn write_tls(&self, roster: &Roster, now: Timestamp) -> Result<(), MembersError> {
        let name = self.uri.peer();
        let current = read_identity(&self.tls, name).ok();
        let certificate = roster.valid_certificate(name, now).map(MemberCertificate::to_pem);
        // Without a valid one the last certificate stays, so that the peer starts and accepts transactions.
        let certificate =
            certificate.map(String::into_bytes).or_else(|| Some(current.as_ref()?.certificate.clone()));
        let Some(certificate) = certificate else { return Ok(()) };
        let key = read(&self.directory.join(MEMBER_KEY_FILE))?;
        let (trust, retired, roster) = (roster.trusted_roots(), roster.retired_roots(), roster.to_bytes());
        let is_same = current.is_some_and(|it| {
            (it.certificate, it.trust, it.roster)
                == (certificate.clone(), trust.clone().into_bytes(), roster.clone())
        });
        if is_same {
            return Ok(());
        }
        let files = [
            (CERTIFICATE_FILE, &*certificate, 0o644),
            (KEY_FILE, &*key, 0o600),
            (TRUST_FILE, trust.as_bytes(), 0o644),
            (RETIRED_FILE, retired.as_bytes(), 0o644),
            (ROSTER_FILE, &*roster, 0o600),
        ];
        Ok(swap_identity(&self.tls, &files)?)
    }
}

#[cfg(test)]
mod tests {
    use sorcha_roster::{Invitation, RecoveryCode};

    use super::*;

    #[test]
    fn a_roster_that_cannot_be_read_is_not_taken_for_a_missing_one() {
        let directory = tempfile::tempdir().unwrap();
        let state = directory.path().join("state");
        let files = MemberFiles::new(&state, &state, SpiffeId::new("acme", "acme", "office").unwrap());
        assert!(!files.has_roster().unwrap());
        fs::write(&state, "a file where the directory should be").unwrap();
        files.has_roster().unwrap_err();
    }

    #[test]
    fn an_invitation_is_found_by_its_whole_id_until_long_after_it_expired() {
        let directory = tempfile::tempdir().unwrap();
        let uri = |name: &str| SpiffeId::new("acme", "acme", name).unwrap();
        let files = MemberFiles::new(directory.path(), &directory.path().join("tls"), uri("office"));
        let (now, key) = (Timestamp::now(), RecoveryCode::generate().unwrap().network_key());
        let issuer = files.create_issuer(now).unwrap();
        let mut roster = Roster::new(key.public_key());
        roster.set_issuer(&key, ("office", issuer.root()), false, now).unwrap();
        files.create_roster(&roster).unwrap();

        let day = SignedDuration::from_hours(24);
        let (invitation, issued) =
            Invitation::create(uri("berlin"), key.public_key(), vec!["a:1".to_owned()], now + day).unwrap();
        files.write_invitation(&invitation.id, &issued).unwrap();
        let request = invitation.join_request(&files.public_key().unwrap());
        let without_id = v1::JoinRequest { invitation: Vec::new().into(), ..request.clone() };
        assert!(matches!(files.admit(&without_id, now), Err(MembersError::Join(JoinError::Invalid))));
        let of_another = v1::JoinRequest { invitation: vec![0; 8].into(), ..request.clone() };
        assert!(files.admit(&of_another, now).unwrap().is_none(), "another peer may have created it");
        files.delete_old_invitations(now + 30 * day);
        assert!(matches!(
            files.admit(&request, now + 2 * day),
            Err(MembersError::Join(JoinError::Expired(_)))
        ));
        let roster = files.admit(&request, now).unwrap().unwrap();
        assert!(roster.valid_certificate("berlin", now).is_some());
        files.delete_old_invitations(now + 32 * day);
        assert!(files.admit(&request, now).unwrap().is_none());
    }
}
