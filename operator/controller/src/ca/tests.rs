//! Tests of the certificate authority against a minimal API server that keeps Secrets in memory.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use jiff::{SignedDuration, Timestamp};
use k8s_openapi::ByteString;
use kube::Client;
use kube::client::Body;
use serde_json::{Value, json};
use sorcha_operator_kube::ErrorClass;
use sorcha_operator_plan::observed::{RootChange, RootSecret};
use sorcha_operator_plan::step::{AuthorityPlan, CertificatePlan, RotationStep};
use sorcha_pki::authority::ROOT_VALIDITY;
use sorcha_pki::{Authority, certificates_from_pem, describe};

use super::{Authorities, CaError, CaScope, WrittenSecret, issue_on_thread};

/// Secrets by name, and every request as "GET name".
#[derive(Default)]
pub(super) struct Server {
    pub(super) secrets: BTreeMap<String, Value>,
    requests: Vec<String>,
    versions: u64,
}

pub(super) type Shared = Arc<Mutex<Server>>;

impl Server {
    pub(super) fn put(&mut self, name: &str, mut secret: Value) -> Value {
        self.versions += 1;
        secret["metadata"]["name"] = json!(name);
        secret["metadata"]["resourceVersion"] = json!(self.versions.to_string());
        self.secrets.insert(name.to_owned(), secret.clone());
        secret
    }

    /// Changes a Secret, as another program would.
    pub(super) fn edit(&mut self, name: &str, change: impl FnOnce(&mut Value)) {
        let mut secret = self.secrets[name].clone();
        change(&mut secret);
        self.put(name, secret);
    }

    /// Applies a merge patch (RFC 7396) to the fields of a Secret that the operator changes.
    fn merge(&mut self, name: &str, sent: &Value) -> Value {
        let mut secret = self.secrets[name].clone();
        for part in ["data", "annotations"] {
            let (into, from) = match part {
                "data" => (&mut secret["data"], &sent["data"]),
                _ => (&mut secret["metadata"][part], &sent["metadata"][part]),
            };
            for (key, value) in from.as_object().into_iter().flatten() {
                into[key] = value.clone();
            }
            if let Some(into) = into.as_object_mut() {
                into.retain(|_, value| !value.is_null());
            }
        }
        if sent["metadata"]["ownerReferences"].is_array() {
            secret["metadata"]["ownerReferences"] = sent["metadata"]["ownerReferences"].clone();
        }
        self.put(name, secret)
    }

    fn answer(&mut self, method: &str, path: &str, merges: bool, sent: &[u8]) -> (u16, Value) {
        let last = path.rsplit('/').next().unwrap_or_default().to_owned();
        let sent: Value = serde_json::from_slice(sent).unwrap_or_default();
        let failed = |code: u16, reason: &str| {
            (code, json!({"kind": "Status", "code": code, "reason": reason, "message": reason}))
        };
        let name = match (method, &sent["metadata"]["name"], &sent["metadata"]["generateName"]) {
            ("POST", Value::String(name), _) => name.clone(),
            ("POST", _, Value::String(prefix)) => format!("{prefix}{}", self.versions),
            _ => last,
        };
        self.requests.push(format!("{method} {name}"));
        let there = self.secrets.get(&name).cloned();
        match (method, there) {
            ("GET", Some(secret)) => (200, secret),
            ("GET", None) => failed(404, "NotFound"),
            ("POST", Some(_)) => failed(409, "AlreadyExists"),
            ("POST", None) => (201, self.put(&name, sent)),
            ("PATCH", there) => {
                let asked = &sent["metadata"]["resourceVersion"];
                let is = there.unwrap_or_default();
                if !asked.is_null() && *asked != is["metadata"]["resourceVersion"] {
                    return failed(409, "Conflict");
                }
                (200, if merges { self.merge(&name, &sent) } else { self.put(&name, sent) })
            }
            ("DELETE", Some(it)) => {
                self.secrets.remove(&name);
                (200, it)
            }
            other => panic!("{other:?}"),
        }
    }
}

