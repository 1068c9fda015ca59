//! A slip in the file `denied`, which a running peer reads again every two seconds.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;
use std::time::Duration;

use anyhow::Result;
use sorcha_e2e::client::{items, text};
use sorcha_e2e::wait;

use super::Seat;
use crate::journal::Event;

/// Addresses that no host of the lab has (RFC 5737).
const OLD_BAN: &str = "198.51.100.1";
const NEW_BAN: &str = "198.51.100.2";
/// How long the administrator watches the peer apply an edit: five of its reads.
const REREAD_WAIT: Duration = Duration::from_secs(10);

/// Bans an address. Then adds a second ban and misspells the first in one edit, and at last deletes the file.
pub(super) fn misspell_ban(seat: Seat<'_>) -> Result<()> {
    let machine = seat.terminal.world.machine(seat.at);
    let file = machine.config_file().with_file_name("denied");
    // A peer refuses to start with the misspelt line.
    machine.while_not_restarted(|| {
        edit_and_watch(seat, &file)?;
        Ok(fs::remove_file(&file)?)
    })
}

fn edit_and_watch(seat: Seat<'_>, file: &Path) -> Result<()> {
    let Seat { terminal, at } = seat;
    let list_bans = || -> BTreeSet<String> {
        let list = terminal.get(at, "/v1/bans");
        let addresses = items(&list["bans"]).iter().map(|ban| text(&ban["who"]).trim_end_matches("/32"));
        addresses.map(str::to_owned).collect()
    };
    let is_reported = || {
        let list = terminal.get(at, "/v1/problems");
        items(&list["problems"])
            .iter()
            .any(|problem| problem["code"] == "ConfigFaulty" && problem["subject"] == at.name())
    };
    let watch = |is_done: &dyn Fn() -> bool| {
        wait::until("the peer reads the file", REREAD_WAIT, || is_done().then_some(())).is_ok()
    };

    replace(file, &format!("ban {OLD_BAN}\n"))?;
    if !watch(&|| list_bans().contains(OLD_BAN) && !list_bans().contains(NEW_BAN)) {
        terminal.journal.record(Event::Note(format!("{at} has not applied its file `denied`")));
        return Ok(());
    }
    let began_ms = terminal.journal.now_ms();
    replace(file, &format!("bna {OLD_BAN}\nban {NEW_BAN}\n"))?;
    watch(&|| list_bans().contains(NEW_BAN) && is_reported());
    let missing_bans = &BTreeSet::from([OLD_BAN, NEW_BAN].map(str::to_owned)) - &list_bans();
    let is_reported = is_reported();
    terminal.journal.record(Event::BanMisspelt { peer: at.to_string(), began_ms, missing_bans, is_reported });
    Ok(())
}

/// Saves a file as an editor does, so that the peer never reads half of it.
fn replace(file: &Path, content: &str) -> Result<()> {
    let draft = file.with_file_name("draft");
    fs::write(&draft, content)?;
    Ok(fs::rename(draft, file)?)
}
