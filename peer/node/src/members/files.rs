//! The files of a member of a network without an operator: its key and the roster. An issuer also keeps its
//! CA and the invitations that it has created.
//!
//! The commands and the running peer both use these files. `write_tls` derives the certificate directory that
//! `tls` reads from them.

use std::fs::{self, File};
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use jiff::{SignedDuration, Timestamp};
use sorcha_config::Config;
use sorcha_pki::files::{
    AUTHORITY_KEY_FILE, CERTIFICATE_FILE, FileError, KEY_FILE, RETIRED_FILE, ROSTER_FILE, TRUST_FILE,
    inherit_owner, make_directory, read, read_authority, read_identity, read_optional, swap_identity, write,
    write_authority,
};
use sorcha_pki::{KeyError, KeyWithRequest, PublicKey, SigningKey, SpiffeId};
use sorcha_proto::v1;
use sorcha_roster::{
    InvitationId, IssueError, IssuedInvitation, Issuer, JoinError, MemberCertificate, Roster, RosterError,
};

use super::roster_changes::describe_changes;
use crate::admin_log::AdminLog;

/// Exists from the recovery of a network until its backup has been restored completely.
pub(super) const UNRESTORED_FILE: &str = "unrestored";
/// In the state directory.
pub(crate) const MEMBERS_DIRECTORY: &str = "members";
/// The member's key, which stays the same when its certificate is renewed.
const MEMBER_KEY_FILE: &str = "member.key";
/// Its lock lets one process at a time change the files.
const LOCK_FILE: &str = "lock";
/// The root of an issuer with its key.
const ISSUER_DIRECTORY: &str = "issuer";
/// One file for each invitation, named after its id.
const INVITATION_DIRECTORY: &str = "invitations";
/// The addresses that `sorcha-peer connect` has added, one a line, the newest first.
const ADDRESSES_FILE: &str = "addresses";
/// Most addresses in that file; the oldest goes. Guess: a network has few machines that others can dial.
const ADDRESSES_MAX: usize = 8;
/// How long an expired invitation is kept.
const INVITATION_RETENTION: SignedDuration = SignedDuration::from_hours(30 * 24);
/// Between two attempts to write a file that the disk has refused. Guess.
pub(crate) const WRITE_RETRY_DELAY: Duration = Duration::from_secs(5);

/// Where the files are, and whose they are.
#[derive(Debug, Clone)]
pub struct MemberFiles {
    pub(super) directory: PathBuf,
    tls: PathBuf,
    admin_log: AdminLog,
    pub uri: SpiffeId,
}

