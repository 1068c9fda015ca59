//! Each route and command demands what the service that it replaces demands, without exhausting the Tenant
//! Service.

use anyhow::ensure;
use serde_json::{Value, json};
use sorcha_e2e::client::text;
use sorcha_e2e::programs;

use crate::bridge::REGISTER;
use crate::bridge::installation::docket::unique;
use crate::bridge::installation::redis::skip_without_redis;
use crate::bridge::installation::server;
use crate::bridge::installation::submission::{self, VALIDATE, valid};
use crate::bridge::installation::tenant::ORGANISATION;
use crate::bridge::site::{self, Sharing, Site};

#[test]
fn a_submission_gets_the_validators_answer_to_its_token() -> anyhow::Result<()> {
    skip_without_redis!();
    let [home, copy] = &site::start_sharing(Sharing::Listed, ["home", "copy"])?;
    let local = unique();
    copy.create(&local, "Not shared", 1);
    for (site, other, register) in [(copy, home, REGISTER), (copy, home, &local), (home, copy, REGISTER)] {
        let tokens = site.tokens();
        let cases = [
            (None, 401),
            (Some("no-token".to_owned()), 401),
            (Some(other.tokens().service()), 401),
            (Some(tokens.service_for("service-blueprint", -3600)), 401),
            (Some(tokens.user(Some(ORGANISATION), &["Member"])), 403),
            (Some(tokens.user(None, &[])), 403),
            (Some(tokens.administrator()), 200),
            (Some(tokens.service()), 200),
        ];
        let bodies = cases.each_ref().map(|_| valid(register));
        for (index, ((token, code), body)) in cases.iter().zip(&bodies).enumerate() {
            let answer = site.bridge.send("POST", VALIDATE, token.as_deref(), body)?;
            ensure!(answer.code == *code, "token {index} at {} for {register}: {answer:?}", site.name);
        }
        site.submit_and_await(register)?;
        for ((_, code), body) in cases.iter().zip(&bodies) {
            if *code == 200 {
                site.await_sealed(register, submission::id(body))?;
            } else {
                ensure!(site.installation.registers.times_sealed(register, submission::id(body)) == 0);
            }
        }
    }

    // A genesis transaction needs a token too.
    let genesis = submission::changed(REGISTER, &json!({ "blueprintId": "genesis" }));
    ensure!(copy.bridge.send("POST", VALIDATE, None, &genesis)?.code == 401);
    Ok(())
}

