//! The home decides which installations read a register and submit to it, and its choices last.

use anyhow::{Context as _, ensure};
use serde_json::{Value, json};
use sorcha_e2e::client::{items, text};
use sorcha_e2e::{store_files, wait};

use crate::bridge::installation::docket::unique;
use crate::bridge::installation::redis::skip_without_redis;
use crate::bridge::installation::submission::{self, valid};
use crate::bridge::site::{self, Sharing, Site, ensure_throughout};
use crate::bridge::{A_WHILE, REGISTER, SOON};

/// Each installation has its own register of this id.
const SYSTEM_REGISTER: &str = "aebf26362e079087571ac0932d4db973";

fn ensure_submission_refused(site: &Site) -> anyhow::Result<()> {
    let answer = site.installation.blueprints.try_submit(&valid(REGISTER))?;
    let body = answer.json();
    ensure!(
        answer.code == 403 && body["isValid"] == false && body["errors"][0]["message"].is_string(),
        "{}: {answer:?}",
        site.name
    );
    Ok(())
}

/// Seals a docket, and checks that `member` gets it and `excluded` does not, in its installation or in its
/// peer.
fn ensure_excluded(home: &Site, member: Option<&Site>, excluded: &Site) -> anyhow::Result<()> {
    let before = excluded.height(REGISTER);
    let number = home.height(REGISTER);
    home.seal(REGISTER, 1);
    member.map_or(Ok(()), |member| member.await_copy_of(home, REGISTER))?;
    let hash = home
        .installation
        .registers
        .with(REGISTER, |register| text(&register.dockets[&number]["hash"]).to_owned());
    let hash = hash.context("the home has the register")?;
    std::thread::sleep(A_WHILE);
    ensure!(excluded.height(REGISTER) == before, "{} has got a docket", excluded.name);
    let is_stored = |site: &Site| store_files::find_in_log(&site.peer.solo.state(), &hash).is_ok();
    ensure!(
        member.is_none_or(is_stored) && !is_stored(excluded),
        "the peer of {} has the docket",
        excluded.name
    );
    Ok(())
}

/// Publishes a submission on the register's open label, past the bridge, and checks that the home's validator
/// does not get it.
fn ensure_open_label_ignored(home: &Site, sender: &Site, member: &Site) -> anyhow::Result<()> {
    let body = valid(REGISTER);
    let label = format!("sorcha/{REGISTER}/submissions");
    let held = |site: &Site| store_files::find_in_log(&site.peer.solo.state(), submission::id(&body)).ok();
    sender.peer.solo.cli(&["submit", "--register", &label, "--text", &body.to_string()])?.ok()?;
    wait::until("the home's peer has it", SOON, || held(home))?;
    member.submit_and_await(REGISTER)?;
    ensure!(
        home.installation.validator.times_submitted(submission::id(&body)) == 0,
        "{} has submitted",
        sender.name
    );
    Ok(())
}

#[test]
fn a_private_register_reaches_its_members_in_their_roles_and_no_other_peer() -> anyhow::Result<()> {
    skip_without_redis!();
    let [home, berlin, auditor, outsider] = &mut site::start(["home", "berlin", "auditor", "outsider"])?;
    home.bridge.cli(&["share", &REGISTER[..8], "--with", "berlin", "--readers", "auditor"])?;
    let shared = home.bridge.await_state(REGISTER, "current")?;
    ensure!(shared["sharing"] == "private" && shared["readers"] == json!([auditor.uri()]), "{shared}");
    ensure!(items(&shared["writers"]).contains(&berlin.uri().into()), "{shared}");
    for (member, may_submit) in [(&*berlin, true), (&*auditor, false)] {
        let offer = member.await_offer(REGISTER)?;
        ensure!(
            offer["sharing"] == "private" && offer["maySubmit"] == may_submit && offer["home"] == home.uri(),
            "{offer}"
        );
        ensure!(member.bridge.get("/api/registers/available")[0]["isPublic"] == false);
        member.subscribe(REGISTER)?;
        member.await_copy_of(home, REGISTER)?;
    }
    ensure_submission_refused(auditor)?;
    ensure!(outsider.bridge.get("/bridge/available") == json!([]));
    ensure!(outsider.bridge.try_cli(&["subscribe", REGISTER])?.code == Some(4));

    // The outsider's settings name the register, as if it were public.
    outsider.bridge.set("REGISTERS", format!("{REGISTER}=home"));
    outsider.bridge.start()?;
    ensure_excluded(home, Some(auditor), outsider)?;
    for sender in [&*outsider, &*auditor] {
        ensure_open_label_ignored(home, sender, berlin)?;
    }

    home.bridge.cli(&["share", REGISTER, "--with", "auditor", "--readers", "berlin"])?;
    for (member, may_submit) in [(&*berlin, false), (&*auditor, true)] {
        member.bridge.await_answer("/bridge/available", |offers| offers[0]["maySubmit"] == may_submit)?;
    }
    ensure_submission_refused(berlin)?;
    auditor.submit_and_await(REGISTER)
}

