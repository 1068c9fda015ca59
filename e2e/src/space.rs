//! API servers shared by the tests, and per-test namespaces with a service account for the operator.

use std::path::PathBuf;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use crate::apiserver::{self, ApiServer, With};
use crate::audit::{Audit, Request};
use crate::chart::{self, Start};
use crate::files::repository;
use crate::lab::Host;
use crate::node::Node;
use crate::operator::{Operator, Setup};
use crate::ports::free_ports;
use crate::proxy::Proxy;
use crate::rest::{Rest, path};
use crate::wait;
use anyhow::Context as _;
use base64::Engine as _;
use jiff::Timestamp;
use serde_json::{Value, json};

/// Generous timeout for steps that take a second on an idle machine.
pub const SOON: Duration = Duration::from_secs(120);

/// Name of the operator's service account and of its Lease.
pub const ACCOUNT: &str = chart::RELEASE;

/// An API server with the CRD, controllers, a simulated node and an audit log.
pub struct World {
    pub server: ApiServer,
    /// A client with administrator permissions.
    pub rest: Rest,
    pub audit: Audit,
    node: Node,
}

impl World {
    /// Starts a server from the programs in `assets`.
    pub fn start(assets: &std::path::Path) -> anyhow::Result<Self> {
        Self::start_on(assets, None)
    }

    /// The same on a host of a lab, which the caller has entered.
    pub fn start_on(assets: &std::path::Path, host: Option<Host>) -> anyhow::Result<Self> {
        let server = ApiServer::start(assets, With { audit: true, controllers: true })?;
        let rest = server.rest()?;
        define(&server)?;
        wait::until("the definitions are served", SOON, || {
            rest.list(&path("sorchapeernetworks", "", "")).ok()?;
            rest.list(&path("sorchaapplications", "", "")).ok().map(drop)
        })?;
        let class = json!({
            "apiVersion": "storage.k8s.io/v1", "kind": "StorageClass",
            "metadata": {
                "name": "standard", "annotations": { "storageclass.kubernetes.io/is-default-class": "true" },
            },
            "provisioner": "tests.example/none", "allowVolumeExpansion": true,
        });
        rest.create(&path("storageclasses", "", ""), &class)?.ok()?;
        let audit = server.audit();
        let node = Node::start(rest.clone(), server.directory().join("node"), host)?;
        Ok(Self { server, rest, audit, node })
    }
}

/// Applies the CRDs.
pub fn define(server: &ApiServer) -> anyhow::Result<()> {
    let folder = repository("crds/generated");
    let apply = ["apply", "--server-side", "--force-conflicts", "--filename", &folder.to_string_lossy()];
    let output = server.kubectl(&apply)?;
    output.ok().context("the definition is not taken").map(drop)
}

/// The programs to test with, or why there are none.
pub fn assets() -> Result<Vec<PathBuf>, String> {
    chart::helm()?;
    apiserver::assets(With { audit: true, controllers: true })
}

/// All servers, started at the first call and shared by the tests; the inner error says why there are none.
fn worlds() -> anyhow::Result<Result<&'static [World], String>> {
    static WORLDS: OnceLock<Result<Vec<World>, String>> = OnceLock::new();
    let assets = match assets() {
        Ok(assets) => assets,
        Err(reason) => return Ok(Err(reason)),
    };
    let started = WORLDS.get_or_init(|| {
        let started: anyhow::Result<Vec<World>> = assets.iter().map(|at| World::start(at)).collect();
        started.map_err(|error| format!("{error:#}"))
    });
    match started {
        Ok(worlds) => Ok(Ok(worlds)),
        Err(error) => anyhow::bail!("{error}"),
    }
}