fn client(server: &Shared) -> Client {
    let server = Arc::clone(server);
    let service = tower::service_fn(move |request: http::Request<Body>| {
        let server = Arc::clone(&server);
        async move {
            let (parts, body) = request.into_parts();
            let sent = body.collect_bytes().await?;
            let method = parts.method.as_str();
            let path = parts.uri.path();
            let kind = parts.headers.get(http::header::CONTENT_TYPE);
            let merges = kind.is_some_and(|kind| kind == "application/merge-patch+json");
            let (code, answer) = server.lock().unwrap().answer(method, path, merges, &sent);
            let answer =
                http::Response::builder().status(code).body(Body::from(answer.to_string().into_bytes()));
            Ok::<_, tower::BoxError>(answer.expect("a response"))
        }
    });
    Client::new(service, "default")
}

const SECRET: &str = "ledger-peers-tls";

pub(super) fn day(days: i64) -> Timestamp {
    Timestamp::from_second(1_800_000_000).unwrap() + SignedDuration::from_hours(24 * days)
}

pub(super) fn scope() -> CaScope {
    CaScope {
        namespace: "default".into(),
        network: "ledger".into(),
        common_metadata: sorcha_operator_plan::CommonMetadata::default(),
        uid: Some("uid-1".into()),
        trust_domain: "example.org".into(),
        network_id: "net".into(),
        pools: vec!["peers".into()],
        issuer: None,
    }
}

fn make() -> AuthorityPlan {
    AuthorityPlan { secret: "ledger-ca".into(), create: true, is_deleted_with_network: false, rotation: None }
}

pub(super) fn keep() -> AuthorityPlan {
    AuthorityPlan { create: false, ..make() }
}

fn pool(peers: &[&str], issue: &[&str]) -> CertificatePlan {
    CertificatePlan {
        secret: SECRET.into(),
        pool: "peers".into(),
        peers: peers.iter().map(|peer| ((*peer).into(), scope().peer_uri(peer))).collect(),
        issue: issue.iter().map(|peer| (*peer).into()).collect(),
        ..CertificatePlan::default()
    }
}

pub(super) fn watched(server: &Shared) -> Vec<(Box<str>, Box<str>)> {
    let server = server.lock().unwrap();
    let version = |secret: &Value| secret["metadata"]["resourceVersion"].as_str().unwrap().into();
    server.secrets.iter().map(|(name, secret)| (name.as_str().into(), version(secret))).collect()
}

fn requests(server: &Shared) -> Vec<String> {
    std::mem::take(&mut server.lock().unwrap().requests)
}

fn values(server: &Shared, secret: &str) -> BTreeMap<String, Value> {
    let server = server.lock().unwrap();
    serde_json::from_value(server.secrets[secret]["data"].clone()).unwrap()
}

/// A network with an authority and a pool of these peers.
pub(super) async fn with_peers(peers: &[&str]) -> (Shared, Authorities) {
    let server = Shared::default();
    let authorities = Authorities::new(client(&server));
    authorities.observe(&scope(), &[], day(0)).await.unwrap();
    authorities.ensure(&scope(), &make(), &[pool(peers, peers)], day(0)).await.unwrap();
    requests(&server);
    (server, authorities)
}

