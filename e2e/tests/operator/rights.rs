//! The chart's roles grant exactly the permissions that the operator uses.

use std::collections::BTreeSet;

use anyhow::Context as _;
use jiff::Timestamp;
use serde_json::{Value, json};
use sorcha_e2e::node::WITH_PEERS;
use sorcha_e2e::rest::path;
use sorcha_e2e::{audit, require};
use sorcha_e2e::{figure, wait};

use sorcha_e2e::space::{SOON, Space, World, assets, create_namespace};

/// (verb, group, resource).
type Right = (String, String, String);

/// Permissions that no request of this test uses, each with its reason.
const UNSEEN: [(&str, &str, &str); 2] = [
    // An admission plugin requires it for owner references with `blockOwnerDeletion`; the operator never
    // sends this request.
    ("update", "sorcha.org", "sorchapeernetworks/finalizers"),
    // The operator recreates a request that the issuer has not signed within an hour.
    ("delete", "cert-manager.io", "certificaterequests"),
];

/// All permissions that the chart grants to the operator's service account.
fn given(space: &Space<'_>) -> anyhow::Result<BTreeSet<Right>> {
    let rest = &space.world.rest;
    let mut roles = rest.list(&path("clusterroles", "", ""))?;
    roles.extend(rest.list(&space.path("roles", ""))?);
    let ours = |role: &&Value| {
        let labels = &role["metadata"]["labels"];
        let for_people = role["metadata"]["labels"].to_string().contains("aggregate-to");
        labels["app.kubernetes.io/name"] == "sorcha-operator" && !for_people
    };
    let list = |value: &Value| -> Vec<String> {
        value.as_array().into_iter().flatten().filter_map(|it| it.as_str().map(str::to_owned)).collect()
    };
    let mut rights = BTreeSet::new();
    for rule in roles.iter().filter(ours).flat_map(|role| role["rules"].as_array().into_iter().flatten()) {
        for group in list(&rule["apiGroups"]) {
            for resource in list(&rule["resources"]) {
                rights.extend(
                    list(&rule["verbs"]).into_iter().map(|verb| (verb, group.clone(), resource.clone())),
                );
            }
        }
    }
    Ok(rights)
}

/// Installs a minimal CRD for a kind of another operator.
pub(crate) fn install(world: &World, kind: &str, group: &str) -> anyhow::Result<()> {
    let plural = format!("{}s", kind.to_ascii_lowercase());
    let definition = sorcha_e2e::rest::define_foreign_kind(kind, group);
    world.rest.create(&path("customresourcedefinitions", "", ""), &definition)?.ok()?;
    wait::until(&format!("{plural} are served"), SOON, || {
        world.rest.list(&path(&plural, "", "")).ok().map(drop)
    })
}

/// A namespace with networks that the operator manages.
struct Team<'a> {
    space: &'a Space<'a>,
    name: String,
}

impl Team<'_> {
    fn at(&self, resource: &str, name: &str) -> String {
        path(resource, &self.name, name)
    }

    fn network(&self, name: &str, spec: &Value) -> anyhow::Result<()> {
        let network = json!({
            "apiVersion": "sorcha.org/v1alpha1", "kind": "SorchaPeerNetwork",
            "metadata": { "name": name }, "spec": spec,
        });
        self.space.world.rest.create(&self.at("sorchapeernetworks", ""), &network)?.ok().map(drop)
    }

    fn change(&self, name: &str, spec: &Value) -> anyhow::Result<()> {
        let patch = json!({ "spec": spec });
        self.space.world.rest.merge(&self.at("sorchapeernetworks", name), &patch)?.ok().map(drop)
    }

    fn await_held(
        &self,
        description: &str,
        resource: &str,
        name: &str,
        holds: impl Fn(Option<&Value>) -> bool,
    ) -> anyhow::Result<()> {
        let mut last = None;
        wait::until(description, SOON * 2, || {
            last = self.space.world.rest.get(&self.at(resource, name)).ok()?;
            holds(last.as_ref()).then_some(())
        })
        .with_context(|| last.map_or_else(|| "it is not there".to_owned(), |held| held["status"].to_string()))
    }

    fn await_ready(&self, name: &str) -> anyhow::Result<()> {
        self.await_held(&format!("{name} is ready"), "sorchapeernetworks", name, |held| {
            held.is_some_and(|held| {
                let is = |kind: &str, status: &str| {
                    sorcha_e2e::space::condition(held, kind).is_some_and(|found| found["status"] == status)
                };
                held["status"]["observedGeneration"] == held["metadata"]["generation"]
                    && is("Ready", "True")
                    && is("Progressing", "False")
            })
        })
    }
}

