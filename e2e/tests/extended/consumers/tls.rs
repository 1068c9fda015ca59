//! TLS, roots and tokens, as the variables of the libraries give them.

use anyhow::ensure;
use serde_json::json;
use sorcha_e2e::files::repository;
use sorcha_e2e::wait;

use crate::consumers::STEP_MAX;
use crate::consumers::client::{Client, await_while, printed};
use crate::consumers::mock::{Mock, answer};
use crate::consumers::once::{administer, submit_events};
use crate::consumers::pool::{Pool, TOKEN};
use crate::consumers::submitting::submit;
use crate::consumers::tls_mock::{Root, TlsMock, reply};

pub(crate) const SUBMITTED: &str = r#"{"id":"9f","duplicate":false,"holders":0,"pending":false}"#;

pub(crate) fn the_variables_give_address_roots_and_token(client: &Client) -> anyhow::Result<()> {
    let pool = Pool::prepare(1)?;
    let _running = pool.start()?;
    let peer = &pool.peers[0];
    let file = |name: &str| peer.path().join(name).display().to_string();
    pool.connect(client, 0).run(["publish", "env", &file("publisher"), "1"])?.ok()?;

    std::fs::write(file("roots.pem"), Root::new()?.pem + &pool.root.pem)?;
    std::fs::write(file("token"), format!("{TOKEN}\r\n"))?;
    let anonymous = client
        .with("SORCHA_API", &format!("https://{}/", pool.address(0)))
        .with("SORCHA_CA_FILE", &file("roots.pem"));
    // The large body is left out of the batch, and fetched with TLS too.
    let film = "0123456789".repeat(100_000);
    administer(peer, "POST", "/v1/transactions?register=events", &film)?;
    let mut workers = [anonymous.with("SORCHA_TOKEN_FILE", &file("token")).work("env", &json!({}))?];
    await_while(&mut workers, "both events are handled", |workers| {
        workers[0].output() == format!("done publisher-0 1\ndone {film} 1\n")
    })?;

    let refused = submit(&anonymous, "env", &json!({"register": "events"}))?;
    ensure!(refused["error"] == "Refused" && refused["status"] == 401, "{refused}");
    Ok(())
}

pub(crate) fn a_wrong_root_or_name_is_a_final_error(client: &Client) -> anyhow::Result<()> {
    let root = Root::new()?;
    let directory = tempfile::tempdir()?;
    let mock = TlsMock::start(&root, |_, socket| reply(socket, "200 OK", SUBMITTED))?;
    let trusting = root.connect(client, &[&mock]);
    let state = directory.path().join("state").display().to_string();
    let by_name = format!("https://{}", mock.address.replace("127.0.0.1", "localhost"));
    // The roots of the system do not count beside the given ones.
    let system = directory.path().join("system.pem").display().to_string();
    std::fs::write(&system, &root.pem)?;
    let distrusting = trusting.with("SORCHA_CA", &Root::new()?.pem).with("SSL_CERT_FILE", &system);
    for (client, job) in [
        (distrusting.clone(), ["publish", "env", &state, "1"]),
        (distrusting, ["list", "env", "main", "1"]),
        (trusting.with("SORCHA_API", &by_name), ["list", "env", "main", "1"]),
    ] {
        let output = client.run(job)?;
        ensure!(output.code != Some(0) && output.err.contains("is not trusted"), "{job:?}: {}", output.err);
    }
    assert_eq!(mock.requests(), [""; 0]);
    Ok(())
}