#[test]
fn a_member_that_is_taken_out_keeps_what_it_has_and_gets_nothing_more() -> anyhow::Result<()> {
    skip_without_redis!();
    let [home, berlin, paris] = &mut site::start_sharing(Sharing::Private, ["home", "berlin", "paris"])?;
    home.bridge.cli(&["unshare", REGISTER, "paris"])?;
    ensure_excluded(home, Some(berlin), paris)?;
    paris.bridge.await_state(REGISTER, "failed")?;
    ensure_submission_refused(paris)?;
    ensure!(paris.height(REGISTER) == 3);

    home.bridge.cli(&["unshare", REGISTER])?;
    berlin.bridge.await_error(REGISTER, "no longer shares")?;
    home.bridge.start()?;
    ensure_excluded(home, None, berlin)?;
    ensure!(home.bridge.register(REGISTER).is_null() && berlin.bridge.get("/bridge/available") == json!([]));
    ensure_submission_refused(berlin)?;
    home.submit_and_await(REGISTER)?;

    // Sharing again does not bring the other member back.
    home.bridge.cli(&["share", REGISTER, "--with", "paris"])?;
    paris.await_copy_of(home, REGISTER)?;
    let public = home.bridge.try_cli(&["share", REGISTER, "--public"])?;
    ensure!(public.code == Some(4) && public.err.contains("has been private"), "{public:?}");
    ensure_excluded(home, Some(paris), berlin)
}

#[test]
fn a_public_register_is_made_private_from_now_on() -> anyhow::Result<()> {
    skip_without_redis!();
    for sharing in [Sharing::Public, Sharing::Listed] {
        let [home, berlin, outsider] = &mut site::start_sharing(sharing, ["home", "berlin", "outsider"])?;
        ensure!(home.bridge.register(REGISTER)["sharing"] == "public");
        ensure!(home.bridge.cli(&["status"])?.contains("every peer"), "status does not say who can read it");
        outsider.submit_and_await(REGISTER)?;
        home.bridge.cli(&["share", REGISTER, "--with", "berlin"])?;
        ensure_excluded(home, Some(berlin), outsider).with_context(|| format!("{sharing:?}"))?;
        outsider.bridge.await_register(REGISTER, "it says that it gets nothing", |register| {
            register["state"] != "current"
        })?;
        if sharing == Sharing::Listed {
            // The last step of the guide.
            berlin.bridge.set("SUBSCRIBE", format!("{REGISTER}=home"));
            for site in [&mut *home, &mut *berlin] {
                site.bridge.settings.remove("REGISTERS");
                site.bridge.start()?;
            }
        }
        ensure_open_label_ignored(home, outsider, berlin)?;
        ensure!([&*home, &*berlin].iter().all(|site| site.bridge.register(REGISTER)["sharing"] == "private"));
    }
    Ok(())
}

#[test]
fn a_register_that_was_made_private_does_not_become_public_by_itself() -> anyhow::Result<()> {
    skip_without_redis!();
    let [home, berlin, outsider] = &mut site::start_sharing(Sharing::Public, ["home", "berlin", "outsider"])?;
    home.installation.registers.update(REGISTER, "advertise", true);
    home.bridge.set("SHARE_ADVERTISED", "true");
    home.bridge.set("SHARE_WITH", format!("{REGISTER}=berlin"));
    home.bridge.start()?;
    berlin.bridge.await_register(REGISTER, "it is private", |register| register["sharing"] == "private")?;
    home.bridge.settings.remove("SHARE_WITH");
    home.bridge.start()?;
    ensure_excluded(home, None, outsider).context("the setting was removed")?;

    // With an empty disk, the peer first hears only the outsider, which has the choice to share publicly and
    // not the later one.
    home.bridge.cli(&["share", REGISTER, "--with", "berlin"])?;
    berlin.await_copy_of(home, REGISTER)?;
    home.bridge.process.kill();
    home.peer.lose_disk()?;
    for site in [&*home, &*berlin] {
        site.peer.set_cut(true);
    }
    home.peer.start()?;
    home.bridge.start()?;
    home.seal(REGISTER, 1);
    std::thread::sleep(A_WHILE / 2);
    home.peer.set_cut(false);
    ensure_excluded(home, None, outsider).context("the peer has lost its disk")?;
    ensure!(outsider.height(REGISTER) == 3);
    berlin.peer.set_cut(false);
    berlin.await_copy_of(home, REGISTER)
}

