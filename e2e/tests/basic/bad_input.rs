//! Faults in a peer's environment: each gives a clear message and a documented exit code, and loses no data.

use std::net::TcpStream;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use rustix::process::Signal;
use sorcha_e2e::client::await_log;
use sorcha_e2e::peer::Solo;
use sorcha_e2e::process::{Log, Process};
use sorcha_e2e::small_disk::SmallDisk;
use sorcha_e2e::{load, plain, programs, require, store_files, wait};

/// Checks that the peer fails to start with this exit code and logs all of `expected`.
fn check_refused(solo: &Solo, code: i32, expected: &[&str]) -> anyhow::Result<()> {
    let (found, log) = solo.refused()?;
    assert_eq!(found, Some(code), "{log}");
    for word in expected {
        assert!(log.contains(word), "'{word}' is missing in: {log}");
    }
    assert!(!log.contains("panicked"), "{log}");
    Ok(())
}

#[test]
fn a_sound_peer_starts_answers_and_stops_on_sigterm_within_its_deadline() -> anyhow::Result<()> {
    let solo = Solo::prepare("sound")?;
    let running = solo.start()?;
    solo.submit("alone")?.ok()?;
    running.signal(Signal::TERM);
    let status = running.await_end()?;
    assert!(status.success(), "{status}: {}", solo.log());
    Ok(())
}

#[test]
fn certificates_that_do_not_fit_are_refused_at_the_start() -> anyhow::Result<()> {
    let solo = Solo::prepare("certificates")?;
    solo.create_ca("other")?;
    solo.issue("other", &[])?;
    std::fs::copy(solo.path().join("ca/ca.crt"), solo.path().join("tls/ca.crt"))?;
    check_refused(&solo, 2, &["tls.crt", "unknown CA"])?;
    std::fs::remove_file(solo.path().join("tls/tls.key"))?;
    check_refused(&solo, 2, &["tls.key"])
}

#[test]
fn a_port_in_use_is_named() -> anyhow::Result<()> {
    let solo = Solo::prepare("port")?;
    for (address, key) in
        [(solo.peer_address(), "listen.peer"), (solo.api(), "listen.api"), (solo.admin(), "listen.admin")]
    {
        let _held = std::net::TcpListener::bind(&address)?;
        check_refused(&solo, 1, &[&address, key])?;
    }
    Ok(())
}

#[test]
fn a_wrong_configuration_names_every_field() -> anyhow::Result<()> {
    let solo = Solo::prepare("config")?;
    solo.configure("limits: {bodyBytesMax: lots, linksMax: 0}\n")?;
    check_refused(&solo, 2, &["limits.bodyBytesMax", "lots", "limits.linksMax"])?;
    solo.configure("limit: {}\n")?;
    let output = programs::peer(&["config", "check", &solo.config_file().to_string_lossy()])?;
    assert_eq!(output.code, Some(2), "{}", output.err);
    assert!(format!("{}{}", output.err, output.text()).contains("limits"), "a suggestion: {}", output.err);
    Ok(())
}

#[test]
fn a_state_directory_that_cannot_be_used_is_named() -> anyhow::Result<()> {
    let solo = Solo::prepare("state")?;
    std::fs::write(solo.state(), "a file stands here")?;
    check_refused(&solo, 1, &["state"])?;
    std::fs::remove_file(solo.state())?;
    let running = solo.start()?;
    check_refused_second(&solo)?;
    drop(running);
    Ok(())
}

/// Checks that a second peer, on other ports, cannot use the same state directory.
fn check_refused_second(first: &Solo) -> anyhow::Result<()> {
    let second = Solo::prepare("state")?;
    let text = std::fs::read_to_string(second.config_file())?
        .replace(&second.state().display().to_string(), &first.state().display().to_string());
    std::fs::write(second.config_file(), text)?;
    check_refused(&second, 1, &["in use by process"])
}

#[test]
fn a_corrupt_store_is_repaired_and_the_damaged_file_is_kept() -> anyhow::Result<()> {
    let solo = Solo::prepare("corrupt")?;
    let running = solo.start()?;
    let id = solo.submit("kept")?.ok()?.json()?["id"].as_str().unwrap_or_default().to_owned();
    solo.submit("spoiled order")?.ok()?;
    running.stop()?;
    store_files::flip_bit(&solo.state(), "spoiled order")?;
    std::fs::write(solo.state().join("store.redb"), vec![0xa5; 64 * 1024])?;
    let segment = store_files::last_segment(&solo.state())?;
    let before = store_files::read_files(&solo.state())?;
    let output = programs::peer(&["store", "check", &solo.state().to_string_lossy()])?;
    assert_eq!(output.code, Some(1), "{}", output.err);
    store_files::check_unchanged(&solo.state(), &before)?;

    let _running = solo.start()?;
    assert_eq!(solo.cli(&["get", &id])?.ok()?.out, b"kept", "its record is intact");
    let kept = solo.state().join("damaged").join(segment.file_name().unwrap_or_default());
    assert_eq!(std::fs::read(kept)?, before[&segment]);
    await_log(&solo, "store was damaged and is repaired")
}

