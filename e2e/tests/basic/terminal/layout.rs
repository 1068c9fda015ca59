//! Help, tables and advice fit the terminal, and data reaches it unharmed and harmless.

use anyhow::{Context as _, ensure};
use sorcha_e2e::client::SOON;
use sorcha_e2e::network::{Network, manifest};
use sorcha_e2e::peer::Solo;
use sorcha_e2e::{programs, wait};

use super::screen::{check_fit, show, start, unwrap_lines};

fn list_subcommands(help: &str) -> impl Iterator<Item = &str> {
    let is_list = |section: &&str| {
        section.lines().next().is_some_and(|head| head.to_lowercase().ends_with("commands:"))
    };
    let lines = help.split("\n\n").filter(is_list).flat_map(str::lines);
    lines
        .filter_map(|line| line.strip_prefix("  ")?.split(' ').next())
        .filter(|name| !["", "help"].contains(name))
}

#[test]
fn every_help_screen_fits_and_keeps_its_words_and_examples() -> anyhow::Result<()> {
    let mut commands =
        ["sorcha-peer", "sorcha-operator", "kubectl-sorcha", "sorcha-bridge"].map(str::to_owned).to_vec();
    let mut count = 0;
    while let Some(command) = commands.pop() {
        let output = show(&format!("{command} -h; {command} --help; echo PIPED; {command} --help | cat"))?;
        let (screen, piped) = output.split_once("PIPED\n").context("the shell has run")?;
        check_fit(screen)?;
        ensure!(unwrap_lines(screen).ends_with(&unwrap_lines(piped)), "{output}");
        for example in
            piped.lines().filter(|line| line.starts_with("  sorcha-") || line.starts_with("  kubectl"))
        {
            ensure!(screen.contains(example.trim()), "{example}\n{screen}");
        }
        commands.extend(list_subcommands(piped).map(|name| format!("{command} {name}")));
        count += 1;
    }
    ensure!(count > 100, "only {count} commands were found");
    Ok(())
}

#[test]
fn the_first_screen_of_the_help_has_the_dozen_common_commands() -> anyhow::Result<()> {
    let help = programs::peer(&["--help"])?.ok()?.text();
    let screen = help.lines().take(24).collect::<Vec<_>>().join("\n");
    let common = "init invite join dev status dashboard submit tail consume search register backup";
    ensure!(list_subcommands(&screen).take(12).eq(common.split(' ')), "{screen}");
    Ok(())
}

#[test]
fn a_command_of_another_program_gets_a_hint() -> anyhow::Result<()> {
    for (line, hint) in [
        ("publish orders hello", "`sorcha-peer submit`"),
        ("--peer 2 send --text hello", "`sorcha-peer submit`"),
        ("subscribe --help", "`sorcha-peer tail`"),
        ("version", "`sorcha-peer --version`"),
        ("outbox send", "unrecognized subcommand 'send'"),
    ] {
        let output = programs::peer(&line.split(' ').collect::<Vec<_>>())?;
        ensure!(output.code == Some(2) && output.err.contains(hint), "{line}: {}", output.err);
    }
    programs::peer(&["--peer", "send", "backup", "key"])?.ok().map(drop)
}

#[test]
fn only_the_help_of_a_command_that_calls_a_peer_offers_to_select_one() -> anyhow::Result<()> {
    for (command, calls_peer) in [
        ("init", false),
        ("application add", false),
        ("backup verify", false),
        ("backup write", true),
        ("tail", true),
    ] {
        let words: Vec<&str> = command.split(' ').chain(["--help"]).collect();
        let help = programs::peer(&words)?.ok()?.text();
        ensure!(help.contains("--endpoints") == calls_peer, "{help}");
    }
    let output = programs::peer(&["backup", "key", "--endpoints", "absent"])?.ok()?;
    ensure!(output.err.contains("--endpoints has no effect"), "{}", output.err);
    Ok(())
}

#[test]
fn the_help_explains_a_second_peer_and_the_list_of_registers() -> anyhow::Result<()> {
    for (command, fact) in
        [("join", "a second peer"), ("status", "adds --config"), ("register list", "LOOKS LIKE")]
    {
        let help = unwrap_lines(&show(&format!("sorcha-peer {command} --help"))?);
        ensure!(help.contains(fact) && help.contains("Examples:"), "{help}");
    }
    Ok(())
}

#[test]
fn tables_fit_a_terminal_and_keep_one_line_for_each_row_in_a_pipe() -> anyhow::Result<()> {
    let network = Network::start("quickstart", 3)?;
    network.await_linked(3)?;
    network.cli("0", &["register", "create", "wages", "--members", "quickstart-peers-1"])?.ok()?;
    network.cli("0", &["register", "create-open", ""])?.ok()?;
    let id = network.submit("0", &"some words ".repeat(20))?;
    network.cli("0", &["ban", "192.0.2.7", "--reason", &"a long reason ".repeat(8)])?.ok()?;
    let peer = format!("SORCHA_ENDPOINTS='{}' sorcha-peer --peer 0", network.endpoints_file()?.display());
    for (command, value) in [
        ("status", "peers linked"),
        ("status --all", "VERSION"),
        ("peers", "sorcha-peer/"),
        ("links", "ROW"),
        ("members", "quickstart-peers-2"),
        ("bans", "a long reason"),
        ("register list", "sorcha.local/wages"),
        ("register show wages", "member granted"),
        ("tail --no-follow", "some words"),
        ("events --no-follow", "ban.began"),
        ("events --admin", "192.0.2.7"),
        (&format!("trace {id} --all"), "submitted there"),
    ] {
        let screen = show(&format!("{peer} {command}"))?;
        check_fit(&screen)?;
        ensure!(screen.contains(value), "{command}: {screen}");
    }
    let piped = show(&format!("{peer} peers 2>/dev/null | cat"))?;
    ensure!(piped.lines().count() == 3 && piped.contains("LAST ERROR"), "{piped}");
    let json = format!("{peer} tail --no-follow -o json 2>/dev/null");
    assert_eq!(show(&json)?, show(&format!("{json} | cat"))?);
    Ok(())
}

