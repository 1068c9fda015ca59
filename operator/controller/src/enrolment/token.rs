//! Verifies the service-account token with which a peer asks for a certificate, and finds the pod that it is
//! bound to. Uses either a TokenReview or the API server's public keys.

use jiff::Timestamp;
use k8s_openapi::api::authentication::v1::{TokenReview, TokenReviewSpec};
use kube::api::PostParams;
use kube::{Api, Client};
use sorcha_operator_kube::{DEADLINE, ask};
use sorcha_operator_services::enrolment::Refusal;
use sorcha_pki::enrolment::AUDIENCE;
use sorcha_service_accounts::Token;

use super::keys::{IssuerKeys, refuse};

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct TokenPod {
    pub(super) namespace: String,
    pub(super) name: String,
    pub(super) uid: String,
}

pub(crate) enum TokenVerifier {
    /// By a TokenReview, which needs a permission for the whole cluster.
    Review(Client),
    /// By the API server's public keys, which every service account may read.
    Keys(IssuerKeys),
}

impl TokenVerifier {
    /// TokenReview needs a cluster-wide permission, which an operator limited to some namespaces lacks. The
    /// keys need no special one.
    pub(crate) fn new(client: Client, is_cluster_wide: bool) -> Self {
        if is_cluster_wide { Self::Review(client) } else { Self::Keys(IssuerKeys::new(client)) }
    }

    pub(super) async fn pod_of(&self, token: &str, now: Timestamp) -> Result<TokenPod, Refusal> {
        // A token for another audience must not be passed on.
        if !Token::parse(token).map_err(refuse)?.unverified_claims().is_for(AUDIENCE) {
            return Err(Refusal::Audience { wanted: AUDIENCE });
        }
        match self {
            Self::Review(client) => review(client, token).await,
            Self::Keys(keys) => {
                let bound = keys.check(token, now).await?.kubernetes.ok_or(Refusal::NotOfAPod)?;
                let pod = bound.pod.ok_or(Refusal::NotOfAPod)?;
                Ok(TokenPod { namespace: bound.namespace, name: pod.name, uid: pod.uid })
            }
        }
    }
}

async fn review(client: &Client, token: &str) -> Result<TokenPod, Refusal> {
    let spec = TokenReviewSpec { token: Some(token.to_owned()), audiences: Some(vec![AUDIENCE.to_owned()]) };
    let review = TokenReview { spec, ..TokenReview::default() };
    let api: Api<TokenReview> = Api::all(client.clone());
    let answer = ask("create TokenReview", DEADLINE, api.create(&PostParams::default(), &review)).await?;
    let status = answer.status.unwrap_or_default();
    let is_for_us = status.audiences.iter().flatten().any(|audience| audience == AUDIENCE);
    if status.authenticated != Some(true) || !is_for_us {
        let why = status.error.unwrap_or_else(|| "the API server does not know it".to_owned());
        return Err(Refusal::Token(why));
    }
    let user = status.user.unwrap_or_default();
    // `system:serviceaccount:<namespace>:<name>`
    let name = user.username.unwrap_or_default();
    let namespace = name.strip_prefix("system:serviceaccount:").and_then(|rest| rest.split(':').next());
    let extra = user.extra.unwrap_or_default();
    let extra_value = |key: &str| extra.get(&format!("authentication.kubernetes.io/{key}"))?.first().cloned();
    let pod = namespace.zip(extra_value("pod-name")).zip(extra_value("pod-uid"));
    let ((namespace, name), uid) = pod.ok_or(Refusal::NotOfAPod)?;
    Ok(TokenPod { namespace: namespace.to_owned(), name, uid })
}