#[test]
fn a_repair_fails_if_it_has_lost_a_transaction_and_the_next_one_loses_nothing() -> anyhow::Result<()> {
    let solo = Solo::prepare("repaired")?;
    let running = solo.start()?;
    for text in ["first order", "second order", "third order"] {
        solo.submit(text)?.ok()?;
    }
    running.stop()?;
    store_files::flip_bit(&solo.state(), "second order")?;
    let store =
        |command: &str| programs::peer(&["store", command, &solo.state().to_string_lossy(), "-o", "json"]);
    let output = store("repair")?;
    assert!(output.code == Some(1) && output.err.contains("has lost 1 transaction"), "{output:?}");
    assert_eq!(output.json()?["transactions"], 2);
    for command in ["repair", "check"] {
        assert_eq!(store(command)?.ok()?.json()?["transactions"], 2, "{command}");
    }
    Ok(())
}

#[test]
fn a_full_disk_refuses_keeps_acknowledged_transactions_and_recovers() -> anyhow::Result<()> {
    let solo = Solo::prepare("full")?;
    std::fs::create_dir(solo.state())?;
    let _disk = require!(SmallDisk::mount(&solo.state(), 16));
    let _running = solo.start()?;
    let before = solo.submit("before")?.ok()?.json()?["id"].clone();
    let ballast = solo.state().join("ballast");
    // Fill the file system completely.
    drop(Command::new("dd").args(["if=/dev/zero", "bs=64k", &format!("of={}", ballast.display())]).output()?);
    let body = "x".repeat(100_000);
    let refused = wait::until("a refusal", Duration::from_secs(20), || {
        let output = solo.submit(&body).ok()?;
        (output.code != Some(0)).then_some(output)
    })?;
    assert_eq!(refused.code, Some(4), "{}", refused.err);
    assert!(refused.err.contains("full"), "{}", refused.err);
    let id = before.as_str().expect("an id").to_owned();
    std::fs::remove_file(&ballast)?;
    wait::until("it accepts again", Duration::from_secs(20), || {
        solo.submit("after").ok().filter(|output| output.code == Some(0)).map(|_| ())
    })?;
    let output = solo.cli(&["tail", "--from", "earliest", "--count", "1", "-o", "json"])?.ok()?;
    assert_eq!(output.json()?["id"], id, "what was acknowledged is still the first");
    assert!(!solo.log().contains("panicked"), "{}", solo.log());
    Ok(())
}

#[test]
fn a_file_system_that_reports_no_size_takes_transactions() -> anyhow::Result<()> {
    let solo = Solo::prepare("unsized")?;
    std::fs::create_dir(solo.state())?;
    let _disk = require!(SmallDisk::mount(&solo.state(), 0));
    let _running = solo.start()?;
    solo.submit("accepted")?.ok()?;
    assert_eq!(solo.status()?["room"]["measured"], false);
    Ok(())
}

#[test]
fn a_disk_that_another_program_has_filled_is_freed_without_more_room() -> anyhow::Result<()> {
    let solo = Solo::prepare("filled")?;
    std::fs::create_dir(solo.state())?;
    let disk = require!(SmallDisk::mount(&solo.state(), 128));
    let running = solo.start()?;
    solo.cli(&["register", "create-open", "load"])?.ok()?;
    solo.cli(&["register", "create", "scans"])?.ok()?;
    let name = solo.cli(&["register", "show", "scans", "-o", "json"])?.ok()?.json()?["name"].clone();
    let body = vec![7; 400_000];
    let name = name.as_str().expect("a name");
    let file = solo.path().join("scan");
    std::fs::write(&file, &body)?;
    let mut ids = Vec::new();
    for _ in 0..25 {
        assert_eq!(load::submit(&solo.api(), None, &body)?.code, 201);
        let answer =
            solo.cli(&["submit", "--register", name, "-o", "json", &file.to_string_lossy()])?.ok()?.json()?;
        ids.push(answer["id"].as_str().expect("an id").to_owned());
    }
    running.stop()?;
    disk.fill(0)?;

    let _running = solo.start()?;
    assert_eq!(load::submit(&solo.api(), None, &body)?.code, 507);
    let mut erase = vec!["register", "erase", name, "--reason", "room"];
    erase.extend(ids.iter().map(String::as_str));
    solo.cli(&erase)?.ok()?;
    wait::until("it accepts again", Duration::from_secs(60), || {
        load::submit(&solo.api(), None, &body).ok().filter(|answer| answer.code == 201).map(drop)
    })
}

