//! The Debian package from installation to purge, under dpkg and systemd.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, ensure};
use sorcha_e2e::lab::Lab;
use sorcha_e2e::released::{Release, Released};
use sorcha_e2e::{programs, require, skip};

use crate::packages::machine::{Disk, Machine, check_needs, package};

/// Builds `$0/released.deb` as the release did, from its packaging files below `$0`, its program `$1` and its
/// version `$2`.
const BUILD_RELEASED: &str = r#"cd "$0"
install -D -m 755 "$1" package/usr/bin/sorcha-peer
install -D -m 644 -t package/usr/lib/systemd/system peer/packaging/sorcha-peer.service
install -D -m 755 -t package/DEBIAN peer/packaging/post* peer/packaging/pre*
install -D -m 644 peer/packaging/sysusers.conf package/usr/lib/sysusers.d/sorcha-peer.conf
printf 'Package: sorcha-peer\nVersion: %s\nArchitecture: %s\nMaintainer: Sorcha Peer Network\nDescription: a peer\n' \
    "$2" "$(dpkg --print-architecture)" >package/DEBIAN/control
chmod -R go+rX,go-w package
dpkg-deb -Znone --build package released.deb"#;

/// The package of a release, with the directory that holds it.
pub(super) fn released_package(programs: &Released) -> anyhow::Result<(tempfile::TempDir, PathBuf)> {
    let sources = programs.release.sources(&["peer/packaging"])?;
    programs::run(
        Command::new("sh")
            .args(["-ec", BUILD_RELEASED])
            .arg(sources.path())
            .arg(&programs.peer)
            .arg(programs.release.version()),
    )?
    .ok()?;
    let package = sources.path().join("released.deb");
    Ok((sources, package))
}

/// The programs of a release, or why its package cannot be tested here.
pub(super) fn find_programs(release: Release) -> Result<&'static Released, String> {
    check_needs()?;
    if !release.is_in_history() {
        return Err("this clone lacks the released commit".to_owned());
    }
    Ok(release.programs()?)
}

/// Fails if dpkg or a script has complained.
pub(super) fn without_complaint(output: String) -> anyhow::Result<String> {
    let lower = output.to_lowercase();
    ensure!(!["warning", "error", "failed", "cannot"].iter().any(|word| lower.contains(word)), "{output}");
    Ok(output)
}

fn expect_service(machine: &Machine, wanted: &str) -> anyhow::Result<()> {
    let found = machine.service_state()?;
    ensure!(found == wanted, "the service is '{found}', not '{wanted}'");
    Ok(())
}

/// Tries an upgrade that must be aborted and leave the old program running. Returns what it prints.
fn expect_abort(machine: &Machine, package: &Path) -> anyhow::Result<String> {
    let describe = || {
        machine.shell("systemctl is-active sorcha-peer; sorcha-peer --version; dpkg-query --show --showformat '${Version} ${Status}' sorcha-peer")
    };
    let before = describe()?;
    machine.copy_in(package, "package.deb")?;
    let refused = machine.run(&["dpkg", "--install", "package.deb"])?;
    ensure!(refused.code == Some(1) && describe()? == before, "{before}: {}", refused.err);
    Ok(refused.err)
}

/// Runs the commands that the first attempt to upgrade prints.
fn create_token_as_told(machine: &Machine, package: &Path) -> anyhow::Result<()> {
    let printed = expect_abort(machine, package)?;
    ensure!(printed.contains("SORCHA_TOKEN_FILE"), "{printed}");
    let commands: Vec<&str> =
        printed.lines().filter_map(|line| line.strip_prefix("sorcha-peer:     ")).collect();
    machine.shell(&commands.join("\n")).map(drop)
}