#[test]
fn a_submission_for_a_copy_never_reaches_its_own_validator_however_it_is_spelt() -> anyhow::Result<()> {
    skip_without_redis!();
    let [home, copy] = &site::start_sharing(Sharing::Listed, ["home", "copy"])?;
    let token = copy.tokens().service();
    let local = unique();
    copy.create(&local, "Not shared", 1);
    let send = |body: &str| server::send(&copy.bridge.http, "POST", VALIDATE, Some(&token), body);
    for name in ["registerId", "REGISTERID"] {
        let twice = valid(&local).to_string().replacen('{', &format!(r#"{{"{name}":"{REGISTER}","#), 1);
        ensure!(send(&twice)?.code == 400, "{twice}");
    }
    let body = valid(REGISTER);
    let pascal_case =
        body.to_string().replace("registerId", "RegisterId").replace("transactionId", "TransactionId");
    ensure!(send(&pascal_case)?.code == 200);
    copy.await_sealed(REGISTER, submission::id(&body))?;
    ensure!(copy.installation.validator.server.requests() == 0);
    copy.await_copy_of(home, REGISTER)
}

#[test]
fn tokens_are_remembered_and_many_bad_ones_lock_no_service_out() -> anyhow::Result<()> {
    skip_without_redis!();
    let [home, copy] = &site::start_sharing(Sharing::Listed, ["home", "copy"])?;
    let tenant = &copy.installation.tenant.server;
    let submit = |token: &str| {
        copy.bridge.send("POST", VALIDATE, Some(token), &valid(REGISTER)).map(|answer| answer.code)
    };
    let known = copy.tokens().service();
    let foreign = home.tokens().service();
    let before = tenant.requests();
    for _ in 0..110 {
        ensure!(submit(&known)? == 200 && submit(&foreign)? == 401);
    }
    ensure!(tenant.requests() - before <= 4, "{} requests for two tokens", tenant.requests() - before);

    for _ in 0..150 {
        ensure!(submit(&home.tokens().service())? == 401);
    }
    ensure!(tenant.requests() < 100, "the Tenant Service got {} requests", tenant.requests());
    ensure!(submit(&copy.tokens().service())? == 200, "a new valid token is refused");

    // A token that cannot be checked is not accepted, and is not remembered as bad.
    let unchecked = copy.tokens().service();
    tenant.stop();
    let codes = [submit(&known)?, submit(&unchecked)?];
    tenant.start()?;
    ensure!(codes == [200, 503] && submit(&unchecked)? == 200, "{codes:?}");
    Ok(())
}

#[test]
fn a_remembered_token_is_refused_once_it_has_expired() -> anyhow::Result<()> {
    skip_without_redis!();
    let [_home, copy] = &site::start_sharing(Sharing::Listed, ["home", "copy"])?;
    // The first submission must arrive within this time, also on a busy machine.
    let lifetime_seconds: u32 = 15;
    let token = copy.tokens().service_for("service-blueprint", lifetime_seconds.into());
    let submit =
        || copy.bridge.send("POST", VALIDATE, Some(&token), &valid(REGISTER)).map(|answer| answer.code);
    ensure!(submit()? == 200);
    std::thread::sleep(std::time::Duration::from_secs(u64::from(lifetime_seconds) + 1));
    ensure!(submit()? == 401);
    Ok(())
}

#[test]
fn the_lists_of_registers_and_peers_need_a_token() -> anyhow::Result<()> {
    skip_without_redis!();
    let [home, copy] = &site::start_sharing(Sharing::Private, ["home", "copy"])?;
    home.bridge.await_answer("/api/peers/copy", |_| true)?;
    let foreign = copy.tokens().administrator();
    let member = home.tokens().user(Some(ORGANISATION), &["Member"]);
    let administrator = home.tokens().administrator();
    let own = ["/bridge/registers", "/bridge/available", "/bridge/installation"];
    let of_registers = ["/api/registers/available", "/api/registers/subscriptions", "/api/registers/cache"];
    let of_peers = ["/api/peers", "/api/peers/copy", "/api/peers/quality"];
    // Sorcha's gateway calls these without a token.
    let open = ["/api/health", "/api/peers/health", "/api/peers/connected", "/api/peers/stats"];
    for (paths, codes) in [
        (&own[..], [401, 401, 403, 200]),
        (&of_registers, [401, 401, 200, 200]),
        (&of_peers, [401, 401, 200, 200]),
        (&open, [200; 4]),
    ] {
        let tokens = [None, Some(foreign.as_str()), Some(member.as_str()), Some(administrator.as_str())];
        for path in paths {
            for (token, code) in tokens.into_iter().zip(codes) {
                let answer = home.bridge.send("GET", path, token, &Value::Null)?;
                ensure!(answer.code == code, "{path} should give {code}: {answer:?}");
            }
        }
    }
    for command in ["status", "available"] {
        let refused = programs::run(&mut home.bridge.command(&[command]))?;
        ensure!(refused.code == Some(4) && refused.err.contains("--token-file"), "{refused:?}");
        ensure!(run_with_token(home, &administrator, &[command])? == Some(0), "{command}");
    }
    Ok(())
}

/// Runs a command with a token in a file, and returns its exit code.
fn run_with_token(site: &Site, token: &str, args: &[&str]) -> anyhow::Result<Option<i32>> {
    let file = site.peer.solo.path().join("token");
    std::fs::write(&file, format!("{token}\n"))?;
    Ok(programs::run(site.bridge.command(args).arg("--token-file").arg(file))?.code)
}

#[test]
fn commands_that_change_what_is_shared_need_an_administrator() -> anyhow::Result<()> {
    skip_without_redis!();
    let [home, copy] = &site::start_sharing(Sharing::Private, ["home", "copy"])?;
    let unshared = unique();
    let tenant = home.installation.tenant.server.url();
    home.create(&unshared, "Payroll", 1);
    let share: &[&str] = &["share", &unshared, "--public"];
    let commands = [
        (home, copy, share),
        (home, copy, &["unshare", REGISTER]),
        (home, copy, &["recover", REGISTER, "--keep"]),
        (copy, home, &["unsubscribe", REGISTER, "--purge"]),
        (copy, home, &["save", REGISTER]),
        (copy, home, &["recopy", REGISTER]),
    ];
    for (site, other, args) in commands {
        for token in [site.tokens().user(Some(ORGANISATION), &["Member"]), other.tokens().administrator()] {
            ensure!(run_with_token(site, &token, args)? == Some(4), "{args:?}");
        }
    }
    for secret in [None, Some("wrong"), Some("peer-service-secret")] {
        let mut command = home.bridge.command(share);
        command.env("SORCHA_BRIDGE_SERVICES_TENANT", &tenant);
        let output = programs::run(
            command.envs(secret.map(|secret| ("SORCHA_BRIDGE_SERVICES_CLIENT_SECRET", secret))),
        )?;
        ensure!(output.code == Some(4), "{secret:?}: {output:?}");
    }
    // Sorcha's own route for advertising takes no token.
    let advertise = format!("/api/registers/{unshared}/advertise");
    ensure!(home.bridge.send("POST", &advertise, None, &json!({ "isPublic": true }))?.code == 200);
    home.seal(REGISTER, 1);
    copy.await_copy_of(home, REGISTER)?;
    ensure!(
        home.bridge.register(&unshared) == Value::Null
            && copy.installation.registers.with_store(|store| store.deletions) == 0
    );

    ensure!(run_with_token(home, &home.tokens().administrator(), share)? == Some(0));
    ensure!(text(&copy.await_offer(&unshared)?["name"]) == "Payroll");
    Ok(())
}
