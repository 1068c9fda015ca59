//! Has a network's root certificate signed by the cert-manager issuer in `spec.tls.issuer`, with one
//! CertificateRequest per root (v1, <https://cert-manager.io/docs/usage/certificaterequest/>). The root's key
//! stays in memory until the request is answered. If the operator exits before that, its successor creates a
//! new request.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use kube::api::{DeleteParams, PostParams};
use kube::core::{ApiResource, DynamicObject, GroupVersionKind};
use kube::{Api, Client};
use parking_lot::Mutex;
use serde_json::{Value, json};
use sorcha_crds::Issuer;
use sorcha_operator_kube::{REQUEST_DEADLINE, ask};
use sorcha_operator_plan::names::{self, MANAGER};
use sorcha_pki::{Authority, UnsignedAuthority};
use tokio::time::Instant;

use super::cache::SecretKey;
use super::secret::owner;
use super::{CaError, CaScope};

/// Requested validity of a root: ten years, as for self-signed ones.
const DURATION: &str = "87600h";
/// Time to wait for an automatic issuer (guess). Later reconciles check slower issuers again.
const WAIT_MAX: Duration = Duration::from_secs(5);
const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// A request still unsigned after this time is replaced, because the cause of its failure may have been
/// fixed. Guess: long enough for a person to inspect or approve it.
const REPLACED_AFTER: Duration = Duration::from_secs(60 * 60);
/// Maximum number of pending requests. At the limit the first in key order is dropped, and created again
/// later.
const PENDING_MAX: usize = 1024;

/// A root that is to be signed.
struct Pending {
    issuer: Issuer,
    /// Name of the CertificateRequest.
    name: String,
    asked: Instant,
    unsigned: UnsignedAuthority,
}

/// Pending requests, by the Secret that will store the root.
pub(super) struct RootRequests {
    client: Client,
    pending: Mutex<BTreeMap<SecretKey, Arc<Pending>>>,
}

/// The state of a request.
enum Answer {
    Signed(Vec<u8>),
    /// Why it will not be signed, as a sentence.
    Refused(String),
    /// Why it is not signed yet, as a sentence.
    Pending(String),
    Gone,
}

impl RootRequests {
    pub(super) fn new(client: Client) -> Self {
        Self { client, pending: Mutex::default() }
    }

    fn api(&self, namespace: &str) -> Api<DynamicObject> {
        let kind = GroupVersionKind::gvk("cert-manager.io", "v1", "CertificateRequest");
        let resource = ApiResource::from_gvk_with_plural(&kind, "certificaterequests");
        Api::namespaced_with(self.client.clone(), namespace, &resource)
    }

    pub(super) fn forget(&self, namespace: &str, network: &str) {
        let secret = names::authority_secret(network);
        self.pending.lock().retain(|key, _| *key.0 != *namespace || *key.1 != *secret);
    }

