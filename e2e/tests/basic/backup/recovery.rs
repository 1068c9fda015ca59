//! A network that `init` created comes back from its backup: with the recovery code, or with an old archive
//! of one machine.

use std::fs;

use anyhow::{Context as _, ensure};
use serde_json::Value;
use sorcha_e2e::client::{
    await_answer, await_count, await_register, create_open, items, run_register_command, submit, text,
    try_submit,
};
use sorcha_e2e::files::copy_directory;
use sorcha_e2e::peer::Solo;
use sorcha_e2e::process::Process;
use sorcha_e2e::released::extract;
use sorcha_e2e::wait;
use sorcha_e2e::{needs, programs, require};

use super::harness::SOON;
use crate::joining::{manage, path_of, prepare_machine, set_up};

/// A private register of `office` and `laptop`.
const CUSTOMERS: &str = "solo/customers";
/// The transactions that [`Offices::start`] submits.
const TRANSACTIONS: usize = 5;

/// Creates the network. Returns its first machine, and the file with the recovery code.
fn init_office() -> anyhow::Result<(Solo, String)> {
    let office = prepare_machine("office")?;
    let printed = set_up(&office, &["init", "solo", "--name", "office"])?.ok()?.text();
    let code = printed.lines().find_map(|line| line.strip_prefix("Recovery code: ")).context("a code")?;
    let file = path_of(&office, "code");
    fs::write(&file, code)?;
    Ok((office, file))
}

fn join(issuer: &Solo, name: &str) -> anyhow::Result<(Solo, Process)> {
    let machine = prepare_machine(name)?;
    let invitation = manage(issuer, &["invite", name, "--yes"])?.ok()?.text();
    set_up(&machine, &["join", invitation.trim()])?.ok()?;
    let running = machine.start()?;
    Ok((machine, running))
}

fn wipe(machine: &Solo) -> anyhow::Result<()> {
    fs::remove_dir_all(machine.state())?;
    Ok(fs::remove_file(machine.config_file())?)
}

fn await_member(observer: &Solo, name: &str, state: &str) -> anyhow::Result<()> {
    wait::until(&format!("{name} is {state}"), SOON, || {
        let listed = observer.cli(&["members", "-o", "json"]).ok()?.json().ok()?;
        items(&listed["members"]).iter().any(|it| it["name"] == name && it["state"] == state).then_some(())
    })
    .with_context(|| observer.log())
}

/// A network with two issuers, `office` and `laptop`. Only the root of `laptop` verifies the transaction of
/// `kiosk`.
struct Offices {
    /// Its folder `archive` is a copy of its state from before the second issuer and all transactions.
    office: Solo,
    /// The process of `office`. The other machines are stopped.
    running: Process,
    kiosk: Solo,
    code_file: String,
}

impl Offices {
    fn start() -> anyhow::Result<Self> {
        let (office, code_file) = init_office()?;
        let running = office.start()?;
        let (laptop, _laptop_process) = join(&office, "laptop")?;
        let members = [office.uri(), laptop.uri()].join(",");
        run_register_command(&office, &["create", CUSTOMERS, "--members", &members])?;
        running.stop()?;
        copy_directory(&office.state(), &office.path().join("archive"))?;
        let running = office.start()?;

        manage(&laptop, &["promote", "--code-file", &code_file])?.ok()?;
        await_register(&laptop, CUSTOMERS, |register| register["isMember"] == true)?;
        let (kiosk, _kiosk_process) = join(&laptop, "kiosk")?;
        await_member(&office, "kiosk", "connected")?;
        create_open(&[&office, &laptop, &kiosk], "news")?;
        for machine in [&office, &laptop, &kiosk] {
            submit(machine, "news", b"open")?;
        }
        for machine in [&office, &laptop] {
            submit(machine, CUSTOMERS, b"private")?;
        }
        await_count(&office, TRANSACTIONS)?;
        Ok(Self { office, running, kiosk, code_file })
    }
}

#[test]
fn a_restore_gives_an_old_archive_the_later_roots_and_removals() -> anyhow::Result<()> {
    let Offices { office, running, code_file, .. } = Offices::start()?;
    let backup = path_of(&office, "backup");
    manage(&office, &["remove", "laptop", "--yes", "--code-file", &code_file])?.ok()?;
    office.cli(&["backup", "write", &backup, "--key-file=none"])?.ok()?;
    drop(running);
    fs::remove_dir_all(office.state())?;
    fs::rename(office.path().join("archive"), office.state())?;

    let _running = office.start()?;
    let notes = office.cli(&["backup", "restore", &backup])?.ok()?.err;
    ensure!(notes.contains("laptop was removed") && notes.contains("kiosk joined"), "{notes}");
    await_member(&office, "laptop", "removed")?;
    await_count(&office, TRANSACTIONS)
}

