//! Access control: joining with a token, manual bans, revoked certificates, and their persistence across
//! restarts.

use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::{Context as _, ensure};
use sorcha_e2e::client::await_log;
use sorcha_e2e::network::{Network, manifest};
use sorcha_e2e::peer::Solo;
use sorcha_e2e::{needs, plain, programs, require, wait};
use sorcha_stopwatch::Stopwatch;

/// Timeout for a ban or revocation to close existing links, without the machine's load.
const CUT: Duration = Duration::from_secs(5);
/// Timeout for a readmitted peer to link again; it may be in the middle of a backoff.
const BACK: Duration = Duration::from_secs(90);

fn is_linked(peer: &Solo, other: &str) -> bool {
    let Ok(output) = peer.cli(&["peers", "-o", "json"]) else { return false };
    let Ok(answer) = serde_json::from_slice::<serde_json::Value>(&output.out) else { return false };
    let peers = answer["peers"].as_array().map_or_default(Vec::as_slice);
    peers.iter().any(|peer| peer["name"] == other && peer["linked"] == true)
}

fn until_linked(peer: &Solo, other: &str) -> anyhow::Result<()> {
    wait::until("the two are linked", BACK, || is_linked(peer, other).then_some(()))
}

fn until_cut(peer: &Solo, other: &str) -> anyhow::Result<()> {
    let began = Stopwatch::start();
    let is_cut = wait::until("the link ends", BACK, || {
        let is_late = began.elapsed_without_load() > CUT;
        let is_cut = !is_linked(peer, other);
        (is_cut || is_late).then_some(is_cut)
    })?;
    ensure!(is_cut, "{other} is still linked after {:?}", began.elapsed());
    Ok(())
}

/// Prepares alice and bob. Bob bootstraps from alice, and `more` is appended to his configuration.
fn two(more: &str) -> anyhow::Result<(Solo, Solo)> {
    let alice = Solo::prepare("alice")?;
    let bob = alice.beside("bob")?;
    bob.configure(&format!("bootstrap: {{addresses: ['{}']}}\n{more}", alice.peer_address()))?;
    Ok((alice, bob))
}

#[test]
fn a_person_keeps_a_peer_out_and_lets_it_in_again() -> anyhow::Result<()> {
    let (alice, bob) = two("")?;
    let running = alice.start()?;
    let _bob = bob.start()?;
    until_linked(&alice, "bob")?;

    let output = alice.cli(&["ban", "bob", "--reason", "it floods", "--for", "1h"])?.ok()?;
    let table = String::from_utf8(output.out)?;
    ensure!(table.contains("spiffe://solo.test/solo/bob") && table.contains("it floods"), "{table}");
    until_cut(&alice, "bob")?;
    let shows_reason = || {
        bob.cli(&["peers"]).ok().filter(|output| String::from_utf8_lossy(&output.out).contains("it floods"))
    };
    wait::until("bob is told why", BACK, shows_reason)?;

    running.stop()?;
    let running = alice.start()?;
    let kept = String::from_utf8(alice.cli(&["bans", "-o", "json"])?.ok()?.out)?;
    ensure!(kept.contains("it floods"), "kept over a restart: {kept}");
    std::thread::sleep(Duration::from_secs(2));
    ensure!(!is_linked(&alice, "bob"));

    alice.cli(&["unban", "bob"])?.ok()?;
    until_linked(&alice, "bob")?;
    let again = alice.cli(&["unban", "bob"])?;
    ensure!(again.code == Some(4) && again.err.contains("is not banned here"), "{again:?}");
    let itself = alice.cli(&["ban", "alice"])?;
    ensure!(itself.code == Some(4) && itself.err.contains("cannot ban itself"), "{itself:?}");
    running.stop()?;
    Ok(())
}

#[test]
fn a_revoked_certificate_ends_links_in_seconds_and_a_new_one_counts() -> anyhow::Result<()> {
    std::thread::scope(|scope| {
        let on =
            ["stream", "exchange", "rest"].map(|rung| scope.spawn(move || revoked_on(rung).context(rung)));
        on.into_iter().try_for_each(|thread| thread.join().expect("it does not panic"))
    })
}

