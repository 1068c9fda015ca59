//! Which callers get a certificate from the operator, tested with real tokens of real pods. One operator
//! watches a single namespace and verifies tokens with the issuer's keys; another, a standby for all
//! namespaces, uses TokenReview.

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Context as _, ensure};
use base64::Engine as _;
use base64::engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD};
use jiff::{SignedDuration, Timestamp};
use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, IsCa, KeyPair, KeyUsagePurpose,
    PKCS_ECDSA_P384_SHA384, SanType, SigningKey as _, date_time_ymd,
};
use rustix::process::Signal;
use serde_json::{Value, json};
use sorcha_e2e::enrolment::{Answer, Ask, Proof, good_request, send, send_burst, signing_request};
use sorcha_e2e::operator::Operator;
use sorcha_e2e::process::kill;
use sorcha_e2e::{figure, programs, wait};

use crate::peers::{await_all_held, cli, names, network, status};
use sorcha_e2e::space::{ACCOUNT, SOON, Space, on_every_server, on_newest_server, operator_from};

const INVALID: u8 = 3;
const DENIED: u8 = 7;
const EXHAUSTED: u8 = 8;
const UNAUTHENTICATED: u8 = 16;
const DAY: SignedDuration = SignedDuration::from_hours(24);
/// More requests than one connection can be allowed: 30 at once, and one every 2 s of the minute that a
/// connection may last.
const TOO_MANY_REQUESTS: usize = 64;

/// A service account token for an audience, optionally bound to a pod.
fn token(space: &Space<'_>, account: &str, audience: &str, pod: Option<&Value>) -> anyhow::Result<String> {
    let bound = pod.map(|pod| {
        let metadata = &pod["metadata"];
        json!({ "apiVersion": "v1", "kind": "Pod", "name": metadata["name"], "uid": metadata["uid"] })
    });
    let asked = json!({
        "apiVersion": "authentication.k8s.io/v1", "kind": "TokenRequest",
        "spec": { "audiences": [audience], "expirationSeconds": 600, "boundObjectRef": bound },
    });
    let at = space.path("serviceaccounts", &format!("{account}/token"));
    let given = space.world.rest.create(&at, &asked)?.ok()?;
    Ok(given["status"]["token"].as_str().context("a token is given")?.to_owned())
}

/// A copy of the token that expired an hour ago, signed with `key`.
fn aged(token: &str, key: &KeyPair) -> anyhow::Result<String> {
    let parts: Vec<&str> = token.split('.').collect();
    let mut claims: Value = serde_json::from_slice(&URL_SAFE_NO_PAD.decode(parts[1])?)?;
    let now = Timestamp::now().as_second();
    for (claim, at) in [("iat", now - 7200), ("nbf", now - 7200), ("exp", now - 3600)] {
        claims[claim] = json!(at);
    }
    resigned(parts[0], &claims, key)
}

/// Signs a JWT. RFC 7518 § 3.4 encodes the signature's two integers in 32 bytes each, not in ASN.1.
fn resigned(header: &str, claims: &Value, key: &KeyPair) -> anyhow::Result<String> {
    let signed = format!("{header}.{}", URL_SAFE_NO_PAD.encode(claims.to_string()));
    let der = key.sign(signed.as_bytes())?;
    let mut rest = der.get(2..).context("a sequence")?;
    let mut signature = Vec::new();
    for _ in 0..2 {
        let length = usize::from(rest[1]);
        let number = &rest[2..2 + length];
        let number = &number[number.len().saturating_sub(32)..];
        signature.extend(std::iter::repeat_n(0, 32 - number.len()));
        signature.extend_from_slice(number);
        rest = &rest[2 + length..];
    }
    Ok(format!("{signed}.{}", URL_SAFE_NO_PAD.encode(signature)))
}

fn uri(peer: &str) -> String {
    format!("spiffe://sorcha.local/a/{peer}")
}

