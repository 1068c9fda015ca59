//! What the planner knows of a network's backup. A writer pod copies what the source peer (see
//! `backup_source.rs`) holds to a bucket or a volume. The writer reports its state to that peer, which passes
//! it on to the operator.

use sorcha_crds::Backup;
use sorcha_text::parse_fingerprint;

use crate::model::backup_source::{SourcePeer, SourceRecord};
use crate::model::certificate::ObservedCertificate;
use crate::model::network::Validated;

/// Mount path of the claim in `spec.backup.claimName`.
pub(crate) const CLAIM_DIRECTORY: &str = "/var/lib/sorcha-backup";
/// A backup is too old after this many intervals and [`AGE_SLACK_MS`] (a guess: two runs may fail).
const INTERVALS_MAX: u64 = 3;
/// Time for a run and its report, in milliseconds (a guess).
const AGE_SLACK_MS: u64 = 60 * 1000;

/// What the writer has last told the source (`BackupReport` in `backup.proto`).
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct WriterReport {
    /// The bucket or directory.
    pub location: String,
    /// The backup has all that the network held at this time, as far as the source knows.
    pub completed_unix_ms: Option<i64>,
    pub fault: Option<String>,
    /// That fault is only the wait of a restore for roots.
    pub awaits_roots: bool,
    /// Why the backup is not whole.
    pub problems: Vec<BackupFinding>,
    /// What deserves attention although the backup is whole.
    pub warnings: Vec<BackupFinding>,
    pub is_encrypted: bool,
    /// Full names of the private registers that the backup follows.
    pub registers: Vec<String>,
    /// Private registers that the source was removed from.
    pub lacking_registers: Vec<String>,
    /// Objects with erased bodies that the location refuses to delete.
    pub locked_objects: Vec<String>,
    /// None unless the writer restores first and has read the backup.
    pub restore_phase: Option<RestorePhase>,
    /// How far the restore is, or its result.
    pub restore_message: String,
    /// The restore has left something out.
    pub is_restore_incomplete: bool,
    /// Roots in the backup that the source does not trust.
    pub unknown_roots: Vec<BackupRoot>,
}

/// One finding in the writer's verdict on the backup.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BackupFinding {
    /// A stable word, such as `gap`.
    pub kind: String,
    /// What was found and what to do, as sentences.
    pub text: String,
}

/// How far a restore is.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RestorePhase {
    /// It waits until the source trusts the roots in the backup.
    Waiting,
    /// The declarations of private registers are restored, and the transactions follow.
    Running,
    Done,
}

/// A root certificate in a backup.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BackupRoot {
    /// SHA-256 of its DER, hex, as the operator has computed it.
    pub fingerprint: String,
    pub trust_domain: String,
    pub pem: String,
}

/// The writer's objects in the cluster.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ObservedBackup {
    /// None if its Secret is missing or incomplete.
    pub certificate: Option<WriterCertificate>,
    /// From its Deployment.
    pub source: Option<SourceRecord>,
    /// Its Deployment selects by [`crate::names::LABEL_ENCRYPTED`].
    pub has_had_key: bool,
    /// Its pod runs the Deployment's newest template.
    pub is_rolled_out: bool,
    /// Why its pod does not start.
    pub pod_trouble: Option<String>,
    /// Why the operator cannot write one of its objects.
    pub refusal: Option<String>,
    /// Location and time of the last whole backup that this operator process has heard of. A source that
    /// restarts forgets it.
    pub last_completed: Option<(String, i64)>,
}

/// The content of the writer's Secret.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct WriterCertificate {
    pub certificate: ObservedCertificate,
    /// `ca.crt`, whose first root has signed it.
    pub bundle: String,
}

/// A bucket or directory, with the names of the Secrets that open it.
#[derive(Debug, Clone)]
pub(crate) struct BackupLocation<'a> {
    /// As the writer reports it.
    pub(crate) address: String,
    pub(crate) credentials_secret: Option<&'a str>,
    pub(crate) key_secret: Option<&'a str>,
}