fn revoked_on(rung: &str) -> anyhow::Result<()> {
    let (alice, bob) = two(&format!("links: {{rungs: [{rung}]}}\n"))?;
    let denied = alice.config_file().with_file_name("denied");
    let _alice = alice.start()?;
    let running = bob.start()?;
    until_linked(&alice, "bob")?;
    let peers = alice.cli(&["peers", "-o", "json"])?.ok()?.json()?;
    ensure!(peers["peers"][0]["transport"] == rung, "{peers}");

    // Revoke certificates issued before now. `cert issue` backdates its certificates slightly.
    let now = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH)?.as_secs();
    let time = jiff::Timestamp::from_second(i64::try_from(now)?)?;
    std::fs::write(&denied, format!("revoke bob {time}\n"))?;
    until_cut(&alice, "bob")?;
    std::thread::sleep(Duration::from_secs(2));
    ensure!(!is_linked(&alice, "bob"), "a handshake with it is refused");
    await_log(&alice, "was revoked")?;

    // An invalid file is reported, and the previous rules stay in force.
    std::fs::write(&denied, "revoke\n")?;
    std::thread::sleep(Duration::from_secs(5));
    ensure!(!is_linked(&alice, "bob"));
    std::fs::write(&denied, format!("revoke bob {}\n", "2020-01-01T00:00:00Z"))?;
    until_linked(&alice, "bob").context("its certificate is newer than that")?;
    running.stop()?;
    Ok(())
}

/// Covers three certificates: expired, not valid yet (as with an unset clock), and missing while the operator
/// is unreachable.
#[test]
fn a_peer_without_a_valid_certificate_accepts_and_brings_it_to_the_others_once_it_has_one()
-> anyhow::Result<()> {
    let hub = Solo::launch("hub")?;
    let bootstrap = format!("bootstrap: {{addresses: ['{}']}}\n", hub.peer_address());
    let ca = hub.path().join("ca").to_string_lossy().into_owned();
    let peer = |name: &str| -> anyhow::Result<Solo> {
        let peer = hub.beside(name)?;
        peer.configure(&bootstrap)?;
        Ok(peer)
    };
    let ended = peer("ended")?;
    let early = peer("early")?;
    let new = peer("new")?;
    ended.issue(&ca, &["--not-before", "2020-01-01T00:00:00Z", "--not-after", "2020-02-01T00:00:00Z"])?;
    let in_days = |days: i64| jiff::Timestamp::now() + jiff::SignedDuration::from_hours(24 * days);
    let [begins, ends] = [30, 60].map(|days| format!("{:.0}", in_days(days)));
    early.issue(&ca, &["--not-before", &begins, "--not-after", &ends])?;
    let too_early = format!("not valid before {begins}: check the clock");
    std::fs::remove_file(new.path().join("tls/tls.crt"))?;
    std::fs::remove_file(new.path().join("tls/tls.key"))?;
    std::fs::write(new.path().join("tls/enrolment"), "server 127.0.0.1:1\nnetwork team/ledger\n")?;

    let mut running = Vec::new();
    let mut ids = Vec::new();
    let cases = [
        (&ended, "expired at 2020-02-01T00:00:00Z"),
        (&early, too_early.as_str()),
        (&new, "cannot reach 127.0.0.1:1"),
    ];
    for (peer, fault) in cases {
        running.push(peer.start()?);
        let submitted = peer.submit("accepted all the same")?.ok()?.json()?;
        ids.push(submitted["id"].as_str().context("an id")?.to_owned());
        let message = wait::until("it says why it has no links", BACK, || {
            let status = peer.cli(&["status", "-o", "json"]).ok()?.json().ok()?;
            assert_eq!(status["peersLinked"], 0);
            Some(status["certificateFault"].as_str()?.to_owned()).filter(|text| text.contains(fault))
        })?;
        ensure!(message.ends_with("the peer accepts transactions and links to no other peer"), "{message}");
        await_log(peer, "accepts transactions and links to no other peer")?;
        ensure!(plain::metric(&peer.admin(), "sorcha_peer_certificate_valid") == Some(0));
    }

    for (peer, _) in cases {
        peer.issue(&ca, &["--days", "30"])?;
    }
    for ((peer, _), name) in cases.into_iter().zip(["ended", "early", "new"]) {
        until_linked(&hub, name).with_context(|| peer.log())?;
    }
    // The peers re-sign and republish the transactions a minute or two after they link.
    for id in &ids {
        wait::until("another peer holds it", Duration::from_secs(240), || {
            hub.cli(&["get", id]).ok().filter(|output| output.out == b"accepted all the same")
        })?;
    }
    Ok(())
}

