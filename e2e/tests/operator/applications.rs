//! The Secrets and objects for `spec.applications`, and `kubectl sorcha application`.
//! `tests/cluster/applications/` has real callers.

use std::time::Duration;

use anyhow::{Context as _, ensure};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use jiff::Timestamp;
use serde_json::{Value, json};
use sha2::{Digest as _, Sha256};
use sorcha_e2e::programs::{self, ProgramOutput};

use sorcha_e2e::space::{Space, lines, on_every_server, on_newest_server};

const DIGEST: &str = "sorcha.org/applications-digest";

pub(crate) fn file(secret: &Value, name: &str) -> String {
    let bytes = STANDARD.decode(secret["data"][name].as_str().unwrap_or_default()).unwrap_or_default();
    String::from_utf8_lossy(&bytes).into_owned()
}

fn shop() -> Value {
    json!({"name": "shop", "serviceAccount": {"name": "web"}, "write": ["orders"]})
}

fn till() -> Value {
    json!({"name": "till", "tokenSecret": "till", "read": ["prices"]})
}

fn put_token(space: &Space<'_>, token: &str) -> anyhow::Result<()> {
    let secret = json!({
        "apiVersion": "v1", "kind": "Secret", "metadata": {"name": "till"}, "data": {"token": STANDARD.encode(token)},
    });
    space.world.rest.apply(&space.path("secrets", "till"), &secret)?.ok().map(drop)
}

pub(crate) fn plugin(space: &Space<'_>, args: &[&str]) -> anyhow::Result<ProgramOutput> {
    let mut command = programs::command("kubectl-sorcha");
    command.arg("--kubeconfig").arg(space.world.server.kubeconfig());
    programs::run(command.args(["-n", &space.name, "application"]).args(args))
}

#[test]
fn a_token_reaches_the_pods_as_its_digest_and_then_the_operator_rests() -> anyhow::Result<()> {
    on_every_server("a_token_reaches_the_pods_as_its_digest", |space| {
        space.network("a", &json!({"replicas": 1, "applications": [shop(), till()]}))?;
        let operator = space.operator()?;
        let message = space.await_condition("a", "Degraded", "True", Some("ApplicationTokenMissing"))?;
        ensure!(
            message.contains("Application till is refused, because Secret till does not exist"),
            "{message}"
        );
        let first = space.held("secrets", "a-peers-api")?;
        ensure!(file(&first, "applications.yaml").contains("shop"), "the other application is served");
        let published = space.world.server.kubectl(&["get", "--raw", "/openid/v1/jwks"])?.ok()?.json()?;
        let keys: Value = serde_json::from_str(&file(&first, "jwks.json"))?;
        ensure!(keys["keys"][0]["kid"] == published["keys"][0]["kid"], "{keys}");
        let pod = space
            .await_held("pods", "a-peers-0", |pod| pod["metadata"]["annotations"][DIGEST].is_string())?;

        put_token(space, "short")?;
        space.await_held("sorchapeernetworks", "a", |held| {
            held["status"].to_string().contains("16 to 4096")
        })?;
        put_token(space, "a-token-of-some-length\n")?;
        let digest = hex::encode(Sha256::digest("a-token-of-some-length"));
        let second = space
            .await_held("secrets", "a-peers-api", |held| file(held, "applications.yaml").contains(&digest))?;
        for kept in ["tls.crt", "tls.key", "failover.key"] {
            ensure!(!file(&first, kept).is_empty() && file(&first, kept) == file(&second, kept), "{kept}");
        }
        let annotated = space.await_held("pods", "a-peers-0", |now| {
            now["metadata"]["annotations"][DIGEST] != pod["metadata"]["annotations"][DIGEST]
        })?;
        ensure!(annotated["metadata"]["uid"] == pod["metadata"]["uid"], "the pod was replaced");

        space.await_held("sorchapeernetworks", "a", |held| {
            let status = held["status"].to_string();
            status.contains("PeersSilent")
                && status.contains("1 peer")
                && !status.contains("ApplicationToken")
        })?;
        space.await_silence("a")?;
        space.await_rest()?;
        operator.stop()?;
        let since = Timestamp::now();
        let _operator = space.operator()?;
        std::thread::sleep(Duration::from_secs(8));
        ensure!(space.writes(since).is_empty(), "{}", lines(&space.writes(since)));
        let requests = space.world.audit.since(&space.user(), since);
        let reads = requests.iter().filter(|it| it.verb == "get" && it.resource == "secrets").count();
        ensure!(reads <= 8, "Secrets are read again and again:\n{}", lines(&requests));
        Ok(())
    })
}

