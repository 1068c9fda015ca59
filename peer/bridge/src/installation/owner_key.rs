//! Signs the owner's attestation that Sorcha requires when the bridge creates a replica.
//!
//! Sorcha accepts any key for this signature. A replica only receives what its home has written, so the key
//! is never needed again: it is generated for one signature and dropped.

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use ring::rand::SystemRandom;
use ring::signature::{Ed25519KeyPair, KeyPair as _};
use serde_json::value::RawValue;
use serde_json::{Value, json};

/// An attestation with its signature. `digest`: what to sign, in hexadecimal.
pub(crate) fn sign(attestation: &RawValue, digest: &str) -> Value {
    let document =
        Ed25519KeyPair::generate_pkcs8(&SystemRandom::new()).expect("the system has random numbers");
    let key = Ed25519KeyPair::from_pkcs8(document.as_ref()).expect("it was just made");
    // An invalid digest is signed as empty; Sorcha then refuses the signature, with a more helpful message.
    let signature = key.sign(&hex::decode(digest).unwrap_or_default());
    json!({
        "attestationData": attestation,
        "publicKey": URL_SAFE_NO_PAD.encode(key.public_key()),
        "signature": URL_SAFE_NO_PAD.encode(signature.as_ref()),
        "algorithm": "ED25519",
    })
}
