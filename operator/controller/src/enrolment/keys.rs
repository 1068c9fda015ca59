//! Verifies the service-account token with which a peer's pod asks for a certificate, using the keys that the API server publishes. An
//! operator that is limited to some namespaces uses this instead of a TokenReview, which needs a permission for the whole cluster.
//!
//! The caller checks whether the pod of a token still exists. The token's issuer is not checked: an API server may accept several
//! (`--service-account-issuer`), publishes only the first, and verifies the tokens of all of them with the published keys.
//!
//! Existing libraries for these tokens bring a second set of cryptography. ring verifies the signatures, except for P-521, which it
//! does not support.

use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use jiff::Timestamp;
use kube::Client;
use p521::ecdsa::signature::Verifier as _;
use parking_lot::Mutex;
use ring::signature::{
    ECDSA_P256_SHA256_FIXED, ECDSA_P384_SHA384_FIXED, RSA_PKCS1_2048_8192_SHA256, RsaPublicKeyComponents,
    UnparsedPublicKey,
};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use sorcha_operator_kube::{DEADLINE, ask};
use sorcha_operator_services::enrolment::Refusal;
use tokio::time::Instant;

/// How long the keys are cached (guess). The API server publishes a key before it signs with it (`--service-account-key-file`). A removed
/// key is refused after this time.
const CACHED: Duration = Duration::from_secs(300);
/// Minimum interval between key fetches caused by an unknown key.
const REREAD_INTERVAL: Duration = Duration::from_secs(10);
/// Maximum number of keys to use.
const KEYS_MAX: usize = 32;

/// The API server's keys, as a JWK Set (RFC 7517).
#[derive(Debug, Default, Deserialize)]
struct KeySet {
    keys: Vec<Key>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct Key {
    kid: String,
    kty: String,
    n: String,
    e: String,
    crv: String,
    x: String,
    y: String,
}

/// The first part of a token (RFC 7515 § 4).
#[derive(Debug, Deserialize)]
struct Header {
    alg: String,
    #[serde(default)]
    kid: String,
}

/// The claims of a token (RFC 7519 § 4) that are used.
#[derive(Debug, Clone, Deserialize)]
pub(super) struct Claims {
    aud: Option<Audiences>,
    exp: Option<i64>,
    nbf: Option<i64>,
    #[serde(rename = "kubernetes.io")]
    pub(super) kubernetes: Option<Bound>,
}

#[derive(Debug, Clone, Deserialize)]
#[serde(untagged)]
enum Audiences {
    One(String),
    Several(Vec<String>),
}

/// The namespace and pod that a token is bound to.
#[derive(Debug, Clone, Deserialize)]
pub(super) struct Bound {
    pub(super) namespace: String,
    pub(super) pod: Option<Named>,
}

#[derive(Debug, Clone, Deserialize)]
pub(super) struct Named {
    pub(super) name: String,
    pub(super) uid: String,
}

impl Claims {
    /// Reads the claims without verifying them, to refuse obviously wrong tokens without a request.
    pub(super) fn of(token: &str) -> Result<Self, Refusal> {
        let parts: Vec<&str> = token.split('.').collect();
        let [_header, claims, _signature] = parts[..] else { return Err(unreadable()) };
        part(claims)
    }

    pub(super) fn is_for(&self, audience: &str) -> bool {
        match &self.aud {
            None => false,
            Some(Audiences::One(one)) => one == audience,
            Some(Audiences::Several(several)) => several.iter().any(|one| one == audience),
        }
    }
}

fn unreadable() -> Refusal {
    Refusal::Token("it is no token of a service account".to_owned())
}

fn part<T: DeserializeOwned>(text: &str) -> Result<T, Refusal> {
    let json = URL_SAFE_NO_PAD.decode(text).map_err(|_| unreadable())?;
    serde_json::from_slice(&json).map_err(|_| unreadable())
}

/// The keys with which the API server signs tokens.
pub(crate) struct IssuerKeys {
    client: Client,
    known: Mutex<Option<Known>>,
}

struct Known {
    keys: Vec<Key>,
    read: Instant,
}

impl IssuerKeys {
    pub(super) fn new(client: Client) -> Self {
        Self { client, known: Mutex::default() }
    }

