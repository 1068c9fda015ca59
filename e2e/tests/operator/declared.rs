//! `SorchaApplication` objects: their ConfigMap and status, and what the peers are given.
//! `tests/cluster/applications/teams.rs` has real callers.

use std::time::Duration;

use anyhow::{Context as _, ensure};
use jiff::Timestamp;
use serde_json::{Value, json};
use sorcha_e2e::rest::path;
use sorcha_e2e::space::{
    SOON, Space, World, assets, condition_message, create_namespace, define, lines, on_every_server,
    on_newest_server,
};
use sorcha_e2e::{require, wait};

use crate::applications::{file, plugin};

const APPLICATIONS: &str = "sorchaapplications";

/// A namespace whose applications use the network `a` of `platform`.
struct Team<'a> {
    platform: &'a Space<'a>,
    namespace: &'a str,
}

impl Team<'_> {
    fn path(&self, resource: &str, name: &str) -> String {
        path(resource, self.namespace, name)
    }

    fn create(&self, resource: &str, kind: &str, name: &str) -> anyhow::Result<()> {
        let object = json!({"apiVersion": "v1", "kind": kind, "metadata": {"name": name}});
        self.platform.world.rest.create(&self.path(resource, ""), &object)?.ok().map(drop)
    }

    fn delete(&self, resource: &str, name: &str) -> anyhow::Result<()> {
        self.platform.world.rest.delete(&self.path(resource, name), &json!({}))?.ok().map(drop)
    }

    /// Applies an application that has the ServiceAccount of its own name.
    fn declare(&self, name: &str, read: &str) -> anyhow::Result<()> {
        let network = json!({"namespace": self.platform.name, "name": "a"});
        let object = json!({
            "apiVersion": "sorcha.org/v1alpha1", "kind": "SorchaApplication", "metadata": {"name": name},
            "spec": {"network": network, "serviceAccountName": name, "read": [read]},
        });
        self.platform.world.rest.apply(&self.path(APPLICATIONS, name), &object)?.ok().map(drop)
    }

    /// Waits until an object, or null for a missing one, satisfies `holds`.
    fn await_object(
        &self,
        resource: &str,
        name: &str,
        holds: impl Fn(&Value) -> bool,
    ) -> anyhow::Result<Value> {
        let read =
            || anyhow::Ok(self.platform.world.rest.get(&self.path(resource, name))?.unwrap_or_default());
        wait::for_answer(&format!("{resource} {name} as wanted"), SOON, read, |held: &Value| holds(held))
    }

    /// Waits until the condition `Ready` has this reason for the current generation. Returns its message.
    fn await_reason(&self, name: &str, reason: &str) -> anyhow::Result<String> {
        let status = if reason == "Admitted" { "True" } else { "False" };
        let message =
            |held: &Value| condition_message(held, "Ready", status, Some(reason)).map(str::to_owned);
        let held = self.await_object(APPLICATIONS, name, |held| message(held).is_some())?;
        message(&held).context("it was there")
    }

    fn await_listed(&self, name: &str, is_listed: bool) -> anyhow::Result<()> {
        let entry = format!("\"{}.{name}\"", self.namespace);
        let holds = |held: &Value| file(held, "applications.yaml").contains(&entry) == is_listed;
        self.platform.await_held("secrets", "a-peers-api", holds).map(drop)
    }
}

fn grant(namespace: &str, read: &[&str]) -> Value {
    json!({"replicas": 1, "applicationGrants": [{"namespaces": [namespace], "read": read}]})
}

/// Declares the application `web` in the network's own namespace, with all that it needs.
fn prepare_web<'a>(space: &'a Space<'a>) -> anyhow::Result<Team<'a>> {
    let team = Team { platform: space, namespace: &space.name };
    space.network("a", &grant(&space.name, &["prices"]))?;
    team.create("serviceaccounts", "ServiceAccount", "web")?;
    team.declare("web", "prices")?;
    Ok(team)
}

