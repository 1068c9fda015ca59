//! Which tokens and roots are accepted, what a refused caller is told, and how soon a change counts.

use std::time::{Duration, Instant};

use anyhow::{Context as _, ensure};
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use jiff::Timestamp;
use ring::rand::SystemRandom;
use ring::signature::{ECDSA_P256_SHA256_FIXED_SIGNING, EcdsaKeyPair};
use serde_json::{Value, json};
use sorcha_e2e::cluster::{Cluster, ClusterNetwork, OPERATOR_NAMESPACE};
use sorcha_e2e::{figure, require, wait};

use super::shop::Shop;

/// A change must reach the peers in this time. Left to itself, the kubelet takes a minute or more.
const CHANGE_MAX: Duration = Duration::from_secs(20);
/// An answer counts once it has come so often in a row, because the Service picks a peer at random.
const IN_A_ROW: usize = 6;

/// Waits until the answer to `submit ARGS` has this text. Returns how long it took to come first.
pub(super) fn await_answer(shop: &Shop<'_>, args: &[&str], text: &str) -> anyhow::Result<Duration> {
    let began = Instant::now();
    let mut last = String::new();
    let answered = wait::until(&format!("the answer '{text}'"), CHANGE_MAX, || {
        let since = began.elapsed();
        let mut fits = |_| {
            last = shop.exec(&[&["submit"], args].concat()).unwrap_or_else(|error| format!("{error:#}"));
            last.contains(text)
        };
        (0..IN_A_ROW).all(&mut fits).then_some(since)
    });
    answered.with_context(|| format!("the last answer was: {last}"))
}

/// The token with another end, signed as the test cluster does. An API server issues none that ends within
/// ten minutes.
fn with_end(cluster: &Cluster, token: &str, end_unix_seconds: i64) -> anyhow::Result<String> {
    let [header, claims, _] = token.split('.').collect::<Vec<_>>()[..] else { anyhow::bail!("not a JWT") };
    let mut claims: Value = serde_json::from_slice(&URL_SAFE_NO_PAD.decode(claims)?)?;
    claims["exp"] = end_unix_seconds.into();
    let signed = format!("{header}.{}", URL_SAFE_NO_PAD.encode(claims.to_string()));
    let key = rcgen::KeyPair::from_pem(&cluster.token_signing_key()?)?;
    let random = SystemRandom::new();
    let key = EcdsaKeyPair::from_pkcs8(&ECDSA_P256_SHA256_FIXED_SIGNING, key.serialized_der(), &random);
    let signature =
        key.ok().and_then(|key| key.sign(&random, signed.as_bytes()).ok()).context("a P-256 key")?;
    Ok(format!("{signed}.{}", URL_SAFE_NO_PAD.encode(signature)))
}

