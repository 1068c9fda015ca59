//! Inputs that a release accepted although they are doubtful: today's programs accept them with a warning.

use std::io::{BufRead as _, BufReader};
use std::process::Stdio;
use std::time::Duration;

use sorcha_e2e::peer::Solo;
use sorcha_e2e::programs::{command, peer};
use sorcha_e2e::{plain, wait};

const SOON: Duration = Duration::from_secs(60);

#[test]
fn doubtful_settings_are_named_by_the_check_the_log_and_the_status() -> anyhow::Result<()> {
    let solo = Solo::prepare("doubted")?;
    solo.configure("retention: {age: 90}\nregisters: {hold: all}\n")?;
    std::fs::write(solo.path().join("denied"), "ban 198.51.100\nban laptop\n")?;
    let check = peer(&["config", "check", &solo.config_file().to_string_lossy()])?.ok()?.err;
    let _running = solo.start()?;
    let status = solo.cli(&["status"])?.ok()?.text();
    let fields = solo.status()?["configWarnings"].to_string();
    for warning in ["it means 90 seconds", "'all' means the one register", "'198.51.100' is no address"] {
        for output in [&check, &status, &fields] {
            assert!(output.contains(warning), "'{warning}' is missing in: {output}");
        }
        wait::until(warning, SOON, || solo.log().contains(warning).then_some(()))?;
    }
    assert!(solo.cli(&["bans"])?.ok()?.text().contains("/laptop"), "the other line applies");
    Ok(())
}

#[test]
fn doubtful_arguments_and_parameters_get_a_warning() -> anyhow::Result<()> {
    let solo = Solo::prepare("warned")?;
    let _running = solo.start()?;
    for (args, warning) in [
        ("register create orders --retention-age 90", "it means 90 seconds"),
        ("register set orders --retention-age 6m", "less than an hour"),
        ("ban 192.0.2.7 --for 24", "it means 24 seconds"),
        ("ban 192.0.2.8 --for 1,800h", "it means 1h48m"),
        ("tail --no-follow --origin my_peer", "'my_peer' does not look like a peer"),
    ] {
        let output = solo.cli(&args.split(' ').collect::<Vec<_>>())?.ok()?;
        assert_eq!(output.err.matches(warning).count(), 1, "{args}: {}", output.err);
    }
    let banned = plain::request(&solo.api(), "POST", "/v1/bans?who=198.51.100", None, &[], SOON)?.json();
    assert!(banned["warning"].to_string().contains("is no address"), "{banned}");
    let path = "/v1/registers/solo.test/orders/retention";
    let changed = plain::request(&solo.api(), "POST", path, None, br#"{"age": "365"}"#, SOON)?.json();
    assert!(changed["warnings"].to_string().contains("it means 365 seconds"), "{changed}");
    Ok(())
}

#[test]
fn tail_with_a_cursor_ends_with_its_peer_if_it_must_not_reconnect() -> anyhow::Result<()> {
    let solo = Solo::prepare("tailed")?;
    let running = solo.start()?;
    solo.submit("one")?.ok()?;
    let mut tail = command("sorcha-peer")
        .args(["--api", &solo.api(), "tail", "--cursor", "script", "--no-reconnect", "--timeout", "120s"])
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()?;
    let first = tail.stdout.as_mut().and_then(|out| BufReader::new(out).lines().next());
    running.stop()?;
    let output = tail.wait_with_output()?;
    assert!(first.is_some_and(|line| line.is_ok_and(|line| line.ends_with("one"))));
    let errors = String::from_utf8_lossy(&output.stderr);
    assert!(
        !output.status.success() && errors.contains("shutting down") && !errors.contains("goes on"),
        "{errors}"
    );
    Ok(())
}
