//! Misspelt keys, and values that probably do not mean what their writer thinks, are refused.

use anyhow::ensure;
use sorcha_e2e::client::SOON;
use sorcha_e2e::peer::Solo;
use sorcha_e2e::worker::Worker;
use sorcha_e2e::{plain, programs};

/// Both `config check` and `run` must exit with 2, and print `expected`.
fn ensure_stops_start(peer: &Solo, variables: &[(&str, &str)], expected: &str) -> anyhow::Result<()> {
    for verb in [["config", "check"], ["run", "--config"]] {
        let mut command = programs::command("sorcha-peer");
        command.args(verb).arg(peer.config_file()).envs(variables.iter().copied()).current_dir(peer.path());
        let output = Worker::start(&command)?.finish(SOON)?;
        ensure!(output.code == Some(2) && output.err.contains(expected), "{verb:?}, {expected}: {output:?}");
    }
    Ok(())
}

#[test]
fn a_slip_in_the_configuration_or_the_environment_stops_the_start() -> anyhow::Result<()> {
    let peer = &Solo::prepare("slips")?;
    for (settings, expected) in [
        ("registers: {onlylisted: true}", "did you mean registers.onlyListed?"),
        ("backup: {to: backup, keyfile: backup.key}", "did you mean backup.keyFile?"),
        ("backup: {to: backup, keyFile: ~/backup.key}", "write an absolute path"),
        ("retention: {age: '60'}", "write 60d for days"),
        ("retention: {age: 6m}", "write 6mo for months"),
        ("registers: {hold: all}", "write '*'"),
    ] {
        peer.configure(&format!("{settings}\n"))?;
        ensure_stops_start(peer, &[], expected)?;
        programs::peer(&["config", "show", &peer.config_file().to_string_lossy()])?.ok()?;
    }
    peer.configure("")?;
    ensure_stops_start(peer, &[("SORCHA_REGISTERS_ONLYLISTED", "true")], "SORCHA_REGISTERS_ONLY_LISTED?")?;
    ensure_stops_start(peer, &[("SORCHA_ADVERTISE", "0.0.0.0:7450")], "no other machine can dial")
}

#[test]
fn a_slip_in_a_file_beside_the_configuration_stops_a_restart() -> anyhow::Result<()> {
    let peer = &Solo::prepare("slips")?;
    peer.start()?.stop()?;
    let applications = peer.path().join("applications.yaml").display().to_string();
    for (name, content, expected) in [
        ("denied", "revok berlin", "'revok' is neither ban nor revoke"),
        ("denied", "ban 198.51.100", "is no address or network"),
        ("denied.txt", "revoke berlin", "rename it to denied"),
        ("applications.yaml", "applications: [{name: a, token: b, writeprivate: [c]}]", "writePrivate?"),
    ] {
        std::fs::write(peer.path().join(name), content)?;
        ensure_stops_start(peer, &[("SORCHA_LISTEN_APPLICATIONS_FILE", &applications)], expected)?;
        std::fs::remove_file(peer.path().join(name))?;
    }
    std::fs::remove_dir_all(peer.path().join("tls"))?;
    ensure_stops_start(peer, &[], "tls")
}

#[test]
fn a_slip_in_an_argument_or_a_parameter_is_refused_with_its_cure() -> anyhow::Result<()> {
    let peer = &Solo::launch("slips")?;
    peer.cli(&["register", "create", "orders"])?.ok()?;
    for (args, expected) in [
        ("register create sales --retention-age 90", "write 90d"),
        ("register set orders --retention-age 6m --yes", "write 6mo"),
        ("backup write backup --retention 6m", "write 6mo"),
        ("ban 192.0.2.7 --for 24", "24h for hours"),
        ("ban 192.0.2.8 --for 1,800h", "thousands separator"),
        ("tail --no-follow --origin my_peer", "'my_peer'"),
    ] {
        let output = peer.cli(&args.split(' ').collect::<Vec<_>>())?;
        ensure!(output.code != Some(0) && output.err.contains(expected), "{args}: {output:?}");
    }
    let retention = "/v1/registers/solo.test/orders/retention";
    for (path, body, code, expected) in [
        ("/v1/bans?who=198.51.100", "", 400, "is no address"),
        ("/v1/bans?who=192.0.2.7&duration=3600", "", 400, "write 3600s"),
        ("/v1/bans?who=192.0.2.7&duration=3600000", "", 200, "192.0.2.7"),
        ("/v1/cursors/billing/take?lease=600", "", 400, "write 600s"),
        ("/v1/cursors/billing/take?lease=600ms", "", 200, "billing"),
        // As the libraries of 0.4.0 send it.
        ("/v1/cursors/billing/take?lease=30000&parkAfter=5&backoff=1000", "", 200, "billing"),
        (retention, r#"{"age": "365"}"#, 400, "write 365d"),
        (retention, r#"{"age": "365s"}"#, 409, "confirmed"),
        (retention, r#"{"age": "365s", "confirmed": true}"#, 200, "365000"),
    ] {
        let answer = plain::request(&peer.api(), "POST", path, None, body.as_bytes(), SOON)?;
        let content = answer.json().to_string();
        ensure!(answer.code == code && content.contains(expected), "{path}: {} {content}", answer.code);
    }
    Ok(())
}
