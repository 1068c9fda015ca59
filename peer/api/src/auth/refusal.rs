//! Why a caller is not accepted as an application, with the message that it gets on the port for
//! applications.

use sorcha_peer_node::telemetry::metrics::RefusalReason;
use sorcha_text::excerpt;

use crate::auth::applications::ServiceAccount;
use crate::error::{ApiError, ErrorKind};

/// Where the applications of the port are listed. The peer cannot tell whether an operator has written its
/// file.
pub(crate) const PORT_LIST: &str = "the network's applications (a SorchaApplication, spec.applications of the manifest, or applications.yaml)";

/// Why a token is not that of an application.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum TokenRefusal {
    Missing,
    /// No application has it, and it is no token of a service account.
    Unknown,
    WrongAudience {
        presented: Vec<String>,
        expected: String,
    },
    Expired,
    NotYetValid,
    /// No key of the cluster has signed it.
    Unsigned,
    /// It is valid, and no application has its account.
    UnknownAccount(ServiceAccount),
    /// The list of applications, a part of it, or the keys of the cluster cannot be read.
    NotConfigured,
}

impl TokenRefusal {
    pub(crate) fn reason(&self) -> RefusalReason {
        match self {
            Self::Missing => RefusalReason::NoToken,
            Self::Unknown => RefusalReason::UnknownToken,
            Self::WrongAudience { .. } => RefusalReason::WrongAudience,
            Self::Expired | Self::NotYetValid => RefusalReason::Expired,
            Self::Unsigned => RefusalReason::NotSigned,
            Self::UnknownAccount(_) => RefusalReason::UnknownAccount,
            Self::NotConfigured => RefusalReason::NotConfigured,
        }
    }
}

impl From<TokenRefusal> for ApiError {
    fn from(refusal: TokenRefusal) -> Self {
        let message = match &refusal {
            TokenRefusal::Missing => {
                "the request has no token: send an application's token as `Authorization: Bearer TOKEN` (clients: SORCHA_TOKEN_FILE)"
                    .to_owned()
            }
            TokenRefusal::Unknown => format!("the token is unknown: send the token of one of {PORT_LIST}"),
            TokenRefusal::WrongAudience { presented, expected } => format!(
                "the token has the wrong audience, '{}': send a projected service-account token with audience '{expected}'",
                excerpt(&presented.join(", "))
            ),
            TokenRefusal::Expired => {
                "the token has expired: read its file again, where Kubernetes renews it".to_owned()
            }
            TokenRefusal::NotYetValid => {
                "the token is not valid yet: check the clocks of this peer and of the API server".to_owned()
            }
            TokenRefusal::Unsigned => {
                "the token is not signed by the cluster of this peer: send a token of that cluster, or give the application a token of its own"
                    .to_owned()
            }
            TokenRefusal::UnknownAccount(account) => {
                format!(
                    "no application has the service account '{account}': add it to {PORT_LIST}. If it has a SorchaApplication, \
                     `kubectl get sorchaapplications -o wide` says why that is refused"
                )
            }
            TokenRefusal::NotConfigured => {
                "this peer cannot check the token, because a file in listen.applicationsDirectory is missing or not valid: its log names the file"
                    .to_owned()
            }
        };
        match refusal {
            TokenRefusal::UnknownAccount(_) => Self::new(ErrorKind::Denied, message),
            TokenRefusal::NotConfigured => Self::new(ErrorKind::Unavailable, message),
            _ => Self::new(ErrorKind::Unauthenticated, message).with_field("Authorization"),
        }
    }
}