/// Runs `check` on all servers concurrently, in a namespace for the test. Skips the test if there is no
/// server.
pub fn on_every_server(
    test: &str,
    check: impl Fn(&Space<'_>) -> anyhow::Result<()> + Sync,
) -> anyhow::Result<()> {
    on(|all| all, test, check)
}

/// Runs `check` on the newest server only. For slow tests that do not depend on the Kubernetes version.
pub fn on_newest_server(
    test: &str,
    check: impl Fn(&Space<'_>) -> anyhow::Result<()> + Sync,
) -> anyhow::Result<()> {
    on(|all| &all[all.len().saturating_sub(1)..], test, check)
}

/// Runs `check` with a namespace on the oldest and one on the newest server, as two clusters.
pub fn on_two_servers(
    test: &str,
    check: impl Fn(&Space<'_>, &Space<'_>) -> anyhow::Result<()>,
) -> anyhow::Result<()> {
    let (first, last) = match worlds()? {
        Ok([first, .., last]) => (first, last),
        Ok(_) => crate::skip!("it needs two API servers: run `cargo xtask assets`"),
        Err(reason) => crate::skip!(reason),
    };
    // The address of a pod follows from its namespace, so the two need different names.
    let name = test.replace('_', "-");
    let spaces = [Space::create(first, &format!("{name}-a"))?, Space::create(last, &format!("{name}-b"))?];
    let outcome = check(&spaces[0], &spaces[1]).and_then(|()| spaces.iter().try_for_each(Space::was_allowed));
    for space in &spaces {
        space.world.node.abandon(&space.name);
    }
    outcome
}

fn on(
    choose: fn(&[World]) -> &[World],
    test: &str,
    check: impl Fn(&Space<'_>) -> anyhow::Result<()> + Sync,
) -> anyhow::Result<()> {
    let worlds = match worlds()? {
        Ok(all) => choose(all),
        Err(reason) => crate::skip!(reason),
    };
    let check = &check;
    std::thread::scope(|scope| {
        let run = |world: &'static World| {
            let outcome = Space::create(world, &test.replace('_', "-")).and_then(|space| {
                let outcome = check(&space).and_then(|()| space.was_allowed());
                world.node.abandon(&space.name);
                outcome
            });
            outcome.with_context(|| format!("on Kubernetes {}", world.server.version()))
        };
        let threads: Vec<_> =
            worlds.iter().map(|world| crate::test_thread().spawn_scoped(scope, move || run(world))).collect();
        for thread in threads {
            thread?.join().map_err(|_| anyhow::anyhow!("a check panicked; its message is above"))??;
        }
        Ok(())
    })
}

/// A namespace with a service account that has exactly the permissions that the chart grants to the operator.
pub struct Space<'a> {
    pub world: &'a World,
    pub name: String,
    token: String,
    start: Start,
    /// The enrolment port that peers connect to.
    enrolment: u16,
    began: Timestamp,
    lacks_rights: AtomicBool,
}

impl<'a> Space<'a> {
    /// Creates a namespace that admits only restricted pods. Its operator watches only this namespace.
    pub fn create(world: &'a World, name: &str) -> anyhow::Result<Self> {
        let name: String = name.chars().take(40).collect::<String>().trim_end_matches('-').to_owned();
        let watched = format!("watchNamespaces=[{name:?}]");
        Self::create_with(world, &name, &[&watched])
    }

    /// Like `create`, with these chart values.
    pub fn create_with(world: &'a World, name: &str, values: &[&str]) -> anyhow::Result<Self> {
        create_namespace(world, name)?;
        let objects = chart::render(world.server.version(), name, values)?;
        for object in &objects {
            // Skip the smoke test's service account and roles.
            let is_hook = object["metadata"]["annotations"]["helm.sh/hook"].is_string();
            let Some(at) = rights_path(object).filter(|_| !is_hook) else { continue };
            world.rest.apply(&at, object)?.ok().with_context(|| at.clone())?;
        }
        let start = Start::read(&objects, name)?;
        let [enrolment, ..] = free_ports()?;
        Ok(Self {
            world,
            name: name.to_owned(),
            token: token(world, name)?,
            start,
            enrolment,
            began: Timestamp::now(),
            lacks_rights: AtomicBool::new(false),
        })
    }

    /// Declares that this test's operator is expected to lack permissions.
    pub fn expect_denials(&self) {
        self.lacks_rights.store(true, Ordering::Relaxed);
    }

    /// The setup of a second operator, with its own token of the same account. Also returns the token's
    /// `jti`, which identifies its requests.
    pub fn another(&self, pod: &str) -> anyhow::Result<(String, Setup)> {
        let token = token(self.world, &self.name)?;
        let claims = token.split('.').nth(1).context("a token has three parts")?;
        let claims = base64::engine::general_purpose::URL_SAFE_NO_PAD.decode(claims)?;
        let claims: Value = serde_json::from_slice(&claims)?;
        let id = claims["jti"].as_str().context("a token has a number")?.to_owned();
        Ok((id, Setup { token, pod: pod.to_owned(), ..self.setup() }))
    }

    /// The operator's user name.
    pub fn user(&self) -> String {
        format!("system:serviceaccount:{}:{ACCOUNT}", self.name)
    }

    /// A client with the operator's permissions.
    pub fn as_operator(&self, url: &str) -> anyhow::Result<Rest> {
        Rest::new(url, &std::fs::read(self.world.server.root_file())?, &self.token)
    }

    /// A proxy in front of the server.
    pub fn proxy(&self) -> anyhow::Result<Proxy> {
        Proxy::start(self.world.server.url(), &std::fs::read(self.world.server.root_file())?)
    }

    /// The default setup of an operator in this namespace.
    pub fn setup(&self) -> Setup {
        Setup {
            url: self.world.server.url().to_owned(),
            root: self.world.server.root_file(),
            token: self.token.clone(),
            namespace: self.name.clone(),
            pod: "operator-0".to_owned(),
            start: self.start.clone(),
            log_level: "info,sorcha_operator=debug".to_owned(),
            enrolment: self.enrolment,
            args: Vec::new(),
        }
    }

    /// Starts a proxy, and returns it with the setup of an operator that reaches the server through it.
    pub fn setup_behind_proxy(&self) -> anyhow::Result<(Proxy, Setup)> {
        let proxy = self.proxy()?;
        let setup = Setup { url: proxy.url(), ..self.setup() };
        Ok((proxy, setup))
    }

    /// Starts an operator and waits until it is ready.
    pub fn operator(&self) -> anyhow::Result<Operator> {
        operator_from(&self.setup())
    }

    /// Path of an object or collection in this namespace.
    pub fn path(&self, resource: &str, name: &str) -> String {
        path(resource, &self.name, name)
    }

    /// Gets an object; `None` if it does not exist.
    pub fn get(&self, resource: &str, name: &str) -> anyhow::Result<Option<Value>> {
        self.world.rest.get(&self.path(resource, name))
    }

    /// Gets an object that must exist.
    pub fn held(&self, resource: &str, name: &str) -> anyhow::Result<Value> {
        self.get(resource, name)?.with_context(|| format!("{resource} {name} is not there"))
    }

    /// Waits until an object exists and satisfies `holds`.
    pub fn await_held(
        &self,
        resource: &str,
        name: &str,
        mut holds: impl FnMut(&Value) -> bool,
    ) -> anyhow::Result<Value> {
        let mut last = None;
        wait::until(&format!("{resource} {name} as wanted"), SOON, || {
            last = self.get(resource, name).ok()?;
            last.clone().filter(|held| holds(held))
        })
        .with_context(|| format!("it is {}", last.map_or("not there".to_owned(), |held| brief(&held))))
        .with_context(|| self.describe_peers())
    }

    /// The last line that each peer of this namespace has logged.
    fn describe_peers(&self) -> String {
        let pods = std::fs::read_dir(self.world.server.directory().join("node").join(&self.name));
        let lines = pods.into_iter().flatten().flatten().filter_map(|pod| {
            let log = std::fs::read_to_string(pod.path().join("peer.log")).ok()?;
            Some(format!("\n{}: {}", pod.file_name().display(), log.lines().next_back()?))
        });
        format!("in namespace {}{}", self.name, lines.collect::<String>())
    }

    /// Makes a network.
    pub fn network(&self, name: &str, spec: &Value) -> anyhow::Result<()> {
        let network = json!({
            "apiVersion": "sorcha.org/v1alpha1", "kind": "SorchaPeerNetwork",
            "metadata": { "name": name, "namespace": self.name }, "spec": spec,
        });
        self.world.rest.create(&self.path("sorchapeernetworks", ""), &network)?.ok().map(drop)
    }

    /// Changes the spec of a network.
    pub fn change(&self, name: &str, spec: &Value) -> anyhow::Result<()> {
        let patch = json!({ "spec": spec });
        self.world.rest.merge(&self.path("sorchapeernetworks", name), &patch)?.ok().map(drop)
    }

    /// Waits until a network's condition has this status and, if given, this reason. Returns its message.
    pub fn await_condition(
        &self,
        network: &str,
        kind: &str,
        status: &str,
        reason: Option<&str>,
    ) -> anyhow::Result<String> {
        let held = self.await_held("sorchapeernetworks", network, |held| {
            condition_message(held, kind, status, reason).is_some()
        })?;
        Ok(condition_message(&held, kind, status, reason).context("it was there")?.to_owned())
    }

    /// Waits until a network is ready.
    pub fn await_ready(&self, network: &str) -> anyhow::Result<()> {
        self.await_condition(network, "Ready", "True", None).map(drop)
    }

    /// For a network whose pods run no peers: waits until the operator reports all of them as unresponsive
    /// and lists that as a problem, which is its last status change. This takes half a minute, and pods
    /// created in different seconds are reported one after the other.
    pub fn await_silence(&self, network: &str) -> anyhow::Result<()> {
        let held = self.await_held("sorchapeernetworks", network, |held| {
            let all = format!("{} peer", held["spec"]["replicas"]);
            condition_message(held, "Degraded", "True", Some("PeersSilent"))
                .is_some_and(|message| message.starts_with(&all))
        })?;
        // The operator lists the problem once the condition has lasted a minute. An earlier date saves that
        // wait.
        let mut conditions = held["status"]["conditions"].as_array().into_iter().flatten();
        let index = conditions.position(|it| it["type"] == "Degraded").context("no condition Degraded")?;
        let earlier = json!([{
            "op": "replace",
            "path": format!("/status/conditions/{index}/lastTransitionTime"),
            "value": Timestamp::from_second(Timestamp::now().as_second() - 60)?.to_string(),
        }]);
        let status = format!("{}/status", self.path("sorchapeernetworks", network));
        self.world.rest.json_patch(&status, &earlier)?.ok()?;
        self.await_held("sorchapeernetworks", network, |held| {
            held["status"]["problems"].as_array().into_iter().flatten().any(|it| it["code"] == "PeerAway")
        })
        .map(drop)
    }

    /// The operator's writes since a time, excluding Leases.
    pub fn writes(&self, since: Timestamp) -> Vec<Request> {
        self.world.audit.writes(&self.user(), since)
    }

    /// Waits until the operator has written nothing for a while.
    pub fn await_rest(&self) -> anyhow::Result<()> {
        wait::until("an operator that rests", SOON, || {
            let since = Timestamp::now() - jiff::SignedDuration::from_millis(2_500);
            let is_quiet = || {
                std::thread::sleep(Duration::from_millis(100));
                self.began < since && self.writes(since).is_empty()
            };
            // A stalled API server logs no writes either, so the log is read again after the server has
            // answered a request.
            let server_answers = || self.world.rest.get("/api/v1/namespaces/default").is_ok();
            (is_quiet() && server_answers() && is_quiet()).then_some(())
        })
        .with_context(|| lines(&self.writes(Timestamp::now() - jiff::SignedDuration::from_secs(3))))
    }

    /// Fails if the operator writes during the given time.
    pub fn stays_quiet(&self, time: Duration) -> anyhow::Result<()> {
        let since = Timestamp::now();
        std::thread::sleep(time);
        let writes = self.writes(since);
        anyhow::ensure!(writes.is_empty(), "{} writes in {time:?}:\n{}", writes.len(), lines(&writes));
        Ok(())
    }

    /// Fails if one of the operator's requests was denied for lack of a permission.
    pub fn was_allowed(&self) -> anyhow::Result<()> {
        let user = self.user();
        let refused = self.world.audit.select(|request| {
            // The audit log's own test deliberately sends a forbidden request to `default`.
            let asked = request.user == user && request.namespace != "default";
            asked && request.received >= self.began && request.is_denied
        });
        if self.lacks_rights.load(Ordering::Relaxed) {
            return Ok(());
        }
        anyhow::ensure!(refused.is_empty(), "rights are missing:\n{}", lines(&refused));
        Ok(())
    }
}

/// Starts an operator with a custom setup and waits until it is ready.
pub fn operator_from(setup: &Setup) -> anyhow::Result<Operator> {
    let mut operator = Operator::start(setup)?;
    wait::until("an operator that is ready", SOON, || {
        if let Some(status) = operator.ended() {
            return Some(Err(anyhow::anyhow!("it ended with {status}: {}", operator.log_tail())));
        }
        operator.ask("/readyz").filter(|(code, _)| *code == 200).map(|_| Ok(()))
    })
    .with_context(|| operator.log_tail())??;
    Ok(operator)
}

/// The path of a service account, role or binding; `None` for other objects.
pub fn rights_path(object: &Value) -> Option<String> {
    let resource = match object["kind"].as_str()? {
        "ServiceAccount" => "serviceaccounts",
        "Role" => "roles",
        "RoleBinding" => "rolebindings",
        "ClusterRole" => "clusterroles",
        "ClusterRoleBinding" => "clusterrolebindings",
        _ => return None,
    };
    let field = |name: &str| object["metadata"][name].as_str().unwrap_or_default();
    Some(path(resource, field("namespace"), field("name")))
}

fn token(world: &World, namespace: &str) -> anyhow::Result<String> {
    let asked = json!({
        "apiVersion": "authentication.k8s.io/v1", "kind": "TokenRequest", "spec": { "expirationSeconds": 36_000 },
    });
    let at = path("serviceaccounts", namespace, &format!("{ACCOUNT}/token"));
    let given = world.rest.create(&at, &asked)?.ok()?;
    Ok(given["status"]["token"].as_str().context("a token is given")?.to_owned())
}

/// Creates a namespace that enforces the restricted Pod Security standard.
pub fn create_namespace(world: &World, name: &str) -> anyhow::Result<()> {
    let namespace = json!({
        "apiVersion": "v1", "kind": "Namespace",
        "metadata": { "name": name, "labels": { "pod-security.kubernetes.io/enforce": "restricted" } },
    });
    world.rest.create(&path("namespaces", "", ""), &namespace)?.ok().map(drop)
}

/// A condition of an object.
pub fn condition<'a>(held: &'a Value, kind: &str) -> Option<&'a Value> {
    held["status"]["conditions"].as_array()?.iter().find(|condition| condition["type"] == kind)
}

/// The message of a condition, if it has this status and (if given) this reason, and the status is of the
/// current generation.
pub fn condition_message<'a>(
    held: &'a Value,
    kind: &str,
    status: &str,
    reason: Option<&str>,
) -> Option<&'a str> {
    let found = condition(held, kind)?;
    let is_now = held["status"]["observedGeneration"] == held["metadata"]["generation"];
    (is_now && found["status"] == status && reason.is_none_or(|reason| found["reason"] == reason))
        .then(|| found["message"].as_str().unwrap_or_default())
}

/// Formats requests, one per line.
pub fn lines(requests: &[Request]) -> String {
    requests.iter().map(Request::line).collect::<Vec<_>>().join("\n")
}

/// An object without its managed fields, as one line of at most 4000 characters.
fn brief(held: &Value) -> String {
    let mut held = held.clone();
    held["metadata"]["managedFields"].take();
    held.to_string().chars().take(4000).collect()
}
