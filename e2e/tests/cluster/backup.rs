//! A network is backed up to a real S3 server and deleted with its namespace and volumes. The commands of
//! docs/operating/backup.md then restore it under a new certificate authority.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use anyhow::{Context as _, ensure};
use jiff::Timestamp;
use serde_json::{Value, json};
use sorcha_e2e::cluster::{Cluster, ClusterNetwork};
use sorcha_e2e::files::read_source;
use sorcha_e2e::s3::{self, S3Server};
use sorcha_e2e::space::condition_message;
use sorcha_e2e::{figure, require, wait};

/// The network's name in the guide.
pub(crate) const NAME: &str = "archive";
pub(crate) const SOURCE: &str = "archive-peers-0";
pub(crate) const CUSTOMERS: &str = "sorcha.local/customers";
pub(crate) const BUCKET: &str = "backups";
/// Timeout for each step. A kubelet takes a minute to pass on a changed Secret.
pub(crate) const SOON: Duration = Duration::from_secs(240);
/// Transactions that are submitted, and that the application reads before the loss.
const SUBMITTED: usize = 12;
const READ: usize = 5;

/// What the lost network had.
struct Lost {
    /// Of its root, as the guide has it noted.
    fingerprint: String,
    /// Ids of the transactions with a body.
    kept: BTreeSet<String>,
    /// Those of them that the application has not read.
    unread: BTreeSet<String>,
    erased: String,
}

#[test]
fn a_deleted_namespace_is_restored_from_its_bucket_as_the_guide_says() -> anyhow::Result<()> {
    let cluster = require!(Cluster::own());
    require!(s3::find_seaweedfs());
    cluster.install()?;
    let server = start_server(cluster)?;

    let network = ClusterNetwork::new(cluster, NAME)?;
    let lost = back_up(&network, &server).with_context(|| story(&network))?;
    let namespace = network.namespace.clone();
    cluster.kubectl(&["delete", "namespace", &namespace, "--timeout=180s"])?.ok()?;
    wait::until("the volumes are deleted", SOON, || {
        let volumes = cluster.json(&["get", "pv"]).ok()?;
        let mut volumes = volumes["items"].as_array()?.iter();
        volumes.all(|volume| volume["spec"]["claimRef"]["namespace"] != namespace.as_str()).then_some(())
    })?;
    drop(network);

    let network = ClusterNetwork::new(cluster, NAME)?;
    restore(&network, &server, &lost).with_context(|| story(&network))
}

/// The server runs beside the API server, where the pods of every node reach it.
pub(crate) fn start_server(cluster: &Cluster) -> anyhow::Result<S3Server> {
    let path = "jsonpath={.endpoints[0].addresses[0]}";
    let address =
        cluster.kubectl(&["get", "endpointslice", "kubernetes", "-o", path])?.ok()?.text().trim().parse()?;
    let enter = format!("--net={}", cluster.router_namespace_file()?.display());
    let server = S3Server::start_at(address, &["nsenter", enter.as_str(), "--"])?;
    server.create_bucket(BUCKET)?;
    Ok(server)
}

fn back_up(network: &ClusterNetwork, server: &S3Server) -> anyhow::Result<Lost> {
    let mut without_backup = spec();
    without_backup["backup"].take();
    network.apply(&without_backup)?;
    network.await_ready()?;
    await_condition(network, "RegistersDeclared", "True", None)?;
    let pods = network.pods()?;

    apply_credentials(network, server, "a-wrong-key")?;
    network.apply(&spec())?;
    let message = wait::until("the wrong key is named", SOON, || {
        let message =
            condition_message(&network.object().ok()?, "BackedUp", "False", Some("BackupFails"))?.to_owned();
        message.contains("AWS_SECRET_ACCESS_KEY").then_some(message)
    })?;
    ensure!(!message.contains("a-wrong-key"), "{message}");
    for (kind, status) in [("Ready", "True"), ("Degraded", "False")] {
        ensure!(
            condition_message(&network.object()?, kind, status, None).is_some(),
            "{kind} is not {status}"
        );
    }
    figure(&format!("with a wrong key: {message}"))?;
    apply_credentials(network, server, s3::SECRET_KEY)?;

    plugin(network, &["register", "create-open", ""])?;
    let peers = network.peers(3);
    let mut ids = Vec::new();
    for number in 0..SUBMITTED {
        let peer = &peers[number % peers.len()];
        let text = format!("record {number}");
        let register: &[&str] = if number % 2 == 1 { &["--private", "--register", CUSTOMERS] } else { &[] };
        let args = [&["submit", "--peer", peer, "--text", &text, "--ack", "2"], register].concat();
        ids.push(plugin(network, &args)?.trim().to_owned());
    }
    network.await_held(&peers, &ids)?;
    let read = tail(network, SOURCE, &["--cursor", "app", "--yes", "--count", &READ.to_string()])?;
    await_backup(network)?;
    // The last one is private. The backup keeps its body for seven days, and must not bring it back.
    let erased = ids.pop().context("there are some")?;
    ensure!(read.len() == READ && !read.contains(&erased), "{read:?}");
    plugin(
        network,
        &["register", "erase", "customers", &erased, "--reason", "request 2027-014", "--wait", "2m"],
    )?;
    await_backup(network)?;
    ensure!(network.pods()? == pods, "the backup has restarted a peer");

    let fingerprint = note_fingerprint(network)?;
    let unread = ids.iter().filter(|id| !read.contains(id)).cloned().collect();
    Ok(Lost { fingerprint, kept: ids.into_iter().collect(), unread, erased })
}

