//! Every verb of `sorcha-peer` as a person sees it, against real peers, and that an archive for helpers holds
//! no secret.

use std::path::Path;
use std::process::Command;

use anyhow::{Context as _, ensure};
use sorcha_e2e::client::SOON;
use sorcha_e2e::files::files_below;
use sorcha_e2e::network::Network;
use sorcha_e2e::peer::Solo;
use sorcha_e2e::programs::{self, ProgramOutput};
use sorcha_e2e::transcript::{Transcript, stable};
use sorcha_e2e::wait;

/// The network whose peers are asked, and what they have said.
struct Session {
    network: Network,
    transcript: Transcript,
}

impl Session {
    /// `sorcha-peer --peer PEER ARGS`, written down.
    fn at(&mut self, peer: &str, args: &[&str]) -> anyhow::Result<ProgramOutput> {
        let output = self.network.cli(peer, args)?;
        let shown =
            args.iter().map(|arg| if arg.contains(' ') { format!("'{arg}'") } else { (*arg).to_owned() });
        let shown = stable(&shown.collect::<Vec<_>>().join(" "));
        self.transcript.add(&format!("sorcha-peer --peer {peer} {}", shown.trim_end()), &output);
        Ok(output)
    }
}

#[test]
fn the_output_of_every_command_matches_the_snapshot() -> anyhow::Result<()> {
    let network = Network::start("demo", 3)?;
    network.await_linked(3)?;
    let mut session = Session { network, transcript: Transcript::default() };

    session.at("0", &["submit", "--register", "orders", "--text", "hello"])?.ok()?;
    let output =
        session.at("0", &["submit", "--register", "orders", "--text", "again", "--ack", "2"])?.ok()?;
    let id = output.text().trim().to_owned();
    for peer in ["peers-1", "peers-2"] {
        session.network.await_held(peer, std::slice::from_ref(&id), SOON)?;
    }
    wait::until("the outbox is empty", SOON, || {
        (session.network.status("0").ok()?["outbox"] == 0).then_some(())
    })?;
    session.at("0", &["status"])?.ok()?;
    session.at("0", &["status", "--all"])?.ok()?;
    session.at("0", &["peers"])?.ok()?;
    session.at("0", &["links"])?.ok()?;
    session.at("0", &["dashboard"])?.ok()?;
    session.at("0", &["dashboard", "--admin", "127.0.0.1:1"])?;
    session.at("0", &["ping", "2"])?.ok()?;
    session.at("0", &["ping", "9"])?;
    session.at("1", &["tail", "--register", "orders", "--count", "2"])?.ok()?;
    session.at("2", &["tail", "--register", "orders", "--no-follow"])?.ok()?;
    session.at("1", &["get", &id[..8]])?.ok()?;
    session.at("1", &["trace", &id[..8]])?.ok()?;
    session.at("1", &["trace", &id, "--all"])?.ok()?;
    session.at("1", &["trace", "00000000"])?;
    session.at("0", &["holders", &id[..8], "--wanted", "2"])?.ok()?;
    session.at("0", &["outbox", "list"])?.ok()?;
    session.at("0", &["quarantine"])?.ok()?;
    session.at("1", &["tail", "--cursor", "billing", "--yes", "--count", "1", "--raw"])?.ok()?;
    wait::until("the peer notices that the subscriber has gone", SOON, || {
        session.network.cli("1", &["cursors", "list"]).ok().filter(|list| !list.text().contains("yes"))
    })?;
    session.at("1", &["cursors", "list"])?.ok()?;
    session.at("1", &["cursors", "delete", "billing"])?.ok()?;

    session.at("0", &["ban", "2", "--reason", "maintenance", "--for", "1h"])?.ok()?;
    session.at("0", &["ban", "7"])?;
    session.at("0", &["ban", "spiffe://sorcha.local/demo/demo-peers-7", "--yes"])?.ok()?;
    session.at("0", &["ping", "2"])?;
    session.at("0", &["bans"])?.ok()?;
    session.at("0", &["unban", "2"])?.ok()?;
    session.at("0", &["unban", "demo-peers-7"])?.ok()?;
    session.at("0", &["ban", "2", "--all"])?.ok()?;
    session.at("0", &["bans", "--all"])?.ok()?;
    session.at("0", &["unban", "2", "--all"])?.ok()?;
    // The target is not asked to ban itself.
    let itself = "spiffe://sorcha.local/demo/demo-peers-2";
    session.at("0", &["ban", itself, "--all"])?.ok()?;
    session.at("0", &["unban", itself, "--all"])?.ok()?;
    session.at("0", &["events", "--kind", "ban", "--recent", "512", "--no-follow"])?.ok()?;

    session.at("1", &["drain", "--wait", "30s"])?.ok()?;
    session.at("1", &["submit", "--text", "too late"])?;
    session.at("1", &["resume"])?.ok()?;

    let settings = session.network.cli("2", &["config", "show", "-o", "json"])?.ok()?.json()?;
    let of = |key: &str| settings.as_array()?.iter().find(|setting| setting["key"] == key).cloned();
    assert_eq!(of("name").context("its name")?["value"], "demo-peers-2");
    let shown = session.network.cli("2", &["cert", "show"])?.ok()?;
    ensure!(shown.text().contains("spiffe://sorcha.local/demo/demo-peers-2"), "{}", shown.text());

    let archive = session.network.path().join("for-support.tar.gz");
    let archive = archive.to_str().context("a UTF-8 path")?;
    session.at("0", &["bundle", archive])?.ok()?;
    session.at("0", &["bundle", archive])?;
    insta::assert_snapshot!(session.transcript.text());
    Ok(())
}