#[test]
fn a_network_comes_back_from_the_backup_its_key_and_the_recovery_code() -> anyhow::Result<()> {
    let Offices { office, running, kiosk, code_file } = Offices::start()?;
    let backup = path_of(&office, "backup");
    let key = path_of(&office, "backup.key");
    fs::write(&key, programs::peer(&["backup", "key"])?.ok()?.out)?;
    office.cli(&["backup", "write", &backup, "--key-file", &key])?.ok()?;
    drop(running);
    wipe(&office)?;

    let drill = programs::peer(&["backup", "drill", &backup, "--key-file", &key, "-o", "json"])?.ok()?;
    ensure!(drill.json()?["stored"] == TRANSACTIONS && drill.err.is_empty(), "{}{}", drill.text(), drill.err);

    let recover = |more: &[&str]| {
        let command = ["recover", &backup, "--key-file", &key, "--code-file", &code_file];
        set_up(&office, &[&command[..], more].concat())
    };
    let unconfirmed = recover(&[])?;
    ensure!(unconfirmed.code == Some(4) && unconfirmed.text().contains("laptop"), "{}", unconfirmed.err);
    let mistyped = recover(&["--yes", "--remove", "labtop"])?;
    ensure!(mistyped.code == Some(2) && !office.state().exists(), "{}", mistyped.err);
    recover(&["--yes", "--force", "--remove", "laptop"])?.ok()?;

    let running = office.start()?;
    let early = office.cli(&["submit", "--register", "customers", "--text", "private"])?;
    ensure!(early.code == Some(4) && early.err.contains("backup restore"), "{early:?}");
    // A partial restore must not make the removal final, which would void the laptop's private transaction.
    let partial =
        office.cli(&["backup", "restore", &backup, "--key-file", &key, "--until", "2020-01-01T00:00:00Z"])?;
    ensure!(partial.err.contains("no transaction in the backup matches"), "{}", partial.err);
    running.stop()?;
    // The owner checks its registers when it starts.
    let _running = office.start()?;
    office.cli(&["backup", "restore", &backup, "--key-file", &key])?.ok()?;
    await_count(&office, TRANSACTIONS)?;
    await_member(&office, "laptop", "removed")?;

    // A surviving machine needs no invitation, and a new one verifies the history under both old roots.
    let _kiosk_process = kiosk.start()?;
    manage(&kiosk, &["connect", &office.peer_address()])?.ok()?;
    let (depot, _depot_process) = join(&office, "depot")?;
    run_register_command(&office, &["add", CUSTOMERS, &depot.uri()])?;
    await_count(&depot, TRANSACTIONS)?;
    await_member(&office, "kiosk", "connected")
}

#[test]
fn a_removal_that_waits_for_an_interrupted_restore_says_so_and_its_advice_ends_the_wait() -> anyhow::Result<()>
{
    let Offices { office, running: _running, code_file, .. } = Offices::start()?;
    // A restore leaves this file if it is interrupted.
    fs::write(office.state().join("members/restoring"), "")?;
    manage(&office, &["remove", "laptop", "--yes", "--code-file", &code_file])?.ok()?;
    let find_advice = |register: &Value| {
        let mut warnings = items(&register["warnings"]).iter().map(text);
        let warning = warnings.find(|warning| warning.starts_with("a removal waits for a restore"))?;
        Some(warning.split("run `sorcha-peer register ").nth(1)?.trim_end_matches('`').to_owned())
    };
    let register = await_register(&office, CUSTOMERS, |register| find_advice(register).is_some())?;
    let advice = find_advice(&register).context("an advice")?;
    run_register_command(&office, &advice.split(' ').collect::<Vec<_>>())?;
    await_register(&office, CUSTOMERS, |register| {
        find_advice(register).is_none() && items(&register["members"]).len() == 1
    })
    .map(drop)
}

#[test]
fn a_drill_refuses_what_the_recovery_refuses() -> anyhow::Result<()> {
    let (office, code_file) = init_office()?;
    let running = office.start()?;
    let backup = path_of(&office, "backup");
    let (laptop, laptop_process) = join(&office, "laptop")?;
    submit(&laptop, "news&ack=1", b"as a member")?;
    running.stop()?;
    // The laptop does not learn of its removal, and its own backup has what it signs afterwards.
    manage(&office, &["remove", "laptop", "--yes"])?.ok()?;
    submit(&laptop, "news", b"after its removal")?;
    laptop.cli(&["backup", "write", &backup, "--key-file=none"])?.ok()?;
    drop(laptop_process);
    let running = office.start()?;
    office.cli(&["backup", "write", &backup, "--key-file=none"])?.ok()?;
    drop(running);
    wipe(&office)?;

    let drill = programs::peer(&["backup", "drill", &backup, "-o", "json"])?;
    set_up(&office, &["recover", &backup, "--code-file", &code_file, "--yes", "--force"])?.ok()?;
    let _running = office.start()?;
    let restore = office.cli(&["backup", "restore", &backup, "-o", "json"])?;
    for output in [drill, restore] {
        let report = output.json().with_context(|| output.err.clone())?;
        ensure!(report["stored"] == 1 && report["refusals"][0]["cause"] == "untrusted", "{report}");
        assert_eq!(output.code, Some(4));
    }
    Ok(())
}