#[test]
fn a_member_starts_on_a_full_disk_with_outdated_certificate_files() -> anyhow::Result<()> {
    let mut solo = Solo::prepare("office")?;
    std::fs::create_dir(solo.state())?;
    let disk = require!(SmallDisk::mount(&solo.state(), 128));
    std::fs::remove_file(solo.config_file())?;
    let mut init = programs::command("sorcha-peer");
    init.args(["init", "solo", "--name", "office", "--no-start", "--advertise", &solo.peer_address()]);
    programs::run(init.arg("--config").arg(solo.config_file()).arg("--state").arg(solo.state()))?.ok()?;
    solo.set_environment(vec![
        ("SORCHA_LISTEN_PEER".to_owned(), solo.peer_address()),
        ("SORCHA_LISTEN_API".to_owned(), solo.api()),
        ("SORCHA_LISTEN_ADMIN".to_owned(), solo.admin()),
        ("SORCHA_NAT_PORT_MAPPING".to_owned(), "false".to_owned()),
    ]);
    solo.start()?.stop()?;
    // The file has a root that the roster lacks, as after the removal of an issuer.
    let file = solo.state().join("tls/ca.crt");
    let roots = std::fs::read_to_string(&file)?;
    std::fs::write(&file, format!("{roots}{}", std::fs::read_to_string(solo.path().join("tls/ca.crt"))?))?;
    let filler = disk.fill(0)?;

    let _running = solo.start()?;
    std::fs::remove_file(filler)?;
    wait::until("the file follows the roster", Duration::from_secs(60), || {
        (std::fs::read_to_string(&file).ok()? == roots).then_some(())
    })
}

#[test]
fn an_oversized_body_is_refused_with_its_bound() -> anyhow::Result<()> {
    let solo = Solo::prepare("oversized")?;
    solo.configure("limits: {bodyBytesMax: 1Ki}\n")?;
    let _running = solo.start()?;
    let output = solo.submit(&"x".repeat(1025))?;
    assert_eq!(output.code, Some(4), "{}", output.err);
    assert!(output.err.contains("1024") && output.err.contains("bodyBytesMax"), "{}", output.err);
    solo.submit(&"x".repeat(1024))?.ok()?;
    Ok(())
}

#[test]
fn a_command_without_a_running_peer_exits_with_3_and_names_the_address() -> anyhow::Result<()> {
    let solo = Solo::prepare("nobody")?;
    let output = solo.cli(&["status"])?;
    assert_eq!(output.code, Some(3), "{}", output.err);
    assert!(output.err.contains(&solo.api()), "{}", output.err);
    Ok(())
}

/// The names of the peers that this peer bans, separated by spaces.
fn banned(solo: &Solo) -> anyhow::Result<String> {
    let bans = solo.cli(&["bans", "-o", "json"])?.ok()?.json()?;
    let names = bans["bans"].as_array().into_iter().flatten().filter_map(|ban| ban["who"].as_str());
    Ok(names.filter_map(|uri| uri.rsplit('/').next()).collect::<Vec<_>>().join(" "))
}

#[test]
fn a_slip_of_the_pen_lifts_no_ban() -> anyhow::Result<()> {
    let solo = Solo::prepare("slip")?;
    let file = solo.path().join("denied");
    let await_bans = |wanted: &str| {
        wait::until(&format!("bans of '{wanted}'"), Duration::from_secs(20), || {
            banned(&solo).ok().filter(|found| found == wanted).map(|_| ())
        })
    };
    std::fs::write(&file, "ban p0\n")?;
    let running = solo.start()?;
    await_bans("p0")?;
    // The new ban shows that the file was read.
    std::fs::write(&file, "\u{feff}bann p0\r\nBan P1\r\n")?;
    wait::until("both bans", Duration::from_secs(20), || {
        banned(&solo).ok().filter(|found| found.contains("p0") && found.contains("p1")).map(|_| ())
    })?;
    await_log(&solo, "line 1: 'bann' is neither ban nor revoke")?;
    std::fs::write(&file, "ban p2\n")?;
    await_bans("p2")?;
    running.stop()?;
    Ok(())
}