#[test]
fn the_lists_of_metrics_fit() -> anyhow::Result<()> {
    let screen = show("sorcha-peer metrics; sorcha-operator metrics; sorcha-bridge metrics")?;
    // A name with its labels is one word, which stays whole.
    screen.lines().filter(|line| line.contains(' ')).try_for_each(check_fit)
}

#[test]
fn open_registers_are_on_standard_output_and_aligned_despite_wide_characters() -> anyhow::Result<()> {
    let peer = Solo::launch("alice")?;
    for register in ["注文書", "orders"] {
        peer.cli(&["submit", "--register", register, "--text", "a"])?.ok()?;
    }
    let screen = show(&format!("sorcha-peer --api {} register list 2>/dev/null", peer.api()))?;
    ensure!(screen.contains("\n注文書         1") && screen.contains("\norders         1"), "{screen}");
    Ok(())
}

#[test]
fn an_advised_command_can_be_copied_whole() -> anyhow::Result<()> {
    let peer = Solo::launch("alice")?;
    let program = format!("sorcha-peer --api {}", peer.api());
    let screen = show(&format!("{program} register create the-wages-of-all-offices"))?;
    let submit = format!("{program} submit --private --register solo.test/the-wages-of-all-offices");
    ensure!(screen.lines().any(|line| line == submit), "{screen}");

    check_fit(&show(&format!("{program} drain --wait 1s"))?)?;
    let endpoints = peer.path().join("endpoints.json");
    let absent = format!("unix:{}/absent", peer.path().display());
    let peers = serde_json::json!([{"name": "alice", "api": peer.api()}, {"name": "bob", "api": absent}]);
    std::fs::write(&endpoints, serde_json::json!({"network": "solo", "peers": peers}).to_string())?;
    let screen = show(&format!("SORCHA_ENDPOINTS='{}' sorcha-peer status --all", endpoints.display()))?;
    ensure!(screen.lines().any(|line| line.trim() == "sorcha-peer --peer bob status"), "{screen}");
    check_fit(&screen)
}

#[test]
fn the_banner_of_local_mode_has_each_peer_in_one_line() -> anyhow::Result<()> {
    let directory = tempfile::tempdir()?;
    std::fs::write(directory.path().join("network.yaml"), manifest("quickstart", 1))?;
    let path = directory.path().display();
    let local = start(&format!(
        "exec sorcha-operator local -f '{path}/network.yaml' --state-dir '{path}' 2>/dev/null"
    ))?;
    let banner =
        wait::until("the banner", SOON, || Some(local.output()).filter(|text| text.contains("Ctrl-C")))?;
    // Closing the terminal stops the network.
    drop(local);
    wait::until("no process is left", SOON, || {
        programs::processes_in(directory.path()).is_empty().then_some(())
    })?;
    ensure!(banner.lines().any(|line| line.matches("127.0.0.1:").count() == 3), "{banner}");
    ensure!(banner.contains("sorcha-peer --peer quickstart-peers-0 submit --text hello"), "{banner}");
    // The paths of a test may have any length.
    banner.lines().filter(|line| !line.contains('/')).try_for_each(check_fit)
}

#[test]
fn a_body_sends_no_escape_code_to_a_terminal() -> anyhow::Result<()> {
    let peer = Solo::launch("alice")?;
    let body = "größe\n\x1b[2J\u{9b}2J";
    let id = peer.cli(&["submit", "--text", body])?.ok()?.text().trim().to_owned();
    for command in [&format!("get {id}"), "tail --raw --no-follow", &format!("outbox export {id} -")] {
        let screen = show(&format!("sorcha-peer --api {} {command}", peer.api()))?;
        ensure!(
            screen.contains("größe\n\\u{1b}[2J\\u{9b}2J\n") && screen.contains("shown escaped"),
            "{screen:?}"
        );
        let piped = peer.cli(&command.split(' ').collect::<Vec<_>>())?.ok()?;
        ensure!(piped.text().ends_with(body), "{piped:?}");
    }
    Ok(())
}

#[test]
fn tail_breaks_a_body_without_spaces() -> anyhow::Result<()> {
    let peer = Solo::launch("alice")?;
    let header = format!("trace:{}", "x".repeat(200));
    peer.cli(&["submit", "--header", &header, "--text", &"\u{1}".repeat(60)])?.ok()?;
    check_fit(&show(&format!("sorcha-peer --api {} tail --no-follow", peer.api()))?)
}