/// Why the membership was not read or changed.
#[derive(Debug, thiserror::Error)]
pub enum MembersError {
    #[error(transparent)]
    File(#[from] FileError),
    #[error("{} cannot be locked: {source}", path.display())]
    Lock { path: PathBuf, source: std::io::Error },
    /// The member's key is damaged.
    #[error("the member's key: {0}")]
    Key(#[from] KeyError),
    #[error(transparent)]
    Roster(#[from] RosterError),
    /// The issuer has changed nothing.
    #[error(transparent)]
    Issue(#[from] IssueError),
}

impl MembersError {
    /// Why the disk has refused, if it has. The same work may then succeed later.
    pub(crate) fn io_kind(&self) -> Option<ErrorKind> {
        match self {
            Self::File(FileError::Io { source, .. }) | Self::Lock { source, .. } => Some(source.kind()),
            _ => None,
        }
    }
}

impl From<MembersError> for sorcha_cli::Failure {
    fn from(error: MembersError) -> Self {
        let text = error.to_string();
        match error {
            _ if error.io_kind() == Some(ErrorKind::PermissionDenied) => {
                Self::Failed(format!("{text}: run this command with sudo"))
            }
            MembersError::Issue(IssueError::Join(_)) => Self::Refused(text),
            _ => Self::Failed(text),
        }
    }
}

impl MemberFiles {
    /// The files of a peer with these directories. They may not exist yet.
    pub fn new(state: &Path, tls: &Path, uri: SpiffeId) -> Self {
        Self {
            directory: state.join(MEMBERS_DIRECTORY),
            tls: tls.to_owned(),
            admin_log: AdminLog::new(state),
            uri,
        }
    }

    /// The files of a configured peer; `None` if it belongs to no network with a roster.
    pub fn of(config: &Config, uri: &SpiffeId) -> Option<Self> {
        let files = Self::new(&config.state.directory, &config.tls.directory, uri.clone());
        files.has_roster().unwrap_or(false).then_some(files)
    }

    /// Whether the peer belongs to a network with a roster. Fails if that cannot be checked, for example for
    /// lack of permission.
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

    /// Notes that the store is to be restored from a backup.
    pub fn expect_restore(&self) -> Result<(), MembersError> {
        Ok(write(&self.directory.join(UNRESTORED_FILE), &[], 0o600)?)
    }

    /// Writes the first roster of this member.
    pub fn create_roster(&self, roster: &Roster) -> Result<(), MembersError> {
        make_directory(&self.directory)?;
        Ok(write(&self.directory.join(ROSTER_FILE), &roster.to_bytes(), 0o600)?)
    }

    /// Copies the roster, if there is one, to a file beside it that nothing overwrites. Returns that file.
    pub fn back_up_roster(&self, now: Timestamp) -> Result<Option<PathBuf>, MembersError> {
        let roster = read_optional(&self.directory.join(ROSTER_FILE))?;
        if roster.is_empty() {
            return Ok(None);
        }
        let path = self.directory.join(format!("{ROSTER_FILE}.{}", now.as_millisecond()));
        write(&path, &roster, 0o600)?;
        Ok(Some(path))
    }

    /// Changes the roster while no other process does, and records the differences. Returns the roster with
    /// the result of `change`.
    pub fn change_roster<T>(
        &self,
        change: impl FnOnce(&mut Roster) -> Result<T, MembersError>,
    ) -> Result<(Roster, T), MembersError> {
        let path = self.directory.join(LOCK_FILE);
        let created = File::create(&path).inspect(|file| inherit_owner(file, &path));
        let locked = created.and_then(|file| file.lock().map(|()| file));
        let _lock = locked.map_err(|source| MembersError::Lock { path, source })?;
        let before = self.roster()?;
        let mut roster = before.clone();
        let result = change(&mut roster)?;
        if roster != before {
            self.create_roster(&roster)?;
            for entry in describe_changes(&before, &roster) {
                self.admin_log.add(entry);
            }
        }
        // The next call retries.
        let _logged = self.admin_log.save();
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

    /// Creates a root for this peer, or returns the existing one unless that has expired.
    pub fn create_issuer(&self, now: Timestamp) -> Result<Issuer, MembersError> {
        match self.issuer()? {
            Some(issuer) if now < issuer.not_after() && issuer.check_clock(now).is_ok() => Ok(issuer),
            _ => self.create_new_issuer(now),
        }
    }

    /// Creates a root for this peer in place of the one that it has.
    pub fn create_new_issuer(&self, now: Timestamp) -> Result<Issuer, MembersError> {
        let authority = Issuer::generate_root(self.uri.trust_domain(), now)?;
        let path = self.directory.join(ISSUER_DIRECTORY);
        make_directory(&self.directory)?;
        if path.exists() {
            let failed = |source| FileError::Io { path: path.clone(), verb: "remove", source };
            fs::remove_dir_all(&path).map_err(failed)?;
        }
        write_authority(&path, &authority)?;
        Ok(Issuer::new(authority)?)
    }

    fn invitation_path(&self, id: InvitationId) -> PathBuf {
        self.directory.join(INVITATION_DIRECTORY).join(hex::encode(id))
    }

    /// Stores an invitation that this peer has created.
    pub fn write_invitation(&self, invitation: &IssuedInvitation) -> Result<(), MembersError> {
        make_directory(&self.directory.join(INVITATION_DIRECTORY))?;
        Ok(write(&self.invitation_path(invitation.id), invitation.to_text().as_bytes(), 0o600)?)
    }

    fn invitation(&self, id: InvitationId) -> Result<Option<IssuedInvitation>, MembersError> {
        let path = self.invitation_path(id);
        let text = read_optional(&path)?;
        if text.is_empty() {
            return Ok(None);
        }
        let written = fs::metadata(&path).and_then(|metadata| metadata.modified()).ok();
        let written = written.and_then(|time| Timestamp::try_from(time).ok()).unwrap_or_default();
        let invitation = IssuedInvitation::from_text(id, &String::from_utf8_lossy(&text), written);
        Ok(Some(invitation.map_err(IssueError::from)?))
    }

    /// The invitations that this peer has created and can read, also those that have ended.
    fn invitations(&self) -> Vec<IssuedInvitation> {
        // There may be none yet.
        let entries = fs::read_dir(self.directory.join(INVITATION_DIRECTORY)).into_iter().flatten().flatten();
        let ids = entries
            .filter_map(|entry| InvitationId::try_from(hex::decode(entry.file_name().to_str()?).ok()?).ok());
        ids.filter_map(|id| self.invitation(id).ok()?).collect()
    }

    /// The invitations of this peer that still admit a machine, by name and expiry.
    pub fn open_invitations(&self, roster: &Roster, now: Timestamp) -> Vec<IssuedInvitation> {
        let mut open = self.invitations();
        open.retain(|invitation| invitation.check_unused(roster, now).is_ok());
        open.sort_by_key(|invitation| (invitation.uri.peer().to_owned(), invitation.expires));
        open
    }

    /// Deletes invitations that expired long ago. Until then a new member is told why it is refused.
    pub fn delete_old_invitations(&self, now: Timestamp) {
        for old in
            self.invitations().iter().filter(|it| now.duration_since(it.expires) > INVITATION_RETENTION)
        {
            // The next call tries again.
            let _ = fs::remove_file(self.invitation_path(old.id));
        }
    }

    /// Admits the new member that has sent this request. `None` if another peer has created its invitation.
    pub fn admit(&self, request: &v1::JoinRequest, now: Timestamp) -> Result<Option<Roster>, MembersError> {
        let id = InvitationId::try_from(&request.invitation[..])
            .map_err(|_| IssueError::from(JoinError::Invalid))?;
        let (Some(mut invitation), Some(issuer)) = (self.invitation(id)?, self.issuer()?) else {
            return Ok(None);
        };
        // The admission names the invitation, so that it is used up even if its file is not written.
        let (roster, ()) =
            self.change_roster(|roster| Ok(issuer.redeem(roster, &mut invitation, request, now)?))?;
        self.write_invitation(&invitation)?;
        Ok(Some(roster))
    }

    /// The addresses that `sorcha-peer connect` has added.
    pub fn addresses(&self) -> Result<Vec<String>, MembersError> {
        let text = read_optional(&self.directory.join(ADDRESSES_FILE))?;
        Ok(String::from_utf8_lossy(&text).split_whitespace().take(ADDRESSES_MAX).map(str::to_owned).collect())
    }

    /// Adds an address that the peer dials like those of `bootstrap.addresses`.
    pub fn add_address(&self, address: &str) -> Result<(), MembersError> {
        let mut addresses = self.addresses()?;
        addresses.retain(|known| known != address);
        addresses.insert(0, address.to_owned());
        addresses.truncate(ADDRESSES_MAX);
        Ok(write(&self.directory.join(ADDRESSES_FILE), (addresses.join("\n") + "\n").as_bytes(), 0o600)?)
    }

    /// Writes the directory that `tls` reads, if it differs: the newest valid certificate of this peer, and
    /// the roots to trust.
    pub fn write_tls(&self, roster: &Roster, now: Timestamp) -> Result<(), MembersError> {
        self.write_tls_with(roster, roster.valid_certificate(self.uri.peer(), now))
    }

    /// As [`Self::write_tls`], with a chosen certificate.
    pub(crate) fn write_tls_with(
        &self,
        roster: &Roster,
        chosen: Option<&Arc<MemberCertificate>>,
    ) -> Result<(), MembersError> {
        let name = self.uri.peer();
        let current = read_identity(&self.tls, name).ok();
        let own_key = self.public_key()?;
        let if_own = |it: Option<&Arc<MemberCertificate>>| {
            it.filter(|it| it.key == own_key).map(|it| it.to_pem().into_bytes())
        };
        // Without a chosen one the last certificate stays, so that the peer starts and accepts transactions.
        let certificate = if_own(chosen)
            .or_else(|| Some(current.as_ref()?.certificate.clone()))
            .or_else(|| if_own(roster.member(name)?.certificate.as_ref()));
        let Some(certificate) = certificate else { return Ok(()) };
        let key = read(&self.directory.join(MEMBER_KEY_FILE))?;
        let trust = roster.trusted_roots();
        let retired = roster.retired_roots();
        let roster = roster.to_bytes();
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
    fn changes_from_another_peer_are_recorded_once_with_their_signer() {
        let directory = tempfile::tempdir().unwrap();
        let uri = |name: &str| SpiffeId::new("acme", "acme", name).unwrap();
        let [office, rome] = ["office", "rome"]
            .map(|name| MemberFiles::new(&directory.path().join(name), directory.path(), uri(name)));
        let now = Timestamp::now();
        let key = RecoveryCode::generate().unwrap().network_key();
        let issuer = office.create_issuer(now).unwrap();
        let mut roster = Roster::new(key.public_key());
        rome.create_roster(&roster).unwrap();
        roster.set_issuer(&key, ("office", issuer.root()), false, now).unwrap();
        office.create_roster(&roster).unwrap();
        let expires = now + SignedDuration::from_hours(1);
        let (invitation, issued) =
            Invitation::create(uri("paris"), &roster, vec!["a:1".to_owned()], expires).unwrap();
        office.write_invitation(&issued).unwrap();
        let admitted =
            office.admit(&invitation.join_request(&office.public_key().unwrap()), now).unwrap().unwrap();
        let (removed, _) = office.change_roster(|roster| Ok(issuer.remove(roster, "paris", now)?)).unwrap();

        for received in [&admitted, &admitted, &removed] {
            rome.change_roster(|roster| Ok(roster.merge(received, None)?)).unwrap();
        }
        let (entries, _) = AdminLog::new(&directory.path().join("rome")).read();
        let lines: Vec<_> =
            entries.iter().map(|it| format!("{} by {}", it.kind, it.actor.verified)).collect();
        assert_eq!(
            lines,
            [
                "issuer.promoted by recovery code",
                "member.admitted by issuer office",
                "member.removed by issuer office"
            ]
        );
    }

    #[test]
    fn an_invitation_is_found_by_its_whole_id_until_long_after_it_expired() {
        let directory = tempfile::tempdir().unwrap();
        let uri = |name: &str| SpiffeId::new("acme", "acme", name).unwrap();
        let files = MemberFiles::new(directory.path(), &directory.path().join("tls"), uri("office"));
        let now = Timestamp::now();
        let key = RecoveryCode::generate().unwrap().network_key();
        let issuer = files.create_issuer(now).unwrap();
        let mut roster = Roster::new(key.public_key());
        roster.set_issuer(&key, ("office", issuer.root()), false, now).unwrap();
        files.create_roster(&roster).unwrap();

        let day = SignedDuration::from_hours(24);
        let (invitation, issued) =
            Invitation::create(uri("berlin"), &roster, vec!["a:1".to_owned()], now + day).unwrap();
        files.write_invitation(&issued).unwrap();
        let request = invitation.join_request(&files.public_key().unwrap());
        let without_id = v1::JoinRequest { invitation: Vec::new().into(), ..request.clone() };
        assert!(matches!(
            files.admit(&without_id, now),
            Err(MembersError::Issue(IssueError::Join(JoinError::Invalid)))
        ));
        let of_another = v1::JoinRequest { invitation: vec![0; 8].into(), ..request.clone() };
        assert!(files.admit(&of_another, now).unwrap().is_none(), "another peer may have created it");
        files.delete_old_invitations(now + 30 * day);
        assert!(matches!(
            files.admit(&request, now + 2 * day),
            Err(MembersError::Issue(IssueError::Join(JoinError::Expired(_))))
        ));
        let roster = files.admit(&request, now).unwrap().unwrap();
        assert!(roster.valid_certificate("berlin", now).is_some());
        files.delete_old_invitations(now + 32 * day);
        assert!(files.admit(&request, now).unwrap().is_none());
    }
}