#[tokio::test]
async fn an_authority_is_made_once_and_every_peer_gets_a_certificate_that_fits() {
    let server = Shared::default();
    let authorities = Authorities::new(client(&server));
    let observed = authorities.observe(&scope(), &[], day(0)).await.unwrap();
    assert_eq!((observed.root, observed.certificates.len()), (RootSecret::Absent, 0));

    let peers = ["ledger-peers-0", "ledger-peers-1"];
    let written = authorities.ensure(&scope(), &make(), &[pool(&peers, &peers)], day(0)).await.unwrap();
    let expected = [
        WrittenSecret { secret: "ledger-ca".into(), issued: Vec::new() },
        WrittenSecret { secret: SECRET.into(), issued: peers.map(str::to_owned).to_vec() },
    ];
    assert_eq!(written, expected);
    let ca = server.lock().unwrap().secrets["ledger-ca"].clone();
    assert_eq!(
        (&ca["type"], &ca["metadata"]["ownerReferences"]),
        (&json!("kubernetes.io/tls"), &Value::Null)
    );
    let secret = server.lock().unwrap().secrets[SECRET].clone();
    assert_eq!(secret["metadata"]["ownerReferences"][0]["uid"], "uid-1");
    assert_eq!(secret["metadata"]["labels"]["sorcha.org/pool"], "peers");
    let files: Vec<String> = values(&server, SECRET).into_keys().collect();
    assert_eq!(
        files,
        ["ca.crt", "ledger-peers-0.crt", "ledger-peers-0.key", "ledger-peers-1.crt", "ledger-peers-1.key"]
    );

    let observed = authorities.observe(&scope(), &watched(&server), day(0)).await.unwrap();
    let RootSecret::Usable(authority) = observed.root else { panic!("{:?}", observed.root) };
    assert!(authority.bundle.starts_with("-----BEGIN CERTIFICATE-----") && authority.is_own);
    assert_eq!(authority.not_after_unix_ms, (day(0) + ROOT_VALIDITY).as_millisecond());
    for peer in peers {
        let seen = &observed.certificates[peer];
        assert!(seen.is_usable && seen.not_after_unix_ms == day(30).as_millisecond(), "{peer}: {seen:?}");
        let certificate = pool_file(&server, &format!("{peer}.crt"));
        let details = describe(&certificates_from_pem(certificate.as_bytes()).unwrap()[0]).unwrap();
        assert_eq!(details.dns_names, [format!("{peer}.ledger-peers.default.svc")]);
    }
}

#[tokio::test]
async fn a_network_that_has_not_changed_is_looked_at_without_a_request() {
    let (server, authorities) = with_peers(&["ledger-peers-0"]).await;
    let first = authorities.observe(&scope(), &watched(&server), day(1)).await.unwrap();
    requests(&server);
    let again = authorities.observe(&scope(), &watched(&server), day(2)).await.unwrap();
    assert_eq!(first, again);
    assert_eq!(
        authorities.ensure(&scope(), &keep(), &[pool(&["ledger-peers-0"], &[])], day(2)).await.unwrap(),
        []
    );
    assert_eq!(requests(&server), Vec::<String>::new());

    // A newly started operator reads the Secrets and writes nothing.
    let authorities = Authorities::new(client(&server));
    assert_eq!(authorities.observe(&scope(), &watched(&server), day(2)).await.unwrap(), first);
    assert_eq!(
        authorities.ensure(&scope(), &keep(), &[pool(&["ledger-peers-0"], &[])], day(2)).await.unwrap(),
        []
    );
    assert_eq!(requests(&server), ["GET ledger-ca", &format!("GET {SECRET}")]);
}

#[tokio::test]
async fn scaling_keeps_the_keys_that_stay_and_drops_those_that_go() {
    let (server, authorities) = with_peers(&["ledger-peers-0", "ledger-peers-1"]).await;
    let before = values(&server, SECRET);
    let plan = pool(&["ledger-peers-0", "ledger-peers-2"], &["ledger-peers-2"]);
    let written = authorities.ensure(&scope(), &keep(), &[plan], day(1)).await.unwrap();
    assert_eq!(written, [WrittenSecret { secret: SECRET.into(), issued: vec!["ledger-peers-2".into()] }]);
    let after = values(&server, SECRET);
    for file in ["ca.crt", "ledger-peers-0.crt", "ledger-peers-0.key"] {
        assert_eq!(before[file], after[file], "{file}");
    }
    assert!(after.contains_key("ledger-peers-2.key") && !after.contains_key("ledger-peers-1.key"));

    let plan = pool(&["ledger-peers-0", "ledger-peers-2"], &["ledger-peers-0"]);
    authorities.ensure(&scope(), &keep(), &[plan], day(21)).await.unwrap();
    let renewed = values(&server, SECRET);
    assert_ne!(renewed["ledger-peers-0.key"], after["ledger-peers-0.key"], "a renewal makes a new key");
    assert_eq!(renewed["ledger-peers-2.key"], after["ledger-peers-2.key"]);
}