#[test]
fn an_upgrade_waits_until_the_peer_can_start_and_applications_have_a_token() -> anyhow::Result<()> {
    const AS_TILL: &str = "setpriv --reuid till --regid till --init-groups";
    let programs = require!(find_programs(Release::Latest));
    let (_sources, released) = released_package(programs)?;
    let current = package("sorcha-peer_")?;
    let lab = Lab::new()?;
    let host = lab.public.host()?;
    let disk = Disk::new()?;
    let machine = Machine::from_disk(&host, &disk)?;
    machine.install(&released)?;
    machine.shell("useradd till; sorcha-peer init acme --name office; echo 'registers: {onlylisted: true}' >>/etc/sorcha/peer.yaml")?;
    let printed = expect_abort(&machine, &current)?;
    ensure!(printed.contains("onlylisted") && printed.contains("would not start"), "{printed}");
    machine.shell("sed -i /onlylisted/d /etc/sorcha/peer.yaml")?;

    create_token_as_told(&machine, &current)?;
    machine.shell("install -m 400 -o till /var/lib/sorcha/admin.token /etc/sorcha/till.token; systemctl restart sorcha-peer")?;
    let sell = format!(
        "SORCHA_TOKEN_FILE=/etc/sorcha/till.token {AS_TILL} sorcha-peer submit --text sale --idempotency-key"
    );
    machine.shell(&format!("{sell} 1"))?;
    without_complaint(machine.install(&current)?)?;
    drop(machine);

    let machine = Machine::from_disk(&host, &disk)?;
    machine.await_status("version", env!("CARGO_PKG_VERSION"))?;
    machine.shell(&format!("{sell} 1; {sell} 2"))?;
    machine.await_status("transactions", 2)?;
    let read = format!("{AS_TILL} sorcha-peer tail --no-follow --raw");
    let refused = machine.run(&["sh", "-c", &read])?;
    ensure!(refused.out.is_empty() && refused.err.contains("group sorcha"), "{refused:?}");
    ensure!(machine.shell(&format!("usermod -aG sorcha till; {read}"))?.contains("sale"));
    let readable = machine.shell("find /var/lib/sorcha -mindepth 1 -maxdepth 1 -perm /077; ls /var/lib/dpkg/info/sorcha-peer*new || true")?;
    ensure!(readable.starts_with("/var/lib/sorcha/admin.token\nls: "), "{readable}");
    Ok(())
}

#[test]
fn a_released_peer_is_upgraded_removed_reinstalled_and_purged() -> anyhow::Result<()> {
    let programs = require!(find_programs(Release::Latest));
    let (_sources, released) = released_package(programs)?;
    let current = package("sorcha-peer_")?;
    let lab = Lab::new()?;
    let host = lab.public.host()?;
    let machine = Machine::with_systemd(&host)?;
    machine.install(&released)?;
    machine.shell("sorcha-peer init acme --name office; sorcha-peer submit --text kept")?;

    create_token_as_told(&machine, &current)?;
    without_complaint(machine.install(&current)?)?;
    expect_service(&machine, "active enabled")?;
    machine.await_status("version", env!("CARGO_PKG_VERSION"))?;
    machine.await_status("transactions", 1)?;

    without_complaint(machine.shell("dpkg --remove sorcha-peer")?)?;
    machine.shell("! systemctl is-active sorcha-peer")?;
    without_complaint(machine.install(&current)?)?;
    expect_service(&machine, "active enabled")?;
    machine.await_status("transactions", 1)?;

    let output = without_complaint(machine.shell("dpkg --purge sorcha-peer")?)?;
    let (_, kept) = output.split_once("rm -r ").with_context(|| format!("no advice: {output}"))?;
    let kept = kept.lines().next().context("a path")?;
    let left = machine.shell(
        "find /etc /usr/bin /usr/lib/systemd /var/lib/systemd /run -name 'sorcha-peer*'; find /etc /var/lib -maxdepth 1 -name 'sorcha*' ! -name sorcha-cluster",
    )?;
    ensure!(left == kept, "{left}");
    ensure!(machine.shell(&format!("stat -c '%U %a' {kept}"))? == "root 700");

    // The machine is free for a new peer.
    without_complaint(machine.install(&current)?)?;
    expect_service(&machine, "inactive disabled")?;
    machine.shell("sorcha-peer init other --name office")?;
    machine.await_status("transactions", 0)?;

    // And the old one can return, as docs/operating/machines.md says.
    machine.shell("dpkg --purge sorcha-peer")?;
    machine.shell(&format!(
        "mv -T {kept}/state /var/lib/sorcha; mkdir -p -m 755 /etc/sorcha; mv {kept}/config/* /etc/sorcha"
    ))?;
    machine.install(&current)?;
    machine.await_status("network", "acme")?;
    machine.await_status("transactions", 1)
}

