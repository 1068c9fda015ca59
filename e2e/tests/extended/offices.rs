//! Networks without an operator, as people create them: `init`, `invite` and `join` on machines behind real
//! NATs.

use std::time::{Duration, Instant};

use anyhow::{Context as _, ensure};
use sorcha_e2e::clock::Clock;
use sorcha_e2e::lab::{self, Lab, Ports};
use sorcha_e2e::office::{Office, SOON, await_everywhere, await_mesh};
use sorcha_e2e::peer_program::PeerProgram;
use sorcha_e2e::supervisor::{Supervisor, SupervisorFiles};
use sorcha_e2e::{figure, lab_or_skip, plain, programs, require, wait};
use sorcha_stopwatch::Stopwatch;

/// A first office, and four others that join it.
fn five_offices(lab: &Lab, behind_nat: usize) -> anyhow::Result<Vec<Office>> {
    let mut gateways = Vec::new();
    let mut hosts = Vec::new();
    for number in (0..5).rev() {
        if number < behind_nat {
            let gateway = lab.public.gateway(if number % 2 == 0 { Ports::Kept } else { Ports::Random })?;
            hosts.push(gateway.lan.host()?);
            gateways.push(gateway);
        } else {
            hosts.push(lab.public.host()?);
        }
    }
    let (first, arguments) = if behind_nat == 5 {
        // As `init` advises: forward the port, and name the public address.
        gateways[0].forward("7450", &hosts[0])?;
        (hosts.remove(0), vec![format!("--advertise={}", gateways[0].outside.ipv4)])
    } else {
        (hosts.remove(0), Vec::new())
    };
    let mut init = vec!["init", "acme", "--name", "office"];
    init.extend(arguments.iter().map(String::as_str));
    let mut offices = vec![Office::start("office", first, &init)?];
    for (name, host) in ["berlin", "paris", "oslo", "rome"].into_iter().zip(hosts) {
        let office = offices[0].admit(name, host)?;
        offices.push(office);
    }
    Ok(offices)
}

#[test]
fn five_offices_are_one_network_with_two_or_all_behind_nats() -> anyhow::Result<()> {
    require!(lab::check_needs(&[]));
    for behind_nat in [2, 5] {
        let lab = Lab::new()?;
        let began = Instant::now();
        let offices = five_offices(&lab, behind_nat)?;
        await_everywhere(&offices.iter().collect::<Vec<_>>(), "hello")?;
        let took = began.elapsed();
        // Also those that have no link to each other.
        for (office, member) in
            offices.iter().flat_map(|office| offices.iter().map(move |member| (office, member)))
        {
            let wanted = if office.name == member.name { "this peer" } else { "connected" };
            let is_listed = || (office.state_of(&member.name)? == wanted).then_some(());
            wait::until(&format!("{} lists {} as '{wanted}'", office.name, member.name), SOON, is_listed)
                .with_context(|| format!("{:?}", office.json("members")))?;
        }
        let listed = offices[4].json("members").context("members")?;
        ensure!(listed["members"].as_array().is_some_and(|members| members.len() == 5), "{listed}");
        ensure!(
            listed["warning"].as_str().is_some_and(|warning| warning.contains("only office")),
            "{listed}"
        );
        figure(&format!("{behind_nat} of 5 behind NATs: one network after {took:.1?}"))?;
    }
    Ok(())
}

#[test]
fn a_member_whose_line_is_cut_is_soon_shown_as_away_also_by_members_without_a_link_to_it()
-> anyhow::Result<()> {
    let lab = lab_or_skip!();
    let homes = [lab.public.gateway(Ports::Random)?, lab.public.gateway(Ports::Random)?];
    let office = Office::start("office", lab.public.host()?, &["init", "acme", "--name", "office"])?;
    let berlin = office.admit("berlin", homes[0].lan.host()?)?;
    let paris = office.admit("paris", homes[1].lan.host()?)?;
    await_everywhere(&[&office, &berlin, &paris], "hello")?;
    let reported = wait::until("the office passes the report of paris on to berlin", SOON, || {
        berlin.member("paris").filter(|paris| paris["transactions"] == 3)
    })?;
    ensure!(
        reported["linked"] == false && reported["behind"] == 0 && reported["dashboard"] == "",
        "{reported}"
    );

    // No connection is closed, so only the silence tells.
    paris.host.fall_silent()?;
    paris
        .host
        .script("nft 'add chain inet silent out { type filter hook output priority 0; policy drop; }'")?;
    let began = Stopwatch::start();
    let metric = r#"sorcha_peer_member_away_seconds{member="paris"}"#;
    for member in [&office, &berlin] {
        let is_away = || (member.status()?["away"][0]["name"] == "paris").then_some(());
        wait::until(&format!("{} shows paris as away", member.name), SOON, is_away)?;
    }
    let took = began.elapsed();
    // Other tests delay the commands that look.
    let limit = Duration::from_secs(if std::env::var_os("SORCHA_MEASURE").is_some() { 5 } else { 10 });
    ensure!(began.elapsed_without_load() < limit, "it took {took:?}");
    wait::until("the metric counts", SOON, || {
        berlin.host.enter(|| plain::metric("127.0.0.1:7452", metric)).ok()?.filter(|seconds| *seconds > 0)
    })?;
    await_everywhere(&[&office, &berlin], "meanwhile")?;
    let away = berlin.member("paris").context("it is listed")?;
    ensure!(away["state"] == "away" && away["behind"] == 2, "{away}");
    figure(&format!("shown everywhere after {took:.1?}"))
}

