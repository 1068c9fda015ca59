//! A restore is rehearsed beside production, with an application. Production is then lost and restored, and
//! shows no trace of the drill.

use std::collections::BTreeSet;
use std::ops::Range;
use std::time::Instant;

use anyhow::{Context as _, ensure};
use serde_json::{Value, json};
use sorcha_e2e::cluster::{Cluster, ClusterNetwork};
use sorcha_e2e::s3::{self, S3Server};
use sorcha_e2e::space::condition_message;
use sorcha_e2e::{figure, programs, require, wait};

use crate::applications::shop::Shop;
use crate::backup::{
    BUCKET, CUSTOMERS, NAME, SOON, SOURCE, apply_credentials, apply_secret, await_backup, await_condition,
    follow_guide, note_fingerprint, plugin, spec, start_server, story, tail,
};

/// Orders that production's application publishes and handles before the drill.
const HANDLED: usize = 100;
/// Orders that wait for production's application. The drill's application handles the first group too.
const BEFORE_DRILL: Range<usize> = 100..103;
const AFTER_DRILL: Range<usize> = 103..106;
const TEST_ORDERS: Range<usize> = 9000..9003;

/// What survives the loss of production.
struct OffSite {
    server: S3Server,
    key: String,
}

impl OffSite {
    fn apply_secrets(&self, network: &ClusterNetwork) -> anyhow::Result<()> {
        let mut read_only: Value = self.server.variables().into_iter().collect();
        read_only["AWS_ACCESS_KEY_ID"] = s3::READ_ONLY_ACCESS_KEY.into();
        apply_secret(network, "bucket-read-only", &read_only)?;
        apply_secret(network, "backup-key", &json!({"backup.key": self.key}))?;
        apply_credentials(network, &self.server, s3::SECRET_KEY)
    }

    /// The series that have packs.
    fn list_series(&self) -> anyhow::Result<BTreeSet<String>> {
        let keys = self.server.list(BUCKET)?;
        Ok(keys.iter().filter_map(|key| Some(key.split_once("/packs/")?.0.to_owned())).collect())
    }
}

#[test]
fn a_drill_beside_production_changes_nothing_that_production_restores() -> anyhow::Result<()> {
    let cluster = require!(Cluster::own());
    require!(s3::find_seaweedfs());
    cluster.install()?;
    let began = Instant::now();
    let off_site =
        OffSite { server: start_server(cluster)?, key: programs::peer(&["backup", "key"])?.ok()?.text() };
    let production = ClusterNetwork::new(cluster, NAME)?;
    let shop = Shop::prepare(&production)?;
    let fingerprint = start_production(&production, &shop, &off_site).with_context(|| story(&production))?;

    let mut drill = ClusterNetwork::new(cluster, "drill")?;
    NAME.clone_into(&mut drill.name);
    rehearse(&drill, &off_site, &fingerprint, &held(&production, SOURCE)?).with_context(|| story(&drill))?;
    drop(drill);

    lose_and_restore(&production, &shop, &off_site, &fingerprint).with_context(|| story(&production))?;
    figure(&format!("drill, loss and restore take {} s", began.elapsed().as_secs()))?;
    Ok(())
}

fn spec_with(shop: &Shop<'_>, replicas: u32) -> Value {
    let mut spec = spec();
    spec["replicas"] = replicas.into();
    spec["applications"] = json!([shop.application(&["orders"])]);
    spec["openRegisters"] = json!(["orders"]);
    spec["backup"]["keySecret"] = "backup-key".into();
    spec
}

/// Returns the fingerprint of the network's root. The application is stopped afterwards, and has orders
/// waiting.
fn start_production(network: &ClusterNetwork, shop: &Shop<'_>, off_site: &OffSite) -> anyhow::Result<String> {
    off_site.apply_secrets(network)?;
    network.apply(&spec_with(shop, 3))?;
    network.await_ready()?;
    await_condition(network, "RegistersDeclared", "True", None)?;
    shop.deploy(1, &["run", &HANDLED.to_string(), "1", "100"])?;
    await_handled(shop, 0..HANDLED)?;
    shop.space.kubectl(&["scale", "deployment/web", "--replicas=0"])?;
    await_no_pod(&shop.space, "app=web")?;
    publish(network, 3, BEFORE_DRILL)?;
    await_backup(network)?;
    note_fingerprint(network)
}