#[tokio::test]
async fn a_certificate_of_another_peer_or_with_a_broken_key_is_unusable() {
    let (server, authorities) = with_peers(&["ledger-peers-0", "ledger-peers-1", "ledger-peers-2"]).await;
    server.lock().unwrap().edit(SECRET, |secret| {
        secret["data"]["ledger-peers-0.crt"] = secret["data"]["ledger-peers-1.crt"].clone();
        secret["data"]["ledger-peers-2.key"] = json!("bm8ga2V5");
        secret["data"]["ledger-peers-3.crt"] = json!("bm8gY2VydGlmaWNhdGU=");
    });
    let observed = authorities.observe(&scope(), &watched(&server), day(1)).await.unwrap();
    let fits = |peer: &str| observed.certificates[peer].is_usable;
    assert_eq!(
        ["0", "1", "2", "3"].map(|number| fits(&format!("ledger-peers-{number}"))),
        [false, true, false, false]
    );

    // After the root is replaced, no certificate is usable.
    let other = Authority::generate("example.org", day(0), ROOT_VALIDITY).unwrap();
    put_authority(&server, &other);
    let observed = authorities.observe(&scope(), &watched(&server), day(1)).await.unwrap();
    assert!(observed.certificates.values().all(|it| !it.is_usable));
    // The peers' trust bundle is updated even if no certificate is issued.
    let plan = pool(&["ledger-peers-1"], &[]);
    authorities.ensure(&scope(), &keep(), &[plan], day(1)).await.unwrap();
    let bundle = pool_file(&server, "ca.crt");
    assert_eq!(bundle, other.certificate_pem());
}

#[tokio::test]
async fn a_root_is_changed_in_turns_and_a_stale_operator_issues_nothing_of_the_old_one() {
    let peer = "ledger-peers-0";
    let (server, authorities) = with_peers(&[peer]).await;
    let stale = Authorities::new(client(&server));
    let seen = async |authorities: &Authorities| {
        let observed = authorities.observe(&scope(), &watched(&server), day(1)).await.unwrap();
        let RootSecret::Usable(authority) = observed.root else { panic!("{:?}", observed.root) };
        (*authority, observed.certificates[peer].is_usable)
    };
    let ensure = async |authorities: &Authorities, rotation: Option<RotationStep>, issue: &[&str]| {
        let plan = AuthorityPlan { rotation, ..keep() };
        authorities.ensure(&scope(), &plan, &[pool(&[peer], issue)], day(1)).await
    };
    let trust = || pool_file(&server, "ca.crt");
    let (first, _) = seen(&authorities).await;

    let announce = RotationStep::Announce { request: "now".into(), stale_skips: "a,b".into() };
    ensure(&authorities, Some(announce), &[]).await.unwrap();
    let (coming, fits) = seen(&authorities).await;
    assert_eq!(
        (&coming.root, &coming.change, coming.answered_request.as_str()),
        (&first.root, &RootChange::NextTrusted, "now")
    );
    assert!(fits && coming.bundle.starts_with(&first.bundle) && coming.bundle.len() > first.bundle.len());
    ensure(&authorities, None, &[]).await.unwrap();
    assert_eq!(trust(), coming.bundle, "the peers learn of it");
    seen(&stale).await;

    ensure(&authorities, Some(RotationStep::Switch), &[]).await.unwrap();
    let (leaving, fits) = seen(&authorities).await;
    assert!(leaving.root != first.root && !fits, "a certificate of the root before is to be replaced");
    assert_eq!(leaving.stale_skips, "a,b");
    assert_eq!(leaving.change, RootChange::PreviousTrusted { root: first.root.clone() });
    let late = ensure(&stale, Some(RotationStep::Switch), &[]).await.unwrap_err();
    assert!(matches!(late, CaError::Changed { .. }), "{late}");
    ensure(&authorities, None, &[peer]).await.unwrap();
    let late = ensure(&stale, None, &[peer]).await.unwrap_err();
    assert!(matches!(late, CaError::Changed { .. }), "{late}");
    assert!(seen(&authorities).await.1);

    ensure(&authorities, Some(RotationStep::Retire), &[]).await.unwrap();
    ensure(&authorities, None, &[]).await.unwrap();
    let (last, fits) = seen(&authorities).await;
    assert_eq!((&last.root, &last.change, fits), (&leaving.root, &RootChange::None, true));
    assert_eq!((trust(), &last.retired), (last.bundle.clone(), &first.bundle));
    assert_eq!(pool_file(&server, "retired.crt"), first.bundle);
    let left: Vec<String> = values(&server, "ledger-ca").into_keys().collect();
    assert_eq!(left, ["retired.crt", "tls.crt", "tls.key", "ways.crt"], "no key of the old root is left");
    assert_eq!(ensure(&authorities, None, &[]).await.unwrap(), []);
}

