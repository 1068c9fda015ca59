//! `kubectl sorcha` against a real API server, which port-forwards to real peers.

use std::process::Command;

use anyhow::{Context as _, ensure};
use serde_json::{Value, json};
use sorcha_e2e::programs::{self, ProgramOutput};
use sorcha_e2e::transcript::{Transcript, stable};
use sorcha_e2e::{kubelet, wait};

use sorcha_e2e::space::{SOON, Space, on_newest_server};

pub(crate) fn command(space: &Space<'_>, args: &[&str]) -> Command {
    let mut command = programs::command("kubectl-sorcha");
    command.arg("--kubeconfig").arg(space.world.server.kubeconfig()).args(["-n", &space.name]).args(args);
    command
}

/// Runs a subcommand and records it in the transcript.
fn run(space: &Space<'_>, transcript: &mut Transcript, args: &[&str]) -> anyhow::Result<ProgramOutput> {
    let shown = stable(&args.join(" "));
    transcript.run(&format!("kubectl sorcha {}", shown.trim_end()), &mut command(space, args))
}

#[test]
fn peers_in_a_cluster_are_seen_and_steered() -> anyhow::Result<()> {
    on_newest_server("peers_plugin", |space| {
        let mut transcript = Transcript::default();
        let none = run(space, &mut transcript, &["status"])?;
        ensure!(none.code == Some(0), "{}", none.err);
        ensure!(run(space, &mut transcript, &["peers"])?.code == Some(2));
        kubelet::start(&space.world.rest)?;
        let _operator = space.operator()?;
        space.network("a", &json!({ "replicas": 3, "networkId": "ledger" }))?;
        space.await_ready("a")?;
        let linked = || {
            let status = programs::run(&mut command(space, &["status", "-o", "json"])).ok()?.json().ok()?;
            let peers = status["peers"].as_array()?;
            (peers.len() == 3 && peers.iter().all(|peer| peer["status"]["peersLinked"] == 2)).then_some(())
        };
        wait::until("all are linked", SOON, linked)?;
        space.await_condition("a", "Linked", "True", None)?;

        let id = run(space, &mut transcript, &["submit", "--peer", "0", "--text", "hello", "--ack", "2"])?
            .ok()?
            .text();
        run(space, &mut transcript, &["status"])?.ok()?;
        run(space, &mut transcript, &["links", "--peer", "1"])?.ok()?;
        run(space, &mut transcript, &["ping", "2", "--peer", "1"])?.ok()?;
        run(space, &mut transcript, &["tail", "--peer", "2", "--count", "1"])?.ok()?;
        run(space, &mut transcript, &["trace", id.trim(), "--all"])?.ok()?;
        run(space, &mut transcript, &["certificates"])?.ok()?;

        // A ban applied by another field manager is left alone.
        let theirs = json!({
            "apiVersion": "sorcha.org/v1alpha1", "kind": "SorchaPeerNetwork", "metadata": { "name": "a" },
            "spec": { "bans": ["192.0.2.7"] },
        });
        space.world.rest.apply(&space.path("sorchapeernetworks", "a"), &theirs)?.ok()?;
        run(space, &mut transcript, &["ban", "2"])?.ok()?;
        let bans = || anyhow::Ok(space.held("sorchapeernetworks", "a")?["spec"]["bans"].clone());
        let mut held: Vec<Value> = serde_json::from_value(bans()?)?;
        held.sort_by_key(ToString::to_string);
        ensure!(held == ["192.0.2.7", "a-peers-2"], "{held:?}");
        let refused = run(space, &mut transcript, &["unban", "192.0.2.7"])?;
        ensure!(refused.code == Some(4), "{}", refused.err);
        run(space, &mut transcript, &["unban", "2"])?.ok()?;
        ensure!(bans()? == json!(["192.0.2.7"]), "{}", bans()?);
        // Peer 0 had the same bans two changes ago, so first wait until the operator has seen the last
        // change.
        space.await_ready("a")?;
        wait::until("peer 0 has the manifest's bans", SOON, || {
            let text = programs::run(&mut command(space, &["bans", "--peer", "0"])).ok()?.text();
            (text.contains("192.0.2.7") && !text.contains("a-peers-2")).then_some(())
        })?;
        run(space, &mut transcript, &["ban", "2", "--for", "1h", "--reason", "maintenance"])?.ok()?;
        run(space, &mut transcript, &["bans", "--peer", "0"])?.ok()?;
        run(space, &mut transcript, &["unban", "2"])?.ok()?;
        run(space, &mut transcript, &["ban", "2", "--print"])?.ok()?;

        ensure!(run(space, &mut transcript, &["drain"])?.code == Some(2), "it must be named");
        run(space, &mut transcript, &["resume", "--peer", "1"])?.ok()?;
        run(space, &mut transcript, &["rotate"])?.ok()?;
        let rotated = space.held("sorchapeernetworks", "a")?;
        ensure!(rotated["metadata"]["annotations"]["sorcha.org/rotate-authority"].is_string(), "{rotated}");
        let again = run(space, &mut transcript, &["rotate"])?.ok()?.text();
        ensure!(again.contains("is being replaced already"), "{again}");
        let asked = space.held("sorchapeernetworks", "a")?["metadata"]["annotations"].take();
        ensure!(asked == rotated["metadata"]["annotations"], "nothing more was asked for: {asked}");

        // Tokens are random, so this is not part of the transcript.
        let token =
            programs::run(&mut command(space, &["join-token", "laptop-1", "-o", "json"]))?.ok()?.json()?;
        ensure!(token["uri"].as_str().is_some_and(|uri| uri.ends_with("/laptop-1")), "{token}");
        ensure!(token["token"].as_str().is_some_and(|text| text.len() > 64), "{token}");
        let taken = programs::run(&mut command(space, &["join-token", "a-peers-0"]))?;
        ensure!(taken.code == Some(2) && taken.err.contains("choose another"), "{taken:?}");

        let archive = space.world.server.directory().join("plugin.tar.gz");
        let archive = archive.to_str().context("a UTF-8 path")?;
        let bundle = programs::run(&mut command(space, &["bundle", archive]))?.ok()?;
        ensure!(bundle.text().contains("files: status, configuration"), "{}", bundle.text());
        let listed = programs::run(Command::new("tar").args(["-tzf", archive]))?.ok()?.text();
        for part in ["network.yaml", "events.txt", "a-peers-2/pod.yaml", "a-peers-2/metrics.txt"] {
            ensure!(listed.contains(part), "{part} is missing: {listed}");
        }
        let preflight = run(space, &mut transcript, &["preflight"])?;
        ensure!(preflight.code == Some(1), "no operator runs as a Deployment here: {}", preflight.text());
        insta::assert_snapshot!(transcript.text());
        Ok(())
    })
}

