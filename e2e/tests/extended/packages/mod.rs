//! The packages of `cargo xtask package` on machines of their own: installed by dpkg, used as the start page
//! says.

mod backup;
mod lifecycle;
mod machine;
mod sbom;
mod service;
mod upgrade;

use std::process::Command;
use std::time::Instant;

use anyhow::ensure;
use sorcha_e2e::lab::{Host, Lab, Ports};
use sorcha_e2e::{figure, programs, require};

use crate::packages::machine::{Machine, check_needs, package, packages};

fn installed(host: &Host) -> anyhow::Result<Machine> {
    let machine = Machine::without_systemd(host)?;
    machine.install(&package("sorcha-peer_")?)?;
    Ok(machine)
}

#[test]
fn five_offices_are_built_with_the_commands_of_the_start_page() -> anyhow::Result<()> {
    require!(check_needs());
    let lab = Lab::new()?;
    let began = Instant::now();
    let homes = [lab.public.gateway(Ports::Kept)?, lab.public.gateway(Ports::Random)?];
    let first = lab.public.host()?;
    let mut office = installed(&first)?;
    office.start(&["sorcha-peer", "init", "acme"])?;
    let hosts = [lab.public.host()?, lab.public.host()?, homes[0].lan.host()?, homes[1].lan.host()?];
    let mut machines = Vec::new();
    for (name, host) in ["berlin", "paris", "oslo", "rome"].into_iter().zip(&hosts) {
        let invitation = office.run(&["sorcha-peer", "invite", name])?.ok()?.text();
        let mut machine = installed(host)?;
        machine.start(&["sorcha-peer", "join", invitation.trim()])?;
        machines.push(machine);
    }
    office.run(&["sorcha-peer", "submit", "--text", "hello"])?.ok()?;
    for machine in &machines {
        machine.await_status("transactions", 1)?;
    }
    // Everything belongs to the user that the service runs as.
    let owners = office.run(&["find", "/var/lib/sorcha", "!", "-user", "sorcha"])?.ok()?.text();
    ensure!(owners.is_empty(), "not the service's: {owners}");
    figure(&format!("installed and linked after {:.1?}", began.elapsed()))
}

#[test]
fn systemd_accepts_the_service_and_checksums_match() -> anyhow::Result<()> {
    require!(check_needs());
    programs::run(
        Command::new("sha256sum").args(["--check", "--strict", "SHA256SUMS"]).current_dir(packages()),
    )?
    .ok()?;
    let lab = Lab::new()?;
    let host = lab.public.host()?;
    let machine = installed(&host)?;
    machine.run(&["sorcha-peer", "--version"])?.ok()?;
    // Small systems install no manual pages.
    let contents =
        programs::run(Command::new("dpkg-deb").arg("--contents").arg(package("sorcha-peer_")?))?.ok()?;
    ensure!(contents.text().contains("/man1/sorcha-peer-join.1.gz"), "{}", contents.text());
    let unit = "/usr/lib/systemd/system/sorcha-peer.service";
    let output = machine.run(&["systemd-analyze", "verify", "--man=no", unit])?.ok()?;
    ensure!(!output.err.contains("sorcha-peer.service"), "{}", output.err);
    let exposure = machine.run(&["systemd-analyze", "security", "--offline=true", "--threshold=20", unit])?;
    ensure!(exposure.code == Some(0), "{}", exposure.text());
    figure(exposure.text().lines().last().unwrap_or_default())
}
