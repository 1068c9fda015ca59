//! The causes that the operator reports. docs/reference/operator.md explains each of them.

use sorcha_problems::Code;

/// Defines [`Reason`] from a list of problem codes, each with its reasons.
macro_rules! reasons {
    ($($code:ident: [$($reason:ident),+ $(,)?],)+) => {
        /// The cause of a finding. Conditions show its name, so a released name never changes.
        #[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
        pub enum Reason {
            /// A reason of the kubelet or of a controller, such as `CrashLoopBackOff`, which is passed on as
            /// it is.
            Kubernetes(String),
            $($($reason,)+)+
        }

        impl Reason {
            /// The reason of a condition.
            pub fn as_str(&self) -> &str {
                match self {
                    Self::Kubernetes(reason) => reason,
                    $($(Self::$reason => stringify!($reason),)+)+
                }
            }

            pub(crate) fn code(&self) -> Code {
                match self {
                    Self::Kubernetes(_) => Code::NetworkDegraded,
                    $($(Self::$reason)|+ => Code::$code,)+
                }
            }
        }
    };
}

reasons! {
    PeerAway: [PeersSilent, NodeMaintenance],
    PartnerNotLinked: [PartnersApart],
    DuplicateIdentity: [DuplicateIdentity],
    StoreRefuses: [StoreRefuses],
    TransactionsQuarantined: [TransactionsQuarantined, PartnerQuarantined],
    CertificateEnds: [NotRenewed],
    AuthorityEnds: [AuthorityEnds, ApplicationRootExpires],
    RegisterSingleHolder: [SingleHolder],
    RegisterConflict: [RegisterConflict],
    ConfigFaulty: [PatternWithoutMatch, PeersShareNode, PeersShareZone, VolumesDiffer],
    RegisterChangeBlocked: [DeclarationRefused, DeclarationPending, RemovalWaiting, OwnerRemoved],
    BackupFails: [
        BackupFails, TooOld, NoReport, WriterNotRunning, WriterRefused, PeerMissing, SettingsUntried,
        AwaitsEncryption,
    ],
    BackupNotWhole: [
        NotWhole, ForeignWriter, ObjectsLocked, RegistersMissing, RegistersAwaited, RestoreIncomplete,
    ],
    ChangeStuck: [
        RolloutStopped, DrainStuck, NobodyStays, VolumesCannotGrow, RoutesPending, BalancersPending,
        AuthorityAnnounced, AuthorityRenewing, AuthorityAwaited, AuthorityAwaitsPartners,
        RestoreFails, UnknownRoots, TooManyRoots, ReplacingPeers, Draining, VolumesGrowing, PeersCopying,
        EvictionsHeld,
    ],
    NetworkDegraded: [
        InvalidManifest, FieldsLost, NameTaken, InvalidPodTemplate, ObjectInvalid, ObjectForbidden,
        ObjectRefused, RequestForbidden, ReconcileFailed, QuotaExceeded, PodSecurity, Unschedulable,
        PeerNotReady, ApplicationNotReady, PodNeverEnds, VolumeNodeAway, VolumeNotBound, VolumeTrouble,
        PeersLeftBehind, AuthorityMissing, AuthorityBroken, EnrolmentOff, ReloadRefused, TrustDomainShared,
        ApplicationRootMissing, ApplicationRootUnusable, ApplicationTokenMissing, ClusterKeysUnknown,
        GatewayApiMissing, RoutesForbidden, RouteRejected, GatewayTerminatesTls,
        NodeUnreachable, NodeGone, ApplicationsNotListed,
    ],
}

impl Reason {
    /// Whether all peers and applications still work, although the code is usually that of an error.
    pub(crate) fn is_warning(&self) -> bool {
        matches!(self, Self::PeersLeftBehind | Self::ReloadRefused | Self::VolumeTrouble)
    }
}