#[tokio::test]
async fn a_federated_root_is_trusted_and_an_invalid_one_is_refused() {
    let (server, authorities) = with_peers(&["ledger-peers-0"]).await;
    let other = Authority::generate("elsewhere.org", day(0), ROOT_VALIDITY).unwrap();
    let with =
        |federated: &str| CertificatePlan { federated: federated.into(), ..pool(&["ledger-peers-0"], &[]) };
    authorities.ensure(&scope(), &keep(), &[with(other.certificate_pem())], day(1)).await.unwrap();
    assert!(pool_file(&server, "ca.crt").ends_with(other.certificate_pem()));
    let wrong = "-----BEGIN CERTIFICATE-----\nbm9uZQ==\n-----END CERTIFICATE-----\n";
    let refused =
        authorities.ensure(&scope(), &keep(), &[with(wrong)], day(1)).await.unwrap_err().to_string();
    assert!(refused.starts_with("spec.tls.federated cannot be trusted"), "{refused}");
}

/// One value of the pool's Secret.
fn pool_file(server: &Shared, file: &str) -> String {
    let bytes: ByteString = serde_json::from_value(values(server, SECRET)[file].clone()).unwrap();
    String::from_utf8(bytes.0).unwrap()
}

/// The data of a Secret with this certificate and key.
fn key_pair(certificate: &str, key: &str) -> Value {
    json!({"tls.crt": ByteString(certificate.into()), "tls.key": ByteString(key.into())})
}

fn put_authority(server: &Shared, authority: &Authority) {
    let data = key_pair(authority.certificate_pem(), authority.key_pem());
    server.lock().unwrap().put("ledger-ca", json!({"data": data, "metadata": {}}));
}

#[tokio::test]
async fn a_user_provided_root_is_adopted_and_one_that_cannot_sign_is_reported_and_left_alone() {
    let server = Shared::default();
    let authorities = Authorities::new(client(&server));
    let own = Authority::generate("example.org", day(0), ROOT_VALIDITY).unwrap();
    put_authority(&server, &own);
    let observed = authorities.observe(&scope(), &watched(&server), day(1)).await.unwrap();
    assert!(
        matches!(&observed.root, RootSecret::Usable(it) if it.bundle == own.certificate_pem() && !it.is_own)
    );

    let elsewhere = Authority::generate("elsewhere.org", day(0), ROOT_VALIDITY).unwrap();
    let over = Authority::generate("example.org", day(-20), SignedDuration::from_hours(24)).unwrap();
    let another_key = Authority::generate("example.org", day(0), ROOT_VALIDITY).unwrap();
    let table = [
        (json!({}), "it has no tls.crt; it needs tls.crt and tls.key"),
        (json!({"tls.crt": ByteString(own.certificate_pem().into())}), "it has no tls.key"),
        (key_pair("x", own.key_pem()), "the CA certificate is not readable"),
        (key_pair(own.certificate_pem(), another_key.key_pem()), "does not belong to the CA certificate"),
        (
            key_pair(elsewhere.certificate_pem(), elsewhere.key_pem()),
            "belongs to the trust domain elsewhere.org, and the manifest asks for example.org",
        ),
        (key_pair(over.certificate_pem(), over.key_pem()), "its root expired at"),
    ];
    for (data, wanted) in table {
        server.lock().unwrap().put("ledger-ca", json!({"data": data, "metadata": {}}));
        let observed = authorities.observe(&scope(), &watched(&server), day(1)).await.unwrap();
        let RootSecret::Unusable(why) = observed.root else { panic!("{wanted}: {:?}", observed.root) };
        assert!(why.contains(wanted) && why.ends_with('.'), "{why}\nwanted: {wanted}");
    }
    requests(&server);
    let before = server.lock().unwrap().secrets["ledger-ca"].clone();
    let refused = authorities.ensure(&scope(), &make(), &[], day(1)).await.unwrap_err();
    assert!(matches!(refused, CaError::Changed { .. }), "{refused}");
    assert_eq!(server.lock().unwrap().secrets["ledger-ca"], before);
}