#[test]
fn a_team_gets_what_its_grant_allows_until_the_grant_or_the_object_goes() -> anyhow::Result<()> {
    on_every_server("a_team_gets_what_its_grant_allows", |space| {
        create_namespace(space.world, "granted-shop")?;
        let watched = r#"watchNamespaces=["granted-platform","granted-shop"]"#;
        let platform = &Space::create_with(space.world, "granted-platform", &[watched])?;
        let shop = Team { platform, namespace: "granted-shop" };
        let _operator = platform.operator()?;
        shop.declare("web", "prices")?;
        let without_network = shop.await_reason("web", "NoGrant")?;
        platform.network("a", &grant("another", &["prices"]))?;
        platform.await_ready("a")?;
        ensure!(shop.await_reason("web", "NoGrant")? == without_network, "the status reveals the network");
        ensure!(space.world.rest.get(&shop.path("configmaps", "web-sorcha"))?.is_none());
        let pod = platform.held("pods", "a-peers-0")?["metadata"]["uid"].take();

        platform.change("a", &grant(shop.namespace, &["prices"]))?;
        shop.await_reason("web", "ServiceAccountMissing")?;
        shop.create("serviceaccounts", "ServiceAccount", "web")?;
        shop.await_reason("web", "Admitted")?;
        shop.await_listed("web", true)?;
        let expected = json!({
            "SORCHA_API": "https://a-peers-api.granted-platform.svc:7453",
            "SORCHA_CA": platform.held("configmaps", "a-applications")?["data"]["ca.crt"],
            "SORCHA_TOKEN_FILE": "/var/run/secrets/sorcha.org/token",
        });
        shop.await_object("configmaps", "web-sorcha", |held| held["data"] == expected)?;
        ensure!(
            platform.held("networkpolicies", "a-peers-api")?["spec"].to_string().contains(shop.namespace)
        );
        let table = space.world.server.kubectl(&["get", "sapp", "-n", shop.namespace])?.ok()?.text();
        let words: Vec<&str> = table.split_whitespace().collect();
        ensure!(words[6..11] == ["web", "a", "True", "Admitted", "web-sorcha"], "{table}");

        shop.declare("web", "price")?;
        ensure!(shop.await_reason("web", "RegisterNotGranted")?.contains("Did you mean 'prices'?"));
        shop.await_listed("web", false)?;
        shop.declare("web", "prices")?;
        shop.await_listed("web", true)?;
        platform.change("a", &grant(shop.namespace, &["news"]))?;
        shop.await_reason("web", "RegisterNotGranted")?;
        shop.await_listed("web", false)?;
        platform.change("a", &grant(shop.namespace, &["prices"]))?;
        shop.await_listed("web", true)?;

        // A finalizer keeps the object, but not its rights.
        let set_finalizers = |finalizers: Value| {
            let patch = json!({"metadata": {"finalizers": finalizers}});
            space.world.rest.merge(&shop.path(APPLICATIONS, "web"), &patch)?.ok()
        };
        set_finalizers(json!(["example.org/kept"]))?;
        shop.delete(APPLICATIONS, "web")?;
        shop.await_listed("web", false)?;
        set_finalizers(Value::Null)?;
        shop.await_object("configmaps", "web-sorcha", Value::is_null)?;
        ensure!(platform.held("pods", "a-peers-0")?["metadata"]["uid"] == pod, "the peer was restarted");

        shop.declare("web", "prices")?;
        shop.await_reason("web", "Admitted")?;
        space.world.rest.delete(&platform.path("sorchapeernetworks", "a"), &json!({}))?.ok()?;
        shop.await_reason("web", "NoGrant")?;
        platform.was_allowed()
    })
}

#[test]
fn the_config_map_follows_the_root_and_replaces_no_other() -> anyhow::Result<()> {
    on_newest_server("the_config_map_follows_the_root", |space| {
        let team = prepare_web(space)?;
        team.create("configmaps", "ConfigMap", "web-sorcha")?;
        let _operator = space.operator()?;
        team.await_reason("web", "ConfigMapTaken")?;
        space.await_ready("a")?;
        ensure!(space.held("configmaps", "web-sorcha")?["data"].is_null(), "it was overwritten");
        team.delete("configmaps", "web-sorcha")?;
        team.await_reason("web", "Admitted")?;

        let await_roots = |count: usize| {
            team.await_object("configmaps", "web-sorcha", |held| {
                held["data"]["SORCHA_CA"].to_string().matches("BEGIN CERTIFICATE").count() == count
            })
        };
        let old = await_roots(1)?["data"].take();
        team.delete("configmaps", "web-sorcha")?;
        await_roots(1).context("a deleted ConfigMap is written again")?;
        plugin(space, &["root", "prepare"])?.ok()?;
        await_roots(2)?;
        plugin(space, &["root", "switch"])?.ok()?;
        ensure!(await_roots(1)?["data"] != old, "it has the old root");
        Ok(())
    })
}

