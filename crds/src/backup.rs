//! The types of `spec.backup`. A writer pod copies what one peer holds to a bucket or a volume, and can
//! restore a backup first.

use kube::KubeSchema;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::duration::DurationText;
use crate::pool::Resources;

/// A continuous backup.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase", default = "Backup::default")]
#[x_kube(validation = Rule::new("has(self.to) ? !has(self.claimName) : (has(self.claimName) || (has(self.restore) && has(self.restore.from)))")
    .message("give either spec.backup.to, for a bucket, or spec.backup.claimName, for a volume. To restore without backing up, give only spec.backup.restore.from."))]
pub struct Backup {
    /// The S3 bucket to back up to, as `s3://BUCKET/PREFIX`. Set either `to` or `claimName`. To restore without backing up, omit both and
    /// set `restore.from`. Default: none.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 500))]
    pub to: Option<String>,
    /// The name of a Secret with the credentials for the bucket, in the network's namespace. It must contain `AWS_ACCESS_KEY_ID` and
    /// `AWS_SECRET_ACCESS_KEY`. It may also contain `AWS_REGION`, `AWS_ENDPOINT_URL`, and the S3 server's root certificate as `ca.crt`. A
    /// backup to a bucket needs this field or `serviceAccountName`. Default: none.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253), regex(pattern = r"^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$"))]
    pub credentials_secret: Option<String>,
    /// The name of a PersistentVolumeClaim to back up to, in the network's namespace. The backup is written to a directory named after the
    /// network id. Set either `to` or `claimName`. Default: none.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253), regex(pattern = r"^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$"))]
    pub claim_name: Option<String>,
    /// The name of a Secret with the key that encrypts the backup, in the network's namespace. Its entry
    /// `backup.key` must contain the output of `sorcha-peer backup key`. Keep a copy outside the cluster,
    /// because you cannot restore the backup without the key. A backup needs this field or `unencrypted`.
    /// Default: none.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253), regex(pattern = r"^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$"))]
    pub key_secret: Option<String>,
    /// If true, the backup may be written without `keySecret`. Anyone who can read such a backup can read all transactions, including
    /// those of private registers. Default: false.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub unencrypted: bool,
    /// The interval between backup runs. Each run copies only what has changed. Limits: 1s to 24h. Default: 1m.
    pub every: DurationText,
    /// How long the backup keeps a transaction after the peer has deleted it. Limits: 1m to 87600h. Default: forever.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub retention: Option<DurationText>,
    /// How long the backup keeps the body of an erased transaction. The time starts when the backup records the erasure. Limits: 1s to
    /// 8760h. Default: 7d.
    pub erasure_delay: DurationText,
    /// The name of the peer to back up. The backup contains only the registers that this peer stores. If the peer is unavailable for
    /// five minutes, the operator switches to another peer that stores the same registers. Default: the first peer in the default pool.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 63), regex(pattern = r"^[a-z0-9]([-a-z0-9]*[a-z0-9])?$"))]
    pub peer: Option<String>,
    /// CPU and memory for the backup pod. Default: requests of 50m CPU and 128Mi memory, and no limits.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub resources: Option<Resources>,
    /// The ServiceAccount of the backup pod. Use it to give the pod access to the bucket through a cloud role, such as an AWS IAM role for
    /// service accounts (IRSA). Default: the ServiceAccount of the peers.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253), regex(pattern = r"^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$"))]
    pub service_account_name: Option<String>,
    /// Restores the existing backup into the network before new backup runs begin. Write `restore: {}` to restore everything. Remove this
    /// field when the restore has finished. Otherwise, the restore runs again if the backed-up peer gets a new volume, or if another
    /// peer takes its place. Changing the restore options also starts a new restore. Default: nothing is restored.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub restore: Option<Restore>,
}

impl Default for Backup {
    fn default() -> Self {
        Self {
            to: None,
            credentials_secret: None,
            claim_name: None,
            key_secret: None,
            unencrypted: false,
            every: DurationText::new("1m"),
            retention: None,
            erasure_delay: DurationText::new("7d"),
            peer: None,
            resources: None,
            service_account_name: None,
            restore: None,
        }
    }
}

/// Where a restore reads, and what it brings back.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct Restore {
    /// The S3 bucket to restore from, as `s3://BUCKET/PREFIX`. The restore only reads this location, so use
    /// this field to fill a test network from your production backup. Default: the location that the network
    /// backs up to.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 500))]
    pub from: Option<String>,
    /// The name of a Secret with the credentials for the bucket in `from`, in the network's namespace. Read-only credentials are enough.
    /// Default: the Secret in `spec.backup.credentialsSecret`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253), regex(pattern = r"^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$"))]
    pub credentials_secret: Option<String>,
    /// The name of a Secret whose entry `backup.key` decrypts the backup in `from`, in the network's namespace. Default: the Secret in
    /// `spec.backup.keySecret`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253), regex(pattern = r"^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$"))]
    pub key_secret: Option<String>,
    /// The SHA-256 fingerprints of root certificates in the backup that you want the network to trust. For example, if you have lost a
    /// cluster, list the fingerprint of that cluster's root certificate. Peers use these roots only to verify transactions, never to
    /// authenticate connections. The roots stay trusted after you remove this field. While this list is empty, a restore that finds an
    /// unknown root waits for you to list it. Limits: at most 32 entries. Default: none.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 32), inner(length(min = 1, max = 128)))]
    pub trust_roots: Vec<String>,
    /// Restores only the transactions that were published up to this time. Use RFC 3339 format, including the time zone. Member removals
    /// and erasures that happened after this time still apply. Default: no time limit.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 40))]
    pub until: Option<String>,
    /// Restores only these registers. Limits: at most 256 entries. Default: all registers.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 256), inner(length(min = 1, max = 128)))]
    pub registers: Vec<String>,
    /// Leaves out these series, such as one that a test network wrote. A series is the backup of one peer's
    /// disk. Limits: at most 32 entries. Default: none.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 32), inner(length(min = 1, max = 128)))]
    pub skip_series: Vec<String>,
    /// If true, the restore includes what another network with the same names wrote while the backed-up
    /// network was running. Default: false.
    pub include_copies: bool,
    /// If true, the restore includes transactions that retention had deleted, provided that the current retention settings would keep them.
    /// Default: false.
    pub include_expired: bool,
    /// If true, the restore includes transactions from peers that the backup records as revoked. The entries in `spec.revoked` still apply.
    /// Default: false.
    pub ignore_revocations: bool,
    /// If true, the restore includes the positions of cursors. If false, applications receive the restored transactions again. Default:
    /// true.
    pub cursors: bool,
}

impl Default for Restore {
    fn default() -> Self {
        Self {
            from: None,
            credentials_secret: None,
            key_secret: None,
            trust_roots: Vec::new(),
            until: None,
            registers: Vec::new(),
            skip_series: Vec::new(),
            include_copies: false,
            include_expired: false,
            ignore_revocations: false,
            cursors: true,
        }
    }
}
