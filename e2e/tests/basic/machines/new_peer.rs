//! What `init` and `join` write and say.

use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use std::process::Command;

use anyhow::{Context as _, ensure};
use sorcha_e2e::lab::Host;
use sorcha_e2e::peer_program::PeerProgram;
use sorcha_e2e::process::{Log, Process};
use sorcha_e2e::programs::{self, ProgramOutput};
use sorcha_e2e::{lab_or_skip, needs, require, wait};

use crate::machines::SOON;

/// Runs `init` in the directory through a shell. `before` precedes the program on its command line.
fn init(directory: &Path, before: &str, advertise: &str) -> anyhow::Result<ProgramOutput> {
    let script = format!(
        "{before} \"$0\" init acme --name office --no-start --config etc/sorcha/peer.yaml --state srv/state --advertise {advertise}"
    );
    let mut shell = programs::command_of(Path::new("sh"));
    shell.args(["-c", &script]).arg(programs::directory().join("sorcha-peer")).current_dir(directory);
    programs::run(&mut shell)?.ok()
}

#[test]
fn the_umask_decides_no_mode() -> anyhow::Result<()> {
    for umask in ["000", "027", "077"] {
        let directory = tempfile::tempdir()?;
        init(directory.path(), &format!("umask {umask};"), "192.0.2.7")?;
        for (path, wanted) in [
            ("etc", 0o755),
            ("etc/sorcha", 0o755),
            ("etc/sorcha/peer.yaml", 0o644),
            ("srv", 0o755),
            ("srv/state", 0o700),
            ("srv/state/tls/tls.key", 0o600),
        ] {
            let mode = directory.path().join(path).metadata()?.mode() & 0o777;
            ensure!(mode == wanted, "with umask {umask}, {path} has mode {mode:o}");
        }
    }
    Ok(())
}

#[test]
fn init_keeps_the_roster_of_an_earlier_network_and_warns() -> anyhow::Result<()> {
    let directory = tempfile::tempdir()?;
    ensure!(!init(directory.path(), "", "192.0.2.7")?.err.contains("a network already"));
    let earlier = std::fs::read(directory.path().join("srv/state/members/roster"))?;
    let output = init(directory.path(), "rm etc/sorcha/peer.yaml;", "192.0.2.7")?;
    let copy = output.err.lines().find_map(|line| line.split_once("is kept in ")?.1.strip_suffix('.'));
    ensure!(std::fs::read(copy.with_context(|| output.err.clone())?)? == earlier);
    Ok(())
}

#[test]
fn every_new_name_is_synced_with_its_directory() -> anyhow::Result<()> {
    require!(needs::program("strace"));
    let directory = tempfile::tempdir()?;
    let top = directory.path().canonicalize()?;
    init(&top, "strace -f -y -o calls -e status=successful -e trace=/^mkdir,/^rename,fsync", "192.0.2.7")?;
    let calls = std::fs::read_to_string(top.join("calls"))?;
    let calls: Vec<&str> = calls.lines().collect();
    let is_synced = |path: &Path, from: usize| {
        calls[from..]
            .iter()
            .any(|call| call.contains("fsync(") && call.contains(&format!("<{}>", path.display())))
    };
    ensure!(calls.iter().any(|call| call.contains("fsync(") && call.contains("peer.yaml")), "{calls:#?}");
    for (position, call) in calls.iter().enumerate() {
        // The last path of both calls is the new name.
        if let Some(created) = call.rsplit('"').nth(1) {
            let created = top.join(created);
            ensure!(is_synced(created.parent().context("a parent")?, position), "no sync follows {call}");
        }
    }
    Ok(())
}

