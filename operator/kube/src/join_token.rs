//! Creates and redeems join tokens in a cluster. With a join token, a peer outside the cluster gets its
//! certificate from the operator, once.
//!
//! A Secret for each token holds its digest, the peer that may join, the expiry, and whether it was used. An
//! account that may create Secrets in a network's namespace can therefore let peers join.

use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use jiff::{SignedDuration, Timestamp};
use kube::Client;
use serde_json::{Value, json};
use sorcha_operator_plan::{Validated, names};
use sorcha_operator_services::enrolment::{
    Failure, Refusal, check_token, expiry, new_join_token, token_record,
};
use sorcha_pki::TrustBundle;
use sorcha_pki::enrolment::{JoinToken, NetworkRef};

use crate::{ApiError, Kind, Objects, StoredManifest, none_if_status};

/// Label of these Secrets, with the network's name. They have no other label of the network, because its plan
/// does not own them.
const LABEL: &str = "sorcha.org/join";
/// How long used and expired Secrets are kept, to explain why a token is refused. Creating a token deletes
/// older ones.
const KEPT: SignedDuration = SignedDuration::from_hours(24);

/// Makes a token with which a peer of this name can join the network once. It is not valid until [`store`]
/// has stored it.
pub async fn draft(
    client: &Client,
    place: &NetworkRef,
    peer: &str,
) -> Result<(Validated, JoinToken), Failure> {
    let objects = Objects::new(client.clone());
    let network = network(&objects, place).await?.ok_or_else(|| {
        Failure::Usage(format!("there is no network {place}: `kubectl get spn --all-namespaces` lists them"))
    })?;
    let trust = names::trust_bundle(&network.name);
    let trust = objects.get(Kind::ConfigMap, &place.namespace, &trust).await?;
    let root = trust.as_ref().and_then(|trust| trust["data"]["ca.crt"].as_str());
    let root = root.and_then(|pem| TrustBundle::from_pem(pem.as_bytes()).ok());
    let root = root.as_ref().and_then(|bundle| bundle.roots().next()).ok_or_else(|| {
        let message = "has no certificate authority yet: `kubectl describe spn` says why";
        Failure::Refused(format!("the network {place} {message}"))
    })?;
    let token = new_join_token(&network, peer, place, root.der())?;
    Ok((network, token))
}

/// Makes a token of [`draft`] valid.
pub async fn store(
    client: &Client,
    network: &Validated,
    token: &JoinToken,
    validity: Duration,
    now: Timestamp,
) -> Result<(), Failure> {
    let objects = Objects::new(client.clone());
    let secret = secret(network, token, expiry(validity, now));
    objects.create(Kind::Secret, &token.place.namespace, &secret).await?;
    delete_old(&objects, &token.place, now).await;
    Ok(())
}

impl From<ApiError> for Failure {
    fn from(error: ApiError) -> Self {
        let message = error.to_string();
        if error.code().is_none() { Self::Unreachable(message) } else { Self::Refused(message) }
    }
}

/// The manifest of a network; none if it does not exist or is not valid.
pub async fn network(objects: &Objects, place: &NetworkRef) -> Result<Option<Validated>, ApiError> {
    let found = objects.get(Kind::SorchaPeerNetwork, &place.namespace, &place.network).await?;
    let stored = found.and_then(|found| serde_json::from_value(found).ok()).map(StoredManifest::read);
    Ok(stored.and_then(|stored| stored.validate_for_enrolment()))
}

fn secret_name(network: &str, id: &str) -> String {
    format!("{network}-join-{id}")
}

fn secret(network: &Validated, token: &JoinToken, expires: Timestamp) -> Value {
    let owner = network.uid.as_ref().map(|uid| {
        json!([{
            "apiVersion": sorcha_crds::API_VERSION, "kind": sorcha_crds::KIND, "name": network.name, "uid": uid,
        }])
    });
    let [uri, digest, expires] = token_record(token, expires);
    json!({
        "apiVersion": "v1", "kind": "Secret", "type": "sorcha.org/join-token",
        "metadata": {
            "name": secret_name(&network.name, &token.id),
            "labels": { LABEL: network.name },
            "ownerReferences": owner,
        },
        "stringData": { "uri": uri, "digest": digest, "expires": expires },
    })
}

/// Deletes the Secrets of old tokens. Errors are ignored, as the next call repeats it.
async fn delete_old(objects: &Objects, place: &NetworkRef, now: Timestamp) {
    let params = kube::api::ListParams::default().labels(&format!("{LABEL}={}", place.network));
    let request = kube::core::Request::new(Kind::Secret.collection(&place.namespace)).list(&params);
    let Ok(list) = objects.ask::<Value>("list", Kind::Secret, "", request).await else { return };
    for secret in list["items"].as_array().into_iter().flatten() {
        let is_over = time(secret, "expires").is_none_or(|expires| expires + KEPT < now);
        if is_over && let Some(name) = secret["metadata"]["name"].as_str() {
            let params = kube::api::DeleteParams::default();
            let _ = objects.delete(Kind::Secret, &place.namespace, name, &params).await;
        }
    }
}

fn text(secret: &Value, key: &str) -> Option<String> {
    String::from_utf8(STANDARD.decode(secret["data"][key].as_str()?).ok()?).ok()
}

fn time(secret: &Value, key: &str) -> Option<Timestamp> {
    text(secret, key)?.parse().ok()
}

/// Marks a token as used. Only the first of two concurrent calls succeeds, as the Secret's version changes.
pub async fn redeem(
    objects: &Objects,
    place: &NetworkRef,
    token: &JoinToken,
    now: Timestamp,
) -> Result<(), Refusal> {
    let name = secret_name(&place.network, &token.id);
    let secret = objects.get(Kind::Secret, &place.namespace, &name).await?.ok_or(Refusal::JoinUnknown)?;
    let record = ["uri", "digest", "expires"].map(|key| text(&secret, key).unwrap_or_default());
    check_token(token, &record, time(&secret, "used"), now)?;
    let used = STANDARD.encode(format!("{now:.0}"));
    let change = json!({
        "metadata": { "resourceVersion": secret["metadata"]["resourceVersion"] }, "data": { "used": used },
    });
    let merged = objects.merge(Kind::Secret, &place.namespace, &name, &change).await;
    none_if_status(409, merged)?.map(drop).ok_or(Refusal::JoinUsed(now))
}