#[test]
fn the_root_for_applications_changes_only_when_it_is_switched() -> anyhow::Result<()> {
    on_newest_server("the_root_for_applications_changes_only_when_it_is_switched", |space| {
        space.network("a", &json!({"replicas": 0, "applications": [shop()]}))?;
        let _operator = space.operator()?;
        let roots = |held: &Value| held["data"]["ca.crt"].as_str().unwrap_or_default().to_owned();
        let old = roots(&space.await_held("configmaps", "a-applications", |_| true)?);
        let certificate = file(&space.held("secrets", "a-peers-api")?, "tls.crt");

        let authority = roots(&space.await_held("configmaps", "a-trust", |_| true)?);
        let rotate = json!({"metadata": {"annotations": {"sorcha.org/rotate-authority": "1"}}});
        space.world.rest.merge(&space.path("sorchapeernetworks", "a"), &rotate)?.ok()?;
        space.await_held("configmaps", "a-trust", |held| roots(held) != authority)?;

        let early = plugin(space, &["root", "switch"])?;
        ensure!(early.code == Some(2) && early.err.contains("root prepare"), "{early:?}");
        plugin(space, &["root", "prepare"])?.ok()?;
        let both = roots(&space.await_held("configmaps", "a-applications", |held| roots(held) != old)?);
        let next = both.strip_prefix(&old).context("the old root stays")?;
        plugin(space, &["root", "prepare"])?.ok()?;
        ensure!(
            file(&space.held("secrets", "a-peers-api")?, "tls.crt") == certificate,
            "it was issued again"
        );
        plugin(space, &["root", "switch"])?.ok()?;
        space.await_held("configmaps", "a-applications", |held| roots(held) == next)?;
        ensure!(
            file(&space.held("secrets", "a-peers-api")?, "tls.crt") != certificate,
            "it is of the old root"
        );

        // A deleted directory is written again; a deleted root is not replaced by one that no application
        // trusts.
        let delete = |name| space.world.rest.delete(&space.path("secrets", name), &json!({}))?.ok();
        delete("a-peers-api")?;
        space.await_held("secrets", "a-peers-api", |held| !file(held, "tls.key").is_empty())?;
        delete("a-applications-root")?;
        space.await_held("sorchapeernetworks", "a", |held| {
            held["status"].to_string().contains("ApplicationRootMissing")
        })?;
        ensure!(roots(&space.held("configmaps", "a-applications")?) == next);
        delete("a-peers-api")?;
        space.await_held("configmaps", "a-applications", |held| roots(held) != next).map(drop)
    })
}

#[test]
fn a_secret_of_another_owner_is_not_overwritten() -> anyhow::Result<()> {
    on_newest_server("a_secret_of_another_owner_is_not_overwritten", |space| {
        let theirs = json!({"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "a-peers-api"}});
        space.world.rest.create(&space.path("secrets", ""), &theirs)?.ok()?;
        space.network("a", &json!({"replicas": 0, "applications": [shop()]}))?;
        let _operator = space.operator()?;
        let message = space.await_condition("a", "Degraded", "True", Some("NameTaken"))?;
        ensure!(message.contains("a-peers-api"), "{message}");
        ensure!(space.held("secrets", "a-peers-api")?["data"].is_null());
        space.await_rest()
    })
}

#[test]
fn the_plugin_prints_what_each_kind_of_application_needs() -> anyhow::Result<()> {
    on_newest_server("the_plugin_prints_what_applications_need", |space| {
        let expose = json!({"type": "NodePort", "hosts": ["ledger.example", "2001:db8::1"]});
        space.network(
            "a",
            &json!({"replicas": 0, "applications": [shop(), till()], "exposeApplications": expose}),
        )?;
        let early = plugin(space, &["show", "shop"])?;
        ensure!(early.code == Some(3) && early.err.contains("has not published"), "{early:?}");
        let _operator = space.operator()?;
        let service = space.await_held("services", "a-peers-api", |_| true)?;
        let roots = space.await_held("configmaps", "a-applications", |_| true)?["data"]["ca.crt"].take();

        let list = plugin(space, &["list"])?.ok()?.text();
        ensure!(
            list.contains(&format!("serviceaccount {}/web", space.name)) && list.contains("secret till"),
            "{list}"
        );
        for (name, message) in [("shp", "it has shop, till"), ("shop", "--container NAME")] {
            let refused = plugin(space, &["show", name])?;
            ensure!(
                refused.code == Some(2) && refused.err.contains(message) && refused.text().is_empty(),
                "{refused:?}"
            );
        }
        let patch = plugin(space, &["show", "shop", "--container", "server", "-o", "json"])?.ok()?.json()?;
        let pod = &patch["spec"]["template"]["spec"];
        let expected = json!([
            {"name": "SORCHA_API", "value": format!("https://a-peers-api.{}.svc:7453", space.name)},
            {"name": "SORCHA_TOKEN_FILE", "value": "/var/run/secrets/sorcha.org/token"},
            {"name": "SORCHA_CA", "value": roots},
        ]);
        ensure!(pod["containers"][0]["env"] == expected && pod["serviceAccountName"] == "web", "{patch}");

        let port = &service["spec"]["ports"][0]["nodePort"];
        let shown = plugin(space, &["show", "till"])?.ok()?;
        let api = format!("export SORCHA_API='https://ledger.example:{port},https://[2001:db8::1]:{port}'\n");
        ensure!(shown.text().starts_with(&api) && shown.err.contains("get secret till"), "{shown:?}");
        Ok(())
    })
}