#[tokio::test]
async fn a_foreign_or_changed_secret_is_not_written() {
    let (server, authorities) = with_peers(&["ledger-peers-0"]).await;
    let plan = || [pool(&["ledger-peers-0", "ledger-peers-1"], &["ledger-peers-1"])];
    server.lock().unwrap().edit(SECRET, |_| ());
    let changed = authorities.ensure(&scope(), &keep(), &plan(), day(1)).await.unwrap_err();
    assert!(matches!(changed, CaError::Changed { .. }), "{changed}");

    let metadata = json!({"labels": {"app.kubernetes.io/managed-by": "Helm"}});
    server.lock().unwrap().put(SECRET, json!({"metadata": metadata, "data": {}}));
    let observed = authorities.observe(&scope(), &watched(&server), day(1)).await.unwrap();
    assert!(observed.certificates.is_empty());
    let foreign = authorities.ensure(&scope(), &keep(), &plan(), day(1)).await.unwrap_err().to_string();
    assert!(foreign.starts_with(&format!("Secret {SECRET} belongs to Helm")), "{foreign}");
    assert!(requests(&server).iter().all(|request| request.starts_with("GET")));
}

#[tokio::test]
async fn secrets_written_before_an_error_are_reported_and_the_next_call_returns_the_error() {
    let (server, authorities) = with_peers(&["ledger-peers-0"]).await;
    let metadata = json!({"labels": {"app.kubernetes.io/managed-by": "Helm"}});
    server.lock().unwrap().put("ledger-more-tls", json!({"metadata": metadata, "data": {}}));
    authorities.observe(&scope(), &watched(&server), day(1)).await.unwrap();
    let foreign = CertificatePlan { secret: "ledger-more-tls".into(), pool: "more".into(), ..pool(&[], &[]) };

    let plans = [pool(&["ledger-peers-0"], &["ledger-peers-0"]), foreign.clone()];
    let written = authorities.ensure(&scope(), &keep(), &plans, day(1)).await.unwrap();
    assert_eq!(written, [WrittenSecret { secret: SECRET.into(), issued: vec!["ledger-peers-0".into()] }]);

    let plans = [pool(&["ledger-peers-0"], &[]), foreign];
    let error = authorities.ensure(&scope(), &keep(), &plans, day(1)).await.unwrap_err();
    assert!(matches!(&error, CaError::Foreign { secret, .. } if secret == "ledger-more-tls"), "{error}");
}

#[tokio::test]
async fn a_panic_while_issuing_is_not_retried_as_a_conflict() {
    let outcome: Result<(), CaError> = issue_on_thread(SECRET, || panic!("a bug")).await;
    let error = outcome.unwrap_err();
    assert_eq!(error.class(), ErrorClass::Refused, "{error}");
}

#[tokio::test]
async fn a_pool_too_large_for_a_secret_is_refused_before_it_is_sent() {
    let (server, authorities) = with_peers(&["ledger-peers-0"]).await;
    server.lock().unwrap().edit(SECRET, |secret| {
        secret["data"]["ledger-peers-1.crt"] = json!(ByteString(vec![b'x'; 1024 * 1024]));
    });
    authorities.observe(&scope(), &watched(&server), day(1)).await.unwrap();
    let plan = pool(&["ledger-peers-0", "ledger-peers-1"], &["ledger-peers-0"]);
    requests(&server);
    let error = authorities.ensure(&scope(), &keep(), &[plan], day(1)).await.unwrap_err().to_string();
    assert!(error.starts_with("the certificates of 2 peers have 10"), "{error}");
    assert!(requests(&server).iter().all(|request| request.starts_with("GET")));
}