fn ask(space: &Space<'_>, peer: &str, proof: Proof) -> anyhow::Result<Ask> {
    let place = (space.name.clone(), "a".to_owned());
    Ok(Ask { place, uri: uri(peer), request: good_request()?, proof })
}

/// Writes the CA of network `a` to a directory that `sorcha-peer cert` accepts.
pub(crate) fn authority(space: &Space<'_>, name: &str) -> anyhow::Result<PathBuf> {
    let secret = space.held("secrets", "a-ca")?;
    let directory = space.world.server.directory().join("authorities").join(&space.name).join(name);
    std::fs::create_dir_all(&directory)?;
    for (key, file) in [("tls.crt", "ca.crt"), ("tls.key", "ca.key")] {
        let value = secret["data"][key].as_str().context("it has both")?;
        std::fs::write(directory.join(file), STANDARD.decode(value)?)?;
    }
    Ok(directory)
}

/// Issues a 30-day certificate that expired `days` days ago; if negative, it is still valid.
pub(crate) fn ended(authority: &Path, peer: &str, days: i32) -> anyhow::Result<PathBuf> {
    let out = authority.join(format!("{peer}-{days}"));
    let end = Timestamp::now() - days * DAY;
    let begin = format!("{:.0}", end - 30 * DAY);
    let end = format!("{end:.0}");
    let text = |path: &Path| path.to_string_lossy().into_owned();
    let ca = text(authority);
    let into = text(&out);
    let args = ["cert", "issue", "--ca", &ca, "--out", &into, "--not-before", &begin, "--not-after", &end];
    programs::peer(&[&args[..], &["--uri", &uri(peer)]].concat())?.ok()?;
    Ok(out)
}

pub(crate) fn join_token(space: &Space<'_>, peer: &str, valid_for: &str) -> anyhow::Result<String> {
    let kubeconfig = space.world.server.kubeconfig();
    let mut command = programs::command("sorcha-operator");
    command.args(["join-token", "a", "--peer", peer, "--valid-for", valid_for, "--namespace", &space.name]);
    let output = programs::run(command.arg("--kubeconfig").arg(kubeconfig))?.ok()?;
    Ok(output.text().trim().to_owned())
}

/// Gives network `a` a CA that has been valid for a year, so that tests can backdate certificates by weeks.
/// Call it before the operator starts. The CA has the form that `sorcha-peer cert create-ca` makes.
pub(crate) fn bring_authority(space: &Space<'_>) -> anyhow::Result<()> {
    let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)?;
    let mut params = CertificateParams::default();
    let begin = (Timestamp::now() - 365 * DAY).as_second().unsigned_abs();
    params.not_before = date_time_ymd(1970, 1, 1) + Duration::from_secs(begin);
    params.not_after = params.not_before + Duration::from_secs(3650 * 24 * 3600);
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
    params.subject_alt_names = vec![SanType::URI("spiffe://sorcha.local".try_into()?)];
    params.distinguished_name = DistinguishedName::new();
    params.distinguished_name.push(DnType::CommonName, "A root of last year");
    let root = params.self_signed(&key)?;
    let secret = json!({
        "apiVersion": "v1", "kind": "Secret", "type": "kubernetes.io/tls", "metadata": { "name": "a-ca" },
        "stringData": { "tls.crt": root.pem(), "tls.key": key.serialize_pem() },
    });
    space.world.rest.create(&space.path("secrets", ""), &secret)?.ok().map(drop)
}

/// Creates network `a` with two pods and network `b` with one.
fn networks(space: &Space<'_>) -> anyhow::Result<()> {
    for (name, replicas) in [("a", 2), ("b", 1)] {
        space.network(name, &json!({ "replicas": replicas, "image": "sorcha-peer:1" }))?;
    }
    for pod in ["a-peers-0", "a-peers-1", "b-peers-0"] {
        space.await_held("pods", pod, |pod| pod["status"]["phase"] == "Running")?;
    }
    space.await_held("configmaps", "a-trust", |_| true).map(drop)
}