    /// Verifies signature and time, and returns the claims.
    pub(super) async fn check(&self, token: &str, now: Timestamp) -> Result<Claims, Refusal> {
        let (signed, signature) = token.rsplit_once('.').ok_or_else(unreadable)?;
        let (header, claims) = signed.split_once('.').ok_or_else(unreadable)?;
        let (header, claims): (Header, Claims) = (part(header)?, part(claims)?);
        let signature = URL_SAFE_NO_PAD.decode(signature).map_err(|_| unreadable())?;
        let is_meant = |key: &&Key| header.kid.is_empty() || key.kid == header.kid;
        let wanted = self.known.lock().as_ref().is_none_or(|known| {
            let is_known = known.keys.iter().any(|key| is_meant(&key));
            known.read.elapsed() > CACHED || !is_known && known.read.elapsed() > REREAD_INTERVAL
        });
        if wanted {
            let read = self.read().await?;
            *self.known.lock() = Some(read);
        }
        let known = self.known.lock();
        let known = known.as_ref().ok_or_else(unreadable)?;
        let refused = |why: &str| Err(Refusal::Token(why.to_owned()));
        let mut keys = known.keys.iter().filter(is_meant);
        if !keys.any(|key| key.has_signed(&header.alg, signed.as_bytes(), &signature)) {
            return refused("no key of the cluster has signed it");
        }
        let now = now.as_second();
        if claims.exp.is_none_or(|until| now >= until) {
            return refused("it has expired");
        }
        if claims.nbf.is_some_and(|from| now < from - 60) {
            return refused("it is not valid yet: check the clocks");
        }
        Ok(claims)
    }

