//! Files that people write beside peer.yaml take what it takes, and a check reads every file that they name.

use anyhow::ensure;
use sorcha_e2e::client::{SOON, await_answer, items, text};
use sorcha_e2e::peer::Solo;
use sorcha_e2e::programs::{self, ProgramOutput};
use sorcha_e2e::wait;

/// A peer with the token files `admin.token` and `shop.token`.
fn peer_with_applications() -> anyhow::Result<Solo> {
    let peer = Solo::prepare("alice")?;
    peer.require_tokens()?;
    for (file, content) in [("admin.token", "admin"), ("shop.token", "secret"), ("applications.yaml", "")] {
        std::fs::write(peer.path().join(file), content)?;
    }
    Ok(peer)
}

fn write_and_check(peer: &Solo, applications: &str) -> anyhow::Result<ProgramOutput> {
    std::fs::write(peer.path().join("applications.yaml"), applications)?;
    programs::run(programs::command("sorcha-peer").args(["config", "check"]).arg(peer.config_file()))
}

#[test]
fn the_applications_file_takes_lists_and_values_as_the_configuration_does() -> anyhow::Result<()> {
    let peer = peer_with_applications()?;
    write_and_check(&peer, "# none yet\n")?.ok()?;
    let _running = peer.start()?;
    let token = peer.path().join("shop.token").display().to_string();
    let submit =
        |register: &str| peer.cli(&["submit", "--text", "x", "--register", register, "--token-file", &token]);
    for fields in [
        "name: shop\n  tokenFile: shop.token\n  write: prices",
        "name: shop\n  tokenFile: shop.token\n  write: orders, prices\n  read: news-*",
        "name: \u{201c}shop\u{201d}\n  tokenFile: \u{201c}shop.token\u{201d}\n  write: \u{201c}prices\u{201d}",
        "name: shop\n  token:\n  tokenFile: shop.token\n  read:\n  write: orders prices",
    ] {
        write_and_check(&peer, &format!("applications:\n- {fields}\n"))?.ok()?;
        submit("prices")?.ok()?;
        ensure!(submit("wages")?.code == Some(4), "{fields}");
    }
    Ok(())
}

#[test]
fn a_mistake_in_the_applications_file_is_named_with_its_own_line() -> anyhow::Result<()> {
    let peer = peer_with_applications()?;
    for (rest, expected) in [
        ("  token: secret\n  wirte: [prices]", "line 4: this key is not known; did you mean write?"),
        ("  token: secret\n  write:\n  - prices\n  - 2024", "line 6: 'write' takes text"),
        ("  write: prices\n  tokenFile: missing.token", "line 4: "),
        ("  read: prices\n  token: ' '", "line 4: the token"),
        ("  token: secret\nother: 1", "line 4: this key is not known; use applications, "),
    ] {
        let checked = write_and_check(&peer, &format!("applications:\n- name: shop\n{rest}\n"))?;
        ensure!(checked.code == Some(2) && checked.err.contains(expected), "{rest}: {checked:?}");
    }
    Ok(())
}

#[test]
fn doubts_about_applications_and_partners_are_in_the_check_and_in_the_status_until_corrected()
-> anyhow::Result<()> {
    let peer = peer_with_applications()?;
    let applications = peer.path().join("applications.yaml");
    let partners = peer.path().join("partners");
    std::fs::write(&applications, "applications: [{name: shop, token: secret, write: [orders news]}]")?;
    std::fs::write(&partners, "127.0.0.1:1\n")?;
    let has_both = |text: &str| text.contains("not a list") && text.contains("is not a trust domain");
    let checked =
        programs::peer(&["config", "check", "--config", &peer.config_file().to_string_lossy()])?.ok()?;
    ensure!(has_both(&checked.err), "{checked:?}");

    let _running = peer.start()?;
    let token = peer.path().join("admin.token").display().to_string();
    let warnings = || {
        let status = peer.cli(&["status", "-o", "json", "--token-file", &token]).ok()?.json().ok()?;
        Some(status["configWarnings"].to_string())
    };
    wait::until("the status has both warnings", SOON, || has_both(&warnings()?).then_some(()))?;
    std::fs::write(&applications, "applications: []")?;
    std::fs::remove_file(&partners)?;
    wait::until("the warnings are gone", SOON, || (warnings()? == "[]").then_some(()))?;
    Ok(())
}

#[test]
fn an_edit_of_the_configuration_is_a_problem_until_the_peer_has_restarted_with_it() -> anyhow::Result<()> {
    let peer = Solo::prepare("alice")?;
    let running = peer.start()?;
    let await_fault = |expected: &str| {
        await_answer(&peer, "/v1/problems", |list| {
            let fault = items(&list["problems"]).iter().find(|problem| problem["code"] == "ConfigFaulty");
            fault.map_or(expected.is_empty(), |fault| {
                !expected.is_empty() && text(&fault["message"]).contains(expected)
            })
        })
    };
    peer.configure("retention: {agge: 30d}\n")?;
    await_fault("would not start again")?;
    peer.configure("# Only a comment is new.\n")?;
    await_fault("")?;
    peer.configure("retention: {age: 30d}\n")?;
    await_fault("the change of retention.age needs a restart")?;
    running.stop()?;
    let _running = peer.start()?;
    await_fault("").map(drop)
}

#[test]
fn a_changed_configuration_is_no_problem_in_a_pod() -> anyhow::Result<()> {
    let mut peer = Solo::prepare("alice")?;
    peer.set_environment(vec![("KUBERNETES_SERVICE_HOST".to_owned(), "127.0.0.1".to_owned())]);
    let _running = peer.start()?;
    peer.configure("retention: {age: 30d}\n")?;
    // The warning about this file shows that the peer has read its files again.
    std::fs::write(peer.path().join("partners"), "127.0.0.1:1\n")?;
    let status = await_answer(&peer, "/v1/status", |status| !items(&status["configWarnings"]).is_empty())?;
    ensure!(!status["configWarnings"].to_string().contains("restart"), "{status}");
    Ok(())
}

#[test]
fn the_check_of_a_bridge_reads_its_token_file() -> anyhow::Result<()> {
    let directory = tempfile::tempdir()?;
    std::fs::write(
        directory.path().join("bridge.yaml"),
        "peer: {tokenFile: token}\nservices: {clientSecret: a1}\n",
    )?;
    let check = || {
        let mut command = programs::command("sorcha-bridge");
        programs::run(command.args(["config", "check", "bridge.yaml"]).current_dir(directory.path()))?.ok()
    };
    ensure!(check()?.err.contains("peer.tokenFile: token cannot be read"));
    std::fs::write(directory.path().join("token"), "\n")?;
    ensure!(check()?.err.contains("must hold a token"));
    std::fs::write(directory.path().join("token"), "secret\n")?;
    ensure!(check()?.err.is_empty());
    Ok(())
}