#[test]
fn a_submission_that_crosses_a_change_of_the_sharing_is_sealed_or_shown_as_refused() -> anyhow::Result<()> {
    skip_without_redis!();
    // Each with whether the copy may still submit afterwards.
    let changes = [
        (Sharing::Public, &["share", REGISTER, "--with", "copy"][..], true),
        (Sharing::Public, &["unshare", REGISTER], false),
        (Sharing::Private, &["share", REGISTER, "--readers", "copy"], false),
        (Sharing::Private, &["unshare", REGISTER, "copy"], false),
    ];
    for (sharing, args, may_submit) in changes {
        let [home, copy] = &site::start_sharing(sharing, ["home", "copy"])?;
        copy.peer.set_cut(true);
        let body = valid(REGISTER);
        let id = copy.submit(&body)?;
        home.bridge.cli(args)?;
        copy.peer.set_cut(false);
        let is_sealed = || copy.installation.registers.times_sealed(REGISTER, &id) == 1;
        wait::until("it is sealed or refused", SOON, || {
            (is_sealed() || copy.bridge.submission(REGISTER, &id)["state"] == "refused").then_some(())
        })
        .with_context(|| format!("{args:?}: {}", copy.bridge.register(REGISTER)))?;
        if may_submit {
            copy.await_sealed(REGISTER, &copy.submit(&body)?)?;
        }
        let times = home.installation.registers.times_sealed(REGISTER, &id);
        ensure!(times == usize::from(may_submit), "{args:?}: it is sealed {times} times");
    }
    Ok(())
}

#[test]
fn choices_outlast_restarts_and_the_disk_of_a_peer() -> anyhow::Result<()> {
    skip_without_redis!();
    let mut sites = site::start_sharing(Sharing::Private, ["home", "copy"])?;
    let [public, unshared, unsubscribed] = &[(); 3].map(|()| unique());
    let [home, copy] = &sites;
    for id in [public, unshared, unsubscribed] {
        home.create(id, "More", 1);
        home.bridge.cli(&["share", id, "--public"])?;
        copy.subscribe(id)?;
        copy.await_copy_of(home, id)?;
    }
    home.bridge.cli(&["unshare", unshared])?;
    copy.bridge.cli(&["unsubscribe", unsubscribed])?;
    copy.bridge.await_error(unshared, "no longer shares")?;
    for (index, is_disk_lost) in [(0, false), (1, false), (0, true), (1, true)] {
        let site = &mut sites[index];
        site.bridge.process.stop()?;
        if is_disk_lost {
            site.peer.lose_disk()?;
        }
        site.peer.start()?;
        site.bridge.start()?;
        let [home, copy] = &sites;
        let check = || {
            for id in [unshared, unsubscribed, public, REGISTER] {
                home.seal(id, 1);
            }
            for id in [public, REGISTER] {
                copy.await_copy_of(home, id)?;
                copy.submit_and_await(id)?;
            }
            copy.bridge.await_state(unsubscribed, "unsubscribed")?;
            ensure!(
                copy.height(unshared) == 1
                    && copy.height(unsubscribed) == 1
                    && home.bridge.register(unshared).is_null()
            );
            ensure!(home.bridge.register(REGISTER)["sharing"] == "private");
            Ok(())
        };
        check().with_context(|| {
            format!("{} was restarted; its disk was lost: {is_disk_lost}", sites[index].name)
        })?;
    }
    Ok(())
}

#[test]
fn settings_state_the_same_choices_and_no_command_changes_them() -> anyhow::Result<()> {
    skip_without_redis!();
    let mut sites = site::prepare(["home", "berlin", "paris", "auditor"])?;
    sites[0].create(REGISTER, "Orders", 3);
    sites[0].bridge.set("SHARE_WITH", format!("{REGISTER}=berlin,{REGISTER}={}", sites[2].uri()));
    sites[0].bridge.set("SHARE_READERS", format!("{REGISTER}=auditor"));
    sites[1..].iter_mut().for_each(|site| site.bridge.set("SUBSCRIBE", format!("{REGISTER}=home")));
    site::launch(&mut sites)?;
    let [home, berlin, paris, auditor] = &mut sites;
    [&*berlin, &*paris, &*auditor].into_iter().try_for_each(|copy| copy.await_copy_of(home, REGISTER))?;
    paris.submit_and_await(REGISTER)?;
    ensure_submission_refused(auditor)?;
    for args in
        [&["unshare", REGISTER][..], &["unshare", REGISTER, "berlin"], &["share", REGISTER, "--public"]]
    {
        let output = home.bridge.try_cli(args)?;
        ensure!(output.code == Some(4) && output.err.contains("setting"), "{args:?}: {output:?}");
    }

    // The docket waits for the start of the bridge, whose settings no longer name paris.
    let before = paris.height(REGISTER);
    home.bridge.process.kill();
    home.seal(REGISTER, 1);
    home.bridge.set("SHARE_WITH", format!("{REGISTER}=berlin"));
    home.bridge.start()?;
    paris.bridge.await_state(REGISTER, "failed")?;
    ensure_excluded(home, Some(berlin), paris)?;
    ensure!(paris.height(REGISTER) == before, "paris has got the docket that waited");
    Ok(())
}