#[test]
fn an_upgrade_that_skips_the_latest_release_is_aborted() -> anyhow::Result<()> {
    let programs = require!(find_programs(Release::Refused));
    let (_sources, released) = released_package(programs)?;
    let lab = Lab::new()?;
    let host = lab.public.host()?;
    let machine = Machine::with_systemd(&host)?;
    machine.install(&released)?;
    machine.shell("sorcha-peer init acme --name office")?;
    let printed = expect_abort(&machine, &package("sorcha-peer_")?)?;
    ensure!(printed.contains("runs 0.3.0: upgrade it to 0.4.0 first"), "{printed}");
    expect_service(&machine, "active enabled")
}

#[test]
fn a_stopped_or_disabled_peer_stays_so_through_upgrade_and_reinstallation() -> anyhow::Result<()> {
    require!(check_needs());
    let lab = Lab::new()?;
    let current = package("sorcha-peer_")?;
    let host = lab.public.host()?;
    let machine = Machine::with_systemd(&host)?;
    machine.install(&current)?;
    machine.shell("sorcha-peer init acme --name office; systemctl stop sorcha-peer")?;
    machine.install(&current)?;
    expect_service(&machine, "inactive enabled")?;
    machine.shell("systemctl disable sorcha-peer; dpkg --remove sorcha-peer")?;
    without_complaint(machine.install(&current)?)?;
    expect_service(&machine, "inactive disabled")
}

#[test]
fn a_purge_leaves_nothing_of_an_unused_package_and_copies_nothing_off_a_data_disk() -> anyhow::Result<()> {
    require!(check_needs());
    let lab = Lab::new()?;
    let current = package("sorcha-peer_")?;
    let host = lab.public.host()?;
    let machine = Machine::without_systemd(&host)?;
    // A group of that name may exist without the user.
    machine.shell("groupadd --system sorcha")?;
    without_complaint(machine.install(&current)?)?;
    let output = without_complaint(machine.shell("dpkg --purge sorcha-peer")?)?;
    let left = machine.shell("find /etc /var/lib -maxdepth 1 -name 'sorcha*' ! -name sorcha-cluster")?;
    ensure!(left.is_empty() && !output.contains("moved"), "{left}\n{output}");

    machine.shell("mkdir /var/lib/sorcha; mount -t tmpfs tmpfs /var/lib/sorcha")?;
    machine.install(&current)?;
    machine.shell("sorcha-peer init acme --name office --no-start; touch /etc/sorcha/shop.token")?;
    let output = without_complaint(machine.shell("dpkg --purge sorcha-peer")?)?;
    ensure!(
        output.contains("rm -r /var/lib/sorcha/purged-") && output.contains("files of your own"),
        "{output}"
    );
    machine.install(&current)?;
    machine.shell("sorcha-peer init other --name office --no-start; test -e /etc/sorcha/shop.token")?;
    ensure!(machine.shell("stat -c '%U %a' /var/lib/sorcha/purged-*")? == "root 700");
    Ok(())
}

#[test]
fn lintian_reports_no_error() -> anyhow::Result<()> {
    require!(check_needs());
    if Command::new("lintian").arg("--version").output().is_err() {
        skip!("lintian is not installed (`apt-get install lintian`)");
    }
    let mut lintian = Command::new("lintian");
    lintian.args(["--no-cfg", "--allow-root", "--fail-on", "error"]);
    for name in ["sorcha-peer_", "sorcha-operator_", "sorcha-bridge_"] {
        lintian.arg(package(name)?);
    }
    programs::run(&mut lintian)?.ok().map(drop)
}
