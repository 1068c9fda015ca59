//! The types of `spec.backup`. A writer pod copies what one peer holds to a bucket or a volume, and can restore from there first.

use kube::KubeSchema;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::duration::DurationText;
use crate::pool::Resources;

/// A continuous backup.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase", default = "Backup::default")]
#[x_kube(validation = Rule::new("has(self.to) != has(self.claimName)")
    .message("give either spec.backup.to, for a bucket, or spec.backup.claimName, for a volume."))]
pub struct Backup {
    /// The bucket, as `s3://BUCKET/PREFIX`. Bodies are as readable as the bucket. Default: none, and claimName is needed.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 500))]
    pub to: Option<String>,
    /// A Secret in the namespace of the network with `AWS_ACCESS_KEY_ID` and `AWS_SECRET_ACCESS_KEY`, and perhaps `AWS_REGION`,
    /// `AWS_ENDPOINT_URL` and the server's root as `ca.crt`. Default: none, and a bucket needs serviceAccountName.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253), regex(pattern = r"^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$"))]
    pub credentials_secret: Option<String>,
    /// A PersistentVolumeClaim in the namespace of the network. The backup is the folder on it that has the network id as its name.
    /// Default: none, and `to` is needed.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253), regex(pattern = r"^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$"))]
    pub claim_name: Option<String>,
    /// Time between two runs. A run that finds nothing new writes nothing. 1s to 24h; default 1m.
    pub every: DurationText,
    /// A transaction is deleted from the backup so long after the peer has removed it. 1m to 87600h; default: never.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub retention: Option<DurationText>,
    /// An erased body is dropped so long after its erasure has reached the backup. 1s to 8760h; default 7d.
    pub erasure_delay: DurationText,
    /// The peer that is backed up, such as `ledger-peers-0`. The backup has only the registers that this peer holds. Default: the first
    /// peer of the default pool.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 63), regex(pattern = r"^[a-z0-9]([-a-z0-9]*[a-z0-9])?$"))]
    pub peer: Option<String>,
    /// Processor and memory of the writer. Default: requests of 50m processor and 128Mi memory, no limits.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub resources: Option<Resources>,
    /// The ServiceAccount of the writer's pod, for clusters that give it a role of the cloud, such as by IRSA. Default: that of the peers.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253), regex(pattern = r"^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$"))]
    pub service_account_name: Option<String>,
    /// Restore the backup into the network first; `{}` restores everything. It runs once for each volume of the peer and each choice of
    /// these fields. Default: nothing is restored.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub restore: Option<Restore>,
}

impl Default for Backup {
    fn default() -> Self {
        Self {
            to: None,
            credentials_secret: None,
            claim_name: None,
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

/// What a restore brings back.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct Restore {
    /// SHA-256 fingerprints of roots in the backup that the network lacks, such as that of its lost certificate authority. Peers then
    /// accept transactions under them for good, and no links. At most 32; default: none, and the restore waits if the backup has such a root.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 32), inner(length(min = 1, max = 128)))]
    pub trust_roots: Vec<String>,
    /// Only transactions published up to this time, such as `2026-12-17T10:00:00Z`. Later removals and erasures apply all the same.
    /// Default: all.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 40))]
    pub until: Option<String>,
    /// Only these registers: labels, or names of private registers. At most 256; default: all.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 256), inner(length(min = 1, max = 128)))]
    pub registers: Vec<String>,
    /// Also transactions that have expired under an earlier retention, as far as the present one keeps them. Default false.
    pub include_expired: bool,
    /// Also transactions of signers that were revoked in the backup and are not in spec.revoked. Default false.
    pub ignore_revocations: bool,
    /// Restore the progress of cursors. Without it applications get the restored transactions again. Default true.
    pub cursors: bool,
}

impl Default for Restore {
    fn default() -> Self {
        Self {
            trust_roots: Vec::new(),
            until: None,
            registers: Vec::new(),
            include_expired: false,
            ignore_revocations: false,
            cursors: true,
        }
    }
}