/// An operator for all namespaces that stays on standby, because its Lease has another holder.
fn standby<'a>(space: &Space<'a>) -> anyhow::Result<(Space<'a>, Operator)> {
    let name = format!("{}-all", space.name);
    let all = Space::create_with(space.world, &name, &[])?;
    let lease = json!({
        "apiVersion": "coordination.k8s.io/v1", "kind": "Lease", "metadata": { "name": ACCOUNT },
        "spec": { "holderIdentity": "another", "leaseDurationSeconds": 36_000 },
    });
    all.world.rest.create(&all.path("leases", ""), &lease)?.ok()?;
    let operator = operator_from(&all.setup())?;
    Ok((all, operator))
}

/// The enrolment port under test, and a count of the requests refused for the expected reason.
struct Court<'a> {
    port: u16,
    refused: &'a mut usize,
}

impl Court<'_> {
    #[track_caller]
    fn refuses(&mut self, case: &str, ask: &Ask, code: u8, part: &str) -> anyhow::Result<()> {
        let Answer { code: found, message, .. } = send(self.port, ask)?;
        ensure!(found == code && message.contains(part), "{case}: {found} {message}");
        *self.refused += 1;
        Ok(())
    }

    fn grants(&self, ask: &Ask) -> anyhow::Result<()> {
        let pem = send(self.port, ask)?.certificate()?;
        ensure!(pem.starts_with("-----BEGIN CERTIFICATE-----"), "{pem}");
        Ok(())
    }
}