#[test]
fn a_machine_is_looked_at_before_the_first_start() -> anyhow::Result<()> {
    let alice = Solo::prepare("alice")?;
    let bob = alice.beside("bob")?;
    bob.configure(&format!("bootstrap: {{addresses: ['{}', '127.0.0.1:1']}}\n", alice.peer_address()))?;
    let running = alice.start()?;
    let mut transcript = Transcript::default();
    let mut look = |solo: &Solo| {
        let mut command = programs::command("sorcha-peer");
        transcript.run("sorcha-peer preflight peer.yaml", command.arg("preflight").arg(solo.config_file()))
    };
    let fine = look(&bob)?;
    ensure!(fine.code == Some(0) && !bob.state().exists(), "nothing is left: {}", fine.text());
    let taken = look(&alice)?;
    ensure!(taken.code == Some(1), "its ports are in use: {}", taken.text());
    std::fs::remove_dir_all(bob.path().join("tls"))?;
    ensure!(look(&bob)?.code == Some(1));
    bob.configure("limits: {linksMaximum: 7}\n")?;
    ensure!(look(&bob)?.code == Some(1));
    running.stop()?;
    // How fast the disk is and what is free is the machine's.
    let text: String = transcript
        .text()
        .lines()
        .filter(|line| !["disk", "state directory", "descriptors"].iter().any(|check| line.contains(check)))
        .flat_map(|line| [line, "\n"])
        .collect();
    insta::assert_snapshot!(text);
    Ok(())
}