#[test]
fn advertised_registers_are_shared_only_by_the_setting_and_never_the_system_register() -> anyhow::Result<()> {
    skip_without_redis!();
    let mut sites = site::prepare(["home", "copy"])?;
    let unadvertised = unique();
    let later = unique();
    for (id, is_advertised) in
        [(REGISTER, true), (SYSTEM_REGISTER, true), (&unadvertised, false), (&later, false)]
    {
        sites[0].create(id, "Orders", 1);
        sites[0].installation.registers.update(id, "advertise", is_advertised);
    }
    sites[1].bridge.set("SHARE_ADVERTISED", "true");
    site::launch(&mut sites)?;
    let [home, copy] = &mut sites;
    let offered =
        |offers: &Value| items(offers).iter().map(|offer| text(&offer["id"]).to_owned()).collect::<Vec<_>>();
    let ensure_offered = |site: &Site, ids: &[&str]| {
        ensure_throughout(A_WHILE, || {
            let offers = site.bridge.get("/bridge/available");
            ensure!(offered(&offers) == ids, "{}: {offers}", site.name);
            Ok(())
        })
    };
    // As the Register Service does at its start; the route takes no token.
    let advertisements =
        [REGISTER, &unadvertised].map(|id| json!({ "registerId": id, "name": "Orders", "isPublic": true }));
    let bulk = json!({ "advertisements": advertisements, "fullSync": true });
    home.bridge.send("POST", "/api/registers/bulk-advertise", None, &bulk)?;
    ensure_offered(copy, &[])?;

    home.bridge.set("SHARE_ADVERTISED", "true");
    home.bridge.start()?;
    home.bridge.send("POST", "/api/registers/bulk-advertise", None, &bulk)?;
    copy.subscribe(REGISTER)?;
    copy.await_copy_of(home, REGISTER)?;
    // A copy is no source, whatever its record says.
    copy.installation.registers.update(REGISTER, "advertise", true);
    ensure_offered(copy, &[REGISTER])?;
    ensure!(
        home.bridge.get("/bridge/available") == json!([])
            && copy.bridge.register(REGISTER)["role"] == "replica"
    );
    ensure!(
        home.bridge
            .try_cli(&["share", SYSTEM_REGISTER, "--public"])?
            .code
            .is_some_and(|code| code == 2 || code == 4)
    );

    home.installation.registers.update(&later, "advertise", true);
    home.installation.registers.update(REGISTER, "advertise", false);
    copy.bridge.await_answer("/bridge/available", |offers| offered(offers) == [later.as_str()])?;
    copy.bridge.await_error(REGISTER, "no longer shares").map(drop)
}

#[test]
fn what_cannot_be_shared_is_refused_by_name() -> anyhow::Result<()> {
    skip_without_redis!();
    let [home, copy] = &site::start_sharing(Sharing::Private, ["home", "copy"])?;
    let unknown = unique();
    let similar = format!("{}{}", &REGISTER[..8], "0".repeat(24));
    home.create(&similar, "Similar", 1);
    let cases = [
        (home, &["share", &unknown, "--public"][..], unknown.as_str()),
        (home, &["share", &REGISTER[..8], "--public"], &REGISTER[..8]),
        (home, &["share", &similar, "--with", "Not A Peer"], "Not A Peer"),
        (home, &["share", &similar], "--with"),
        (home, &["share", &similar, "--public", "--with", "copy"], "--public"),
        (home, &["subscribe", REGISTER], REGISTER),
        (copy, &["share", REGISTER, "--public"], REGISTER),
    ];
    for (site, args, named) in cases {
        let output = site.bridge.try_cli(args)?;
        ensure!(matches!(output.code, Some(2 | 4)) && output.err.contains(named), "{args:?}: {output:?}");
    }
    ensure!(
        home.bridge.register(&similar).is_null() && home.bridge.register(REGISTER)["sharing"] == "private"
    );
    Ok(())
}