#[test]
fn a_pod_gets_the_certificate_of_its_peer_and_no_other() -> anyhow::Result<()> {
    on_every_server("a_pod_gets_the_certificate_of_its_peer_and_no_other", |space| {
        let operator = space.operator()?;
        networks(space).with_context(|| operator.log_tail())?;
        let (all, by_review) = standby(space)?;
        let mut refused = 0;
        for (of, how) in [(&operator, "keys"), (&by_review, "review")] {
            let court = Court { port: of.enrolment(), refused: &mut refused };
            by_token(space, court).with_context(|| format!("by {how}: {}", of.log_tail()))?;
        }
        all.was_allowed()?;
        let metrics = operator.ask("/metrics").context("it answers")?.1;
        ensure!(metrics.contains(r#"sorcha_operator_enrolments_total{result="issued"}"#), "{metrics}");
        figure(&format!("{refused} wrong requests of pods refused, each for its reason"))?;
        Ok(())
    })
}

fn by_token(space: &Space<'_>, mut court: Court<'_>) -> anyhow::Result<()> {
    let pod = space.held("pods", "a-peers-0")?;
    let good = token(space, "a", "sorcha-enrol", Some(&pod))?;
    let with = |token: &str| ask(space, "a-peers-0", Proof::Pod(token.to_owned()));
    court.grants(&with(&good)?)?;
    court.grants(&with(&good)?).context("a token counts as long as it lives")?;
    let host = format!("a-peers-0.a-peers.{}.svc", space.name);
    let pem = send(court.port, &with(&good)?)?.certificate()?;
    let certificate =
        STANDARD.decode(pem.lines().filter(|line| !line.starts_with('-')).collect::<String>())?;
    ensure!(certificate.windows(host.len()).any(|part| part == host.as_bytes()), "{host} is not in it");

    let other = token(space, "a", "somebody-else", Some(&pod))?;
    court.refuses("another audience", &with(&other)?, UNAUTHENTICATED, "wrong audience")?;
    let issuer =
        KeyPair::from_pem(&std::fs::read_to_string(space.world.server.directory().join("server.key"))?)?;
    court.refuses("an expired token", &with(&aged(&good, &issuer)?)?, UNAUTHENTICATED, "expired")?;
    let [header, claims, _] = good.split('.').collect::<Vec<_>>()[..] else { anyhow::bail!("three parts") };
    let claims = serde_json::from_slice(&URL_SAFE_NO_PAD.decode(claims)?)?;
    let forged = resigned(header, &claims, &KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)?)?;
    court.refuses("a forged token", &with(&forged)?, UNAUTHENTICATED, "the token is refused")?;
    court.refuses("no token", &with("a.b")?, UNAUTHENTICATED, "not a service account token")?;
    let free = token(space, "a", "sorcha-enrol", None)?;
    court.refuses("a token of no pod", &with(&free)?, UNAUTHENTICATED, "bound to no pod")?;

    let theirs = ask(space, "a-peers-1", Proof::Pod(good.clone()))?;
    court.refuses("another peer's identity", &theirs, DENIED, "a peer gets one only for itself")?;
    let operators = ask(space, "operator", Proof::Pod(good.clone()))?;
    court.refuses("the operator's identity", &operators, DENIED, "a peer gets one only for itself")?;
    let b = space.held("pods", "b-peers-0")?;
    let of_b = token(space, "b", "sorcha-enrol", Some(&b))?;
    court.refuses("a pod of another network", &with(&of_b)?, DENIED, "StatefulSet is not this network's")?;
    court.refuses(
        "a pod of nobody's",
        &with(&token_of_unowned_pod(space)?)?,
        DENIED,
        "no StatefulSet has made it",
    )?;

    let wrong = |request: Vec<u8>| anyhow::Ok(Ask { request, ..with(&good)? });
    let p384 = wrong(signing_request(&PKCS_ECDSA_P384_SHA384)?)?;
    court.refuses("a key of another kind", &p384, INVALID, "does not use an ECDSA P-256 key")?;
    let mut damaged = good_request()?;
    *damaged.last_mut().context("it is not empty")? ^= 1;
    court.refuses("a bad signature", &wrong(damaged)?, INVALID, "not signed by its own key")?;
    court.refuses("no signing request", &wrong(b"hello".to_vec())?, INVALID, "cannot be read")?;
    court.refuses("a large request", &wrong(vec![0x30; 40_000])?, INVALID, "at most 16384 are accepted")?;
    court.refuses("no proof", &ask(space, "a-peers-0", Proof::None)?, UNAUTHENTICATED, "carries no proof")?;
    // The recreated pod has the same name but a new UID, so the old token is invalid.
    space.world.rest.delete(&space.path("pods", "a-peers-0"), &json!({}))?.ok()?;
    space.await_held("pods", "a-peers-0", |held| held["metadata"]["uid"] != pod["metadata"]["uid"])?;
    let Answer { code, message, .. } = send(court.port, &with(&good)?)?;
    let has_reason = ["no longer exists", "the token is refused"].iter().any(|part| message.contains(part));
    ensure!(code == UNAUTHENTICATED && has_reason, "a pod that is gone: {code} {message}");
    *court.refused += 1;

    // Requests are rate-limited per source address. The operator refuses an unreadable request without
    // waiting for the API server.
    let answers = send_burst("127.254.0.1", court.port, &wrong(b"hello".to_vec())?, TOO_MANY_REQUESTS)?;
    let throttled = answers.iter().find(|answer| answer.code == EXHAUSTED);
    let refusal = &throttled.with_context(|| format!("no request is throttled: {answers:?}"))?.message;
    ensure!(refusal.contains("127.254.0.1 has sent too many requests"), "{refusal}");
    let fresh = space.held("pods", "a-peers-0")?;
    court.grants(&with(&token(space, "a", "sorcha-enrol", Some(&fresh))?)?).context("others are served")
}

/// The token of a hand-made pod that uses the peers' service account but has no StatefulSet.
fn token_of_unowned_pod(space: &Space<'_>) -> anyhow::Result<String> {
    if space.get("pods", "a-peers-9")?.is_none() {
        let mut pod = space.held("pods", "a-peers-1")?;
        pod["metadata"] = json!({ "name": "a-peers-9" });
        for field in ["status", "nodeName"] {
            pod["spec"][field].take();
        }
        pod["status"].take();
        space.world.rest.create(&space.path("pods", ""), &pod)?.ok()?;
    }
    let pod = space.held("pods", "a-peers-9")?;
    token(space, "a", "sorcha-enrol", Some(&pod))
}

#[test]
fn a_join_token_lets_one_peer_in_once() -> anyhow::Result<()> {
    on_newest_server("a_join_token_lets_one_peer_in_once", |space| {
        let operator = space.operator()?;
        networks(space).with_context(|| operator.log_tail())?;
        let mut refused = 0;
        let mut court = Court { port: operator.enrolment(), refused: &mut refused };
        let with = |token: &str| ask(space, "laptop-1", Proof::Join(token.to_owned()));
        let token = join_token(space, "laptop-1", "1h")?;
        let other = ask(space, "laptop-2", Proof::Join(token.clone()))?;
        court.refuses("for another name", &other, DENIED, "a peer gets one only for itself")?;
        let elsewhere = Ask { place: (space.name.clone(), "b".to_owned()), ..with(&token)? };
        court.refuses("for another network", &elsewhere, UNAUTHENTICATED, "unknown")?;
        court.grants(&with(&token)?).context("what was refused has not used it up")?;
        court.refuses("once more", &with(&token)?, UNAUTHENTICATED, "was used at")?;
        court.refuses("half of it", &with(&token[..80])?, UNAUTHENTICATED, "not a complete join token")?;
        let short = join_token(space, "laptop-3", "1s")?;
        std::thread::sleep(Duration::from_millis(1_500));
        let late = ask(space, "laptop-3", Proof::Join(short))?;
        court.refuses("too late", &late, UNAUTHENTICATED, "expired at")?;
        let withdrawn = join_token(space, "laptop-4", "1h")?;
        for secret in space.world.rest.list(&space.path("secrets", ""))? {
            let name = secret["metadata"]["name"].as_str().unwrap_or_default().to_owned();
            if name.starts_with("a-join-") {
                space.world.rest.delete(&space.path("secrets", &name), &json!({}))?.ok()?;
            }
        }
        let withdrawn = ask(space, "laptop-4", Proof::Join(withdrawn))?;
        court.refuses("withdrawn", &withdrawn, UNAUTHENTICATED, "unknown")?;

        let kubeconfig = space.world.server.kubeconfig();
        for (network, peer, part) in [("a", "a-peers-7", "choose another"), ("c", "laptop-1", "no network")] {
            let mut command = programs::command("sorcha-operator");
            command.args(["join-token", network, "--peer", peer, "--namespace", &space.name]);
            let output = programs::run(command.arg("--kubeconfig").arg(&kubeconfig))?;
            ensure!(output.code == Some(2) && output.err.contains(part), "{output:?}");
        }
        // Of several concurrent requests with one token, only one succeeds.
        let token = join_token(space, "laptop-5", "1h")?;
        let asks: Vec<Ask> = (0..4)
            .map(|_| ask(space, "laptop-5", Proof::Join(token.clone())))
            .collect::<anyhow::Result<_>>()?;
        let port = operator.enrolment();
        let granted = std::thread::scope(|scope| {
            let threads: Vec<_> = asks.iter().map(|ask| scope.spawn(move || send(port, ask))).collect();
            let answers = threads.into_iter().map(|it| it.join().expect("no panic"));
            answers.filter(|answer| answer.as_ref().is_ok_and(|answer| answer.code == 0)).count()
        });
        ensure!(granted == 1, "{granted} got in with one token");
        Ok(())
    })
}

#[test]
fn a_certificate_renews_itself_for_a_while_after_its_end() -> anyhow::Result<()> {
    on_newest_server("a_certificate_renews_itself_for_a_while_after_its_end", |space| {
        bring_authority(space)?;
        let operator = space.operator()?;
        networks(space).with_context(|| operator.log_tail())?;
        let mut refused = 0;
        let mut court = Court { port: operator.enrolment(), refused: &mut refused };
        let old = authority(space, "old")?;
        let by = |authority: &Path, peer: &str, days: i32| {
            ask(space, peer, Proof::Certificate(ended(authority, peer, days)?))
        };
        // Issued 23, 45 and 61 days ago.
        for days in [-7, 15] {
            court
                .grants(&by(&old, "laptop-1", days)?)
                .with_context(|| format!("{days} days after its end"))?;
        }
        court.refuses("after the grace", &by(&old, "laptop-1", 31)?, DENIED, "must join again")?;
        let other = ask(space, "laptop-2", Proof::Certificate(ended(&old, "laptop-1", 1)?))?;
        court.refuses("another's identity", &other, DENIED, "a peer gets one only for itself")?;
        court.refuses(
            "the operator's own",
            &by(&old, "operator", 1)?,
            DENIED,
            "no longer has a peer operator",
        )?;
        court.refuses(
            "the backup's",
            &by(&old, "backup.operator", 1)?,
            DENIED,
            "no longer has a peer backup.operator",
        )?;
        court.refuses(
            "a peer that was scaled away",
            &by(&old, "a-peers-5", 1)?,
            DENIED,
            "no longer has a peer a-peers-5",
        )?;
        let b = space.held("secrets", "b-ca")?;
        let stranger = old.with_file_name("b");
        std::fs::create_dir_all(&stranger)?;
        for (key, file) in [("tls.crt", "ca.crt"), ("tls.key", "ca.key")] {
            std::fs::write(
                stranger.join(file),
                STANDARD.decode(b["data"][key].as_str().unwrap_or_default())?,
            )?;
        }
        court.refuses("another authority's", &by(&stranger, "laptop-1", 1)?, DENIED, "unknown CA")?;
        let now = format!("{:.0}", Timestamp::now());
        space.change(
            "a",
            &json!({ "revoked": [
                { "peer": "laptop-6", "issuedBefore": now }, { "peer": "laptop-7" },
            ]}),
        )?;
        court.refuses("a revoked one", &by(&old, "laptop-6", 1)?, DENIED, "revoked")?;
        let token = join_token(space, "laptop-7", "1h")?;
        let kept_out = ask(space, "laptop-7", Proof::Join(token))?;
        court.refuses("a peer that is kept out", &kept_out, DENIED, "spec.revoked")?;
        let token = join_token(space, "laptop-6", "1h")?;
        court.grants(&ask(space, "laptop-6", Proof::Join(token))?).context("with a new one it is welcome")?;

        // The root is rotated while laptop-1 is offline.
        let annotations = json!({
            "sorcha.org/rotate-authority": "1", "sorcha.org/rotate-authority-without": "a-peers-0,a-peers-1",
        });
        let change = json!({ "metadata": { "annotations": annotations } });
        space.world.rest.merge(&space.path("sorchapeernetworks", "a"), &change)?.ok()?;
        space.await_held("secrets", "a-ca", |held| held["data"]["retired.crt"].is_string())?;
        ensure!(authority(space, "new")?.join("ca.crt").exists());
        court.grants(&by(&old, "laptop-1", 15)?).context("of the former root")?;
        // A certificate issued after the rotation, with a retained key of the old root.
        std::thread::sleep(Duration::from_secs(2));
        let late = ended(&old, "laptop-9", -30)?;
        court.refuses(
            "signed by it since",
            &ask(space, "laptop-9", Proof::Certificate(late))?,
            DENIED,
            "former root",
        )?;
        figure(&format!("{refused} wrong renewals refused, each for its reason"))?;
        Ok(())
    })
}

/// Starts network `a` with certificates from a Secret, then switches it to enrolment.
pub(crate) fn enrolled(space: &Space<'_>) -> anyhow::Result<Operator> {
    let operator = space.operator()?;
    let before = json!({ "tls": { "delivery": "secret" } });
    network(space, 3, &before).with_context(|| operator.log_tail())?;
    space.change("a", &json!({ "tls": { "delivery": "enrol" } }))?;
    // In the order of the rollout, so that each step has its own timeout.
    for pod in names(3).into_iter().rev() {
        let log = || read(&files(space, &pod).join("peer.log"));
        space.await_held("pods", &pod, |held| held.to_string().contains("sorcha-enrol")).with_context(log)?;
    }
    let ready =
        space.await_ready("a").and_then(|()| space.await_condition("a", "CertificatesReady", "True", None));
    ready.with_context(|| {
        format!("{}\n{}", operator.log_tail(), read(&files(space, "a-peers-2").join("peer.log")))
    })?;
    Ok(operator)
}

pub(crate) fn files(space: &Space<'_>, pod: &str) -> PathBuf {
    space.world.server.directory().join("node").join(&space.name).join(pod)
}

pub(crate) fn read(file: &Path) -> String {
    std::fs::read_to_string(file).unwrap_or_default()
}

pub(crate) fn rotate(space: &Space<'_>, number: u32) -> anyhow::Result<()> {
    let asked =
        json!({ "metadata": { "annotations": { "sorcha.org/rotate-authority": number.to_string() } } });
    space.world.rest.merge(&space.path("sorchapeernetworks", "a"), &asked)?.ok().map(drop)
}

#[test]
fn peers_make_their_own_keys_and_follow_another_root() -> anyhow::Result<()> {
    on_newest_server("peers_make_their_own_keys_and_follow_another_root", |space| {
        let operator = enrolled(space)?;
        let pods = names(3);
        space
            .await_held("sorchapeernetworks", "a", |_| {
                space.get("secrets", "a-peers-tls").is_ok_and(|it| it.is_none())
            })
            .context("the unused Secret with the old keys is deleted")?;
        for pod in &pods {
            let key = files(space, pod).join("state/tls/tls.key");
            let mode = std::os::unix::fs::PermissionsExt::mode(&std::fs::metadata(&key)?.permissions());
            ensure!(mode & 0o777 == 0o600, "{mode:o}");
        }
        let id =
            cli(space, "a-peers-0", &["submit", "--text", "before", "--ack", "2", "-o", "json"])?.ok()?;
        let id = id.json()?["id"].as_str().unwrap_or_default().to_owned();

        let before = read(&files(space, "a-peers-0").join("state/tls/tls.crt"));
        let began = Instant::now();
        rotate(space, 1)?;
        let stage = |key: &str| {
            wait::until(&format!("Secret a-ca has {key}"), SOON * 2, || {
                space.get("secrets", "a-ca").ok()??["data"][key].is_string().then_some(())
            })
            .with_context(|| operator.log_tail())
        };
        stage("previous.crt")?;
        stage("retired.crt")?;
        space.await_condition("a", "Progressing", "False", Some("Settled"))?;
        wait::until("all peers trust the new root alone, and are linked", SOON, || {
            let is_through = |pod: &String| {
                let tls = files(space, pod).join("state/tls");
                let linked = status(space, pod).and_then(|status| status["peersLinked"].as_u64());
                read(&tls.join("ca.crt")).matches("BEGIN CERTIFICATE").count() == 1 && linked == Some(2)
            };
            pods.iter().all(is_through).then_some(())
        })?;
        ensure!(read(&files(space, "a-peers-0").join("state/tls/tls.crt")) != before);
        figure(&format!(
            "a root changed in {:.0} s among peers with keys of their own",
            began.elapsed().as_secs_f32()
        ))?;

        // Without an operator, a peer restarts with its stored certificate.
        drop(operator);
        let processes = programs::processes_in(&files(space, "a-peers-1"));
        kill(processes[0].0, Signal::KILL);
        wait::until("it is back", SOON, || {
            let again = programs::processes_in(&files(space, "a-peers-1"));
            let is_new = again.first().is_some_and(|it| it.0 != processes[0].0);
            (is_new && status(space, "a-peers-1")?["peersLinked"] == 2).then_some(())
        })?;
        let operator = space.operator()?;

        // Switch back to keys in a Secret.
        space.change("a", &json!({ "tls": { "delivery": "secret" } }))?;
        space.await_ready("a").with_context(|| operator.log_tail())?;
        await_all_held(space, "a-peers-2", &[id])
    })
}