#[test]
fn recover_reports_a_lost_journal_before_the_confirmation() -> anyhow::Result<()> {
    let (office, code_file) = init_office()?;
    let running = office.start()?;
    let backup = path_of(&office, "backup");
    submit(&office, "news", b"open")?;
    office.cli(&["backup", "write", &backup, "--key-file=none"])?.ok()?;
    drop(running);
    wipe(&office)?;
    for series in fs::read_dir(office.path().join("backup/series"))? {
        fs::remove_dir_all(series?.path().join("journal"))?;
    }

    let listed = set_up(&office, &["recover", &backup, "--code-file", &code_file])?;
    ensure!(listed.code == Some(4) && listed.err.contains("lacks objects in journal/"), "{}", listed.err);
    ensure!(listed.err.contains("no list of members") && !listed.err.contains("0.2.0"), "{}", listed.err);
    ensure!(listed.text().contains("earlier ones may be lost"), "{}", listed.text());
    Ok(())
}

#[test]
fn a_recovery_beside_a_living_issuer_is_refused_and_previews_change_nothing() -> anyhow::Result<()> {
    let (office, code_file) = init_office()?;
    let _running = office.start()?;
    let (laptop, _laptop_process) = join(&office, "laptop")?;
    await_member(&office, "laptop", "connected")?;
    let backup = path_of(&office, "backup");
    office.cli(&["backup", "write", &backup, "--key-file=none"])?.ok()?;

    let config = path_of(&office, "spare.yaml");
    let state = path_of(&office, "spare");
    let address = office.peer_address();
    let recover = ["recover", &backup, "--code-file", &code_file, "--advertise", &address];
    let recover = [&recover[..], &["--no-start", "--config", &config, "--state", &state]].concat();
    let listed = programs::peer(&recover)?;
    ensure!(listed.code == Some(4) && listed.err.contains("office still answers"), "{listed:?}");
    let confirmed = programs::peer(&[&recover[..], &["--yes"]].concat())?;
    ensure!(confirmed.code == Some(4) && confirmed.err.contains("add --force"), "{confirmed:?}");
    let previewed = programs::peer(&[&recover[..], &["--yes", "--dry-run"]].concat())?.ok()?;
    ensure!(
        previewed.text().contains("instead of office") && previewed.err.contains("wrote to the backup"),
        "{previewed:?}"
    );
    ensure!(!office.path().join("spare").exists());

    let invited = manage(&office, &["invite", "laptop", "--dry-run"])?.ok()?;
    ensure!(invited.err.contains("laptop is connected now"), "{invited:?}");
    ensure!(manage(&office, &["invite", "--list"])?.ok()?.out.is_empty());
    manage(&laptop, &["promote", "--code-file", &code_file, "--dry-run"])?.ok()?;
    assert_eq!(manage(&laptop, &["invite", "kiosk"])?.code, Some(4), "the laptop is no issuer");
    manage(&office, &["remove", "laptop", "--dry-run"])?.ok()?;
    manage(&office, &["remove", "laptop", "--yes"])?.ok()?;
    manage(&office, &["readmit", "laptop", "--dry-run"])?.ok()?;
    ensure!(manage(&office, &["remove", "laptop"])?.err.contains("removed earlier"));
    Ok(())
}

#[test]
fn a_machine_that_knows_of_its_replacement_refuses_submissions() -> anyhow::Result<()> {
    let (office, _) = init_office()?;
    let _running = office.start()?;
    let (till, till_process) = join(&office, "till")?;
    await_member(&office, "till", "connected")?;
    till_process.stop()?;
    let successor = prepare_machine("till")?;
    let invitation = manage(&office, &["invite", "till", "--yes"])?.ok()?.text();
    set_up(&successor, &["join", invitation.trim()])?.ok()?;

    let _till_process = till.start()?;
    await_answer(&till, "/v1/status", |status| status["removed"] == true)?;
    let refused = try_submit(&till, "sales", b"a sale")?;
    ensure!(refused.code == 503, "{refused:?}");
    assert_eq!(till.status()?["transactions"], 0);
    Ok(())
}

#[test]
fn a_backup_of_0_2_0_comes_back_once_its_root_is_confirmed() -> anyhow::Result<()> {
    require!(needs::program("xz"));
    let office = prepare_machine("office")?;
    extract("29e9f09/backup-of-a-machine.tar.xz", office.path())?;
    let backup = path_of(&office, "backup");
    let code_file = path_of(&office, "code");

    let roots = programs::peer(&["backup", "roots", &backup, "-o", "json"])?.ok()?.json()?;
    let root = text(&roots[0]["fingerprint"]);
    let refused = set_up(&office, &["recover", &backup, "--code-file", &code_file, "--yes"])?;
    ensure!(refused.code == Some(4) && refused.err.contains("no list of members"), "{}", refused.err);
    ensure!(refused.text().contains(root), "{}", refused.text());
    set_up(
        &office,
        &["recover", &backup, "--code-file", &code_file, "--yes", "--force", "--trust-root", root],
    )?
    .ok()?;

    let _running = office.start()?;
    let notes = office.cli(&["backup", "restore", &backup])?.ok()?.err;
    ensure!(notes.contains("cannot tell which machines were added or removed"), "{notes}");
    let (depot, _depot_process) = join(&office, "depot")?;
    await_count(&depot, 1)
}
