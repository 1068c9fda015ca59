//! A team declares its own application beside 300 others, as docs/operating/applications.md describes, with
//! rights in its own namespace only.

use std::time::{Duration, Instant};

use anyhow::{Context as _, ensure};
use serde_json::{Value, json};
use sorcha_e2e::cluster::{Cluster, ClusterNetwork};
use sorcha_e2e::files::read_source;
use sorcha_e2e::{figure, helm, require, wait};

use super::access::await_answer;
use super::shop::Shop;

const NAMESPACES: usize = 100;
const APPLICATIONS_PER_NAMESPACE: usize = 3;
/// The promised time in which a new application works, and a deleted one is locked out.
const CHANGE_MAX: Duration = Duration::from_secs(10);
/// Label of the other teams' namespaces.
const LABEL: &str = "sorcha.test/team";
/// Runs `kubectl` as a user with the role `edit` in the team's namespace.
const AS_DEVELOPER: &str = "--as=developer";

fn service_account(namespace: &str, name: &str) -> Value {
    json!({"apiVersion": "v1", "kind": "ServiceAccount", "metadata": {"name": name, "namespace": namespace}})
}

fn application(network: &ClusterNetwork, namespace: &str, name: &str) -> Value {
    json!({
        "apiVersion": "sorcha.org/v1alpha1", "kind": "SorchaApplication",
        "metadata": {"name": name, "namespace": namespace},
        "spec": {
            "network": {"namespace": network.namespace, "name": network.name},
            "serviceAccountName": name, "write": [format!("{namespace}.orders")], "read": ["prices"],
        },
    })
}

/// The namespaces of the other teams. Dropping it deletes them, without waiting.
struct OtherTeams(&'static Cluster);

impl OtherTeams {
    /// Creates their applications, and waits until all are ready.
    fn create(network: &ClusterNetwork) -> anyhow::Result<Self> {
        let teams = Self(network.cluster);
        teams.0.kubectl(&["delete", "namespaces", "--selector", LABEL, "--timeout=600s"])?.ok()?;
        let mut items = Vec::new();
        for namespace in (0..NAMESPACES).map(|number| format!("sorcha-team-{number}")) {
            let metadata = json!({"name": namespace, "labels": {LABEL: "other"}});
            items.push(json!({"apiVersion": "v1", "kind": "Namespace", "metadata": metadata}));
            for name in (0..APPLICATIONS_PER_NAMESPACE).map(|number| format!("web-{number}")) {
                items.extend([service_account(&namespace, &name), application(network, &namespace, &name)]);
            }
        }
        teams
            .0
            .kubectl_with(&["create"], &json!({"apiVersion": "v1", "kind": "List", "items": items}))?
            .ok()?;
        let count_ready = || {
            let table = teams.0.kubectl(&["get", "sorchaapplications", "--all-namespaces"])?.ok()?.text();
            anyhow::Ok(table.matches("Admitted").count())
        };
        let is_all = |count: &usize| *count >= NAMESPACES * APPLICATIONS_PER_NAMESPACE;
        wait::for_answer("all applications are ready", Duration::from_secs(300), count_ready, is_all)?;
        Ok(teams)
    }
}

impl Drop for OtherTeams {
    fn drop(&mut self) {
        drop(self.0.kubectl(&["delete", "namespaces", "--selector", LABEL, "--wait=false"]));
    }
}

/// The guide's grant and the team's objects, with the test's names and program, and with what a restricted
/// namespace demands.
fn read_guide(network: &ClusterNetwork, namespace: &str) -> anyhow::Result<(Value, Vec<Value>)> {
    let guide = read_source("docs/operating/applications.md")?;
    let (_, section) = guide.split_once("## Let teams declare").context("the guide has no such section")?;
    let section = section
        .replace("platform", &network.namespace)
        .replace("ledger", &network.name)
        .replace("team-*", "sorcha-team-*")
        .replace("shop", namespace);
    let mut blocks = section.split("```").filter_map(|block| block.strip_prefix("yaml\n"));
    let mut next = || helm::documents(blocks.next().context("the section lacks a YAML block")?);
    let spec = next()?.remove(0)["spec"].take();
    let mut objects = next()?;
    let pod = &mut objects.last_mut().context("the team has objects")?["spec"]["template"]["spec"];
    pod["securityContext"] = json!({"runAsNonRoot": true, "seccompProfile": {"type": "RuntimeDefault"}});
    let container = &mut pod["containers"][0];
    container["image"] = json!("shop:example");
    container["args"] = json!(["idle"]);
    container["securityContext"] =
        json!({"allowPrivilegeEscalation": false, "capabilities": {"drop": ["ALL"]}});
    Ok((spec, objects))
}

#[test]
fn beside_300_applications_a_new_one_works_within_seconds_and_restarts_no_peer() -> anyhow::Result<()> {
    let cluster = require!(Cluster::own());
    cluster.install()?;
    let network = ClusterNetwork::new(cluster, "teams")?;
    let shop = Shop::prepare(&network)?;
    let namespace = &shop.space.namespace;
    shop.space.kubectl(&["create", "rolebinding", "developer", "--clusterrole=edit", "--user=developer"])?;
    let apply = |object: &Value| cluster.kubectl_with(&["apply", AS_DEVELOPER], object)?.ok();
    let (spec, objects) = read_guide(&network, namespace)?;
    network.apply(&spec)?;
    network.await_ready()?;
    let pods = network.pods()?;

    let began = Instant::now();
    let _others = OtherTeams::create(&network)?;
    figure(&format!("300 applications are created and ready after {:.1?}", began.elapsed()))?;

    let began = Instant::now();
    apply(&json!({"apiVersion": "v1", "kind": "List", "items": objects}))?;
    let rollout = shop.space.kubectl(&["rollout", "status", "deployment", "web", "--timeout=180s"]);
    rollout.with_context(|| network.story())?;
    let register = &format!("{namespace}.orders");
    let took = began.elapsed() + await_answer(&shop, &[register], "accepted")?;
    figure(&format!("the guide's Deployment has started and submitted after {took:.1?}"))?;
    await_answer(&shop, &["sorcha-team-1.orders"], "may not")?;

    // The running pod presents the tokens of further applications, so that no pod's start is measured.
    let audience = format!("--audience=sorcha.org/{}/{}", network.namespace, network.name);
    for name in ["first", "second", "third"] {
        apply(&service_account(namespace, name))?;
        let token = shop.space.kubectl(&["create", "token", name, &audience, AS_DEVELOPER])?;
        let submit = [register, token.trim()];
        let began = Instant::now();
        apply(&application(&network, namespace, name))?;
        let works = began.elapsed() + await_answer(&shop, &submit, "accepted")?;
        let stored = network.held(&pods[0].name)?;
        let began = Instant::now();
        shop.space.kubectl(&["delete", "sorchaapplication", name, AS_DEVELOPER])?;
        let locked =
            began.elapsed() + await_answer(&shop, &submit, "no application has the service account")?;
        figure(&format!(
            "a new application works after {works:.1?}, and is locked out {locked:.1?} after its deletion"
        ))?;
        ensure!(works <= CHANGE_MAX && locked <= CHANGE_MAX, "a change took longer than {CHANGE_MAX:?}");
        network.await_held(&network.peers(3), &stored)?;
    }
    ensure!(network.pods()? == pods, "a peer was restarted");
    Ok(())
}