#[test]
fn the_proxy_of_the_environment_is_saved_without_showing_its_password() -> anyhow::Result<()> {
    let directory = tempfile::tempdir()?;
    let variables = "HTTPS_PROXY=http://ann:s%3Acret@proxy.test:3128 NO_PROXY='.corp.test, 10.0.0.0/8,/run/x.sock|<local>,*.lan'";
    let output = init(directory.path(), variables, "192.0.2.7")?;
    let config = directory.path().join("etc/sorcha/peer.yaml");
    ensure!(output.err.contains("proxy.test:3128") && !std::fs::read_to_string(&config)?.contains("cret"));
    let password = directory.path().join("srv/state/proxy/password");
    ensure!(std::fs::read_to_string(&password)? == "s:cret" && password.metadata()?.mode() & 0o777 == 0o600);
    let shown =
        programs::run(programs::command("sorcha-peer").args(["config", "show"]).arg(&config))?.ok()?.text();
    for value in ["http://proxy.test:3128", ".corp.test, 10.0.0.0/8, <local>, *.lan", "srv/state/proxy"] {
        ensure!(shown.contains(value), "{shown}");
    }

    for (variables, warning) in
        [("HTTPS_PROXY=socks5://proxy.test", "is ignored"), ("HTTPS_PROXY=ann@proxy.test", "proxy.test:80")]
    {
        let directory = tempfile::tempdir()?;
        let output = init(directory.path(), variables, "192.0.2.7")?;
        ensure!(output.err.contains(warning), "{output:?}");
        let config = directory.path().join("etc/sorcha/peer.yaml");
        programs::run(programs::command("sorcha-peer").args(["config", "check"]).arg(config))?.ok()?;
    }
    Ok(())
}

#[test]
fn an_address_that_no_other_machine_can_dial_is_not_promised() -> anyhow::Result<()> {
    for address in ["0.0.0.0:7450", "'[::]:7450'", "255.255.255.255:7450", "127.0.0.1"] {
        let directory = tempfile::tempdir()?;
        let output = init(directory.path(), "", &format!("{address} --advertise 192.0.2.7"))?;
        ensure!(output.text().contains("will dial this one at 192.0.2.7:7450.\n"), "{output:?}");
        ensure!(output.err.contains("is ignored") == (address != "127.0.0.1"), "{output:?}");
    }
    // As the released `init` wrote it.
    let directory = tempfile::tempdir()?;
    init(directory.path(), "", "192.0.2.7")?;
    let config = directory.path().join("etc/sorcha/peer.yaml");
    std::fs::write(&config, std::fs::read_to_string(&config)?.replace("192.0.2.7", "0.0.0.0"))?;
    let checked = programs::run(programs::command("sorcha-peer").args(["config", "check"]).arg(config))?;
    ensure!(
        checked.code == Some(2) && checked.err.contains("no other machine can dial 0.0.0.0:7450"),
        "{checked:?}"
    );
    Ok(())
}

/// A peer that `init` or `join` runs; dropping it kills it.
struct Member {
    _process: Process,
    directory: tempfile::TempDir,
}

impl Member {
    fn start(host: &Host, arguments: &[&str]) -> anyhow::Result<Self> {
        let directory = tempfile::tempdir()?;
        let mut command = peer_on(host, arguments);
        command.args(["--config", "peer.yaml", "--state", "state"]).current_dir(directory.path());
        let process = Process::spawn(&mut command, &Log::Combined(directory.path().join("peer.log")))?;
        process.await_ready("the peer answers", SOON, || status(host, "table"))?;
        Ok(Self { _process: process, directory })
    }
}

fn peer_on(host: &Host, arguments: &[&str]) -> Command {
    let mut command = PeerProgram::current().on(host).command();
    command.args(arguments).env("SORCHA_LISTEN_TOKEN_FILE", "none");
    command
}

fn status(host: &Host, format: &str) -> Option<ProgramOutput> {
    programs::run(&mut peer_on(host, &["status", "-o", format])).ok()?.ok().ok()
}

