//! Generates a client from a peer's OpenAPI document with openapi-python-client, and uses it as an
//! application would.

use std::path::Path;
use std::process::Command;
use std::time::Duration;

use sorcha_e2e::client::get;
use sorcha_e2e::peer::Solo;
use sorcha_e2e::worker::Worker;
use sorcha_e2e::{needs, programs, require, skip};

const GENERATOR_VERSION: &str = "0.29.1";
/// For an installation on a busy machine.
const TIMEOUT: Duration = Duration::from_secs(600);

/// Installs the generator into `$VENV`, which is kept between runs. The generator's hooks would only format
/// the client.
const SCRIPT: &str = r#"python="$VENV/bin/python"
    "$python" -c 'import openapi_python_client' || {
        python3 -m venv --clear "$VENV"
        "$python" -m pip install --quiet --no-compile "openapi-python-client==$VERSION"
    }
    echo 'post_hooks: []' >generator.yaml
    "$python" -m openapi_python_client generate --path openapi.json --config generator.yaml \
        --meta none --output-path generated --fail-on-warning >&2
    "$python" application.py "$URL" shop-token"#;

#[test]
fn a_generated_client_submits_and_takes_a_batch() -> anyhow::Result<()> {
    require!(needs::program("python3"));
    let check = "import ensurepip, sys; assert sys.version_info >= (3, 15)";
    if programs::run(Command::new("python3").args(["-c", check]))?.code != Some(0) {
        skip!("the generator needs Python 3.15 or later, with venv");
    }
    let peer = Solo::prepare("described")?;
    let write = |name: &str, text: &str| std::fs::write(peer.path().join(name), text);
    write("admin.token", "admin-token")?;
    write(
        "applications.yaml",
        "applications: [{name: shop, token: shop-token, write: [orders], read: [orders]}]",
    )?;
    write("application.py", include_str!("application.py"))?;
    peer.require_tokens()?;
    let _running = peer.start()?;
    write("openapi.json", &get(&peer, "/openapi.json")?.to_string())?;

    let venv =
        Path::new(env!("CARGO_TARGET_TMPDIR")).join(format!("openapi-python-client-{GENERATOR_VERSION}"));
    let mut shell = Command::new("sh");
    shell.args(["-ec", SCRIPT]).current_dir(peer.path());
    shell.env("VENV", venv).env("VERSION", GENERATOR_VERSION).env("URL", format!("http://{}", peer.api()));
    Worker::start(&shell)?.finish(TIMEOUT)?.ok()?;
    Ok(())
}