#[test]
fn a_refusal_says_why_also_while_the_operator_is_down() -> anyhow::Result<()> {
    let cluster = require!(Cluster::own());
    cluster.install()?;
    let network = ClusterNetwork::new(cluster, "refusals")?;
    let shop = Shop::prepare(&network)?;
    network.apply(&json!({"replicas": 2, "applications": [shop.application(&["orders", "refunds"])]}))?;
    network.await_ready()?;
    shop.deploy(1, &["idle"])?;
    await_answer(&shop, &["refunds"], "accepted")?;
    let pods = network.pods()?;
    network.change(&json!({"applications": [shop.application(&["orders"])]}))?;
    let took = await_answer(&shop, &["refunds"], "may not")?;
    figure(&format!("a withdrawn right is refused after {:.1} s", took.as_secs_f64()))?;
    ensure!(network.pods()? == pods, "a change of rights has replaced pods");

    let audience = format!("sorcha.org/{}/refusals", network.namespace);
    let token = |account: &str, audience: &str| {
        anyhow::Ok(
            shop.space.kubectl(&["create", "token", account, "--audience", audience])?.trim().to_owned(),
        )
    };
    let good = token("web", &audience)?;
    let now = Timestamp::now().as_second();
    let cases = [
        ("orders", with_end(cluster, &good, now + 3600)?, "accepted".to_owned()),
        ("orders", with_end(cluster, &good, now - 1)?, "the token has expired".to_owned()),
        ("orders", token("web", "sorcha.org/other/refusals")?, "the token has the wrong audience".to_owned()),
        (
            "orders",
            token("default", &audience)?,
            format!("no application has the service account '{}/default'", shop.space.namespace),
        ),
        ("refunds", good, "may not".to_owned()),
    ];
    let check_all = |when: &str| {
        cases.iter().try_for_each(|(register, token, text)| {
            let answer = shop.exec(&["submit", register, token])?;
            ensure!(answer.contains(text), "{when}, the answer lacks '{text}': {answer}");
            figure(&format!("{when}: {answer}"))
        })
    };
    check_all("with the operator")?;

    let operator = |args: &[&str]| {
        let select = ["-n", OPERATOR_NAMESPACE, "-l", "app.kubernetes.io/name=sorcha-operator"];
        cluster.kubectl(&[args, &select].concat())?.ok()
    };
    let replicas = operator(&["get", "deployment", "-o", "jsonpath={.items[0].spec.replicas}"])?.text();
    operator(&["scale", "deployment", "--replicas=0"])?;
    let without_operator = || {
        wait::until("the operator has gone", Duration::from_secs(120), || {
            let running =
                operator(&["get", "pods", "--field-selector=status.phase=Running", "-o", "name"]).ok()?;
            running.text().is_empty().then_some(())
        })?;
        // Peers that start now have only their volumes.
        network.kubectl(&["delete", "pods", "--all"])?;
        network.await_pods(2, &pods)?;
        await_answer(&shop, &["orders"], "accepted")?;
        check_all("without the operator")
    };
    let outcome = without_operator();
    operator(&["scale", "deployment", "--replicas", &replicas])?;
    operator(&["rollout", "status", "deployment", "--timeout=120s"])?;
    outcome
}

#[test]
fn a_token_and_the_root_are_replaced_without_a_restart_of_peers() -> anyhow::Result<()> {
    let cluster = require!(Cluster::own());
    cluster.install()?;
    let network = ClusterNetwork::new(cluster, "replacing")?;
    let shop = Shop::prepare(&network)?;
    let till = json!({"name": "till", "tokenSecret": "till", "write": ["orders"]});
    network.apply(&json!({"replicas": 2, "applications": [shop.application(&["orders"]), till]}))?;
    network.await_ready()?;
    shop.deploy(1, &["idle"])?;
    await_answer(&shop, &["orders"], "accepted").context("the other application's Secret is missing")?;
    let pods = network.pods()?;

    let first = "the-first-token-of-the-till";
    let second = "the-second-token-of-the-till";
    for token in [first, second] {
        let secret = json!({"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "till"}, "stringData": {"token": token}});
        cluster.kubectl_with(&["apply", "-n", &network.namespace], &secret)?.ok()?;
        let took = await_answer(&shop, &["orders", token], "accepted")?;
        figure(&format!("a new token is accepted after {:.1} s", took.as_secs_f64()))?;
    }
    await_answer(&shop, &["orders", first], "the token is unknown")?;

    let plugin = |args: &[&str]| cluster.plugin(&network.namespace, &[&["application"], args].concat())?.ok();
    let await_roots = |count: usize| {
        wait::until("the roots are published", CHANGE_MAX, || {
            (plugin(&["show", "shop"]).ok()?.text().matches("BEGIN CERTIFICATE").count() == count)
                .then_some(())
        })
    };
    plugin(&["root", "prepare"])?;
    await_roots(2)?;
    shop.connect()?;
    await_answer(&shop, &["orders"], "accepted")?;
    plugin(&["root", "switch"])?;
    await_roots(1)?;
    let answer = shop.exec(&["submit", "orders"])?;
    ensure!(answer == "accepted", "with both roots: {answer}");
    shop.connect()?;
    await_answer(&shop, &["orders"], "accepted").context("with the new root alone")?;

    network.change(&json!({"applications": []}))?;
    network.await_ready()?;
    ensure!(network.pods()? == pods, "pods were replaced");
    Ok(())
}