#[test]
fn the_role_grants_exactly_the_permissions_in_use() -> anyhow::Result<()> {
    let assets = require!(assets());
    // This operator watches all namespaces, so it needs a server without other operators.
    let world = World::start(assets.last().context("there are servers")?)?;
    install(&world, "PodMonitor", "monitoring.coreos.com")?;
    install(&world, "CertificateRequest", "cert-manager.io")?;
    install(&world, "TLSRoute", "gateway.networking.k8s.io")?;
    let began = Timestamp::now();
    let space = Space::create_with(&world, "sorcha-system", &[])?;
    let operator = space.operator()?;
    live(&space).with_context(|| operator.log_tail())?;
    operator.stop()?;

    let user = space.user();
    let asked = world.audit.since(&user, began);
    let denied: Vec<_> = asked.iter().filter(|request| request.is_denied).cloned().collect();
    anyhow::ensure!(denied.is_empty(), "rights are missing:\n{}", sorcha_e2e::space::lines(&denied));
    let mut used = audit::used(&asked);
    // Applying an object that does not exist yet also needs the `create` permission.
    let made = asked.iter().filter(|request| request.verb == "patch" && request.code == 201);
    used.extend(made.map(|request| ("create".to_owned(), request.group.clone(), request.resource.clone())));
    let given = given(&space)?;
    let unseen: BTreeSet<Right> =
        UNSEEN.iter().map(|(verb, group, resource)| (verb, group, resource)).map(owned).collect();
    let too_much: Vec<&Right> = given.difference(&used).filter(|right| !unseen.contains(*right)).collect();
    figure(&format!(
        "the role gives {} rights, {} were used",
        given.len(),
        used.intersection(&given).count()
    ))?;
    anyhow::ensure!(too_much.is_empty(), "rights that no call needs: {too_much:?}");
    Ok(())
}

fn owned((verb, group, resource): (&&str, &&str, &&str)) -> Right {
    ((*verb).to_owned(), (*group).to_owned(), (*resource).to_owned())
}

