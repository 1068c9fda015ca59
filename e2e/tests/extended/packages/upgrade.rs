//! A network of the latest release is upgraded under load, as docs/operating/upgrade.md says.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, ensure};
use sorcha_e2e::files::repository;
use sorcha_e2e::lab::{Lab, Ports};
use sorcha_e2e::released::Release;
use sorcha_e2e::{figure, programs, require, skip, wait};

use crate::packages::lifecycle::{find_programs, released_package, without_complaint};
use crate::packages::machine::{Machine, SOON, package};

const NAMES: [&str; 3] = ["office", "berlin", "paris"];
const HOME: &str = "/srv/shop";
/// Between two steps, each application consumes so many new transactions of every machine.
const TRANSACTIONS_PER_STEP: usize = 20;

/// The commands of the section "Give applications a token".
fn read_token_steps() -> anyhow::Result<String> {
    let page = repository("docs/operating/upgrade.md");
    let page = std::fs::read_to_string(page)?;
    let (_, section) = page.split_once("### Give applications a token").context("the section is missing")?;
    let lines = section.lines().take_while(|line| !line.starts_with('#'));
    Ok(lines.filter_map(|line| line.trim().strip_prefix("sudo ")).collect::<Vec<_>>().join("\n"))
}

/// Packs `shop.py` with the release's library into an archive in `folder`.
fn pack_application(release: Release, folder: &Path) -> anyhow::Result<PathBuf> {
    let sources = release.sources(&["clients/python/src"])?;
    let library = sources.path().join("clients/python/src");
    std::fs::write(library.join("shop.py"), include_str!("shop.py"))?;
    let archive = folder.join("shop.tar");
    programs::run(Command::new("tar").arg("-cf").arg(&archive).arg("-C").arg(library).arg("."))?.ok()?;
    Ok(archive)
}

/// Starts the application as a service of its own user. No failure restarts it.
fn start_application(machine: &Machine, name: &str, archive: &Path) -> anyhow::Result<()> {
    machine.copy_in(archive, "shop.tar")?;
    machine.shell(&format!(
        "useradd shop; mkdir {HOME}; tar -xf shop.tar -C {HOME}; chown -R shop: {HOME}
         printf '%s\\n' [Service] User=shop WorkingDirectory={HOME} EnvironmentFile=-/etc/default/shop \
             'ExecStart=/usr/bin/python3 shop.py {name}' >/etc/systemd/system/shop.service
         systemctl daemon-reload; systemctl start shop"
    ))?;
    Ok(())
}

/// The lines of a file that the application writes.
fn read_bodies(machine: &Machine, file: &str) -> anyhow::Result<Vec<String>> {
    let output = machine.run(&["cat", &format!("{HOME}/{file}")])?;
    Ok(output.text().lines().map(str::to_owned).collect())
}

/// Waits until the application has consumed these bodies.
fn await_consumed(machine: &Machine, bodies: &BTreeSet<String>) -> anyhow::Result<()> {
    let describe_missing = || {
        let missing = bodies - &read_bodies(machine, "consumed")?.into_iter().collect();
        Ok(Vec::from_iter(missing).join(" "))
    };
    wait::for_answer("the list of missing bodies", SOON, describe_missing, String::is_empty)
        .with_context(|| format!("{:?}", machine.shell("journalctl --unit shop --unit sorcha-peer")))
        .map(drop)
}

/// Waits until every application has consumed what all of them publish from now on.
fn await_progress(machines: &[Machine]) -> anyhow::Result<()> {
    let mut bodies = BTreeSet::new();
    for (name, machine) in NAMES.into_iter().zip(machines) {
        let published = read_bodies(machine, "published")?.len();
        bodies.extend((0..published + TRANSACTIONS_PER_STEP).map(|number| format!("{name}-{number}")));
    }
    machines.iter().try_for_each(|machine| await_consumed(machine, &bodies))
}

#[test]
fn a_network_of_the_latest_release_is_upgraded_under_load_and_loses_nothing() -> anyhow::Result<()> {
    let latest = Release::Latest;
    let programs = require!(find_programs(latest));
    if !Path::new("/usr/bin/python3").exists() {
        skip!("python3 is not installed (`apt-get install python3`)");
    }
    let (sources, released) = released_package(programs)?;
    let application = pack_application(latest, sources.path())?;
    let lab = Lab::new()?;
    let router = lab.public.gateway(Ports::Kept)?;
    let hosts = [lab.public.host()?, lab.public.host()?, router.lan.host()?];
    let machines = hosts.iter().map(Machine::with_systemd).collect::<anyhow::Result<Vec<_>>>()?;
    let office = &machines[0];
    office.install(&released)?;
    office.shell("sorcha-peer init acme --name office")?;
    for (name, machine) in NAMES.into_iter().zip(&machines).skip(1) {
        let invitation = office.run(&["sorcha-peer", "invite", name])?.ok()?.text();
        machine.install(&released)?;
        machine.shell(&format!("sorcha-peer join {invitation}"))?;
    }
    office.await_status("peersLinked", 2)?;
    office.shell("sorcha-peer register create orders --members berlin,paris")?;
    for (name, machine) in NAMES.into_iter().zip(&machines) {
        wait::until("the register arrives", SOON, || {
            machine.shell("sorcha-peer register show acme/orders").ok()
        })?;
        start_application(machine, name, &application)?;
    }
    await_progress(&machines)?;

    for machine in &machines {
        machine.shell(&read_token_steps()?)?;
        machine.shell(
            "echo SORCHA_TOKEN_FILE=/etc/sorcha/shop.token >/etc/default/shop; systemctl is-active shop
             systemctl restart shop; useradd --groups sorcha ann",
        )?;
    }
    await_progress(&machines)?;
    for (name, machine) in NAMES.into_iter().zip(&machines) {
        without_complaint(machine.install(&package("sorcha-peer_")?)?)?;
        machine.await_status("version", env!("CARGO_PKG_VERSION"))?;
        await_progress(&machines).with_context(|| format!("after the upgrade of {name}"))?;
    }
    let (published, repeated) = check_outcome(&machines)?;
    figure(&format!("{published} transactions at 3 machines, none lost, {repeated} deliveries repeated"))
}

/// Ends the load, and checks each machine. Returns the numbers of transactions and of repeated deliveries.
fn check_outcome(machines: &[Machine]) -> anyhow::Result<(usize, usize)> {
    let mut published = BTreeSet::new();
    for machine in machines {
        machine.shell(&format!("touch {HOME}/closed"))?;
        wait::until("the publishing ends", SOON, || machine.shell(&format!("test -e {HOME}/ended")).ok())?;
        published.extend(read_bodies(machine, "published")?);
    }
    let mut repeated = 0;
    for (name, machine) in NAMES.into_iter().zip(machines) {
        await_consumed(machine, &published)?;
        let consumed = read_bodies(machine, "consumed")?;
        repeated += consumed.len() - published.len();
        ensure!(!consumed[1..].contains(&consumed[0]), "the cursor of {name} has started over");
        // The key of the first order is still known, and a person in the group needs no further step.
        let repeat =
            format!("sorcha-peer submit --register acme/orders --idempotency-key {name}-0 --text {name}-0");
        machine.shell(&format!("setpriv --reuid ann --regid ann --init-groups {repeat}"))?;
        machine.await_status("transactions", published.len())?;
        let stranger =
            machine.run(&["setpriv", "--reuid", "nobody", "sorcha-peer", "tail", "--no-follow"])?;
        ensure!(stranger.code == Some(4) && stranger.out.is_empty(), "{stranger:?}");
    }
    Ok((published.len(), repeated))
}
