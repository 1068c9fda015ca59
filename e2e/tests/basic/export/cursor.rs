//! `tail --cursor` as the source of a file or a pipe.

use anyhow::ensure;
use sorcha_e2e::client::{SOON, await_answer, await_empty_outbox, get, submit};
use sorcha_e2e::clock::Clock;
use sorcha_e2e::peer::Solo;
use sorcha_e2e::peers::{certify, configure, network, start_linked};
use sorcha_e2e::wait;

use super::harness::{ensure_ends, run_script, start_with_shop, write_numbered_lines};

const TAIL: &str = "sorcha-peer tail --cursor report --raw --no-follow";
const CURSOR: &str = "/v1/cursors/report";

#[test]
fn a_cursor_feeds_a_file_but_a_pipe_only_with_yes() -> anyhow::Result<()> {
    let peer = &Solo::launch("office")?;
    // More lines than share one sync.
    let lines = write_numbered_lines(peer, 2_500, 8)?;
    run_script(peer, "sorcha-peer submit --register sales --each-line lines.txt")?.ok()?;
    let piped = run_script(peer, &format!("{{ {TAIL}; echo code $? >&2; }} | cat"))?;
    ensure!(
        piped.out.is_empty() && piped.err.contains("consume --exec") && piped.err.contains("code 4"),
        "{piped:?}"
    );

    let filed =
        run_script(peer, &format!("{TAIL} --count 7 > sales && {TAIL} >> sales && cat sales"))?.ok()?;
    ensure!(filed.text() == lines.concat() && filed.err.is_empty(), "{}", filed.err);
    assert_eq!(get(peer, CURSOR)?["behind"], 0);
    submit(peer, "sales", b"tea")?;
    assert_eq!(run_script(peer, &format!("{TAIL} --yes | cat"))?.text(), "tea");
    Ok(())
}

#[test]
fn a_cursor_stops_at_a_gap_until_it_is_told_to_skip_it() -> anyhow::Result<()> {
    let clock = Clock::new()?;
    let [office, till] = network(["office", "till"])?.map(|peer| peer.with_clock(&clock));
    let peers = [&office, &till];
    configure(&peers, "retention: {bytes: 1Mi}\n")?;
    // Retention spares what is younger than a minute, so it begins when the clock is set forward.
    clock.set(-3600)?;
    certify(&clock, &peers)?;
    let _running = start_linked(peers)?;
    let report = format!("{TAIL} --register sales >> sales");
    run_script(&office, &report)?.ok()?;
    submit(&office, "sales", b"lost")?;
    write_numbered_lines(&office, 40, 60_000)?;
    run_script(&office, "sorcha-peer submit --register prices --each-line lines.txt")?.ok()?;
    await_empty_outbox(&office)?;
    clock.set(0)?;
    await_answer(&office, "/v1/status", |status| status["expired"].as_u64() > Some(20))?;

    for _ in 0..2 {
        ensure_ends(&office, &report, 1, "add --skip-missed")?;
    }
    ensure_ends(&office, &format!("{report} --skip-missed"), 0, "are gone")?;
    submit(&office, "sales", b"kept")?;
    assert_eq!(run_script(&office, &format!("{report} && cat sales"))?.ok()?.text(), "kept");
    Ok(())
}

#[test]
fn a_cursor_acknowledges_nothing_into_a_closed_output() -> anyhow::Result<()> {
    let peer = &Solo::launch("office")?;
    submit(peer, "sales", b"tea")?;
    for output in [">&-", "> /dev/null"] {
        ensure_ends(peer, &format!("{TAIL} {output}"), 4, "closed or /dev/null")?;
    }
    assert_eq!(run_script(peer, &format!("{TAIL} > sales && cat sales"))?.ok()?.text(), "tea");
    Ok(())
}

#[test]
fn a_cursor_acknowledges_nothing_that_the_output_has_refused() -> anyhow::Result<()> {
    let peer = &Solo::launch("office")?;
    // More lines than share one acknowledgement, and fewer than fill the buffer of the output.
    let lines = write_numbered_lines(peer, 2_500, 8)?;
    run_script(peer, "sorcha-peer submit --register sales --each-line lines.txt")?.ok()?;
    ensure_ends(peer, &format!("{TAIL} --yes > /dev/full"), 1, "cannot write the output")?;
    ensure!(run_script(peer, &format!("{TAIL} > sales && cat sales"))?.ok()?.text() == lines.concat());
    Ok(())
}