fn restore(network: &ClusterNetwork, server: &S3Server, lost: &Lost) -> anyhow::Result<()> {
    let objects_before = server.list(BUCKET)?;
    let began = Instant::now();
    apply_credentials(network, server, s3::SECRET_KEY)?;
    let mut spec = spec();
    spec["backup"]["restore"] = json!({});
    network.apply(&spec)?;
    network.await_ready()?;
    let printed = follow_guide(network, "Restore on Kubernetes", &lost.fingerprint)?;
    let fingerprint = lost.fingerprint.replace(':', "").to_lowercase();
    ensure!(printed.contains(&fingerprint), "the status does not name the root {fingerprint}:\n{printed}");
    await_condition(network, "RegistersDeclared", "True", Some("AllDeclared"))?;
    await_restored(network, lost)?;
    figure(&format!("all is back at three peers {:.0} s after the manifest", began.elapsed().as_secs_f64()))?;

    let continued = tail(network, SOURCE, &["--cursor", "app", "--yes", "--no-follow"])?;
    let is_at_place =
        continued.len() == lost.unread.len() && continued.iter().all(|id| lost.unread.contains(id));
    ensure!(is_at_place, "the cursor gives {continued:?} in place of {:?}", lost.unread);

    // Other fields make the restore run again.
    network.change(&json!({"backup": {"restore": {"until": "2999-01-01T00:00:00Z"}}}))?;
    wait::until("the second restore ends", SOON, || {
        let object = network.object().ok()?;
        condition_message(&object, "Restored", "True", None)?
            .starts_with("Restored 0 transactions")
            .then_some(())
    })?;
    await_restored(network, lost)?;
    let again = tail(network, SOURCE, &["--cursor", "app", "--yes", "--no-follow"])?;
    ensure!(again.is_empty(), "the second restore has moved the cursor back: {again:?}");

    network.change(&json!({"backup": {"restore": null}}))?;
    await_backup(network)?;
    network.kubectl(&["rollout", "status", "deployment/archive-backup", "--timeout=120s"])?;
    let objects_restored = server.list(BUCKET)?;
    let args =
        ["submit", "--peer", SOURCE, "--private", "--register", CUSTOMERS, "--text", "new", "--ack", "2"];
    plugin(network, &args)?;
    await_backup(network)?;
    await_condition(network, "BackedUp", "True", Some("Current"))?;
    let objects = server.list(BUCKET)?;
    let is_pack = |key: &&String| key.contains("/packs/");
    ensure!(
        objects.iter().filter(is_pack).any(|key| !objects_restored.contains(key)),
        "no new pack: {objects:?}"
    );
    ensure!(
        objects_before.iter().filter(is_pack).all(|key| objects.contains(key)),
        "an old pack has gone: {objects:?}"
    );
    let verify = ["backup", "verify", "s3://backups/archive", "--credentials", "/run/sorcha/credentials"];
    network.kubectl(&[&["exec", "deployment/archive-backup", "--", "/sorcha-peer"], &verify[..]].concat())?;
    network.await_ready()
}

/// That of the guide, with a shorter interval and without a key.
pub(crate) fn spec() -> Value {
    json!({
        "replicas": 3,
        "registers": [{"name": "customers", "members": ["archive-peers-*"]}],
        "backup": {"to": "s3://backups/archive", "credentialsSecret": "bucket", "unencrypted": true, "every": "2s"},
    })
}

pub(crate) fn apply_credentials(
    network: &ClusterNetwork,
    server: &S3Server,
    secret_key: &str,
) -> anyhow::Result<()> {
    let mut values: Value = server.variables().into_iter().collect();
    values["AWS_SECRET_ACCESS_KEY"] = secret_key.into();
    apply_secret(network, "bucket", &values)
}

