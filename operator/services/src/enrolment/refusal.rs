//! The reasons for which the enrolment server refuses a peer's request for a certificate, each with its gRPC
//! code and its label for logs and metrics. The messages are sent to the peer, which logs them.

use std::net::IpAddr;

use jiff::Timestamp;
use sorcha_pki::{AuthorityError, CheckError, RequestError, SpiffeId};
use tonic::{Code, Status};

use crate::error_chain;
use crate::peers::printable;

/// Why no certificate was issued. Nothing else has changed, except that [`Refusal::Authority`] may have used
/// up a join token.
#[derive(Debug, thiserror::Error)]
pub enum Refusal {
    #[error("{source_address} has sent too many requests: try again in {seconds} s")]
    TooOften { source_address: IpAddr, seconds: u64 },
    #[error("the request has {bytes} bytes; at most {most} are accepted")]
    TooLarge { bytes: usize, most: usize },
    #[error(transparent)]
    Request(#[from] RequestError),
    #[error("the requested identity is not valid: {0}")]
    Identity(#[from] sorcha_pki::SpiffeError),
    #[error(
        "the request carries no proof: send a pod's token, a join token or the certificate to be renewed"
    )]
    NoProof,
    #[error("the token has the wrong audience: mount a projected token with the audience {wanted}")]
    Audience { wanted: &'static str },
    #[error("the token is refused: {0}")]
    Token(String),
    /// A token of a person or a controller.
    #[error("the token is bound to no pod: use a projected ServiceAccount token, which identifies the pod")]
    NotOfAPod,
    #[error("the pod {0}, for which the token was issued, no longer exists")]
    PodGone(String),
    /// A pod of a Deployment, of another StatefulSet, ...
    #[error("the pod {pod} is not a peer of {network}: {why}")]
    NotAPeer { pod: String, network: String, why: &'static str },
    #[error(
        "the proof is of {proven}, and the certificate was requested for {asked}: a peer gets one only for itself"
    )]
    OtherIdentity { proven: String, asked: SpiffeId },
    #[error(
        "the join token is unknown: it expired, was withdrawn, or belongs to another network. Create a new one"
    )]
    JoinUnknown,
    #[error("the join token was used at {0:.0} already, and is valid once. Create a new one")]
    JoinUsed(Timestamp),
    #[error("the join token expired at {0:.0}: create a new one")]
    JoinExpired(Timestamp),
    #[error("the certificate to be renewed is refused: {0}")]
    Certificate(#[from] CheckError),
    #[error(
        "the certificate to be renewed was signed by a former root, and its validity begins after that root was replaced"
    )]
    AfterItsRoot,
    #[error(
        "the certificate expired at {ended:.0}, and the 30-day grace period for renewal has ended: the peer must join again"
    )]
    GraceOver { ended: Timestamp },
    #[error("{0} is revoked in the manifest (spec.revoked): it gets no certificate")]
    Revoked(SpiffeId),
    /// The peer was scaled down.
    #[error("the manifest no longer has a peer {0}")]
    NotWanted(String),
    #[error("the network {0} does not exist, or its manifest is not valid")]
    NoNetwork(String),
    #[error("a request to the API server failed: {0}")]
    ApiServer(String),
    /// The authority cannot be read, or cannot sign.
    #[error("{0}")]
    Authority(String),
    #[error("the certificate could not be issued: {0}")]
    Issue(#[from] AuthorityError),
}

impl Refusal {
    /// The reason in logs and metrics.
    pub fn reason(&self) -> &'static str {
        self.kind().0
    }

    /// The reason, and the code of the response.
    fn kind(&self) -> (&'static str, Code) {
        match self {
            Self::TooOften { .. } => ("too_often", Code::ResourceExhausted),
            Self::TooLarge { .. } => ("too_large", Code::InvalidArgument),
            Self::Request(RequestError::Unreadable) => ("request_unreadable", Code::InvalidArgument),
            Self::Request(RequestError::KeyType) => ("key_type", Code::InvalidArgument),
            Self::Request(RequestError::BadSignature) => ("request_signature", Code::InvalidArgument),
            Self::Identity(_) => ("identity", Code::InvalidArgument),
            Self::NoProof => ("no_proof", Code::Unauthenticated),
            Self::Audience { .. } => ("audience", Code::Unauthenticated),
            Self::Token(_) => ("token", Code::Unauthenticated),
            Self::NotOfAPod => ("not_of_a_pod", Code::Unauthenticated),
            Self::PodGone(_) => ("pod_gone", Code::Unauthenticated),
            Self::JoinUnknown => ("join_unknown", Code::Unauthenticated),
            Self::JoinUsed(_) => ("join_used", Code::Unauthenticated),
            Self::JoinExpired(_) => ("join_expired", Code::Unauthenticated),
            Self::NotAPeer { .. } => ("not_a_peer", Code::PermissionDenied),
            Self::OtherIdentity { .. } => ("other_identity", Code::PermissionDenied),
            Self::Certificate(CheckError::Revoked { .. }) | Self::Revoked(_) => {
                ("revoked", Code::PermissionDenied)
            }
            Self::Certificate(_) | Self::AfterItsRoot => ("certificate", Code::PermissionDenied),
            Self::GraceOver { .. } => ("grace_over", Code::PermissionDenied),
            Self::NotWanted(_) => ("not_wanted", Code::PermissionDenied),
            Self::NoNetwork(_) => ("no_network", Code::Unavailable),
            Self::ApiServer(_) => ("api_server", Code::Unavailable),
            Self::Authority(_) | Self::Issue(_) => ("authority", Code::Unavailable),
        }
    }

    /// The message on one line and of bounded length, since parts of it come from the request.
    pub fn message(&self) -> String {
        printable(&error_chain(self))
    }

    /// The response to the peer. Only the operator's log has the errors of the API server and the authority.
    pub fn status(&self) -> Status {
        let message = match self {
            Self::ApiServer(_) | Self::Authority(_) | Self::Issue(_) => {
                "the operator cannot issue certificates now: its log says why; try again later".to_owned()
            }
            _ => self.message(),
        };
        Status::new(self.kind().1, message)
    }
}