#[test]
fn a_machine_joins_again_in_one_command_and_loses_nothing() -> anyhow::Result<()> {
    let lab = lab_or_skip!();
    let office_host = lab.public.host()?;
    let shop_host = lab.public.host()?;
    let public = office_host.ipv4.to_string();
    let office = Member::start(&office_host, &["init", "acme", "--name", "office", "--advertise", &public])?;
    let office_config = office.directory.path().join("peer.yaml");
    let invite = |arguments: &[&str]| -> anyhow::Result<String> {
        let mut command = peer_on(&office_host, &["invite", "--yes", "--config"]);
        Ok(programs::run(command.arg(&office_config).args(arguments))?.ok()?.text().trim().to_owned())
    };
    let shop = tempfile::tempdir()?;
    let at_shop = |arguments: &[&str]| {
        let mut command = peer_on(&shop_host, arguments);
        programs::run(
            command
                .args(["--no-start", "--config", "peer.yaml", "--state", "state"])
                .current_dir(shop.path()),
        )
    };
    let [config, data, roster] =
        ["peer.yaml", "state/data", "state/members/roster"].map(|name| shop.path().join(name));
    let read_files = || [&config, &data, &roster].map(|path| std::fs::read(path).ok());

    // `init` in place of `join` gives the right names in another network.
    at_shop(&["init", "acme", "--name", "shop", "--advertise", "127.0.0.1"])?.ok()?;
    std::fs::write(&data, "first")?;
    let before = read_files();
    let cancelled = invite(&["shop"])?;
    invite(&["--cancel", "shop"])?;
    ensure!(at_shop(&["join", &cancelled])?.err.contains("add --replace"));
    at_shop(&["join", &cancelled, "--replace", "--dry-run"])?.ok()?;
    ensure!(at_shop(&["join", &cancelled, "--replace", "--yes"])?.code == Some(4));
    ensure!(read_files() == before, "a failed replacement brings the earlier peer back");

    let joined = at_shop(&["join", &invite(&["shop"])?, "--replace", "--yes"])?.ok()?;
    let folder =
        joined.err.lines().find_map(|line| line.split_once("keys are kept in ")?.1.strip_suffix('.'));
    let folder = Path::new(folder.with_context(|| joined.err.clone())?);
    ensure!(std::fs::read_to_string(folder.join("data"))? == "first" && !data.exists());

    std::fs::write(&data, "second")?;
    std::fs::write(&config, std::fs::read_to_string(&config)? + "site: berlin # mine\n")?;
    let before = read_files();
    at_shop(&["join", &invite(&["shop"])?, "--replace"])?.ok()?;
    ensure!(read_files()[..2] == before[..2], "the same peer keeps its settings and data");

    let mut elsewhere = peer_on(&shop_host, &["join", &invite(&["shop"])?, "--replace", "--no-start"]);
    elsewhere.args(["--config", "peer.yaml", "--state", "stat"]).current_dir(shop.path());
    let refused = programs::run(&mut elsewhere)?;
    ensure!(refused.code == Some(4) && refused.err.contains("leave out --state"), "{refused:?}");

    let mut again = peer_on(&office_host, &["invite", "shop", "--yes", "--config"]);
    let invited = programs::run(again.arg(&office_config))?;
    ensure!(invited.err.contains("was stolen, run `sorcha-peer remove shop` first"), "{invited:?}");
    Ok(())
}

#[test]
fn the_status_shows_only_the_failure_of_the_invitations_address_that_has_worked() -> anyhow::Result<()> {
    const OFFICE_LAN: &str = "192.168.77.2:7450";
    let lab = lab_or_skip!();
    let office_host = lab.public.host()?;
    let shop_host = lab.public.host()?;
    let public = office_host.ipv4.to_string();
    let office = Member::start(&office_host, &["init", "acme", "--name", "office", "--advertise", &public])?;
    let mut invite =
        peer_on(&office_host, &["invite", "shop", "--address", &public, "--address", OFFICE_LAN, "--config"]);
    let invitation = programs::run(invite.arg(office.directory.path().join("peer.yaml")))?.ok()?.text();
    let _shop = Member::start(&shop_host, &["join", invitation.trim()])?;
    wait::until("the shop is linked, and has tried the other address", SOON, || {
        let status = status(&shop_host, "json")?.json().ok()?;
        let has_failed = status["bootstrap"].as_array()?.iter().any(|at| at["failures"].as_u64() > Some(0));
        (has_failed && status["peersLinked"] == 1).then_some(())
    })?;
    let table = status(&shop_host, "table").context("a status")?.text();
    ensure!(!table.contains(OFFICE_LAN), "{table}");
    drop(office);
    wait::until("the status says why the public address fails", SOON, || {
        let table = status(&shop_host, "table")?.text();
        let is_refused = table.lines().any(|line| line.contains(&public) && line.contains("refused"));
        (is_refused && !table.contains(OFFICE_LAN)).then_some(())
    })
}
