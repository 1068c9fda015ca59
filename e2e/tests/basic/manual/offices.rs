//! Follows docs/start/offices.md with two peers on loopback. `e2e/tests/extended/packages/` covers the
//! package and its service.

use anyhow::{Context as _, bail};
use sorcha_e2e::office::SOON;
use sorcha_e2e::worker::Worker;
use sorcha_e2e::{ports, programs, wait};

use super::coverage::is_covered_elsewhere;
use super::page::Page;
use super::terminal::Terminal;

/// One of the tutorial's machines, with its own directory and ports.
struct Machine {
    peer: Option<Worker>,
    terminal: Terminal,
    address: String,
}

impl Machine {
    fn new(page: &Page) -> anyhow::Result<Self> {
        let mut terminal = Terminal::open()?;
        page.save_programs(terminal.path())?;
        let [address, api, admin] = ports::free_ports()?.map(|port| format!("127.0.0.1:{port}"));
        terminal.export(&format!("PATH=\"{}:$PATH\" SORCHA_API={api}", programs::directory().display()));
        terminal.export(&format!(
            "SORCHA_LISTEN_PEER={address} SORCHA_LISTEN_API={api} SORCHA_LISTEN_ADMIN={admin}"
        ));
        // Commands find the token there, as they would through /etc/sorcha/peer.yaml.
        terminal.export(&format!("SORCHA_STATE_DIRECTORY={}/state", terminal.path().display()));
        // A test must not ask the developer's router to forward a port.
        terminal.export("SORCHA_NAT_PORT_MAPPING=false");
        Ok(Self { peer: None, terminal, address })
    }

    /// Runs `init` or `join`, waits until the peer answers, and returns the output so far.
    fn start_peer(&mut self, command: &str) -> anyhow::Result<String> {
        let peer = self.terminal.start(&format!("{command} --state state"))?;
        self.repeat_until("sorcha-peer members", |_| true).with_context(|| peer.errors())?;
        Ok(self.peer.insert(peer).output())
    }

    /// Repeats a command whose result depends on a message from the other machine.
    fn repeat_until(&self, command: &str, is_wanted: impl Fn(&String) -> bool) -> anyhow::Result<String> {
        wait::for_answer(command, SOON, || self.terminal.run(command), is_wanted)
    }
}

#[test]
fn the_offices_tutorial_ends_with_a_working_application() -> anyhow::Result<()> {
    let page = Page::read("docs/start/offices.md")?;
    let mut office = Machine::new(&page)?;
    let mut berlin = Machine::new(&page)?;
    let mut recovery_code = String::new();
    let mut output = String::new();
    for step in page.steps.iter().filter(|step| !is_covered_elsewhere(step)) {
        let machine = match step.comment.as_str() {
            "on office" => &mut office,
            "on berlin" => &mut berlin,
            _ => bail!("the page does not say where to run `{}`", step.command),
        };
        // Commands need sudo only for the system's configuration and state. The test has its own.
        let command = match step.command.strip_prefix("sudo ") {
            Some(command) => format!("{command} --config peer.yaml"),
            None => step.command.clone(),
        };
        let words: Vec<&str> = command.split_whitespace().collect();
        output = match words.as_slice() {
            ["sorcha-peer", "init", ..] => {
                let printed = machine.start_peer(&command.replace("office.example.org", &machine.address))?;
                let code = printed.lines().find_map(|line| line.strip_prefix("Recovery code: "));
                code.context("init prints no recovery code")?.clone_into(&mut recovery_code);
                printed
            }
            // The previous command has printed the real invitation.
            ["sorcha-peer", "join", invitation, ..] => {
                machine.start_peer(&command.replace(*invitation, output.trim()))?
            }
            ["sorcha-peer", "promote", ..] => {
                machine.terminal.run(&format!("echo {recovery_code} | {command} --code-file -"))?
            }
            ["sorcha-peer", "members"] => {
                machine.repeat_until(&command, |list| list.contains(" connected "))?
            }
            ["sorcha-peer", "register", "show", ..] => machine.repeat_until(&command, |_| true)?,
            ["sh", "report.sh"] => {
                machine.repeat_until(&command, |report| report.len() >= page.final_output.len())?;
                // The page promises that another run does not repeat any sales.
                machine.terminal.run(&command)?
            }
            _ => machine.terminal.run(&command)?,
        };
    }
    assert_eq!(output, page.final_output);

    // The office listens only on loopback, so its invitation must name no other address of this machine.
    let configuration: serde_json::Value = serde_saphyr::from_str(&berlin.terminal.run("cat peer.yaml")?)?;
    assert_eq!(configuration["bootstrap"]["addresses"], serde_json::json!([office.address]));
    Ok(())
}