#[test]
fn the_plugin_notices_mistakes_and_a_missing_operator() -> anyhow::Result<()> {
    on_newest_server("peers_plugin_problems", |space| {
        let plugin = |args: &[&str]| programs::run(&mut command(space, args));
        let await_problem = |code: &str| {
            wait::until(&format!("the check fails with {code}"), SOON, || {
                plugin(&["status", "--check"])
                    .ok()
                    .filter(|it| it.code == Some(1) && it.text().contains(code))
            })
        };
        let await_none =
            || wait::until("the check passes", SOON, || plugin(&["status", "--check"]).ok()?.ok().ok());
        kubelet::start(&space.world.rest)?;
        let operator = space.operator()?;
        let applications = json!([
            { "name": "shop", "serviceAccount": { "name": "wbe" }, "write": ["orders"] },
            { "name": "till", "tokenSecret": "missing", "write": ["orders"] },
        ]);
        space.network("a", &json!({ "replicas": 2, "applications": applications }))?;
        space.await_ready("a")?;
        let shown = plugin(&["application", "show", "shop", "--container", "web"])?.ok()?;
        ensure!(shown.err.contains("has no ServiceAccount wbe"), "{}", shown.err);

        await_problem("NetworkDegraded")?;
        plugin(&["status", "mute", "NetworkDegraded", "--for", "1h"])?.ok()?;
        ensure!(await_none()?.text().contains("1 muted"));
        plugin(&["status", "unmute", "NetworkDegraded"])?.ok()?;
        await_problem("NetworkDegraded")?;
        space.change("a", &json!({ "applications": [applications[0]] }))?;
        await_none()?;

        drop(operator);
        await_problem("OperatorAway")?;
        plugin(&["drain", "--peer", "0"])?.ok()?;
        plugin(&["submit", "--text", "to the other peer"])?.ok()?;
        let _operator = space.operator()?;
        await_none().map(drop)
    })
}