impl<'a> BackupLocation<'a> {
    /// The location in `to` or `claimName`.
    fn of_backup(spec: &'a Backup, network_id: &str) -> Option<Self> {
        let (address, credentials_secret) = match (&spec.to, &spec.claim_name) {
            (Some(to), _) => (parse_bucket(to).ok()?, spec.credentials_secret.as_deref()),
            (None, Some(_)) => (format!("{CLAIM_DIRECTORY}/{network_id}"), None),
            (None, None) => return None,
        };
        Some(Self { address, credentials_secret, key_secret: spec.key_secret.as_deref() })
    }

    fn of_restore(spec: &'a Backup) -> Option<Self> {
        let restore = spec.restore.as_ref()?;
        Some(Self {
            address: parse_bucket(restore.from.as_ref()?).ok()?,
            credentials_secret: restore.credentials_secret.as_deref().or(spec.credentials_secret.as_deref()),
            key_secret: restore.key_secret.as_deref().or(spec.key_secret.as_deref()),
        })
    }
}

/// `spec.backup` of a valid manifest, with its defaults resolved.
#[derive(Debug, Clone)]
pub(crate) struct WantedBackup<'a> {
    pub(crate) spec: &'a Backup,
    /// The location that the writer reports on: where it writes, or where it reads if it only restores.
    pub(crate) location: BackupLocation<'a>,
    /// `restore.from` of a network that also backs up.
    pub(crate) restore_from: Option<BackupLocation<'a>>,
    /// The source that the manifest asks for.
    pub(crate) preferred: SourcePeer<'a>,
}

impl<'a> WantedBackup<'a> {
    /// `None` without `spec.backup`.
    pub(crate) fn of(network: &'a Validated) -> Option<Self> {
        let spec = network.spec.backup.as_ref()?;
        let preferred = match &spec.peer {
            Some(name) => SourcePeer::named(network, name)?,
            None => SourcePeer::first(network)?,
        };
        let mut restore_from = BackupLocation::of_restore(spec);
        let location =
            BackupLocation::of_backup(spec, &network.network_id).or_else(|| restore_from.take())?;
        Some(Self { spec, location, restore_from, preferred })
    }

    /// Whether the network restores from `restore.from`, and has no backup of its own.
    pub(crate) fn is_restore_only(&self) -> bool {
        self.spec.to.is_none() && self.spec.claim_name.is_none()
    }

    pub(crate) fn age_max_ms(&self) -> u64 {
        INTERVALS_MAX * self.spec.every.milliseconds().unwrap_or_default() + AGE_SLACK_MS
    }

    /// The fingerprints in `restore.trustRoots`, sorted.
    pub(crate) fn trust_roots(&self) -> Vec<String> {
        let listed = self.spec.restore.iter().flat_map(|restore| &restore.trust_roots);
        let mut fingerprints: Vec<String> = listed.filter_map(|text| parse_fingerprint(text).ok()).collect();
        fingerprints.sort();
        fingerprints.dedup();
        fingerprints
    }
}

/// The address of a bucket as the writer prints it. The error says what to write instead.
pub(crate) fn parse_bucket(text: &str) -> Result<String, &'static str> {
    let split = text.trim().split_once("://").filter(|(scheme, _)| scheme.eq_ignore_ascii_case("s3"));
    let (_, path) = split.ok_or(
        "write s3://BUCKET/PREFIX; a server's address goes into AWS_ENDPOINT_URL of credentialsSecret, and a volume into claimName",
    )?;
    let (bucket, prefix) = path.split_once('/').unwrap_or((path, ""));
    if bucket.is_empty()
        || !bucket.chars().all(|letter| letter.is_ascii_alphanumeric() || "-._".contains(letter))
    {
        return Err(
            "the name of the bucket comes after s3://; a server's address and keys go into credentialsSecret",
        );
    }
    let parts: Vec<&str> =
        [bucket].into_iter().chain(prefix.split('/').filter(|part| !part.is_empty())).collect();
    if parts.iter().any(|part| [".", ".."].contains(part) || part.chars().any(char::is_control)) {
        return Err("the prefix must not contain '.' or '..' as a path segment, or control characters");
    }
    Ok(format!("s3://{}", parts.join("/")))
}
