//! The service of the Debian package writes the backup that its configuration names, within systemd's sandbox
//! and across reboots.

use anyhow::{Context as _, ensure};
use serde_json::Value;
use sorcha_e2e::client::{items, text};
use sorcha_e2e::lab::Lab;
use sorcha_e2e::{require, wait};

use crate::packages::machine::{Disk, Machine, SOON, check_needs, package};

const LOCATION: &str = "/srv/backup";
const DROP_IN: &str = "/etc/systemd/system/sorcha-peer.service.d/backup.conf";

fn await_status(machine: &Machine, what: &str, is_wanted: impl Fn(&Value) -> bool) -> anyhow::Result<()> {
    wait::until(what, SOON, || machine.status().filter(&is_wanted).map(drop)).with_context(|| {
        format!("{:?}\n{:?}", machine.status(), machine.shell("journalctl --unit sorcha-peer"))
    })
}

fn find_failure(status: &Value) -> Option<&Value> {
    items(&status["problems"]).iter().find(|problem| problem["code"] == "BackupFails")
}

/// Waits until the backup has so many transactions, and is no problem.
fn await_backup(machine: &Machine, transactions: u64) -> anyhow::Result<()> {
    await_status(machine, &format!("the backup has {transactions} transactions"), |status| {
        status["backup"]["transactions"] == transactions && find_failure(status).is_none()
    })
}

/// Waits until the backup is a problem whose message has these words.
fn await_complaint(machine: &Machine, words: &str) -> anyhow::Result<()> {
    await_status(machine, &format!("the peer complains with '{words}'"), |status| {
        find_failure(status).is_some_and(|problem| {
            problem["subject"] == LOCATION && text(&problem["message"]).contains(words)
        })
    })?;
    let check = machine.run(&["sorcha-peer", "status", "--check"])?;
    ensure!(check.code != Some(0) && check.text().contains(LOCATION), "{check:?}");
    Ok(())
}

/// Follows the guide, and makes the two mistakes that `config check` is for.
fn set_up_backup(machine: &Machine) -> anyhow::Result<()> {
    machine.shell(&format!(
        "(umask 077; sorcha-peer backup key >/etc/sorcha/backup.key); install -d -m 700 -o sorcha {LOCATION}
         printf '\\nbackup:\\n  to: {LOCATION}\\n  keyFile: /etc/sorcha/backup.key\\n  every: 1s\\n' >>/etc/sorcha/peer.yaml"
    ))?;
    let refused = machine.run(&["sorcha-peer", "config", "check"])?;
    ensure!(
        refused.code == Some(2) && refused.err.contains("cannot read /etc/sorcha/backup.key"),
        "{refused:?}"
    );

    machine.shell("chown sorcha /etc/sorcha/backup.key; systemctl restart sorcha-peer")?;
    await_complaint(machine, "config check")?;
    let shown = machine.shell("sorcha-peer config check")?;
    let content =
        shown.split("\n\n").nth(1).filter(|_| shown.contains(DROP_IN)).with_context(|| shown.clone())?;
    machine.shell(&format!(
        "mkdir -p $(dirname {DROP_IN}); echo '{content}' >{DROP_IN}; systemctl daemon-reload; systemctl restart sorcha-peer"
    ))?;
    let shown = machine.shell("sorcha-peer config check")?;
    ensure!(!shown.contains(DROP_IN), "{shown}");
    Ok(())
}

#[test]
fn the_service_backs_up_across_a_reboot_and_complains_when_the_location_is_gone() -> anyhow::Result<()> {
    require!(check_needs());
    let lab = Lab::new()?;
    let host = lab.public.host()?;
    let disk = Disk::new()?;
    let reboot = |machine: Machine| {
        drop(machine);
        let machine = Machine::from_disk(&host, &disk)?;
        await_status(&machine, "the peer answers", |_| true)?;
        Ok::<_, anyhow::Error>(machine)
    };
    let machine = Machine::from_disk(&host, &disk)?;
    machine.install(&package("sorcha-peer_")?)?;
    machine.shell("sorcha-peer init acme --name office; sorcha-peer submit --text first")?;
    set_up_backup(&machine)?;
    await_backup(&machine, 1)?;

    let machine = reboot(machine)?;
    machine.shell("sorcha-peer submit --text second")?;
    await_backup(&machine, 2)?;

    machine.shell(&format!("mv {LOCATION} /srv/gone"))?;
    await_complaint(&machine, "does not exist")?;
    // The missing directory neither keeps the peer from starting, nor is it replaced by an empty one.
    let machine = reboot(machine)?;
    await_complaint(&machine, "does not exist")?;
    machine.shell(&format!("sorcha-peer submit --text third; test ! -e {LOCATION}"))?;

    machine.shell(&format!("mv /srv/gone {LOCATION}; systemctl restart sorcha-peer"))?;
    await_backup(&machine, 3)?;
    machine.shell("systemctl stop sorcha-peer")?;
    let arguments =
        ["sorcha-peer", "backup", "verify", LOCATION, "--key-file=/etc/sorcha/backup.key", "-o", "json"];
    let verdict = machine.run(&arguments)?.ok()?.json()?;
    ensure!(matches!(items(&verdict["series"]), [only] if only["transactions"] == 3), "{verdict}");
    Ok(())
}
