//! The official CloudEvents SDK for Python sends to a peer, and receives from `consume --post`.

use std::net::Ipv4Addr;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use sorcha_e2e::client::{await_answer, submit, text};
use sorcha_e2e::peer::Solo;
use sorcha_e2e::worker::Worker;
use sorcha_e2e::{needs, ports, programs, require};

const SDK_VERSION: &str = "2.2.0";
/// For an installation on a busy machine.
const TIMEOUT: Duration = Duration::from_secs(600);

/// Installs the SDK into `$VENV`, which is kept between runs, and runs the application.
const SCRIPT: &str = r#"python="$VENV/bin/python"
    "$python" -c 'import cloudevents.core' || {
        python3 -m venv --clear "$VENV"
        "$python" -m pip install --quiet --no-compile "cloudevents==$VERSION"
    }
    "$python" application.py "$API" "$PORT" "$FIRST_ID""#;

#[test]
fn the_cloudevents_sdk_sends_to_a_peer_and_receives_from_consume() -> anyhow::Result<()> {
    require!(needs::program("python3"));
    let peer = Solo::launch("office")?;
    let first_id = submit(&peer, "orders", b"plain")?;
    let port = ports::free_port(Ipv4Addr::LOCALHOST)?;
    let mut consume = programs::command("sorcha-peer");
    consume.args(["--api", &peer.api(), "consume", "billing", "--register", "orders", "--backoff", "100ms"]);
    let _worker = Worker::start(consume.args(["--post", &format!("http://127.0.0.1:{port}/orders")]))?;
    // The service is not up yet, which costs no attempt.
    await_answer(&peer, "/v1/cursors/billing", |cursor| {
        text(&cursor["workers"][0]["problem"]).contains("cannot be reached")
    })?;

    std::fs::write(peer.path().join("application.py"), include_str!("application.py"))?;
    let venv = Path::new(env!("CARGO_TARGET_TMPDIR")).join(format!("cloudevents-{SDK_VERSION}"));
    let mut shell = Command::new("sh");
    shell.args(["-ec", SCRIPT]).current_dir(peer.path()).env("VENV", venv).env("VERSION", SDK_VERSION);
    shell.env("API", peer.api()).env("PORT", port.to_string()).env("FIRST_ID", first_id);
    Worker::start(&shell)?.finish(TIMEOUT)?.ok()?;
    await_answer(&peer, "/v1/cursors/billing", |cursor| cursor["behind"] == 0).map(drop)
}