#[test]
fn the_output_of_offline_commands_matches_the_snapshot() -> anyhow::Result<()> {
    let alice = Solo::prepare("alice")?;
    let running = alice.start()?;
    alice.submit("hello")?.ok()?;
    running.stop()?;
    let folder = |name: &str| alice.path().join(name).display().to_string();
    let own = folder("own");
    let config = folder("peer.yaml");
    let state = folder("state");
    let mut transcript = Transcript::default();
    let mut run_peer = |args: &[&str]| {
        let shown = stable(&format!("sorcha-peer {}", args.join(" ")));
        transcript.run(shown.trim_end(), programs::command("sorcha-peer").args(args))
    };

    run_peer(&["cert", "create-ca", "--trust-domain", "example.org", "--out", &own])?.ok()?;
    let issue = ["cert", "issue", "--ca", &own, "--out", &folder("bob"), "--uri"];
    run_peer(&[&issue[..], &["spiffe://example.org/demo/bob"]].concat())?.ok()?;
    run_peer(&[&issue[..], &["spiffe://elsewhere.org/demo/bob"]].concat())?;
    run_peer(&["cert", "show", &folder("bob")])?.ok()?;
    run_peer(&["cert", "show", &folder("nowhere")])?;
    let network =
        ["cert", "network", "--trust-domain", "example.org", "--network-id", "demo", "--out", &folder("all")];
    run_peer(&[&network[..], &["ann", "ben"]].concat())?.ok()?;
    run_peer(&[&network[..], &["ann", "ben", "cat"]].concat())?.ok()?;

    run_peer(&["config", "check", &config])?.ok()?;
    run_peer(&["store", "stats", &state])?.ok()?;
    run_peer(&["store", "check", &state])?.ok()?;
    run_peer(&["store", "repair", &state])?.ok()?;
    run_peer(&["store", "check", &folder("nowhere")])?;
    alice.configure("links: {minimum: 5, maximum: 2}\nlimits: {linksMaximum: 7}\n")?;
    run_peer(&["config", "check", &config])?;
    insta::assert_snapshot!(transcript.text());
    Ok(())
}

const SECRETS: [&str; 4] =
    ["token-hunter2-0123456789abcdef0123456789abcdef", "proxy-hunter2", "body-hunter2", "key-hunter2"];

#[test]
fn an_archive_for_helpers_holds_no_secret() -> anyhow::Result<()> {
    let [token, password, body, key] = SECRETS;
    let solo = Solo::prepare("alice")?;
    let token_file = solo.path().join("token");
    let credentials = solo.path().join("credentials");
    std::fs::write(&token_file, token)?;
    std::fs::create_dir(&credentials)?;
    std::fs::write(credentials.join("username"), "alice")?;
    std::fs::write(credentials.join("password"), password)?;
    solo.configure(&format!(
        "proxy: {{url: 'http://127.0.0.1:9', credentialsDirectory: {}}}\n",
        credentials.display()
    ))?;
    solo.set_token_file(Some(&token_file))?;
    let with_token = format!("--token-file={}", token_file.display());
    let running = solo.start()?;
    solo.cli(&["submit", "--text", body, "--idempotency-key", key, &with_token])?.ok()?;
    let archive = solo.path().join("bundle.tar.gz");
    let made =
        solo.cli(&["bundle", "--admin", &solo.admin(), &with_token, &archive.to_string_lossy()])?.ok()?;
    ensure!(made.text().contains("no keys, tokens or bodies"), "{}", made.text());
    running.stop()?;

    let unpacked = solo.path().join("unpacked");
    std::fs::create_dir(&unpacked)?;
    let tar = Command::new("tar").arg("-xzf").arg(&archive).arg("-C").arg(&unpacked).status()?;
    ensure!(tar.success(), "tar reads it");
    let mut files = Vec::new();
    for (path, _) in files_below(&unpacked)? {
        let text = String::from_utf8_lossy(&std::fs::read(&path)?).into_owned();
        files.push((path.display().to_string(), text));
    }
    let all = files.iter().flat_map(|(name, text)| [name, "\n", text, "\n"]).collect::<String>();
    for part in
        ["status.json", "configuration.json", "metrics.txt", "events.txt", "readiness.json", "about.txt"]
    {
        ensure!(
            files.iter().any(|(name, text)| name.ends_with(part) && !text.is_empty()),
            "{part} is missing: {all}"
        );
    }
    ensure!(!all.contains("missing.txt"), "{all}");
    ensure!(all.contains("credentialsDirectory"), "the configuration is told");
    let private = std::fs::read_to_string(solo.path().join("tls/tls.key"))?;
    let private = private.lines().filter(|line| !line.starts_with("-----") && line.len() > 20);
    for secret in SECRETS.into_iter().chain(private) {
        ensure!(!all.contains(secret), "{secret} is in the archive");
    }
    Ok(())
}

