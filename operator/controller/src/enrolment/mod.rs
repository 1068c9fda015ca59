//! The cluster's side of enrolment, in which a peer proves its identity and the operator issues its
//! certificate (port 7460, on every replica). Verifies the tokens of pods, and reads manifests and
//! certificate authorities for the server in `sorcha_operator_services`.

mod keys;
mod source;
mod token;

pub(crate) use source::ClusterSource;
pub(crate) use token::TokenVerifier;
