//! The last two members of a register leave it at the same moment.
//!
//! Each such slip gets a *spare register* of two shops, which no backup and no application reads.

use std::collections::BTreeMap;
use std::thread;
use std::time::Duration;

use anyhow::Result;
use sorcha_e2e::client::{items, text};
use sorcha_e2e::wait;

use crate::admin::terminal::Terminal;
use crate::cast::{Firm, Peer};
use crate::journal::Event;

const MEMBERS: [Peer; 2] = [Peer::Shop1, Peer::Shop2];
/// How the short name of a spare register begins.
const PREFIX: &str = "spare-";
/// How long the members may take to compare their copies (guess).
const COMPARISON_WAIT: Duration = Duration::from_secs(10);

/// Creates a spare register with one transaction, lets both members leave, and records who still has it.
pub(super) fn leave_together(terminal: Terminal<'_>) -> Result<()> {
    if MEMBERS
        .into_iter()
        .any(|peer| !terminal.is_running(peer) || terminal.world.machine(peer).is_released())
    {
        terminal.journal.record(Event::Note("A shop is down, or runs a release.".to_owned()));
        return Ok(());
    }
    let began_ms = terminal.journal.now_ms();
    let register = format!("{}/{PREFIX}{began_ms}", Firm::Acme);
    if let Some(id) = prepare_register(terminal, &register)? {
        let line = format!("sorcha-peer register leave {register}");
        let [first, second] = thread::scope(|scope| {
            let line = &line;
            let commands = MEMBERS.map(|at| scope.spawn(move || terminal.run(at, line)));
            commands.map(|command| command.join().expect("no command panics"))
        });
        let have_both_left = first?.code == Some(0) && second?.code == Some(0);
        let has_copy = |peer: Peer| {
            let answer =
                terminal.world.machine(peer).request("GET", &format!("/v1/transactions/{id}/body"), &[]);
            answer.is_ok_and(|answer| answer.code == 200)
        };
        let copies = BTreeMap::from(MEMBERS.map(|peer| (peer.to_string(), has_copy(peer))));
        terminal.journal.record(Event::LeftTogether { register, began_ms, have_both_left, copies });
    }
    drop_spare_registers(terminal)
}

/// Returns the id of the register's transaction, once each member alone would be allowed to leave.
fn prepare_register(terminal: Terminal<'_>, register: &str) -> Result<Option<String>> {
    let [owner, other] = MEMBERS;
    let create = format!("sorcha-peer register create {register} --members {other} --owners {other}");
    if terminal.run(owner, &create)?.code != Some(0) {
        return Ok(None);
    }
    let submit = format!("sorcha-peer submit --private --register {register} --ack 1 --wait 5s --text deal");
    let submitted = terminal.run(owner, &submit)?;
    if submitted.code != Some(0) {
        return Ok(None);
    }
    let may_leave = |peer: Peer| {
        let output = terminal.world.machine(peer).run(&["register", "leave", register, "--dry-run"]);
        output.is_ok_and(|output| output.code == Some(0))
    };
    // If the wait ends without that, the slip is only less likely to do harm.
    let _late = wait::until("each member may leave", COMPARISON_WAIT, || {
        MEMBERS.into_iter().all(may_leave).then_some(())
    });
    Ok(Some(submitted.text().trim().to_owned()))
}

/// Makes the running peers give up the spare registers. A restored disk can bring one back.
pub(in crate::admin) fn drop_spare_registers(terminal: Terminal<'_>) -> Result<()> {
    for peer in MEMBERS {
        let list = terminal.get(peer, "/v1/registers");
        for register in items(&list["registers"]) {
            let name = text(&register["name"]);
            if name.contains(PREFIX) && register["isMember"] == true {
                terminal.run(peer, &format!("sorcha-peer register leave {name} --force --yes"))?;
            }
        }
    }
    Ok(())
}