#[tokio::test]
async fn the_operators_identity_is_made_anew_at_half_its_life_and_after_a_change_of_root() {
    let (server, authorities) = with_peers(&["ledger-peers-0"]).await;
    let first = authorities.identity(&scope(), day(1)).await.unwrap();
    assert_eq!(first.uri.as_str(), "spiffe://example.org/net/operator");
    let again = authorities.identity(&scope(), day(1) + SignedDuration::from_mins(59)).await.unwrap();
    assert!(Arc::ptr_eq(&first, &again));
    let later = authorities.identity(&scope(), day(1) + SignedDuration::from_mins(61)).await.unwrap();
    assert!(!Arc::ptr_eq(&first, &later));

    put_authority(&server, &Authority::generate("example.org", day(0), ROOT_VALIDITY).unwrap());
    authorities.observe(&scope(), &watched(&server), day(1)).await.unwrap();
    let other = authorities.identity(&scope(), day(1)).await.unwrap();
    assert_ne!(other.bundle_pem, later.bundle_pem);

    authorities.forget("default", "ledger");
    requests(&server);
    authorities.observe(&scope(), &watched(&server), day(1)).await.unwrap();
    assert_eq!(requests(&server).len(), 2, "everything is read again");
}

#[tokio::test]
async fn a_name_of_another_domain_is_not_issued() {
    let (_server, authorities) = with_peers(&["ledger-peers-0"]).await;
    let mut plan = pool(&["ledger-peers-0"], &["ledger-peers-0"]);
    plan.peers[0].1 = "spiffe://elsewhere.org/net/ledger-peers-0".into();
    let error = authorities.ensure(&scope(), &keep(), &[plan], day(1)).await.unwrap_err().to_string();
    assert!(error.contains("the certificate of ledger-peers-0 was not issued"), "{error}");
}

/// A network with a currently valid CA, for tests that call peers.
pub(crate) struct Network {
    pub(crate) authority: Authority,
    pub(crate) authorities: Arc<Authorities>,
    pub(crate) scope: CaScope,
}

pub(crate) async fn with_authority() -> Network {
    let server = Shared::default();
    let authority = Authority::generate("example.org", Timestamp::now(), ROOT_VALIDITY).unwrap();
    put_authority(&server, &authority);
    let authorities = Arc::new(Authorities::new(client(&server)));
    authorities.observe(&scope(), &watched(&server), Timestamp::now()).await.unwrap();
    Network { authority, authorities, scope: scope() }
}

#[tokio::test(start_paused = true)]
async fn a_root_that_no_issuer_has_signed_for_an_hour_is_asked_for_anew() {
    let server = Shared::default();
    let authorities = Authorities::new(client(&server));
    let issuer = sorcha_crds::Issuer {
        name: "company".into(),
        kind: "Issuer".into(),
        group: "cert-manager.io".into(),
    };
    let scope = CaScope { issuer: Some(issuer), ..scope() };
    authorities.observe(&scope, &[], day(0)).await.unwrap();
    let ask = async || {
        let error = authorities.ensure(&scope, &make(), &[], day(0)).await.expect_err("no issuer signs");
        assert!(matches!(error, CaError::Awaited { .. }), "{error}");
        let mut changed = requests(&server);
        changed.retain(|request| !request.starts_with("GET"));
        changed
    };
    assert_eq!(ask().await, ["POST ledger-ca-0"]);
    tokio::time::advance(Duration::from_secs(3590)).await;
    assert_eq!(ask().await, [""; 0], "the request still awaits approval");
    tokio::time::advance(Duration::from_secs(10)).await;
    assert_eq!(ask().await, ["DELETE ledger-ca-0"]);
    assert_eq!(ask().await, ["POST ledger-ca-1"]);
}