pub(crate) fn apply_secret(network: &ClusterNetwork, name: &str, values: &Value) -> anyhow::Result<()> {
    let metadata = json!({"name": name, "namespace": network.namespace});
    let secret = json!({"apiVersion": "v1", "kind": "Secret", "metadata": metadata, "stringData": values});
    network.cluster.kubectl_with(&["apply"], &secret)?.ok().map(drop)
}

/// Runs the commands of a section of the guide in the network's namespace, and returns what they print.
pub(crate) fn follow_guide(
    network: &ClusterNetwork,
    section: &str,
    fingerprint: &str,
) -> anyhow::Result<String> {
    let page = read_source("docs/operating/backup.md")?;
    let section =
        page.split("\n## ").find(|it| it.starts_with(section)).context("the guide has the section")?;
    let commands = section.lines().filter(|line| line.starts_with("    "));
    let mut printed = String::new();
    for command in commands.filter_map(|line| line.trim().strip_prefix("kubectl ")) {
        let (verb, rest) = command.split_once(' ').context("a command has arguments")?;
        let rest = rest.replace("FINGERPRINT", fingerprint).replace("--timeout 1h", "--timeout 4m");
        let line = format!("kubectl {verb} --namespace {} {rest}", network.namespace);
        printed += &network.cluster.shell(&std::env::temp_dir(), &line)?.ok().context(line)?.text();
    }
    Ok(printed)
}

pub(crate) fn note_fingerprint(network: &ClusterNetwork) -> anyhow::Result<String> {
    let noted = follow_guide(network, "Note the fingerprint", "")?;
    Ok(noted.trim().rsplit('=').next().context("openssl prints it")?.to_owned())
}

pub(crate) fn plugin(network: &ClusterNetwork, args: &[&str]) -> anyhow::Result<String> {
    Ok(network.cluster.plugin(&network.namespace, args)?.ok()?.text())
}

/// The ids that `kubectl sorcha tail` prints at a peer.
pub(crate) fn tail(network: &ClusterNetwork, peer: &str, options: &[&str]) -> anyhow::Result<Vec<String>> {
    let lines =
        plugin(network, &[&["tail", "--peer", peer, "-o", "json", "--timeout", "60s"], options].concat())?;
    let id = |line: &str| {
        let line: Value = serde_json::from_str(line)?;
        Ok(line["id"].as_str().context("tail prints ids")?.to_owned())
    };
    lines.lines().map(id).collect()
}

/// Waits for a condition of the manifest's current generation, and returns its message.
pub(crate) fn await_condition(
    network: &ClusterNetwork,
    kind: &str,
    status: &str,
    reason: Option<&str>,
) -> anyhow::Result<String> {
    wait::until(&format!("{kind} is {status} ({reason:?})"), SOON, || {
        condition_message(&network.object().ok()?, kind, status, reason).map(str::to_owned)
    })
}

/// Waits until a run that began after this call has ended, and `BackedUp` is true.
pub(crate) fn await_backup(network: &ClusterNetwork) -> anyhow::Result<()> {
    let now_unix_ms = Timestamp::now().as_millisecond();
    wait::until("the backup has all that its peer holds", SOON, || {
        let status =
            network.cluster.exec(&network.namespace, SOURCE, &["status", "-o", "json"]).ok()?.json().ok()?;
        (status["backup"]["completedUnixMs"].as_i64()? > now_unix_ms).then_some(())
    })?;
    await_condition(network, "BackedUp", "True", None).map(drop)
}

/// Waits until every peer has each kept transaction once, and knows the erased one without its body.
fn await_restored(network: &ClusterNetwork, lost: &Lost) -> anyhow::Result<()> {
    for peer in network.peers(3) {
        let mut held = Vec::new();
        wait::until(&format!("{peer} has every transaction"), SOON, || {
            held = tail(network, &peer, &["--no-follow"]).ok()?;
            lost.kept.iter().all(|id| held.contains(id)).then_some(())
        })
        .with_context(|| format!("it has {held:?} of {:?}", lost.kept))?;
        ensure!(held.len() == lost.kept.len(), "{peer} has more than {:?}: {held:?}", lost.kept);
        let get = || network.cluster.plugin(&network.namespace, &["get", "--peer", &peer, &lost.erased]);
        wait::until(&format!("{peer} knows the erased transaction"), SOON, || {
            get().ok().filter(|output| output.out.is_empty() && output.err.contains("is erased")).map(drop)
        })?;
    }
    Ok(())
}

pub(crate) fn story(network: &ClusterNetwork) -> String {
    let log = network.kubectl(&["logs", "deployment/archive-backup", "--tail", "30"]);
    format!("{}\nthe writer:\n{}", network.story(), log.unwrap_or_else(|error| format!("{error:#}")))
}