    /// A root that this issuer has signed, or [`CaError::Awaited`].
    pub(super) async fn root(
        &self,
        scope: &CaScope,
        secret: &str,
        issuer: &Issuer,
    ) -> Result<Authority, CaError> {
        let key = scope.key(secret);
        let known = self.pending.lock().get(&key).filter(|pending| pending.issuer == *issuer).cloned();
        let pending = match known {
            Some(pending) => pending,
            None => self.ask(scope, secret, issuer).await?,
        };
        let over = || self.pending.lock().remove(&key);
        let why = loop {
            match self.look(scope, &pending.name).await? {
                Answer::Signed(certificates) => match pending.unsigned.signed(&certificates) {
                    Ok(root) if root.trust_domain() == scope.trust_domain => {
                        over();
                        return Ok(root);
                    }
                    Ok(root) => break format!("it was signed for the trust domain {}.", root.trust_domain()),
                    Err(error) => {
                        break format!(
                            "the signed certificate cannot be used as a certificate authority: {error}."
                        );
                    }
                },
                Answer::Refused(why) => break why,
                Answer::Pending(why) if pending.asked.elapsed() >= WAIT_MAX => break why,
                Answer::Pending(_) => {}
                Answer::Gone => {
                    over();
                    break "it was deleted, and is created again.".to_owned();
                }
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        };
        if pending.asked.elapsed() >= REPLACED_AFTER && over().is_some() {
            let api = self.api(&scope.namespace);
            let what = format!("delete CertificateRequest {}", pending.name);
            ask(what, REQUEST_DEADLINE, api.delete(&pending.name, &DeleteParams::default())).await?;
        }
        let why = format!("CertificateRequest {} to {} {}: {why}", pending.name, issuer.kind, issuer.name);
        Err(CaError::Awaited { why })
    }

    async fn ask(&self, scope: &CaScope, secret: &str, issuer: &Issuer) -> Result<Arc<Pending>, CaError> {
        let unsigned = UnsignedAuthority::generate(&scope.trust_domain).map_err(|error| {
            CaError::NotIssued(format!("the certificate of {secret} was not issued: {error}"))
        })?;
        let request = json!({
            "apiVersion": "cert-manager.io/v1",
            "kind": "CertificateRequest",
            "metadata": {
                "generateName": format!("{secret}-"),
                "namespace": scope.namespace,
                "labels": names::labels(&scope.network),
                "ownerReferences": owner(scope),
            },
            "spec": {
                "request": STANDARD.encode(unsigned.request_pem()),
                "isCA": true,
                "usages": ["cert sign", "crl sign"],
                "duration": DURATION,
                "issuerRef": { "name": issuer.name, "kind": issuer.kind, "group": issuer.group },
            },
        });
        let request = scope.common_metadata.add_to(request);
        let request: DynamicObject = serde_json::from_value(request)
            .map_err(|error| CaError::Awaited { why: format!("the request cannot be written: {error}") })?;
        let params = PostParams { field_manager: Some(MANAGER.to_owned()), ..PostParams::default() };
        let api = self.api(&scope.namespace);
        let what = format!("create CertificateRequest for {secret}");
        let made = ask(what, REQUEST_DEADLINE, api.create(&params, &request)).await;
        let made = made.map_err(|error| match error.code() {
            // The API server does not know the kind.
            Some(404) => {
                let why =
                    "this cluster has no CertificateRequests: install cert-manager, or remove spec.tls.issuer.";
                CaError::Awaited { why: why.to_owned() }
            }
            _ => error.into(),
        })?;
        let name = made.metadata.name.unwrap_or_default();
        let pending = Arc::new(Pending { issuer: issuer.clone(), name, asked: Instant::now(), unsigned });
        let mut all = self.pending.lock();
        if all.len() >= PENDING_MAX {
            all.pop_first();
        }
        all.insert(scope.key(secret), Arc::clone(&pending));
        Ok(pending)
    }

    async fn look(&self, scope: &CaScope, name: &str) -> Result<Answer, CaError> {
        let api = self.api(&scope.namespace);
        let what = format!("get CertificateRequest {name}");
        let found = ask(what, REQUEST_DEADLINE, api.get_opt(name)).await?;
        Ok(found.map_or(Answer::Gone, |it| answer(&it.data["status"])))
    }
}

fn answer(status: &Value) -> Answer {
    if let Some(certificates) = status["certificate"].as_str().and_then(|text| STANDARD.decode(text).ok()) {
        return Answer::Signed(certificates);
    }
    let conditions = || status["conditions"].as_array().into_iter().flatten();
    let of = |kind: &str| {
        conditions().find(|condition| condition["type"] == kind && condition["status"] == "True")
    };
    let message_of = |condition: &Value| {
        let message = condition["message"].as_str().unwrap_or_default().trim();
        if message.is_empty() {
            "it gives no reason.".to_owned()
        } else {
            format!("{}.", message.trim_end_matches('.'))
        }
    };
    let ready = conditions().find(|condition| condition["type"] == "Ready");
    let refused = of("Denied").or_else(|| of("InvalidRequest"));
    match (refused, ready) {
        (Some(refused), _) => Answer::Refused(format!("it was refused: {}", message_of(refused))),
        (_, Some(ready)) if ready["reason"] == "Failed" => {
            Answer::Refused(format!("it has failed: {}", message_of(ready)))
        }
        (_, Some(ready)) => Answer::Pending(format!("it is not signed yet: {}", message_of(ready))),
        _ => Answer::Pending(
            "it has no answer yet: is cert-manager running, and is the request approved?".to_owned(),
        ),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cert_manager_is_understood() {
        let words = |status: Value| match answer(&status) {
            Answer::Signed(certificates) => format!("signed {}", certificates.len()),
            Answer::Refused(why) => format!("refused: {why}"),
            Answer::Pending(why) => format!("waits: {why}"),
            Answer::Gone => "gone".to_owned(),
        };
        assert_eq!(words(json!({ "certificate": "YWJj" })), "signed 3");
        assert!(words(Value::Null).starts_with("waits: it has no answer"));
        let ready = |reason: &str| json!({ "type": "Ready", "status": "False", "reason": reason, "message": "Referenced issuer not found" });
        let pending = json!({ "conditions": [{ "type": "Approved", "status": "True" }, ready("Pending")] });
        assert_eq!(words(pending), "waits: it is not signed yet: Referenced issuer not found.");
        let failed = json!({ "conditions": [ready("Failed")] });
        assert_eq!(words(failed), "refused: it has failed: Referenced issuer not found.");
        let denied = json!({ "conditions": [{ "type": "Denied", "status": "True", "message": "no policy" }, ready("Denied")] });
        assert_eq!(words(denied), "refused: it was refused: no policy.");
    }
}