/// Fills a single peer from production's backup, and runs the application on it.
fn rehearse(
    drill: &ClusterNetwork,
    off_site: &OffSite,
    fingerprint: &str,
    backed_up: &BTreeSet<String>,
) -> anyhow::Result<()> {
    let shop = Shop::prepare(drill)?;
    let series = off_site.list_series()?;
    let mut spec = spec_with(&shop, 1);
    let backup_of_production = spec["backup"].take();
    spec["backup"] = json!({"restore": {
        "from": backup_of_production["to"], "credentialsSecret": "bucket-read-only", "keySecret": "backup-key", "trustRoots": [fingerprint],
    }});
    off_site.apply_secrets(drill)?;
    drill.apply(&spec)?;
    await_condition(drill, "Restored", "True", None)?;
    await_exactly(drill, SOURCE, backed_up)?;
    await_condition(drill, "RegistersDeclared", "True", None)?;
    shop.deploy(1, &["run", "0", "1", "100"])?;
    publish(drill, 1, TEST_ORDERS)?;
    await_handled(&shop, BEFORE_DRILL)?;
    await_handled(&shop, TEST_ORDERS)?;

    // By mistake, the test network gets production's location and credentials.
    spec["backup"] = backup_of_production;
    drill.apply(&spec)?;
    // The initial wait for production's lease has the same reason, so only the message shows that the writer
    // stays out.
    wait::until("the drill's writer finds the location in use", SOON, || {
        let object = drill.object().ok()?;
        let message = condition_message(&object, "BackedUp", "False", Some("ForeignWriter"))?;
        message.contains("is in use by").then_some(())
    })?;
    drill.change(&json!({"backup": null}))?;
    await_no_pod(drill, "app.kubernetes.io/name=sorcha-backup")?;
    let after = off_site.list_series()?;
    ensure!(series.len() == 1 && after == series, "the series were {series:?}, and are {after:?}");
    Ok(())
}

/// The new network has one peer less, whose private transactions must come back too.
fn lose_and_restore(
    network: &ClusterNetwork,
    shop: &Shop<'_>,
    off_site: &OffSite,
    fingerprint: &str,
) -> anyhow::Result<()> {
    publish(network, 3, AFTER_DRILL)?;
    await_backup(network)?;
    let acknowledged = held(network, SOURCE)?;
    let expected = HANDLED + 2 * (BEFORE_DRILL.len() + AFTER_DRILL.len());
    ensure!(
        acknowledged.len() >= expected,
        "production has {} of {expected} transactions",
        acknowledged.len()
    );
    network.recreate_namespace()?;

    off_site.apply_secrets(network)?;
    let mut spec = spec_with(shop, 2);
    spec["backup"]["restore"] = json!({});
    network.apply(&spec)?;
    network.await_ready()?;
    follow_guide(network, "Restore on Kubernetes", fingerprint)?;
    for peer in network.peers(2) {
        await_exactly(network, &peer, &acknowledged)?;
    }

    // The application keeps its database. It returns as a second replica that publishes nothing.
    let container = json!({"name": "server", "args": ["run", "0", "2", "100"]});
    let patch = json!({"spec": {"template": {"spec": {"containers": [container]}}}});
    shop.space.kubectl(&["patch", "deployment/web", "--patch", &patch.to_string()])?;
    shop.connect()?;
    shop.space.kubectl(&["scale", "deployment/web", "--replicas=1"])?;
    await_handled(shop, HANDLED..AFTER_DRILL.end)?;
    let count = shop.exec(&["count"])?;
    let total = AFTER_DRILL.end;
    ensure!(count == format!("{total} {total}"), "rows and different orders in the database: {count}");
    Ok(())
}

/// Submits an order and a private transaction for each number, at one peer after another. All peers hold them
/// afterwards.
fn publish(network: &ClusterNetwork, replicas: u32, numbers: Range<usize>) -> anyhow::Result<()> {
    let peers = network.peers(replicas);
    let others = (replicas - 1).to_string();
    let ack: &[&str] = if replicas > 1 { &["--ack", &others] } else { &[] };
    for number in numbers {
        let text = number.to_string();
        let submit: &[&str] = &["submit", "--peer", &peers[number % peers.len()], "--text", &text];
        plugin(network, &[submit, ack, &["--register", "orders"]].concat())?;
        plugin(network, &[submit, ack, &["--private", "--register", CUSTOMERS]].concat())?;
    }
    Ok(())
}

fn held(network: &ClusterNetwork, peer: &str) -> anyhow::Result<BTreeSet<String>> {
    Ok(tail(network, peer, &["--no-follow"])?.into_iter().collect())
}

/// Waits until the peer delivers these transactions, and checks that it has no others.
fn await_exactly(network: &ClusterNetwork, peer: &str, ids: &BTreeSet<String>) -> anyhow::Result<()> {
    let found = wait::until(&format!("{peer} has every transaction"), SOON, || {
        held(network, peer).ok().filter(|found| found.is_superset(ids))
    })?;
    ensure!(found == *ids, "{peer} also has {:?}", &found - ids);
    Ok(())
}

fn await_handled(shop: &Shop<'_>, numbers: Range<usize>) -> anyhow::Result<()> {
    let description = format!("the application handles the orders {numbers:?}");
    let lines: Vec<String> = numbers.map(|number| format!("handled {number} ")).collect();
    let log = wait::until(&description, SOON, || {
        shop.log().ok().filter(|log| lines.iter().all(|line| log.contains(line)))
    });
    log.map(drop).with_context(|| shop.log().unwrap_or_default())
}

fn await_no_pod(space: &ClusterNetwork, selector: &str) -> anyhow::Result<()> {
    wait::until(&format!("the pods with {selector} are gone"), SOON, || {
        space
            .kubectl(&["get", "pods", "--selector", selector, "--output=name"])
            .ok()?
            .is_empty()
            .then_some(())
    })
}