#[test]
fn an_invitation_admits_one_machine() -> anyhow::Result<()> {
    let lab = lab_or_skip!();
    let office = Office::start("office", lab.public.host()?, &["init", "acme", "--name", "office"])?;
    let invitation = office.manage(&["invite", "berlin"])?.ok()?.text();
    let berlin = Office::start("berlin", lab.public.host()?, &["join", invitation.trim()])?;
    let thief = lab.public.host()?;
    let directory = tempfile::tempdir()?;
    let path = |name: &str| directory.path().join(name).display().to_string();
    let join = |invitation: &str| {
        let arguments =
            ["join", invitation, "--no-start", "--config", &path("peer.yaml"), "--state", &path("state")];
        programs::run(&mut thief.run(programs::command("sorcha-peer").args(arguments)))
    };
    let again = join(invitation.trim())?;
    ensure!((again.code, again.err.contains("used by another machine")) == (Some(4), true), "{}", again.err);
    let incomplete = join(&invitation.trim()[..50])?;
    ensure!(
        (incomplete.code, incomplete.err.contains("whole line")) == (Some(2), true),
        "{}",
        incomplete.err
    );
    // A member that is no issuer says who is.
    let refused = berlin.manage(&["invite", "oslo"])?;
    ensure!((refused.code, refused.err.contains("on office")) == (Some(4), true), "{}", refused.err);
    // Berlin passes the request of a new member on to the office, which that one cannot reach.
    let hidden = lab.public.gateway(Ports::Kept)?;
    let at_berlin = format!("{}:7450", berlin.host.ipv4);
    let through = office.manage(&["invite", "oslo", "--address", &at_berlin])?.ok()?.text();
    let oslo = Office::start("oslo", hidden.lan.host()?, &["join", through.trim()])?;
    await_everywhere(&[&office, &berlin, &oslo], "hello")
}

#[test]
fn a_stolen_laptop_is_out_within_seconds() -> anyhow::Result<()> {
    let lab = lab_or_skip!();
    let office = Office::start("office", lab.public.host()?, &["init", "acme", "--name", "office"])?;
    let berlin = office.admit("berlin", lab.public.host()?)?;
    let mut laptop = office.admit("laptop", lab.public.host()?)?;
    await_mesh(&[&office, &berlin, &laptop])?;
    let began = Stopwatch::start();
    office.confirm(&["remove", "laptop"])?.ok()?;
    wait::until("the laptop has no link", SOON, || (laptop.links() == 0).then_some(()))?;
    let took = began.elapsed();
    ensure!(began.elapsed_without_load() < Duration::from_secs(10), "it took {took:?}");
    let fault =
        || Some(laptop.status()?["certificateFault"].as_str()?.contains("was removed")).filter(|it| *it);
    wait::until("the laptop says why", SOON, fault).with_context(|| format!("{:?}", laptop.status()))?;
    berlin.await_state("laptop", "removed")?;
    // A restart does not help it, and the others go on.
    laptop.restart()?;
    await_everywhere(&[&office, &berlin], "without it")?;
    ensure!(laptop.links() == 0);
    figure(&format!("out everywhere after {took:.1?}"))
}

#[test]
fn a_stolen_and_a_lost_issuer_are_replaced_by_one_command_each() -> anyhow::Result<()> {
    let lab = lab_or_skip!();
    let mut office = Office::start("office", lab.public.host()?, &["init", "acme", "--name", "office"])?;
    let code = office.recovery_code()?;
    let paris = office.admit("paris", lab.public.host()?)?;
    paris.manage(&["promote", "--code-file", &code])?.ok()?;
    let berlin = paris.admit("berlin", lab.public.host()?)?;
    await_mesh(&[&office, &paris, &berlin])?;

    let began = Stopwatch::start();
    office.confirm(&["remove", "paris", "--code-file", &code])?.ok()?;
    wait::until("paris has no link", SOON, || (paris.links() == 0).then_some(()))?;
    let stolen = began.elapsed();
    ensure!(began.elapsed_without_load() < Duration::from_secs(10), "it took {stolen:?}");
    // Its certificates are worth nothing, and berlin has another one.
    wait::until("berlin is linked", SOON, || (berlin.links() == 1).then_some(()))
        .with_context(|| format!("{:?}\n{}", berlin.status(), berlin.output("err")))?;
    await_everywhere(&[&office, &berlin], "without paris")?;

    // The disk of the only issuer is lost.
    let code = std::fs::read_to_string(code)?;
    office.stop()?;
    let began = Stopwatch::start();
    wait::until("the office is away", SOON, || (berlin.state_of("office")? == "away").then_some(()))?;
    let noticed = began.elapsed();
    ensure!(began.elapsed_without_load() < Duration::from_secs(5), "it took {noticed:?}");
    let status = berlin.cli(&["status"])?.ok()?.text();
    ensure!(status.contains("away          office since "), "{status}");
    let typed = berlin.path("code");
    std::fs::write(&typed, code)?;
    berlin.manage(&["promote", "--code-file", &typed])?.ok()?;
    let office = berlin.admit("office", lab.public.host()?)?;
    await_everywhere(&[&office, &berlin], "with a new disk")?;
    figure(&format!("a stolen issuer is out after {stolen:.1?}"))
}

