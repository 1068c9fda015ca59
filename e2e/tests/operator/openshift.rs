//! What differs in a cluster that serves OpenShift's API group.

use anyhow::{Context as _, ensure};
use serde_json::{Value, json};
use sorcha_e2e::rest::path;
use sorcha_e2e::{require, wait};

use sorcha_e2e::space::{SOON, Space, World, assets};

/// A minimal CRD for SecurityContextConstraints, enough for API discovery.
fn constraints() -> Value {
    json!({
        "apiVersion": "apiextensions.k8s.io/v1", "kind": "CustomResourceDefinition",
        "metadata": {
            "name": "securitycontextconstraints.security.openshift.io",
            "annotations": { "api-approved.kubernetes.io": "https://github.com/openshift/api/pull/470" },
        },
        "spec": {
            "group": "security.openshift.io", "scope": "Cluster",
            "names": {
                "kind": "SecurityContextConstraints", "listKind": "SecurityContextConstraintsList",
                "plural": "securitycontextconstraints", "singular": "securitycontextconstraints",
            },
            "versions": [{
                "name": "v1", "served": true, "storage": true,
                "schema": { "openAPIV3Schema": {
                    "type": "object", "x-kubernetes-preserve-unknown-fields": true,
                }},
            }],
        },
    })
}

#[test]
fn pods_leave_user_and_group_ids_to_openshift() -> anyhow::Result<()> {
    let assets = require!(assets());
    // Needs its own server, because every operator would see the API group.
    let world = World::start(assets.last().context("there are assets")?)?;
    world.rest.create(&path("customresourcedefinitions", "", ""), &constraints())?.ok()?;
    wait::until("the group is served", SOON, || {
        let output = world.server.kubectl(&["get", "securitycontextconstraints"]).ok()?;
        (output.code == Some(0)).then_some(())
    })?;
    let space = Space::create(&world, "openshift")?;
    space.network("a", &json!({ "replicas": 1 }))?;
    let operator = space.operator()?;
    space.await_ready("a").with_context(|| operator.log_tail())?;
    let context =
        space.held("statefulsets", "a-peers")?["spec"]["template"]["spec"]["securityContext"].clone();
    let named = ["runAsUser", "runAsGroup", "fsGroup"].into_iter().find(|id| !context[*id].is_null());
    ensure!(named.is_none() && context["runAsNonRoot"] == true, "{context}");
    space.was_allowed()
}