/// The command between backticks of a message, run by a shell that finds the programs, in this folder.
fn run_advice(message: &str, folder: &Path) -> anyhow::Result<ProgramOutput> {
    let command = message.split('`').nth(1).with_context(|| format!("no command is advised: {message}"))?;
    let path = std::env::var("PATH")?;
    programs::run(
        Command::new("sh")
            .args(["-c", command])
            .current_dir(folder)
            .env("PATH", format!("{}:{path}", programs::directory().display())),
    )
}

#[test]
fn commands_suggested_by_messages_work_as_written() -> anyhow::Result<()> {
    let solo = Solo::prepare("alice")?;
    std::fs::remove_dir_all(solo.path().join("tls"))?;
    let config = solo.config_file().to_string_lossy().into_owned();
    let certificate = || -> anyhow::Result<(String, String)> {
        let checks = programs::peer(&["preflight", &config, "-o", "json"])?.json()?;
        let checks = checks["checks"].as_array().context("checks")?;
        let check =
            checks.iter().find(|check| check["check"] == "certificate").context("of the certificate")?;
        Ok((check["verdict"].to_string(), check["found"].to_string()))
    };
    let (verdict, found) = certificate()?;
    ensure!(verdict.contains("error"), "{found}");
    let (for_existing, for_new) = found.split_once("only for a new network").context("two commands")?;
    ensure!(for_existing.contains("cert issue --ca CA_DIR"), "{found}");
    run_advice(for_new, solo.path())?.ok()?;
    let (verdict, found) = certificate()?;
    ensure!(verdict.contains("ok") && found.contains("valid until"), "{found}");
    // There is a CA now: another certificate comes of it.
    std::fs::remove_dir_all(solo.path().join("tls"))?;
    let output = programs::run(
        programs::command("sorcha-peer").args(["preflight", &config]).current_dir(solo.path()),
    )?;
    ensure!(!output.text().contains("create-ca"), "{}", output.text());
    run_advice(&output.text(), solo.path())?.ok()?;

    let running = solo.start()?;
    for body in ["-5", "--text", "- a list"] {
        let id = solo.cli(&["submit", "--text", body])?.ok()?.text();
        ensure!(solo.cli(&["get", id.trim()])?.ok()?.out == body.as_bytes());
        for digits in [8, 9, 11, 63, 64] {
            ensure!(solo.cli(&["get", &id[..digits], "-"])?.ok()?.out == body.as_bytes(), "{digits} digits");
        }
        let other = if id.as_bytes()[8] == b'0' { '1' } else { '0' };
        let wrong = solo.cli(&["get", &format!("{}{other}", &id[..8])])?;
        ensure!(wrong.code == Some(4) && wrong.err.contains("no transaction here"), "{}", wrong.err);
    }
    let late = solo.cli(&["submit", "--text", "a", "--ack", "1", "--wait", "100ms"])?;
    ensure!(late.code == Some(5), "{}", late.err);
    ensure!(run_advice(&late.err, solo.path())?.ok()?.text() == "0\n", "{}", late.err);
    running.stop()?;
    Ok(())
}

#[test]
fn a_terminal_without_colours_gets_none() -> anyhow::Result<()> {
    let solo = Solo::launch("alice")?;
    let status =
        format!("'{}' --api {} status", programs::directory().join("sorcha-peer").display(), solo.api());
    // It runs a command in a terminal of its own.
    let shown = |environment: &[(&str, &str)]| {
        let mut script = Command::new("script");
        script.args(["-qec", &status, "/dev/null"]).env_remove("NO_COLOR").env("TERM", "xterm");
        anyhow::Ok(programs::run(script.envs(environment.iter().copied()))?.ok()?.text())
    };
    let coloured = shown(&[])?;
    ensure!(coloured.contains("\u{1b}["), "{coloured:?}");
    for environment in [("TERM", "dumb"), ("NO_COLOR", "1")] {
        let plain = shown(&[environment])?;
        ensure!(plain.contains("alice") && !plain.contains('\u{1b}'), "{environment:?}: {plain:?}");
    }
    Ok(())
}