#[test]
fn a_backlog_is_printed_with_few_writes() -> anyhow::Result<()> {
    const LINES: usize = 2_500;
    let peer = &Solo::launch("office")?;
    write_numbered_lines(peer, LINES, 8)?;
    run_script(peer, "sorcha-peer submit --register sales --each-line lines.txt")?.ok()?;
    for options in ["--raw", "--raw --cursor report", "--output json", "--output table"] {
        // The kernel adds the counters of a child to those of its shell.
        let script =
            format!("sorcha-peer tail --no-follow {options} > sales && sed -n 's/syscw: //p' /proc/$$/io");
        let writes: usize = run_script(peer, &script)?.ok()?.text().trim().parse()?;
        ensure!(writes < LINES / 4, "{options}: {writes} writes");
    }
    Ok(())
}

#[test]
fn a_number_that_is_no_position_is_refused_and_creates_no_cursor() -> anyhow::Result<()> {
    let peer = &Solo::launch("office")?;
    submit(peer, "sales", b"tea")?;
    for number in ["7", "1800000000000", "99999999999999999"] {
        ensure_ends(peer, &format!("{TAIL} --from {number} > sales"), 2, "is no position")?;
        ensure_ends(peer, &format!("sorcha-peer tail --no-follow --from {number}"), 2, "is no position")?;
    }
    assert_eq!(peer.cli(&["cursors", "show", "report"])?.code, Some(4));
    run_script(peer, &format!("{TAIL} --from 0 > sales"))?.ok()?;
    // An existing cursor ignores `--from`.
    run_script(peer, &format!("{TAIL} --from 7 > sales"))?.ok().map(drop)
}

#[test]
fn an_application_is_shown_no_count_of_what_it_may_not_read() -> anyhow::Result<()> {
    let peer = &Solo::prepare("office")?;
    let _running = start_with_shop(peer, 1_000)?;
    let shop = |line: &str| format!("sorcha-peer --token-file shop.token {line}");
    run_script(peer, &shop("tail --cursor report --register prices --no-follow > prices"))?.ok()?;
    run_script(peer, &shop("submit --register prices --text tea"))?.ok()?;
    let show = |line: &str| anyhow::Ok(run_script(peer, &shop(line))?.ok()?.text());
    let deletion = "cursors delete report --dry-run";
    ensure!(show(deletion)?.contains("1 waiting transaction"));

    let file = peer.path().join("applications.yaml");
    std::fs::write(&file, std::fs::read_to_string(&file)?.replace("read: [prices]", "read: [wages]"))?;
    wait::for_answer("the right has ended", SOON, || show(deletion), |shown| !shown.contains("1 waiting"))?;
    for line in [
        deletion,
        "tail --cursor report --dry-run",
        "cursors move report --to latest --dry-run",
        "cursors move report --to earliest --dry-run",
        "cursors list",
    ] {
        let shown = show(line)?;
        ensure!(shown.contains("unknown"), "{line}: {shown}");
    }
    for line in ["drain --dry-run", "store accept-loss --dry-run"] {
        ensure_ends(peer, &shop(line), 4, "only to its administrator")?;
    }
    Ok(())
}

#[test]
fn a_cursor_stops_before_a_body_that_the_file_would_get_in_part() -> anyhow::Result<()> {
    let peer = &Solo::launch("office")?;
    let long = "x".repeat(61);
    submit(peer, "sales", b"tea")?;
    submit(peer, "sales", long.as_bytes())?;
    for format in ["table", "json"] {
        let lines = format!("sorcha-peer tail --cursor report --no-follow -o {format} >> lines");
        ensure_ends(peer, &lines, 4, "add --raw")?;
    }
    assert_eq!(run_script(peer, &format!("{TAIL} > sales && cat sales"))?.ok()?.text(), long);
    Ok(())
}

#[test]
fn an_export_refuses_the_name_of_a_register_as_a_text() -> anyhow::Result<()> {
    let peer = &Solo::launch("office")?;
    submit(peer, "sales", b"tea")?;
    submit(peer, "notes", b"sales are up")?;
    ensure_ends(peer, "sorcha-peer export sales", 4, "--register sales")?;
    ensure_ends(peer, "sorcha-peer export sales --register-pattern '*'", 0, "exported 1 transaction")
}