pub(crate) fn settings_that_cannot_work_are_refused_by_name(client: &Client) -> anyhow::Result<()> {
    let mock = Mock::start(|_| answer("400 Bad Request", ""))?;
    let root = Root::new()?;
    let plain = &mock.address;
    let secure = &format!("https://{}", mock.address);
    for (address, name, value, error) in [
        (&format!("{secure},{plain}"), "SORCHA_TOKEN", "", "has several addresses"),
        (&format!("ftp://{plain}"), "SORCHA_TOKEN", "", "is no address of a peer"),
        (plain, "SORCHA_CA", &root.pem, "is without TLS"),
        (secure, "SORCHA_CA", "roots.pem", "are not in PEM"),
        (secure, "SORCHA_CA_FILE", "missing.pem", "missing.pem"),
        (plain, "SORCHA_TOKEN_FILE", "missing.token", "the token file missing.token cannot be read"),
        (plain, "SORCHA_TOKEN", "two\nlines", "visible ASCII"),
    ] {
        let output =
            client.with("SORCHA_API", address).with(name, value).run(["list", "env", "main", "1"])?;
        ensure!(output.code != Some(0) && output.err.contains(error), "{address}, {name}: {}", output.err);
    }
    assert_eq!(mock.requests(), [""; 0]);
    Ok(())
}

pub(crate) fn submissions_share_a_connection_and_follow_the_token_file(
    client: &Client,
) -> anyhow::Result<()> {
    let root = Root::new()?;
    let directory = tempfile::tempdir()?;
    let [file, state] = ["token", "state"].map(|name| directory.path().join(name).display().to_string());
    std::fs::write(&file, "expired")?;
    let client = client.with("SORCHA_TOKEN_FILE", &file);
    // The token is replaced during the first request, and its file is gone after the second.
    let mock = TlsMock::start(&root, move |request, socket| {
        if request.contains("Bearer expired") {
            std::fs::write(&file, "renewed")?;
            return reply(socket, "401 Unauthorized", "{}");
        }
        drop(std::fs::remove_file(&file));
        reply(
            socket,
            if request.contains("Bearer renewed") { "201 Created" } else { "403 Forbidden" },
            SUBMITTED,
        )
    })?;
    root.connect(&client, &[&mock]).run(["publish", "env", &state, "50"])?.ok()?;
    ensure!(mock.requests().len() >= 51 && mock.connections() <= 3, "{} connections", mock.connections());
    Ok(())
}

pub(crate) fn a_running_worker_follows_a_rotated_token(client: &Client) -> anyhow::Result<()> {
    const NEXT: &str = "next-token-of-the-application-shop";
    let pool = Pool::prepare(1)?;
    let _running = pool.start()?;
    let peer = &pool.peers[0];
    let file = peer.path().join("token");
    std::fs::write(&file, TOKEN)?;
    let client = pool.connect(client, 0).with("SORCHA_TOKEN", "");
    let mut workers =
        [client.with("SORCHA_TOKEN_FILE", &file.display().to_string()).work("env", &json!({}))?];
    submit_events(peer, 0..1)?;
    await_while(&mut workers, "the first event is handled", |workers| printed(workers, "done").len() == 1)?;

    let await_status = |token: &str, status: Option<u64>| {
        wait::until("the peer has read its tokens", STEP_MAX, || {
            let options = json!({"register": "events", "key": "probe"});
            let result = submit(&client.with("SORCHA_TOKEN", token), "env", &options).ok()?;
            (result["status"].as_u64() == status).then_some(())
        })
    };
    pool.accept_tokens(&[TOKEN, NEXT])?;
    await_status(NEXT, None)?;
    // The worker must never read an empty file.
    std::fs::write(file.with_extension("new"), NEXT)?;
    std::fs::rename(file.with_extension("new"), &file)?;
    pool.accept_tokens(&["a-token-that-no-program-has", NEXT])?;
    await_status(TOKEN, Some(401))?;
    submit_events(peer, 1..2)?;
    await_while(&mut workers, "the second event is handled", |workers| {
        !printed(workers, "done event-1").is_empty()
    })
}

pub(crate) fn process_pools_and_gunicorn_with_gevent_work(client: &Client) -> anyhow::Result<()> {
    let pool = Pool::prepare(1)?;
    let _running = pool.start()?;
    let tests = repository("clients/python/tests");
    pool.connect(client, 0).run_script(r#""$PROGRAM" -B -S -m unittest processes"#, &tests)?.ok()?;
    Ok(())
}
