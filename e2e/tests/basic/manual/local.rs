//! Follows the README and docs/start/local-mode.md, which both start with `cargo xtask up`.

use std::os::unix::fs::symlink;

use anyhow::{Context as _, ensure};
use sorcha_e2e::cluster::clone;
use sorcha_e2e::network::Network;
use sorcha_e2e::office::SOON;
use sorcha_e2e::{needs, programs, require, wait};

use super::coverage::is_covered_elsewhere;
use super::page::Page;
use super::terminal::Terminal;

/// Does what `cargo xtask up` does, but with the programs that are already built.
fn start_quickstart(terminal: &Terminal) -> anyhow::Result<Network> {
    let directory = tempfile::tempdir()?;
    std::fs::copy(clone("crds/examples/quickstart.yaml"), directory.path().join("network.yaml"))?;
    let network = Network::start_in(directory)?;
    let target = terminal.path().join("target");
    std::fs::create_dir(&target)?;
    symlink(programs::directory(), target.join("light"))?;
    symlink(network.path().join("state"), target.join("sorcha"))?;
    Ok(network)
}

/// Replaces a peer's default API address with its actual address, because other tests may have taken the
/// default ports.
fn replace_address(command: &str, network: &Network) -> anyhow::Result<String> {
    for index in 0..network.endpoints()?.len() {
        let default = format!("127.0.0.1:{}", 7451 + 20 * index);
        if command.contains(&default) {
            return Ok(command.replace(&default, &network.endpoint(&format!("peers-{index}"))?.api));
        }
    }
    ensure!(!command.contains("127.0.0.1"), "this is not the API address of a peer: {command}");
    Ok(command.to_owned())
}

/// Runs the page's commands, and returns the output of the last one.
fn follow(page: &Page) -> anyhow::Result<String> {
    ensure!(page.steps.first().is_some_and(|step| step.command == "cargo xtask up"));
    let mut terminal = Terminal::open()?;
    let network = start_quickstart(&terminal)?;
    page.save_programs(terminal.path())?;
    symlink(clone("clients"), terminal.path().join("clients"))?;
    // Python must not write into the checkout.
    terminal.export("PYTHONDONTWRITEBYTECODE=1");

    let mut output = String::new();
    for step in page.steps.iter().filter(|step| !is_covered_elsewhere(step)) {
        let command = replace_address(&step.command, &network)?;
        if let Some(assignments) = command.strip_prefix("export ") {
            terminal.export(assignments);
        } else if step.comment == "runs until Ctrl-C" {
            let worker = terminal.start(&command)?;
            let is_complete = |printed: &String| printed.len() >= page.final_output.len();
            output = wait::for_answer(&command, SOON, || Ok(worker.output()), is_complete)
                .with_context(|| worker.errors())?;
        } else {
            output = terminal.run(&command)?;
        }
    }
    Ok(output)
}

#[test]
fn the_readme_delivers_what_a_peer_accepted_while_the_others_were_stopped() -> anyhow::Result<()> {
    for program in ["curl", "jq", "python3"] {
        require!(needs::program(program));
    }
    let page = Page::read("README.md")?;
    ensure!(page.final_output.contains("hello again\n"), "{}", page.final_output);
    assert_eq!(follow(&page)?, page.final_output);
    Ok(())
}

#[test]
fn the_local_tutorial_ends_with_a_working_application() -> anyhow::Result<()> {
    require!(needs::program("python3"));
    let page = Page::read("docs/start/local-mode.md")?;
    assert_eq!(follow(&page)?, page.final_output);
    Ok(())
}