/// Takes networks through every operation that makes the operator send a request.
fn live(space: &Space<'_>) -> anyhow::Result<()> {
    let world = space.world;
    let team = Team { space, name: format!("{WITH_PEERS}team") };
    create_namespace(world, &team.name)?;
    team.network(
        "a",
        &json!({
            "replicas": 2, "image": "sorcha-peer:1",
            "tls": { "delivery": "secret" },
            "pools": [{
                "name": "edge", "replicas": 1,
                "expose": { "address": "edge-{ordinal}.a.example:443", "gateway": { "name": "edge" } },
            }],
        }),
    )?;
    team.await_ready("a")?;
    // The operator restores edited and deleted objects.
    for (resource, name) in [
        ("serviceaccounts", "a"),
        ("configmaps", "a-trust"),
        ("services", "a"),
        ("networkpolicies", "a"),
        ("poddisruptionbudgets", "a"),
        ("podmonitors", "a"),
        ("secrets", "a-edge-tls"),
    ] {
        let at = team.at(resource, name);
        let labels = json!({ "metadata": { "labels": { "app.kubernetes.io/part-of": "else" } } });
        world.rest.merge(&at, &labels)?.ok().with_context(|| at.clone())?;
        team.await_held("it is put back", resource, name, |held| {
            held.is_some_and(|held| held["metadata"]["labels"]["app.kubernetes.io/part-of"] == "sorcha")
        })?;
    }
    let at = team.at("podmonitors", "a");
    let uid = world.rest.get(&at)?.context("it is there")?["metadata"]["uid"].clone();
    world.rest.delete(&at, &json!({}))?.ok()?;
    team.await_held("it is made again", "podmonitors", "a", |held| {
        held.is_some_and(|held| held["metadata"]["uid"] != uid)
    })?;
    // It deletes objects left behind by another version.
    for resource in ["serviceaccounts", "poddisruptionbudgets"] {
        let mut left = world.rest.get(&team.at(resource, "a"))?.context("it is there")?;
        let metadata = &left["metadata"];
        left["metadata"] = json!({
            "name": "a-left", "labels": metadata["labels"], "ownerReferences": metadata["ownerReferences"],
        });
        left["status"].take();
        world.rest.create(&team.at(resource, ""), &left)?.ok()?;
        team.await_held(&format!("{resource} a-left goes"), resource, "a-left", |held| held.is_none())?;
    }
    // One pod after another is replaced, and volumes grow.
    team.change("a", &json!({ "image": "sorcha-peer:2", "storage": { "size": "2Gi" } }))?;
    for pod in ["a-peers-0", "a-peers-1", "a-edge-0"] {
        team.await_held(&format!("{pod} is replaced"), "pods", pod, |held| {
            held.is_some_and(|pod| pod.to_string().contains("sorcha-peer:2"))
        })?;
    }
    team.await_held("the volume grows", "persistentvolumeclaims", "state-a-peers-0", |held| {
        held.is_some_and(|held| held["status"]["capacity"]["storage"] == "2Gi")
    })?;
    team.await_ready("a")?;
    // Peers enrol for their own certificates.
    team.change("a", &json!({ "tls": { "delivery": "enrol" } }))?;
    for pod in ["a-peers-0", "a-peers-1", "a-edge-0"] {
        team.await_held(&format!("{pod} gets its own"), "pods", pod, |held| {
            held.is_some_and(|pod| pod.to_string().contains("sorcha-enrol"))
        })?;
    }
    team.await_ready("a")?;
    team.change("a", &json!({ "backup": { "claimName": "backups", "unencrypted": true } }))?;
    team.await_held("the backup's writer comes", "deployments", "a-backup", |held| held.is_some())?;
    // It deletes objects that the manifest no longer asks for.
    team.change(
        "a",
        &json!({
            "pools": [], "monitoring": { "podMonitor": false }, "networkPolicy": { "enabled": false }, "backup": null,
        }),
    )?;
    for (resource, name) in [
        ("statefulsets", "a-edge"),
        ("deployments", "a-backup"),
        ("services", "a-edge"),
        ("configmaps", "a-edge"),
        ("tlsroutes", "a-edge-0"),
        ("secrets", "a-edge-tls"),
        ("podmonitors", "a"),
        ("networkpolicies", "a"),
    ] {
        team.await_held(&format!("{resource} {name} goes"), resource, name, |held| held.is_none())?;
    }
    // It requests the CA from an issuer that never responds.
    team.network("c", &json!({ "replicas": 1, "tls": { "issuer": { "name": "company" } } }))?;
    team.await_held("the issuer is waited for", "sorchapeernetworks", "c", |held| {
        held.is_some_and(|held| held["status"].to_string().contains("is cert-manager running"))
    })?;
    // It confirms that the claim of a peer that was left behind is gone.
    let stopped = Team { space, name: "stopped".to_owned() };
    create_namespace(world, &stopped.name)?;
    // It annotates the pods that serve an application.
    let application = json!({ "name": "shop", "serviceAccount": { "name": "web" } });
    stopped.network("d", &json!({ "replicas": 2, "applications": [application] }))?;
    stopped.await_held("the pod is annotated", "pods", "d-peers-1", |held| {
        held.is_some_and(|pod| pod["metadata"]["annotations"]["sorcha.org/applications-digest"].is_string())
    })?;
    stopped.await_ready("d")?;
    stopped.change("d", &json!({ "replicas": 0 }))?;
    stopped.await_held("the peers stop", "pods", "d-peers-1", |held| held.is_none())?;
    crate::taking_back::delete_claim(world, &stopped.at("persistentvolumeclaims", "state-d-peers-1"))?;
    stopped.change("d", &json!({ "replicas": 1 }))?;
    stopped.await_held("the peer is forgotten", "statefulsets", "d-peers", |held| {
        held.is_some_and(|held| held["metadata"]["annotations"]["sorcha.org/stopped-peers"].is_null())
    })?;
    // It writes the status of a declared application.
    let declared = json!({
        "apiVersion": "sorcha.org/v1alpha1", "kind": "SorchaApplication", "metadata": { "name": "web" },
        "spec": { "network": { "name": "d" }, "serviceAccountName": "web", "read": ["prices"] },
    });
    world.rest.create(&stopped.at("sorchaapplications", ""), &declared)?.ok()?;
    stopped.await_held("the application is refused", "sorchaapplications", "web", |held| {
        held.is_some_and(|held| held["status"].to_string().contains("NoGrant"))
    })?;
    // It reads Events to find out why a StatefulSet creates no pods.
    let poor = Team { space, name: "poor".to_owned() };
    create_namespace(world, &poor.name)?;
    let quota = json!({
        "apiVersion": "v1", "kind": "ResourceQuota", "metadata": { "name": "none" },
        "spec": { "hard": { "pods": "0" } },
    });
    world.rest.create(&poor.at("resourcequotas", ""), &quota)?.ok()?;
    poor.await_held("the quota counts", "resourcequotas", "none", |held| {
        held.is_some_and(|held| held["status"]["hard"]["pods"] == "0")
    })?;
    poor.network("b", &json!({ "replicas": 1 }))?;
    poor.await_held("the quota is told of", "sorchapeernetworks", "b", |held| {
        held.is_some_and(|held| held["status"].to_string().contains("quota"))
    })
}
