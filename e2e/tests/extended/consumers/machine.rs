//! A client without a token uses that of the peer on its machine, and sends it to no other address.

use anyhow::ensure;
use sorcha_e2e::{needs, require};

use crate::consumers::client::Client;

const SCRIPT: &str = include_str!("machine.py");

/// Submits with this content of the machine's token file. Returns a line for each request that was sent.
fn record_requests(client: &Client, token: &str, status: &str, address: &str) -> anyhow::Result<String> {
    let file = tempfile::NamedTempFile::new()?;
    std::fs::write(&file, "an order")?;
    let isolated = client.behind(&["unshare", "--mount", "--net", "python3", "-c", SCRIPT, token, status]);
    let job = ["submit", address, r#"{"patience": 0.3}"#, &file.path().display().to_string()];
    Ok(isolated.run(job)?.ok()?.text())
}

pub(crate) fn the_token_of_the_machine_goes_only_to_the_default_address(
    client: &Client,
) -> anyhow::Result<()> {
    require!(needs::root());
    let application = client.with_token("own");
    for (client, token, address, expected) in [
        (client, "admin", "127.0.0.1:7451", "127.0.0.1:7451 Bearer admin\n"),
        (client, "admin", "http://localhost:7451/", "127.0.0.1:7451 Bearer admin\n"),
        (client, "", "127.0.0.1:7451", "127.0.0.1:7451 none\n"),
        (&application, "admin", "127.0.0.1:7451", "127.0.0.1:7451 Bearer own\n"),
        (client, "admin", "127.0.0.1:7452", "127.0.0.1:7452 none\n"),
        (client, "admin", "127.0.0.2:7451", "127.0.0.2:7451 none\n"),
        (client, "admin", "127.0.0.1:7451/proxied", "127.0.0.1:7451 none\n"),
    ] {
        // The request for the status precedes the submission.
        assert_eq!(record_requests(client, token, "201", address)?, expected.repeat(2), "{address}");
    }
    for status in ["302", "307", "421"] {
        let requests = record_requests(client, "admin", status, "127.0.0.1:7451")?;
        let has_leaked = |line: &str| line.ends_with("admin") && !line.starts_with("127.0.0.1:7451 ");
        ensure!(!requests.is_empty() && !requests.lines().any(has_leaked), "{status}: {requests}");
    }
    Ok(())
}
