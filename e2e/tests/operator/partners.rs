//! One network over two clusters, each with its own API server and operator, and a real peer in every pod.

use anyhow::{Context as _, ensure};
use serde_json::{Value, json};
use sorcha_e2e::node::address_of;
use sorcha_e2e::programs::{self, ProgramOutput};
use sorcha_e2e::prometheus::{self, Prometheus, dashboard, queries};
use sorcha_e2e::wait;

use crate::enrolment::{files, read};
use crate::peers::{await_all_held, names, status, submit};
use crate::plugin::command;
use sorcha_e2e::space::{SOON, Space, condition_message, on_newest_server, on_two_servers};

const FIRST: &str = "a-peers-0";

fn plugin(space: &Space<'_>, args: &[&str]) -> anyhow::Result<ProgramOutput> {
    programs::run(&mut command(space, args))
}

fn first_address(space: &Space<'_>) -> String {
    format!("{}:7450", address_of(&space.name, FIRST))
}

/// Runs `partner show` in one cluster and `partner add` in the other.
fn introduce(from: &Space<'_>, to: &Space<'_>) -> anyhow::Result<ProgramOutput> {
    let shown = plugin(from, &["partner", "show", "a", "--address", &first_address(from)])?.ok()?.text();
    let file = tempfile::NamedTempFile::new()?;
    std::fs::write(&file, shown)?;
    plugin(
        to,
        &[
            "partner",
            "add",
            "a",
            "--share-open-registers",
            "-f",
            file.path().to_str().context("a UTF-8 path")?,
        ],
    )
}

fn own_entry(space: &Space<'_>) -> anyhow::Result<Value> {
    Ok(plugin(space, &["partner", "show", "-o", "json"])?.ok()?.json()?["partners"][0].take())
}

fn pod_uids(space: &Space<'_>) -> anyhow::Result<Vec<Value>> {
    Ok(space
        .world
        .rest
        .list(&space.path("pods", ""))?
        .iter()
        .map(|pod| pod["metadata"]["uid"].clone())
        .collect())
}

fn await_partner(space: &Space<'_>, holds: impl Fn(&Value) -> bool) -> anyhow::Result<Value> {
    space.await_held("sorchapeernetworks", "a", |held| holds(&held["status"]["partners"][0]))
}

/// Starts a network of two peers in each cluster, one for each way to get certificates, and makes them
/// partners.
fn join(us: &Space<'_>, uk: &Space<'_>) -> anyhow::Result<()> {
    for (space, site, delivery) in [(us, "us", "secret"), (uk, "uk", "enrol")] {
        let tls = json!({ "trustDomain": format!("{site}.example"), "delivery": delivery });
        space.network("a", &json!({ "replicas": 2, "site": site, "tls": tls }))?;
    }
    us.await_ready("a")?;
    uk.await_ready("a")?;
    let pods = (pod_uids(us)?, pod_uids(uk)?);
    introduce(us, uk)?.ok()?;
    introduce(uk, us)?.ok()?;
    for space in [us, uk] {
        space.await_condition("a", "PartnersLinked", "True", None)?;
    }
    ensure!((pod_uids(us)?, pod_uids(uk)?) == pods, "a pod was replaced");
    Ok(())
}

/// Submits at one cluster, and waits until the other holds the transaction.
fn cross(from: &Space<'_>, to: &Space<'_>, text: &str) -> anyhow::Result<String> {
    let id = submit(from, FIRST, text)?;
    await_all_held(to, "a-peers-1", std::slice::from_ref(&id))?;
    Ok(id)
}

fn await_rotated(space: &Space<'_>, times: usize) -> anyhow::Result<()> {
    wait::until("the rotation is complete", SOON, || {
        (own_entry(space).ok()?["retiredRoots"].as_array()?.len() == times).then_some(())
    })
}