    async fn read(&self) -> Result<Known, Refusal> {
        let path = "/openid/v1/jwks";
        let request = http::Request::get(path).body(Vec::new()).expect("the path is well-formed");
        let read = ask(format!("get {path}"), DEADLINE, self.client.request(request));
        let KeySet { mut keys } = read.await?;
        keys.truncate(KEYS_MAX);
        Ok(Known { keys, read: Instant::now() })
    }
}

impl Key {
    /// Whether this key made the signature. The algorithm must be the key's. These are all algorithms of service-account tokens
    /// (pkg/serviceaccount/jwt.go of Kubernetes).
    fn has_signed(&self, algorithm: &str, message: &[u8], signature: &[u8]) -> bool {
        let bytes = |text: &str| URL_SAFE_NO_PAD.decode(text).unwrap_or_default();
        // An uncompressed point (SEC 1, 2.3.3).
        let point = || [vec![4], bytes(&self.x), bytes(&self.y)].concat();
        match (self.kty.as_str(), self.crv.as_str(), algorithm) {
            ("RSA", _, "RS256") => RsaPublicKeyComponents { n: bytes(&self.n), e: bytes(&self.e) }
                .verify(&RSA_PKCS1_2048_8192_SHA256, message, signature)
                .is_ok(),
            ("EC", "P-256", "ES256") => {
                UnparsedPublicKey::new(&ECDSA_P256_SHA256_FIXED, point()).verify(message, signature).is_ok()
            }
            ("EC", "P-384", "ES384") => {
                UnparsedPublicKey::new(&ECDSA_P384_SHA384_FIXED, point()).verify(message, signature).is_ok()
            }
            ("EC", "P-521", "ES512") => {
                let key = p521::ecdsa::VerifyingKey::from_sec1_bytes(&point());
                let signature = p521::ecdsa::Signature::from_slice(signature);
                key.is_ok_and(|key| signature.is_ok_and(|signature| key.verify(message, &signature).is_ok()))
            }
            _ => false,
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use kube::client::Body;
    use ring::rand::SystemRandom;
    use ring::signature::{
        ECDSA_P256_SHA256_FIXED_SIGNING, ECDSA_P384_SHA384_FIXED_SIGNING, EcdsaKeyPair, KeyPair as _,
    };
    use serde_json::{Value, json};

    use super::*;

    /// The examples of RFC 7515, A.2 to A.4: key, token.
    const EXAMPLES: [(&str, &str); 3] = [
        (
            r#"{"kty": "RSA", "e": "AQAB", "n": "ofgWCuLjybRlzo0tZWJjNiuSfb4p4fAkd_wWJcyQoTbji9k0l8W26mPddxHmfHQp-Vaw-4qPCJrcS2mJPMEzP1Pt0Bm4d4QlL-yRT-SFd2lZS-pCgNMsD1W_YpRPEwOWvG6b32690r2jZ47soMZo9wGzjb_7OMg0LOL-bSf63kpaSHSXndS5z5rexMdbBYUsLA9e-KXBdQOS-UTo7WTBEMa2R2CapHg665xsmtdVMTBQY4uDZlxvb3qCo5ZwKh9kG4LT6_I5IhlJH7aGhyxXFvUK-DWNmoudF8NAco9_h9iaGNj8q2ethFkMLs91kzk2PAcDTW9gb54h4FRWyuXpoQ"}"#,
            "eyJhbGciOiJSUzI1NiJ9.eyJpc3MiOiJqb2UiLA0KICJleHAiOjEzMDA4MTkzODAsDQogImh0dHA6Ly9leGFtcGxlLmNvbS9pc19yb290Ijp0cnVlfQ.cC4hiUPoj9Eetdgtv3hF80EGrhuB__dzERat0XF9g2VtQgr9PJbu3XOiZj5RZmh7AAuHIm4Bh-0Qc_lF5YKt_O8W2Fp5jujGbds9uJdbF9CUAr7t1dnZcAcQjbKBYNX4BAynRFdiuB--f_nZLgrnbyTyWzO75vRK5h6xBArLIARNPvkSjtQBMHlb1L07Qe7K0GarZRmB_eSN9383LcOLn6_dO--xi12jzDwusC-eOkHWEsqtFZESc6BfI7noOPqvhJ1phCnvWh6IeYI2w9QOYEUipUTI8np6LbgGY9Fs98rqVt5AXLIhWkWywlVmtVrBp0igcN_IoypGlUPQGe77Rw",
        ),
        (
            r#"{"kty": "EC", "crv": "P-256", "x": "f83OJ3D2xF1Bg8vub9tLe1gHMzV76e8Tus9uPHvRVEU", "y": "x_FEzRu9m36HLN_tue659LNpXW6pCyStikYjKIWI5a0"}"#,
            "eyJhbGciOiJFUzI1NiJ9.eyJpc3MiOiJqb2UiLA0KICJleHAiOjEzMDA4MTkzODAsDQogImh0dHA6Ly9leGFtcGxlLmNvbS9pc19yb290Ijp0cnVlfQ.DtEhU3ljbEg8L38VWAfUAqOyKAM6-Xx-F4GawxaepmXFCgfTjDxw5djxLa8ISlSApmWQxfKTUJqPP3-Kg6NU1Q",
        ),
        (
            r#"{"kty": "EC", "crv": "P-521", "x": "AekpBQ8ST8a8VcfVOTNl353vSrDCLLJXmPk06wTjxrrjcBpXp5EOnYG_NjFZ6OvLFV1jSfS9tsz4qUxcWceqwQGk", "y": "ADSmRA43Z1DSNx_RvcLI87cdL07l6jQyyBXMoxVg_l2Th-x3S1WDhjDly79ajL4Kkd0AZMaZmh9ubmf63e3kyMj2"}"#,
            "eyJhbGciOiJFUzUxMiJ9.UGF5bG9hZA.AdwMgeerwtHoh-l192l60hp9wAHZFVJbLfD_UxMi70cwnZOYaRI1bKPWROc-mZZqwqT2SI-KGDKB34XO0aw_7XdtAG8GaSwFKdCAPZgoXD2YBJZCPEX3xKpRwcdOO8KpEHwJjyqOgzDO7iKvU8vcnwNrmxYbSW9ERBXukOXolLzeO_Jn",
        ),
    ];

    fn is_signed(key: &Key, token: &str) -> bool {
        let (signed, signature) = token.rsplit_once('.').expect("three parts");
        let header: Header = part(signed.split_once('.').expect("three parts").0).expect("a header");
        let signature = URL_SAFE_NO_PAD.decode(signature).expect("base64");
        key.has_signed(&header.alg, signed.as_bytes(), &signature)
    }

    #[test]
    fn every_algorithm_of_kubernetes_is_checked() {
        let keys = EXAMPLES.map(|(key, _)| serde_json::from_str::<Key>(key).expect("a key"));
        for (index, (_, token)) in EXAMPLES.iter().enumerate() {
            for (other, key) in keys.iter().enumerate() {
                assert_eq!(is_signed(key, token), index == other, "example {index}, key {other}");
            }
            let changed = token.replacen('.', ".A", 1);
            assert!(!is_signed(&keys[index], &changed), "{changed}");
        }
        let signer = Signer::new("k", "P-384");
        let token = signer.token("https://a", 60);
        assert!(is_signed(&serde_json::from_value(signer.public()).expect("a key"), &token));
        assert!(!is_signed(&keys[1], &token));
    }

    struct Signer {
        kid: &'static str,
        curve: &'static str,
        pair: EcdsaKeyPair,
    }

    impl Signer {
        fn new(kid: &'static str, curve: &'static str) -> Self {
            let kind = match curve {
                "P-384" => &ECDSA_P384_SHA384_FIXED_SIGNING,
                _ => &ECDSA_P256_SHA256_FIXED_SIGNING,
            };
            let random = SystemRandom::new();
            let key = EcdsaKeyPair::generate_pkcs8(kind, &random).expect("a key");
            Self { kid, curve, pair: EcdsaKeyPair::from_pkcs8(kind, key.as_ref(), &random).expect("a key") }
        }

        fn public(&self) -> Value {
            let (x, y) =
                self.pair.public_key().as_ref()[1..].split_at(if self.curve == "P-384" { 48 } else { 32 });
            let text = |part: &[u8]| URL_SAFE_NO_PAD.encode(part);
            json!({"kty": "EC", "kid": self.kid, "crv": self.curve, "x": text(x), "y": text(y)})
        }

        /// A token that is valid for `seconds` from [`NOW`].
        fn token(&self, issuer: &str, seconds: i64) -> String {
            let algorithm = if self.curve == "P-384" { "ES384" } else { "ES256" };
            let header = json!({"alg": algorithm, "kid": self.kid});
            let claims = json!({"iss": issuer, "aud": ["sorcha-enrol"], "exp": NOW + seconds});
            let text = |part: &Value| URL_SAFE_NO_PAD.encode(part.to_string());
            let signed = format!("{}.{}", text(&header), text(&claims));
            let signature = self.pair.sign(&SystemRandom::new(), signed.as_bytes()).expect("a signature");
            format!("{signed}.{}", URL_SAFE_NO_PAD.encode(signature.as_ref()))
        }
    }

    const NOW: i64 = 1_800_000_000;

    #[tokio::test(start_paused = true)]
    async fn tokens_are_verified_by_key_whichever_issuer_they_name() {
        let (old, new) = (Signer::new("old", "P-256"), Signer::new("new", "P-384"));
        let published = Arc::new(Mutex::new((json!({"keys": [old.public()]}), 0)));
        let held = Arc::clone(&published);
        let server = tower::service_fn(move |request: http::Request<Body>| {
            assert_eq!(request.uri().path(), "/openid/v1/jwks");
            let mut held = held.lock();
            held.1 += 1;
            let body = Body::from(held.0.to_string().into_bytes());
            std::future::ready(Ok::<_, tower::BoxError>(http::Response::new(body)))
        });
        let keys = IssuerKeys::new(Client::new(server, "default"));
        let now = Timestamp::from_second(NOW).expect("a time");
        let check =
            async |token: &str| keys.check(token, now).await.map(drop).map_err(|refusal| refusal.to_string());
        let reads = || published.lock().1;

        assert_eq!(check(&old.token("https://first", 60)).await, Ok(()));
        assert_eq!(check(&old.token("https://second", 60)).await, Ok(()), "an API server accepts several");
        assert_eq!(reads(), 1);
        assert!(check(&old.token("https://first", 0)).await.unwrap_err().contains("expired"));

        // A new key signs from now on. The old key stays valid while it is published.
        published.lock().0 = json!({"keys": [new.public(), old.public()]});
        tokio::time::sleep(REREAD_INTERVAL + Duration::from_secs(1)).await;
        assert_eq!(check(&new.token("https://third", 60)).await, Ok(()));
        assert_eq!(check(&old.token("https://first", 60)).await, Ok(()));
        assert_eq!(reads(), 2);
        published.lock().0 = json!({"keys": [new.public()]});
        tokio::time::sleep(CACHED + Duration::from_secs(1)).await;
        assert!(check(&old.token("https://first", 60)).await.unwrap_err().contains("no key of the cluster"));
    }
}