#[test]
fn a_guest_joins_a_network_of_this_machine_with_a_token() -> anyhow::Result<()> {
    let directory = tempfile::Builder::new().prefix("sorcha-e2e-").tempdir()?;
    let manifest = manifest("hosts", 2) + "  networkId: solo\n  tls: {trustDomain: solo.test}\n";
    std::fs::write(directory.path().join("network.yaml"), manifest)?;
    let network = Network::start_in(directory)?;
    let guest = Solo::prepare("guest")?;
    let endpoints: serde_json::Value = serde_json::from_slice(&std::fs::read(network.endpoints_file()?)?)?;
    let first = endpoints["peers"][0]["peer"].as_str().context("it has an address")?;
    guest.configure(&format!("bootstrap: {{addresses: ['{first}']}}\n"))?;

    let text = |path: &std::path::Path| path.to_string_lossy().into_owned();
    let file = text(&network.manifest_file());
    let state = text(&network.path().join("state"));
    let args = ["join-token", "-f", &file, "--state-dir", &state, "--peer", "guest", "-o", "json"];
    let token = programs::operator(&args)?.ok()?.json()?;
    let server = token["server"].as_str();
    let token = token["token"].as_str();
    let (server, token) = server.zip(token).context("it says where to join")?;
    let enrol = ["enrol", "--server", server, "--token", token, "--config", &text(&guest.config_file())];
    programs::peer(&enrol)?.ok()?;
    let again = programs::peer(&enrol)?;
    ensure!(again.code == Some(4) && again.err.contains("was used at"), "{again:?}");
    let running = guest.start()?;
    for host in ["hosts-peers-0", "hosts-peers-1"] {
        until_linked(&guest, host).with_context(|| guest.log())?;
    }
    running.stop()?;
    Ok(())
}

#[test]
fn nothing_weak_is_offered() -> anyhow::Result<()> {
    require!(needs::program("sslscan"));
    let alice = Solo::prepare("alice")?;
    let running = alice.start()?;
    let output = Command::new("sslscan").args(["--no-colour", &alice.peer_address()]).output()?;
    let text = String::from_utf8(output.stdout)?;
    let is =
        |protocol: &str, state: &str| text.lines().any(|line| line.split_whitespace().eq([protocol, state]));
    for old in ["SSLv2", "SSLv3", "TLSv1.0", "TLSv1.1", "TLSv1.2"] {
        ensure!(is(old, "disabled"), "{old} is offered:\n{text}");
    }
    ensure!(is("TLSv1.3", "enabled"), "{text}");
    let suites: Vec<&str> = text.lines().filter(|line| line.contains(" bits ")).collect();
    ensure!(!suites.is_empty() && suites.iter().all(|line| line.contains("TLSv1.3")), "{text}");
    running.stop()?;
    Ok(())
}

/// Scans the peer port, the only one that uses TLS. The certificate is not checked, because browser rules do
/// not apply to it.
#[test]
fn a_scanner_for_known_weaknesses_finds_none() -> anyhow::Result<()> {
    require!(needs::program("testssl"));
    let alice = Solo::prepare("alice")?;
    let running = alice.start()?;
    let report = alice.path().join("testssl.json");
    // Checks protocols, cipher categories, forward secrecy and vulnerabilities. Uses the IP address, to avoid
    // DNS lookups.
    let output = Command::new("testssl")
        .args(["--quiet", "--color", "0", "--warnings", "off", "--nodns", "none", "--openssl-timeout", "10"])
        .args(["--protocols", "--standard", "--pfs", "--vulnerable", "--jsonfile"])
        .args([report.as_os_str(), alice.peer_address().as_ref()])
        // Suppresses a warning that OpenSSL has no GOST engine, which does not concern the peer.
        .env("NO_ENGINE", "true")
        .stdin(Stdio::null())
        .output()?;
    let text = String::from_utf8_lossy(&output.stdout);
    let report = std::fs::read(&report).with_context(|| format!("no report: {text}"))?;
    let findings: Vec<serde_json::Value> = serde_json::from_slice(&report)?;
    let finding = |id: &str| findings.iter().find(|finding| finding["id"] == id).map(|of| &of["finding"]);
    for old in ["SSLv2", "SSLv3", "TLS1", "TLS1_1", "TLS1_2"] {
        ensure!(finding(old).is_some_and(|result| result == "not offered"), "{old}:\n{text}");
    }
    let offered = finding("TLS1_3").and_then(serde_json::Value::as_str).unwrap_or_default();
    ensure!(offered.starts_with("offered"), "TLS 1.3:\n{text}");
    let weak = findings.iter().filter(|finding| finding["severity"] != "OK" && finding["severity"] != "INFO");
    ensure!(weak.clone().next().is_none(), "{:?}\n{text}", weak.collect::<Vec<_>>());
    ensure!(
        finding("heartbleed").is_some() && finding("LUCKY13").is_some(),
        "it looked at weaknesses:\n{text}"
    );
    running.stop()?;
    Ok(())
}