#[test]
fn replacing_an_authority_waits_for_the_partner_and_can_be_forced() -> anyhow::Result<()> {
    on_two_servers("peers_partner_rotation", |us, uk| {
        let _operators = (us.operator()?, uk.operator()?);
        join(us, uk)?;
        let mut ids = vec![cross(us, uk, "before")?];
        let rotate = plugin(us, &["rotate"])?.ok()?;
        ensure!(rotate.err.contains("partner show"), "{}", rotate.err);
        let message = us.await_condition("a", "Progressing", "True", Some("AuthorityAwaitsPartners"))?;
        ensure!(
            message.contains("uk.example does not trust it yet") && message.contains("partner show a"),
            "{message}"
        );
        ids.push(cross(us, uk, "while it waits")?);
        introduce(us, uk)?.ok()?;
        await_rotated(us, 1)?;
        ids.push(cross(us, uk, "under the new root")?);
        ensure!(status(uk, FIRST).context("it answers")?["quarantined"].as_u64().unwrap_or(0) == 0);

        // The plugin refuses a second rotation within a minute.
        let annotations = json!({ "sorcha.org/rotate-authority": "again" });
        let patch = json!({ "metadata": { "annotations": annotations } });
        us.world.rest.merge(&us.path("sorchapeernetworks", "a"), &patch)?.ok()?;
        us.await_condition("a", "Progressing", "True", Some("AuthorityAwaitsPartners"))?;
        plugin(us, &["rotate", "--without", "uk.example"])?.ok()?;
        await_rotated(us, 2)?;
        ids.push(submit(us, FIRST, "while the partner lacks the root")?);
        us.await_condition("a", "PartnersLinked", "False", None)?;
        introduce(us, uk)?.ok()?;
        // A new peer verifies the history by the retired roots.
        uk.change("a", &json!({ "replicas": 3 }))?;
        await_all_held(uk, "a-peers-2", &ids)
    })
}

#[test]
fn a_partner_that_is_down_is_reported_holds_up_nothing_and_can_be_retired() -> anyhow::Result<()> {
    on_two_servers("peers_partner_down", |us, uk| {
        let operator = us.operator()?;
        let _other = uk.operator()?;
        join(us, uk)?;
        us.change("a", &json!({ "expose": { "type": "LoadBalancer" } }))?;
        us.await_held("services", "a", |held| held["spec"]["type"] == "LoadBalancer")?;
        let given = json!({ "status": { "loadBalancer": { "ingress": [{ "hostname": "lb.us.example" }] } } });
        us.world.rest.merge(&us.path("services", "a/status"), &given)?.ok()?;
        wait::until("the entry has the balancer's address", SOON, || {
            own_entry(us).ok().filter(|entry| entry["addresses"] == json!(["lb.us.example:7450"]))
        })?;
        let id = cross(uk, us, "history")?;
        await_partner(us, |it| it["linked"] == true && it["behind"] == 0 && it["lastContact"].is_null())?;

        uk.change("a", &json!({ "replicas": 0 }))?;
        let held = await_partner(us, |it| it["state"] == "NotLinked" && it["lastContact"].is_string())?;
        ensure!(
            condition_message(&held, "PartnersLinked", "False", None)
                .is_some_and(|it| it.contains("uk.example"))
        );
        for (kind, value) in [("Ready", "True"), ("Linked", "True"), ("Degraded", "False")] {
            ensure!(condition_message(&held, kind, value, None).is_some(), "{kind}: {}", held["status"]);
        }
        let listed = plugin(us, &["partner", "list"])?.ok()?.text();
        ensure!(listed.contains("uk.example") && listed.contains("NotLinked"), "{listed}");
        if prometheus::check_installed().is_ok() {
            let prometheus = Prometheus::start(&[("operator", operator.admin())])?;
            prometheus.fires("SorchaNetworkPartnerNotLinked", "partner", "uk.example", SOON)?;
            for (title, query) in queries(&dashboard("operator")?, &[("operator", "operator")]) {
                if title == "Partners" && !query.contains("behind") {
                    prometheus.has_data(&query)?;
                }
            }
        }

        let before = pod_uids(us)?;
        us.change("a", &json!({ "limits": { "linksMax": 77 } }))?;
        wait::until("all pods are replaced", SOON * 2, || {
            pod_uids(us).ok().filter(|now| now.len() == 2 && now.iter().all(|uid| !before.contains(uid)))
        })?;
        us.await_ready("a")?;
        let contact = &held["status"]["partners"][0]["lastContact"];
        await_partner(us, |it| it["lastContact"] == *contact)?;
        uk.change("a", &json!({ "replicas": 2 }))?;
        us.await_condition("a", "PartnersLinked", "True", None)?;

        plugin(us, &["partner", "retire", "uk.example"])?.ok()?;
        await_partner(us, |it| it["state"] == "Retired")?;
        uk.await_condition("a", "PartnersLinked", "False", None)?;
        us.change("a", &json!({ "replicas": 3 }))?;
        await_all_held(us, "a-peers-2", &[id])?;
        plugin(us, &["partner", "remove", "uk.example"])?.ok()?;
        await_partner(us, Value::is_null).map(drop)
    })
}