/// Days from one look at the network to the next: fewer than from a renewal to the end of a certificate.
const STEP_DAYS: i64 = 8;
/// Days of a test; `SORCHA_DAYS` sets another number.
const DAYS: i64 = 120;

#[test]
fn a_network_needs_no_person_while_its_offices_come_and_go_for_months() -> anyhow::Result<()> {
    require!(lab::check_needs(&[]));
    let days = std::env::var("SORCHA_DAYS").map_or(Ok(DAYS), |days| days.parse())?;
    let lab = Lab::new()?;
    let folder = tempfile::tempdir()?;
    let began = Instant::now();
    let clock = Clock::make(folder.path())?;
    let init = ["init", "acme", "--name", "office"];
    let program = PeerProgram::current().with_clock(&clock);
    let mut offices = vec![Office::start_program(&program, "office", lab.public.host()?, &init)?];
    for name in ["paris", "berlin", "oslo", "rome"] {
        let office = offices[0].admit(name, lab.public.host()?)?;
        offices.push(office);
    }
    let code = offices[0].recovery_code()?;
    offices[1].manage(&["promote", "--code-file", &code])?.ok()?;
    await_mesh(&offices.iter().collect::<Vec<_>>())?;
    // Each is away for seven steps at a time, first the one that renews all certificates.
    let is_away = |office: usize, step: i64| (1..=7).contains(&((step + 9 * office as i64) % 45));
    for step in 1..=days / STEP_DAYS {
        clock.set(step * STEP_DAYS * 24 * 3600)?;
        for (index, office) in offices.iter_mut().enumerate() {
            match (is_away(index, step), office.peer.is_some()) {
                (true, true) => office.stop()?,
                (false, false) => office.restart()?,
                _ => {}
            }
        }
        let present: Vec<&Office> = offices.iter().filter(|office| office.peer.is_some()).collect();
        for office in &present {
            wait::until(&format!("{} is linked and has a valid certificate", office.name), SOON, || {
                let status = office.status()?;
                let is_fine = status["peersLinked"].as_u64()? >= present.len() as u64 - 1
                    && status["certificateFault"] == "";
                is_fine.then_some(())
            })
            .with_context(|| {
                format!("day {}: {:?}\n{}", step * STEP_DAYS, office.status(), office.output("err"))
            })?;
        }
    }
    figure(&format!("{days} days in {:.0?}", began.elapsed()))
}

#[test]
fn a_network_can_move_to_an_operator() -> anyhow::Result<()> {
    let lab = lab_or_skip!();
    let office = Office::start("office", lab.public.host()?, &["init", "acme", "--name", "office"])?;
    office.cli(&["submit", "--text", "from before"])?.ok()?;
    // The operator goes on with the office's authority.
    let ca = office.directory.path().join("operator/moved/ca");
    std::fs::create_dir_all(&ca)?;
    for file in ["ca.crt", "ca.key"] {
        std::fs::copy(office.directory.path().join("state/members/issuer").join(file), ca.join(file))?;
    }
    let manifest = "apiVersion: sorcha.org/v1alpha1\nkind: SorchaPeerNetwork\nmetadata: {name: moved}\n\
                    spec:\n  replicas: 2\n  networkId: acme\n  tls: {trustDomain: acme}\n  \
                    bootstrap: {addresses: ['127.0.0.1:7450']}\n";
    std::fs::write(office.path("network.yaml"), manifest)?;
    let directory = office.directory.path();
    let files =
        SupervisorFiles { state: directory.join("operator"), ..SupervisorFiles::in_directory(directory) };
    let supervisor = Supervisor::spawn(office.host.run(&programs::command("sorcha-operator")), &files)?;
    supervisor.process.await_ready("the operator's peers are linked to the office", SOON, || {
        (office.links() == 2).then_some(())
    })?;
    office.cli(&["submit", "--text", "from after", "--ack", "2", "--wait", "20s"])?.ok()?;
    supervisor.process.stop_within(SOON).map(drop)
}