#[test]
fn the_configuration_is_checked_with_every_file_that_the_peer_reads() -> anyhow::Result<()> {
    let solo = Solo::prepare("files")?;
    let [denied, token, proxy] = ["denied", "token", "proxy"].map(|name| solo.path().join(name));
    std::fs::create_dir(&proxy)?;
    std::fs::write(proxy.join("username"), "alice\n")?;
    std::fs::write(proxy.join("password"), "two\nlines\n")?;
    std::fs::write(&denied, b"ban p0 # M\xfcller\nbna p1\n")?;
    std::fs::write(&token, " \n")?;
    let file = solo.config_file();
    solo.set_token_file(Some(&token))?;
    let text = std::fs::read_to_string(&file)?;
    let proxy_section = format!("proxy: {{url: 'http://p:1', credentialsDirectory: {}}}\n", proxy.display());
    std::fs::write(&file, text + &proxy_section)?;
    let check = || programs::peer(&["config", "check", &file.to_string_lossy()]);
    let output = check()?;
    assert_eq!(output.code, Some(2), "{}", output.err);
    for expected in [
        "denied: line 2: 'bna'",
        "token: the file contains no token",
        "password: the file must contain one line of text",
    ] {
        assert!(output.err.contains(expected), "'{expected}' is missing in: {}", output.err);
    }
    let preflight = programs::peer(&["preflight", &file.to_string_lossy()])?;
    assert!(
        format!("{}{}", preflight.text(), preflight.err).contains("denied: line 2"),
        "{}",
        preflight.text()
    );

    // A legacy encoding in a comment, a byte-order mark and UTF-16 are all accepted.
    std::fs::write(&denied, b"ban p0 # M\xfcller\n")?;
    std::fs::write(&token, "\u{feff}secret\r\n")?;
    std::fs::write(proxy.join("password"), "\u{feff}secret\r\n")?;
    let utf16 = |text: &str| -> Vec<u8> {
        format!("\u{feff}{text}").replace('\n', "\r\n").encode_utf16().flat_map(u16::to_le_bytes).collect()
    };
    std::fs::write(&file, utf16(&std::fs::read_to_string(&file)?))?;
    let roots = solo.path().join("tls/ca.crt");
    std::fs::write(&roots, utf16(&std::fs::read_to_string(&roots)?))?;
    check()?.ok()?;
    let running = solo.start()?;
    let bans = solo.cli(&["bans", "--token-file", &token.to_string_lossy()])?.ok()?.text();
    assert!(bans.contains("p0"), "{bans}");
    running.stop()?;
    Ok(())
}

#[test]
fn a_state_directory_in_quotes_is_the_one_that_was_meant() -> anyhow::Result<()> {
    let solo = Solo::prepare("quotes")?;
    let running = solo.start()?;
    solo.submit("kept")?.ok()?;
    running.stop()?;
    let state = solo.state().display().to_string();
    let peer = |verb: &[&str]| {
        let mut command = programs::command("sorcha-peer");
        command.args(verb).arg(solo.config_file()).current_dir(solo.path());
        command
    };
    for variable in
        [format!("\"{state}\""), format!("'{state}'\n"), format!("{state}\r\n"), "state".to_owned()]
    {
        let output =
            programs::run(peer(&["config", "check"]).env("SORCHA_STATE_DIRECTORY", &variable))?.ok()?;
        assert!(
            output.text().contains(&format!("its store is in {state}\n")),
            "{variable}: {}",
            output.text()
        );
    }

    // An earlier version kept the quotes, and so put the state below a directory named `"`.
    let variable = format!("\"{state}\"");
    let left = solo.path().join(&variable);
    std::fs::create_dir_all(left.parent().expect("it has some above it"))?;
    std::fs::rename(&state, &left)?;
    let mut command = peer(&["run", "--config"]);
    command.env("SORCHA_STATE_DIRECTORY", &variable);
    let process = Process::spawn(&mut command, &Log::Combined(solo.log_file()))?;
    let held = process.await_ready("the transaction", Duration::from_secs(20), || {
        let output = solo.cli(&["tail", "--no-follow", "--raw"]).ok()?;
        (output.code == Some(0)).then(|| output.text())
    })?;
    process.kill();
    assert_eq!(held.trim(), "kept", "{}", process.log());
    assert!(process.log().contains("move that directory to"), "{}", process.log());
    assert!(!solo.state().exists(), "nothing else was made");
    Ok(())
}

#[test]
fn a_peer_opens_as_many_files_as_the_system_grants_it() -> anyhow::Result<()> {
    let solo = Solo::prepare("alice")?;
    let mut limited = programs::command_of(Path::new("sh"));
    // A low soft limit, as systemd and shells set. Lower than their 1,024, which may also be the hard limit.
    limited.args(["-c", r#"ulimit -Sn 200; exec "$0" run --config "$1""#]);
    limited.arg(programs::directory().join("sorcha-peer")).arg(solo.config_file());
    let process = Process::spawn(&mut limited, &Log::Combined(solo.log_file()))?;
    process.await_ready("the peer answers", Duration::from_secs(60), || solo.status().ok())?;
    let connections: Vec<TcpStream> =
        (0..300).map(|_| TcpStream::connect(solo.api())).collect::<Result<_, _>>()?;
    let health = plain::request(&solo.admin(), "GET", "/healthz", None, b"", Duration::from_secs(5))?;
    assert_eq!(health.code, 200, "with {} idle connections: {}", connections.len(), health.body);
    Ok(())
}