/// For a failure message: the network's conditions, and the status and last log lines of its two peers.
fn describe_network(space: &Space<'_>) -> String {
    let held = space.held("sorchapeernetworks", "a").unwrap_or_default();
    let mut lines =
        vec![format!("{} at generation {}: {}", space.name, held["metadata"]["generation"], held["status"])];
    for pod in names(2) {
        lines.push(format!("{pod}: {}", status(space, &pod).unwrap_or_default()));
        let log = read(&files(space, &pod).join("peer.log"));
        lines.extend(log.lines().skip(log.lines().count().saturating_sub(30)).map(str::to_owned));
    }
    lines.join("\n")
}

#[test]
fn one_manifest_in_two_clusters_is_reported_with_what_to_change() -> anyhow::Result<()> {
    on_two_servers("peers_partner_twins", |older, newer| {
        let _operators = (older.operator()?, newer.operator()?);
        let spec = json!({ "replicas": 2, "bootstrap": { "addresses": [first_address(older), first_address(newer)] } });
        for space in [older, newer] {
            space.network("a", &spec)?;
            space.await_ready("a")?;
        }
        let refused = introduce(older, newer)?;
        ensure!(refused.code == Some(4) && refused.err.contains("spec.tls.trustDomain"), "{refused:?}");
        let message = newer.await_condition("a", "Degraded", "True", Some("TrustDomainShared"))?;
        ensure!(
            message.contains(&first_address(older)) && message.contains("spec.tls.trustDomain"),
            "{message}"
        );

        for (one, other) in [(older, newer), (newer, older)] {
            one.change("a", &json!({ "tls": { "federated": own_entry(other)?["roots"] } }))?;
        }
        let is_duplicate = |space: &&Space<'_>| {
            let held = space.held("sorchapeernetworks", "a").unwrap_or_default();
            condition_message(&held, "Degraded", "True", Some("DuplicateIdentity")).is_some()
                && condition_message(&held, "Ready", "False", Some("DuplicateIdentity")).is_some()
        };
        wait::until("a duplicate identity is reported", SOON * 2, || {
            [older, newer].into_iter().find(is_duplicate)
        })
        .map(drop)
        .with_context(|| format!("{}\n\n{}", describe_network(older), describe_network(newer)))
    })
}

#[test]
fn a_site_with_a_new_authority_and_its_partner_keep_the_former_root() -> anyhow::Result<()> {
    on_newest_server("peers_partner_kept", |uk| {
        on_newest_server("peers_partner_lost", |lost| {
            on_newest_server("peers_partner_rebuilt", |rebuilt| rebuild_site(uk, lost, rebuilt))
        })
    })
}

fn rebuild_site(uk: &Space<'_>, lost: &Space<'_>, rebuilt: &Space<'_>) -> anyhow::Result<()> {
    let _operators = (uk.operator()?, lost.operator()?, rebuilt.operator()?);
    join(lost, uk)?;
    let ids = [cross(lost, uk, "before the loss")?];
    let former = own_entry(lost)?["roots"].take();
    lost.change("a", &json!({ "replicas": 0 }))?;
    rebuilt.network("a", &json!({ "replicas": 1, "site": "us", "tls": { "trustDomain": "us.example" } }))?;
    rebuilt.await_ready("a")?;

    let added = introduce(rebuilt, uk)?.ok()?;
    ensure!(added.err.contains("partner show --of us.example"), "{added:?}");
    ensure!(introduce(rebuilt, uk)?.ok()?.text().contains("is unchanged"));
    let file = tempfile::NamedTempFile::new()?;
    std::fs::write(&file, plugin(uk, &["partner", "show", "--of", "us.example"])?.ok()?.text())?;
    plugin(
        rebuilt,
        &["partner", "add", "--own-old-roots", "-f", file.path().to_str().context("a UTF-8 path")?],
    )?
    .ok()?;
    ensure!(own_entry(rebuilt)?["retiredRoots"] == former);
    introduce(uk, rebuilt)?.ok()?;
    uk.change("a", &json!({ "replicas": 3 }))?;
    await_all_held(uk, "a-peers-2", &ids)?;
    await_all_held(rebuilt, FIRST, &ids)
}