#[test]
fn a_mistake_is_named_by_the_api_server_or_the_status() -> anyhow::Result<()> {
    on_newest_server("a_mistake_in_an_application_is_named", |space| {
        let team = Team { platform: space, namespace: &space.name };
        let _operator = space.operator()?;
        let apply = |name: &str, spec: &Value, validation: &str| {
            let object = json!({
                "apiVersion": "sorcha.org/v1alpha1", "kind": "SorchaApplication", "metadata": {"name": name}, "spec": spec,
            });
            space.world.server.kubectl_with(&["apply", "-n", &space.name, validation], &object.to_string())
        };
        let mistyped = json!({"network": {"name": "a"}, "serviceAccountName": "web", "wirte": ["orders"]});
        let refused = apply("web", &mistyped, "--validate=strict")?;
        ensure!(refused.err.contains("spec.wirte"), "{refused:?}");
        apply("web", &mistyped, "--validate=false")?.ok()?;
        ensure!(team.await_reason("web", "Invalid")?.contains("correct its spelling"));

        let network = json!({"namespace": "elsewhere", "name": "a"});
        let elsewhere = json!({"network": network, "serviceAccountName": "web", "read": ["prices"]});
        let refused = apply("shop.web", &elsewhere, "--validate=strict")?;
        ensure!(refused.err.contains("metadata.name must be"), "{refused:?}");
        apply("web", &elsewhere, "--validate=strict")?.ok()?;
        team.await_reason("web", "NamespaceNotWatched").map(drop)
    })
}

#[test]
fn neither_a_restart_nor_a_missing_right_locks_an_application_out() -> anyhow::Result<()> {
    on_newest_server("no_restart_locks_an_application_out", |space| {
        let team = prepare_web(space)?;
        let operator = space.operator()?;
        team.await_reason("web", "Admitted")?;
        space.await_rest()?;
        operator.stop()?;
        let since = Timestamp::now();
        let check_unchanged = || {
            let mut writes = space.writes(since);
            writes
                .retain(|write| !["sorchapeernetworks/status", "events"].contains(&write.resource.as_str()));
            ensure!(writes.is_empty(), "{}", lines(&writes));
            Ok(())
        };
        let operator = space.operator()?;
        std::thread::sleep(Duration::from_secs(3));
        check_unchanged()?;
        operator.stop()?;

        space.expect_denials();
        let role = space.path("roles", &format!("{}-sorcha-operator", space.name));
        let rules = space.world.rest.get(&role)?.context("the operator has a role")?["rules"].take();
        let mut fewer = rules.as_array().context("it has rules")?.clone();
        fewer.retain(|rule| rule["resources"][0] != APPLICATIONS);
        space.world.rest.merge(&role, &json!({"rules": fewer}))?.ok()?;
        let _operator = space.operator()?;
        space.await_held("sorchapeernetworks", "a", |held| {
            held["status"].to_string().contains("cannot list SorchaApplication")
        })?;
        check_unchanged()?;
        team.delete(APPLICATIONS, "web")?;
        space.world.rest.merge(&role, &json!({"rules": rules}))?.ok()?;
        team.await_listed("web", false)
    })
}

#[test]
fn the_operator_works_without_the_definition_and_notices_when_it_comes() -> anyhow::Result<()> {
    let assets = require!(assets());
    // A server of its own, because the test deletes the definition.
    let world = World::start(assets.last().context("there are servers")?)?;
    world.server.kubectl(&["delete", "crd/sorchaapplications.sorcha.org"])?.ok()?;
    let space = Space::create(&world, "undefined")?;
    let _operator = space.operator()?;
    space.network("a", &grant(&space.name, &["prices"]))?;
    let message = space.await_condition("a", "Degraded", "True", Some("ApplicationsNotListed"))?;
    ensure!(message.contains("does not know SorchaApplication"), "{message}");
    space.await_ready("a")?;

    define(&world.server)?;
    let team = Team { platform: &space, namespace: &space.name };
    wait::until("the definition is served", SOON, || team.declare("web", "prices").ok())?;
    team.await_listed("web", true)
}
