//! Signs tokens as an API server does, for the tests of the crates that verify them.

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use ring::rand::SystemRandom;
use ring::signature::{
    ECDSA_P256_SHA256_FIXED_SIGNING, ECDSA_P384_SHA384_FIXED_SIGNING, EcdsaKeyPair, KeyPair as _,
};
use serde_json::{Value, json};

/// A new key pair.
#[derive(Debug)]
pub struct TokenSigner {
    id: &'static str,
    curve: &'static str,
    algorithm: &'static str,
    pair: EcdsaKeyPair,
}

impl TokenSigner {
    /// `curve` is `P-256` or `P-384`.
    pub fn new(id: &'static str, curve: &'static str) -> Self {
        let (kind, algorithm) = match curve {
            "P-384" => (&ECDSA_P384_SHA384_FIXED_SIGNING, "ES384"),
            _ => (&ECDSA_P256_SHA256_FIXED_SIGNING, "ES256"),
        };
        let random = SystemRandom::new();
        let key = EcdsaKeyPair::generate_pkcs8(kind, &random).expect("the system has entropy");
        let pair = EcdsaKeyPair::from_pkcs8(kind, key.as_ref(), &random).expect("ring has made the key");
        Self { id, curve, algorithm, pair }
    }

    /// The public key as a JWK.
    pub fn public_key(&self) -> Value {
        let point = &self.pair.public_key().as_ref()[1..];
        let (x, y) = point.split_at(point.len() / 2);
        let x = URL_SAFE_NO_PAD.encode(x);
        let y = URL_SAFE_NO_PAD.encode(y);
        json!({"kty": "EC", "kid": self.id, "crv": self.curve, "x": x, "y": y})
    }

    /// A token with these claims.
    pub fn sign(&self, claims: &Value) -> String {
        let encode = |part: &Value| URL_SAFE_NO_PAD.encode(part.to_string());
        let signed =
            format!("{}.{}", encode(&json!({"alg": self.algorithm, "kid": self.id})), encode(claims));
        let signature =
            self.pair.sign(&SystemRandom::new(), signed.as_bytes()).expect("the system has entropy");
        format!("{signed}.{}", URL_SAFE_NO_PAD.encode(signature))
    }
}
