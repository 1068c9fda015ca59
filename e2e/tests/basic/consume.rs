//! `sorcha-peer consume --exec`, as a user without a client library runs it.

use std::process::Command;

use anyhow::ensure;
use rustix::process::Signal;
use serde_json::Value;
use sorcha_e2e::client::{SOON, await_answer, get, submit};
use sorcha_e2e::peer::Solo;
use sorcha_e2e::worker::Worker;
use sorcha_e2e::{needs, process, programs, require, wait};

const CURSOR: &str = "/v1/cursors/billing";

/// Starts a worker of the cursor `billing` in the peer's folder.
fn consume(peer: &Solo, script: &str, options: &[&str]) -> anyhow::Result<Worker> {
    let mut command = programs::command("sorcha-peer");
    command.args(["--api", &peer.api(), "consume", "billing", "--backoff", "20ms", "--exec", script]);
    Worker::start(command.args(options).current_dir(peer.path()))
}

fn await_output(worker: &Worker, part: &str) -> anyhow::Result<()> {
    let printed = || Ok(worker.output() + &worker.errors());
    wait::for_answer(&format!("output with '{part}'"), SOON, printed, |text: &String| text.contains(part))
        .map(drop)
}

/// Stops a worker as a service manager does, and returns its output.
fn stop(worker: Worker) -> anyhow::Result<String> {
    process::kill(worker.pid(), Signal::TERM);
    Ok(worker.finish(SOON)?.ok()?.text())
}

#[test]
fn a_script_gets_each_body_whole_and_in_order_and_a_failed_one_again() -> anyhow::Result<()> {
    let peer = Solo::launch("office")?;
    let large: Vec<u8> = (0..300_000_u32).map(|number| (number % 251) as u8).collect();
    let bodies: [&[u8]; 3] = [b"$(touch run); `touch run`\n\0", &large, b""];
    let query = "orders&header=Shop-Name:%24(touch%20run)";
    let ids = bodies.iter().map(|body| submit(&peer, query, body)).collect::<anyhow::Result<Vec<_>>>()?;
    submit(&peer, "news", b"for another job")?;
    let script = r#"cat >"$SORCHA_ID"; echo "$SORCHA_ID $SORCHA_ATTEMPT $SORCHA_REGISTER $SORCHA_HEADER_SHOP_NAME"
        [ -e failed ] || { touch failed; exit 3; }"#;
    let worker = consume(&peer, script, &["--register", "orders"])?;
    await_output(&worker, &ids[2])?;
    ensure!(worker.errors().contains("has failed: exit code 3"), "{}", worker.errors());

    let expected = [(0, 1), (0, 2), (1, 1), (2, 1)]
        .map(|(index, attempt): (usize, u32)| format!("{} {attempt} orders $(touch run)\n", ids[index]));
    assert_eq!(stop(worker)?, expected.concat());
    for (id, body) in ids.iter().zip(bodies) {
        ensure!(std::fs::read(peer.path().join(id))? == body, "the body of {id} differs");
    }
    ensure!(!peer.path().join("run").exists(), "the shell has run a publisher's text");
    assert_eq!(get(&peer, CURSOR)?["behind"], 0);
    Ok(())
}

#[test]
fn a_script_that_hangs_is_killed_and_its_transaction_is_parked_with_the_reason() -> anyhow::Result<()> {
    let peer = Solo::launch("office")?;
    let bad = submit(&peer, "orders", b"bad")?;
    submit(&peer, "orders", b"good")?;
    let hangs_on = peer.path().join("hangs");
    std::fs::write(&hangs_on, "")?;
    let script = format!("grep -q good || tail -f {}; true", hangs_on.display());
    let worker = consume(&peer, &script, &["--park-after", "1", "--concurrency", "2", "--timeout", "3s"])?;
    await_answer(&peer, CURSOR, |cursor| cursor["parked"] == 1 && cursor["behind"] == 0)?;
    let parked = get(&peer, &format!("{CURSOR}/parked"))?.to_string();
    ensure!(parked.contains(&bad) && parked.contains("took longer than --timeout 3s"), "{parked}");
    process::kill(worker.pid(), Signal::TERM);
    let output = worker.finish(SOON)?.ok()?;
    ensure!(output.err.contains("sorcha-peer cursors parked "), "{output:?}");
    wait::until("no handler is left", SOON, || programs::processes_in(&hangs_on).is_empty().then_some(()))
}

