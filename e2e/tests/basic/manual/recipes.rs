//! Follows the recipes of the guides with two peers, which stand for an office and a shop in Berlin.

use anyhow::{Context as _, bail, ensure};
use sorcha_e2e::cluster::clone;
use sorcha_e2e::network::Network;
use sorcha_e2e::office::SOON;
use sorcha_e2e::worker::Worker;
use sorcha_e2e::{needs, programs, require, wait};

use super::page::Page;
use super::terminal::Terminal;

/// A terminal at each of the two peers.
struct Sites {
    office: Terminal,
    berlin: Terminal,
    _network: Network,
}

impl Sites {
    fn start() -> anyhow::Result<Self> {
        let network = Network::start("recipes", 2)?;
        let open = |peer: &str| {
            let mut terminal = Terminal::open()?;
            let api = network.endpoint(peer)?.api;
            terminal.export(&format!("PATH=\"{}:$PATH\" SORCHA_API={api}", programs::directory().display()));
            let library = clone("clients/python/src");
            terminal.export(&format!("PYTHONPATH='{library}' PYTHONDONTWRITEBYTECODE=1"));
            anyhow::Ok(terminal)
        };
        Ok(Self { office: open("peers-0")?, berlin: open("peers-1")?, _network: network })
    }

    /// Runs the recipe's commands. Returns the output of the last one that ends, and those that keep running.
    fn follow(&self, recipe: &Page) -> anyhow::Result<(String, Vec<Worker>)> {
        recipe.save_programs(self.office.path())?;
        recipe.save_programs(self.berlin.path())?;
        let mut output = String::new();
        let mut running = Vec::new();
        for step in &recipe.steps {
            // Local mode has its own trust domain.
            let command = step.command.replace("example.org", "sorcha.local");
            match step.comment.as_str() {
                "on office" => output = self.office.run(&command)?,
                "on berlin, until Ctrl-C" => running.push(self.berlin.start(&command)?),
                _ => bail!("the page does not say where to run `{command}`"),
            }
        }
        Ok((output, running))
    }
}

#[test]
fn the_office_gets_the_answer_to_its_question_and_keeps_no_cursor() -> anyhow::Result<()> {
    require!(needs::program("python3"));
    let recipe = Page::read_section("docs/guides/applications.md", "Ask a shop")?;
    let sites = Sites::start()?;
    // The shop answers this question too, and the office must not take that answer for its own.
    sites.berlin.run("sorcha-peer submit --register questions.berlin --text chairs")?;
    let (output, _running) = sites.follow(&recipe)?;
    assert_eq!(output, recipe.final_output);
    let cursors = sites.office.run("sorcha-peer cursors list -o json")?;
    ensure!(!cursors.contains("\"name\""), "{cursors}");
    Ok(())
}

#[test]
fn a_shop_ends_with_the_newest_nightly_file() -> anyhow::Result<()> {
    let recipe = Page::read_section("docs/guides/export.md", "Send a file")?;
    let sites = Sites::start()?;
    sites.office.run("sorcha-peer submit --register prices --text 'lamp,10'")?;
    let prices = "lamp,12\n".repeat(100_000);
    std::fs::write(sites.office.path().join("prices.csv"), &prices)?;
    let (_, running) = sites.follow(&recipe)?;
    wait::until("the shop has the newest list", SOON, || {
        (std::fs::read_to_string(sites.berlin.path().join("prices.csv")).ok()? == prices).then_some(())
    })
    .with_context(|| running.iter().map(Worker::errors).collect::<String>())
}

#[test]
fn one_customer_is_erased_at_every_member_and_a_similar_number_stays() -> anyhow::Result<()> {
    require!(needs::program("jq"));
    let recipe = Page::read_section("docs/guides/private-registers.md", "Erase one customer")?;
    let sites = Sites::start()?;
    sites.office.run("sorcha-peer register create customers --members recipes-peers-1")?;
    for customer in [4711, 47110, 4711] {
        let submit = "sorcha-peer submit --private --ack 1 --register sorcha.local/customers";
        sites.office.run(&format!(r#"{submit} --text '{{"customer": {customer}}}'"#))?;
    }
    sites.follow(&recipe)?;
    let export = "sorcha-peer export --register sorcha.local/customers | jq -r .text";
    assert_eq!(sites.berlin.run(export)?, "{\"customer\": 47110}\n");
    Ok(())
}
