//! Requests to the validator as Sorcha's services write them, and the transactions that the validator makes
//! of them.

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use serde_json::{Value, json};
use sorcha_e2e::client::text;

use super::docket::{cut_to_milliseconds, now, sha256, unique};

pub(crate) const VALIDATE: &str = "/api/v1/transactions/validate";
/// A blueprint that every stand-in validator knows from its start.
pub(crate) const BLUEPRINT: &str = "known-everywhere";

/// A valid submission with a new id.
pub(crate) fn valid(register: &str) -> Value {
    with_payload(register, &json!({ "n": unique() }))
}

/// A valid submission whose id is the hash of its payload, as that of an action is.
pub(crate) fn with_payload(register: &str, payload: &Value) -> Value {
    let hash = sha256(&payload.to_string());
    let key = URL_SAFE_NO_PAD.encode([1; 32]);
    let signature = URL_SAFE_NO_PAD.encode([2; 64]);
    json!({
        "transactionId": hash, "registerId": register, "blueprintId": BLUEPRINT, "actionId": "0", "payload": payload,
        "payloadHash": hash, "createdAt": now(),
        "signatures": [{ "publicKey": key, "signatureValue": signature, "algorithm": "ED25519" }],
    })
}

/// A submission with a new id, in which `changes` replace fields.
pub(crate) fn changed(register: &str, changes: &Value) -> Value {
    change(valid(register), changes)
}

pub(crate) fn change(mut submission: Value, changes: &Value) -> Value {
    for (name, value) in changes.as_object().into_iter().flatten() {
        submission[name] = value.clone();
    }
    submission
}

pub(crate) fn id(submission: &Value) -> &str {
    text(&submission["transactionId"])
}

/// A field by its name in any case, as .NET reads it; null if it is missing.
pub(super) fn field<'a>(object: &'a Value, name: &str) -> &'a Value {
    let mut fields = object.as_object().into_iter().flatten();
    fields.find(|(key, _)| key.eq_ignore_ascii_case(name)).map_or(&Value::Null, |(_, value)| value)
}

/// The transaction in a docket. `payload`: the submission's, compact and in its order.
pub(crate) fn to_transaction(submission: &Value, payload: &str) -> Value {
    let field = |name| field(submission, name);
    let register = text(field("registerId"));
    let id = text(field("transactionId"));
    let signature = &field("signatures")[0];
    let kind = u8::from(field("metadata")["Type"] != "Control");
    json!({
        "@context": "https://sorcha.dev/contexts/blockchain/v1.jsonld", "@type": "Transaction",
        "@id": format!("did:sorcha:register:{register}/tx/{id}"), "registerId": register, "txId": id,
        "prevTxId": text(field("previousTransactionId")), "docketNumber": null, "version": 1,
        "senderWallet": signature["publicKey"], "recipientsWallets": [], "timeStamp": cut_to_milliseconds(field("createdAt")),
        "metaData": {
            "registerId": register, "transactionType": kind, "blueprintId": field("blueprintId"), "instanceId": null,
            "actionId": text(field("actionId")).parse::<u32>().ok(), "nextActionId": null, "trackingData": null,
        },
        "payloadCount": 1,
        "payloads": [{
            "walletAccess": [], "payloadSize": payload.len(), "hash": field("payloadHash"), "data": URL_SAFE_NO_PAD.encode(payload),
            "payloadFlags": null, "iv": null, "challenges": null, "contentType": null, "contentEncoding": "base64url",
        }],
        "signature": signature["signatureValue"],
    })
}