#[test]
fn a_script_that_hangs_may_clean_up_and_leaves_no_child_in_another_process_group() -> anyhow::Result<()> {
    let peer = Solo::launch("office")?;
    submit(&peer, "orders", b"bad")?;
    let hangs_on = peer.path().join("hangs");
    std::fs::write(&hangs_on, "")?;
    let stubborn = format!("trap '' TERM; tail -f {}", hangs_on.display());
    let script = format!(r#"trap 'echo cleaned; exit 0' TERM; timeout 600 sh -c "{stubborn}" & wait"#);
    let worker = consume(&peer, &script, &["--park-after", "1", "--timeout", "3s"])?;
    await_answer(&peer, CURSOR, |cursor| cursor["parked"] == 1)?;
    assert_eq!(stop(worker)?, "cleaned\n");
    wait::until("no handler is left", SOON, || programs::processes_in(&hangs_on).is_empty().then_some(()))
}

#[test]
fn a_closed_terminal_stops_a_worker_after_its_script_unless_it_runs_under_nohup() -> anyhow::Result<()> {
    let peer = Solo::launch("office")?;
    let hold = peer.path().join("hold");
    let script = "cat; while [ -e hold ]; do sleep 0.05; done";
    // `env` resets the signal in case these tests themselves run under `nohup`.
    for (launcher, is_stopped) in [(["env", "--default-signal=HUP"], true), (["nohup", "--"], false)] {
        std::fs::write(&hold, "")?;
        submit(&peer, "orders", b"first")?;
        let mut command = Command::new(launcher[0]);
        command.arg(launcher[1]).arg(programs::command("sorcha-peer").get_program());
        command.args(["--api", &peer.api(), "consume", "billing", "--exec", script]);
        let worker = Worker::start(command.current_dir(peer.path()))?;
        await_output(&worker, "first")?;
        process::kill(worker.pid(), Signal::HUP);
        std::fs::remove_file(&hold)?;
        await_answer(&peer, CURSOR, |cursor| cursor["behind"] == 0)?;
        if is_stopped {
            worker.finish(SOON)?.ok()?;
        } else {
            submit(&peer, "orders", b"second")?;
            await_output(&worker, "second")?;
        }
    }
    Ok(())
}

#[test]
fn a_signal_lets_the_running_script_finish_and_a_second_signal_does_not() -> anyhow::Result<()> {
    let peer = Solo::launch("office")?;
    submit(&peer, "orders", b"first")?;
    submit(&peer, "orders", b"second")?;
    let hold = peer.path().join("hold");
    let script = r#"echo "begun $(cat) $SORCHA_ATTEMPT"; while [ -e hold ]; do sleep 0.05; done; echo ended"#;
    let begin_and_stop = || {
        std::fs::write(&hold, "")?;
        let worker = consume(&peer, script, &[])?;
        await_output(&worker, "begun")?;
        process::kill(worker.pid(), Signal::TERM);
        await_output(&worker, "waiting for the running handlers")?;
        anyhow::Ok(worker)
    };
    let worker = begin_and_stop()?;
    std::fs::remove_file(&hold)?;
    assert_eq!(worker.finish(SOON)?.ok()?.text(), "begun first 1\nended\n");

    let worker = begin_and_stop()?;
    process::kill(worker.pid(), Signal::INT);
    let interrupted = worker.finish(SOON)?;
    assert_eq!((interrupted.code, interrupted.text().as_str()), (Some(130), "begun second 1\n"));
    assert_eq!(get(&peer, CURSOR)?["behind"], 1);
    Ok(())
}

#[test]
fn a_worker_outlasts_a_restart_of_its_peer_without_repeating_its_running_script() -> anyhow::Result<()> {
    let peer = Solo::prepare("office")?;
    let running = peer.start()?;
    submit(&peer, "orders", b"first ")?;
    std::fs::write(peer.path().join("hold"), "")?;
    let worker = consume(&peer, "cat; while [ -e hold ]; do sleep 0.05; done", &["--concurrency", "4"])?;
    await_output(&worker, "first")?;
    running.stop()?;
    let _running = peer.start()?;
    submit(&peer, "orders", b"second")?;
    await_output(&worker, "second")?;
    std::fs::remove_file(peer.path().join("hold"))?;
    await_answer(&peer, CURSOR, |cursor| cursor["behind"] == 0)?;
    assert_eq!(stop(worker)?, "first second");
    Ok(())
}

#[test]
fn an_erasure_comes_again_until_its_handler_succeeds() -> anyhow::Result<()> {
    let peer = Solo::launch("member")?;
    peer.cli(&["register", "create", "customers", "--members", "member"])?.ok()?;
    let id = submit(&peer, "solo.test/customers", b"ada")?;
    let worker = consume(&peer, "cat", &["--on-erasure", "false"])?;
    await_output(&worker, "ada")?;
    peer.cli(&["register", "erase", "customers", &id, "--reason", "request 14", "--yes"])?.ok()?;
    let failed = worker.finish(SOON)?;
    ensure!(failed.code == Some(1) && failed.err.contains("'erasure' has failed"), "{failed:?}");

    let worker = consume(&peer, "cat", &["--on-erasure", "cat"])?;
    await_output(&worker, "request 14")?;
    let erasure: Value = serde_json::from_str(stop(worker)?.lines().next().unwrap_or_default())?;
    ensure!(erasure["event"] == "erasure" && erasure["transactions"][0] == id, "{erasure}");
    Ok(())
}

#[test]
fn a_mistake_is_named_and_acknowledges_nothing() -> anyhow::Result<()> {
    let peer = Solo::launch("office")?;
    submit(&peer, "orders", b"order")?;
    let from_notepad = peer.path().join("bill.sh");
    std::fs::write(&from_notepad, "cat > invoice\r\n")?;
    let by_shell = format!("timeout 9 sh -e '{}'", from_notepad.display());
    let mistakes: [(&[&str], i32, &str); 7] = [
        (&["billing", "--exec", &by_shell], 2, "has Windows line ends"),
        (&["billing", "--exec", "./bil.sh"], 2, "'./bil.sh' is not a program"),
        (&["billing", "--exec", " "], 2, "the command is empty"),
        (&["billing", "--post", "localhost:8080"], 2, "write it as http://"),
        (&["billing"], 2, "--exec"),
        (&["Not A Name", "--exec", "true"], 4, "is not a name"),
        (&["billing", "--exec", "true", "--lease", "13h"], 4, "lease 13h is out of range: use at most 12h"),
    ];
    for (arguments, code, message) in mistakes {
        let mut command = programs::command("sorcha-peer");
        let output =
            Worker::start(command.args(["--api", &peer.api(), "consume"]).args(arguments))?.finish(SOON)?;
        ensure!(output.code == Some(code) && output.err.contains(message), "{arguments:?}: {output:?}");
    }
    assert_eq!(get(&peer, "/v1/cursors")?["cursors"], serde_json::json!([]));
    Ok(())
}

#[test]
fn a_worker_warns_of_a_mistyped_register() -> anyhow::Result<()> {
    let peer = Solo::launch("office")?;
    submit(&peer, "orders", b"order")?;
    peer.cli(&["register", "create", "wages", "--members", "office"])?.ok()?;
    for (register, advice) in [
        ("ordrs", "did you mean orders?"),
        ("wages", "did you mean solo.test/wages?"),
        ("orders,prices", "repeat --register"),
        ("payroll", "no transaction in register payroll"),
    ] {
        let worker = consume(&peer, "cat", &["--register", register])?;
        await_output(&worker, advice)?;
    }
    Ok(())
}

#[test]
fn the_help_of_timeout_names_its_meaning_for_a_worker() -> anyhow::Result<()> {
    let help = programs::peer(&["consume", "--help"])?.ok()?.text();
    let words = help.split_whitespace().collect::<Vec<_>>().join(" ");
    ensure!(words.contains("1h for `consume`"), "{help}");
    Ok(())
}

#[test]
fn a_worker_names_a_pattern_that_matches_nothing() -> anyhow::Result<()> {
    let peer = Solo::launch("office")?;
    peer.cli(&["register", "create", "sales.berlin"])?.ok()?;
    for (pattern, advice) in [
        ("sales.*", "did you mean 'solo.test/sales.*'?"),
        ("logs.*", "no register of this peer matches 'logs.*'"),
    ] {
        await_output(&consume(&peer, "cat", &["--register-pattern", pattern])?, advice)?;
    }
    Ok(())
}

#[test]
fn a_script_that_asks_to_try_later_uses_no_attempt() -> anyhow::Result<()> {
    let peer = Solo::launch("office")?;
    submit(&peer, "orders", b"order")?;
    let script = r#"echo >> runs; [ "$(wc -l < runs)" -gt 3 ] || exit 75; echo "attempt $SORCHA_ATTEMPT""#;
    let worker = consume(&peer, script, &["--park-after", "1"])?;
    await_output(&worker, "attempt 1\n")?;
    await_answer(&peer, CURSOR, |cursor| cursor["behind"] == 0 && cursor["parked"] == 0).map(drop)
}

#[test]
fn headers_that_share_a_variable_all_reach_a_script() -> anyhow::Result<()> {
    let peer = Solo::launch("office")?;
    submit(&peer, "orders&header=a-b:1&header=a.b:2&header=a_b:3", b"")?;
    let worker = consume(&peer, r#"echo "$SORCHA_HEADER_A_B $SORCHA_HEADERS $SORCHA_LATE""#, &[])?;
    await_output(&worker, r#"1 {"a-b":"1","a.b":"2","a_b":"3"} false"#)
}

#[test]
fn a_script_that_asks_for_a_password_stops_the_worker_and_fails_no_transaction() -> anyhow::Result<()> {
    require!(needs::program("script"));
    let peer = Solo::launch("office")?;
    submit(&peer, "orders", b"order")?;
    let line = format!(
        "\"$PEER\" --api {} consume billing --park-after 1 --exec 'head -1 /dev/tty; true'",
        peer.api()
    );
    // `script` waits for all its children, so it must not inherit the guard of the `Worker`.
    let mut terminal = programs::command_of("sh".as_ref());
    terminal.args(["-c", r#"script -qec "$0" /dev/null; exit $?"#, &line]);
    terminal.env("PEER", programs::command("sorcha-peer").get_program());
    let output = Worker::start(&terminal)?.finish(SOON)?;
    ensure!(output.code == Some(1) && output.text().contains("asks for input"), "{output:?}");
    assert_eq!(get(&peer, CURSOR)?["behind"], 1);
    Ok(())
}

#[test]
fn as_process_1_a_worker_reaps_what_its_scripts_leave_behind() -> anyhow::Result<()> {
    require!(needs::root());
    let peer = Solo::launch("office")?;
    submit(&peer, "orders", b"order")?;
    // An orphan keeps its entry in /proc until it is reaped.
    let script = "orphan=$(sleep 0.1 >/dev/null & echo $!); while [ -e /proc/$orphan ]; do sleep 0.05; done; echo reaped";
    let mut command = programs::command_of("unshare".as_ref());
    command
        .args(["--pid", "--mount-proc", "--kill-child"])
        .arg(programs::command("sorcha-peer").get_program());
    let worker = Worker::start(command.args(["--api", &peer.api(), "consume", "billing", "--exec", script]))?;
    await_answer(&peer, CURSOR, |cursor| cursor["behind"] == 0)?;
    assert_eq!(worker.output(), "reaped\n");
    Ok(())
}
