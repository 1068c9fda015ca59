//! The stand-ins give the answers that Sorcha's services gave (e2e/fixtures/sorcha), and bridges copy the
//! recorded registers.

use std::collections::BTreeMap;

use anyhow::{Context as _, ensure};
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use jiff::Timestamp;
use serde_json::value::RawValue;
use serde_json::{Value, json};
use sorcha_e2e::client::{items, text};

use crate::bridge::installation::Installation;
use crate::bridge::installation::docket::{self};
use crate::bridge::installation::redis::skip_without_redis;
use crate::bridge::installation::server::send;
use crate::bridge::installation::submission::{self, VALIDATE};
use crate::bridge::installation::tenant::ORGANISATION;
use crate::bridge::{REGISTER, site};

const VALIDATOR: &str = include_str!("../../../fixtures/sorcha/validator.json");
const REGISTERS: &str = include_str!("../../../fixtures/sorcha/registers.json");

#[test]
fn the_validator_answers_and_seals_as_recorded() -> anyhow::Result<()> {
    skip_without_redis!();
    // A payload is hashed in the order of its fields, so the requests are sent as they are written.
    let requests: BTreeMap<&str, BTreeMap<&str, &RawValue>> = serde_json::from_str(VALIDATOR)?;
    let cases: Value = serde_json::from_str(VALIDATOR)?;
    let valid = &cases["valid"]["request"];
    let register = text(&valid["registerId"]);
    let recorded_at = text(&valid["createdAt"]).parse::<Timestamp>()?;
    let Installation { tenant, registers, validator, blueprints, .. } = &Installation::start()?;
    registers.create(register, "Recorded");
    blueprints.publish(&json!({ "id": valid["blueprintId"] }))?;
    for (name, raw) in requests {
        let case = &cases[name];
        let created = text(&case["request"]["createdAt"]);
        let moved = Timestamp::now() - recorded_at.duration_since(created.parse()?);
        let request = raw["request"].get().replace(created, &moved.to_string());
        let token = (name != "no token").then(|| tenant.tokens().service());
        let answer = send(&validator.server.address, "POST", VALIDATE, token.as_deref(), &request)?;
        let comparable = |body: &str| match serde_json::from_str(body) {
            Ok(Value::Object(mut fields)) => json!([fields.remove("addedAt").is_some(), fields]),
            _ => body.into(),
        };
        ensure!(
            case["status"] == answer.code && comparable(&answer.body) == comparable(text(&case["answer"])),
            "{name}: {answer:?}"
        );
        validator.seal_pool();
        let is_sealed = registers.times_sealed(register, submission::id(&case["request"])) == 1;
        ensure!(case["sealed"] == is_sealed, "{name}");
    }
    Ok(())
}

#[test]
fn the_validator_keeps_its_traps() -> anyhow::Result<()> {
    skip_without_redis!();
    let Installation { tenant, registers, validator, .. } = &Installation::start()?;
    registers.create(REGISTER, "Orders");
    validator.seal_every(None);
    let submit = |token: &str, body: &Value| {
        send(&validator.server.address, "POST", VALIDATE, Some(token), &body.to_string())
            .map(|answer| answer.code)
    };
    let [repeated, forgotten] = [(); 2].map(|()| submission::valid(REGISTER));
    let early = submission::changed(REGISTER, &json!({ "previousTransactionId": submission::id(&repeated) }));
    let administrator = tenant.tokens().administrator();
    ensure!(submit(&tenant.tokens().user(Some(ORGANISATION), &["Member"]), &repeated)? == 403);
    ensure!(submit(&Installation::start()?.tenant.tokens().service(), &repeated)? == 401);
    ensure!(submit(&administrator, &forgotten)? == 200);
    validator.restart()?;
    for body in [&repeated, &early] {
        ensure!(submit(&administrator, body)? == 200);
    }
    validator.seal_pool();
    ensure!(submit(&administrator, &repeated)? == 200);
    validator.seal_pool();
    let sealed =
        [&repeated, &forgotten, &early].map(|body| registers.times_sealed(REGISTER, submission::id(body)));
    ensure!(sealed == [2, 0, 0], "{sealed:?}");
    Ok(())
}

#[test]
fn the_tenant_service_introspects_a_hundred_tokens_a_minute() -> anyhow::Result<()> {
    skip_without_redis!();
    let tenant = &Installation::start()?.tenant;
    let introspect = |token: String| {
        let body = json!({ "token": token }).to_string();
        send(
            &tenant.server.address,
            "POST",
            "/api/auth/token/introspect",
            Some(&tenant.tokens().service()),
            &body,
        )
    };
    let user = introspect(tenant.tokens().administrator())?.json();
    ensure!(
        user["active"] == true && user["orgId"] == ORGANISATION && user["roles"] == json!(["Administrator"]),
        "{user}"
    );
    ensure!(introspect(Installation::start()?.tenant.tokens().service())?.json()["active"] == false);
    for _ in 2..100 {
        ensure!(introspect(tenant.tokens().service())?.json()["clientId"] == "service-blueprint");
    }
    ensure!(introspect(tenant.tokens().service())?.code == 429);
    Ok(())
}

/// Writes the recorded registers through the Register Service's route, and returns them.
fn load(installation: &Installation) -> anyhow::Result<Vec<Value>> {
    let recorded: BTreeMap<String, Value> = serde_json::from_str(REGISTERS)?;
    let service = &installation.registers;
    let token = installation.tenant.tokens().service();
    for register in recorded.values() {
        let id = text(&register["record"]["id"]);
        service.with_store(|store| {
            store.create(&submission::change(register["record"].clone(), &json!({ "registerId": id })));
        });
        service.update(id, "createdAt", register["record"]["createdAt"].clone());
        for entry in items(&register["dockets"]) {
            let docket = &entry["docket"];
            let request = json!({
                "docketNumber": docket["id"], "previousHash": docket["previousHash"], "docketHash": docket["hash"],
                "createdAt": docket["timeStamp"], "transactionIds": docket["transactionIds"], "proposerValidatorId": docket["votes"],
                "transactions": entry["transactions"],
            });
            let path = format!("/api/registers/{id}/dockets");
            ensure!(send(&service.server.address, "POST", &path, None, &request.to_string())?.code == 401);
            ensure!(
                send(&service.server.address, "POST", &path, Some(&token), &request.to_string())?.code == 201
            );
        }
    }
    Ok(recorded.into_values().collect())
}

#[test]
fn registers_are_hashed_stored_and_returned_as_recorded() -> anyhow::Result<()> {
    skip_without_redis!();
    let installation = Installation::start()?;
    let token = installation.tenant.tokens().service();
    for register in load(&installation)? {
        let id = text(&register["record"]["id"]);
        let get = |path: String| {
            let path = format!("/api/registers/{id}{path}");
            send(&installation.registers.server.address, "GET", &path, Some(&token), "")
                .map(|answer| answer.json())
        };
        let record =
            submission::change(get(String::new())?, &json!({ "updatedAt": register["record"]["updatedAt"] }));
        ensure!(record == register["record"], "{record}");
        for (number, entry) in (0..).zip(items(&register["dockets"])) {
            let recorded = &entry["docket"];
            let transactions = items(&entry["transactions"]);
            ensure!(get(format!("/dockets/{number}"))? == *recorded, "{recorded}");
            ensure!(get(format!("/dockets/{number}/transactions"))? == entry["transactions"], "{recorded}");
            // A transaction that an earlier docket has is not stored again, so this docket's hash cannot be
            // computed.
            let [transaction] = transactions else { continue };
            let built = docket::build(
                id,
                number,
                text(&recorded["previousHash"]),
                &recorded["timeStamp"],
                transactions,
            );
            ensure!(built["docketHash"] == recorded["hash"], "{recorded}");
            ensure!(seal_again(transaction)? == *transaction, "{transaction}");
        }
    }
    Ok(())
}

/// What the stand-in validator makes of the submission from which a recorded transaction came.
fn seal_again(transaction: &Value) -> anyhow::Result<Value> {
    let metadata = &transaction["metaData"];
    let payload = &transaction["payloads"][0];
    let submitted = json!({
        "transactionId": transaction["txId"], "registerId": transaction["registerId"], "blueprintId": metadata["blueprintId"],
        "actionId": metadata["actionId"].to_string(), "payloadHash": payload["hash"], "createdAt": transaction["timeStamp"],
        "signatures": [{ "publicKey": transaction["senderWallet"], "signatureValue": transaction["signature"] }],
    });
    let made = submission::to_transaction(
        &submitted,
        &String::from_utf8(URL_SAFE_NO_PAD.decode(text(&payload["data"]))?)?,
    );
    Ok(submission::change(made, &json!({ "docketNumber": transaction["docketNumber"] })))
}

#[test]
fn the_recorded_registers_are_copied_exactly() -> anyhow::Result<()> {
    skip_without_redis!();
    let mut sites = site::prepare(["home", "copy"])?;
    let recorded = load(&sites[0].installation)?;
    let listed: Vec<String> =
        recorded.iter().map(|register| format!("{}=home", text(&register["record"]["id"]))).collect();
    for site in &mut sites {
        site.bridge.set("REGISTERS", listed.join(","));
    }
    site::launch(&mut sites)?;
    let [home, copy] = &sites;
    for record in recorded.iter().map(|register| &register["record"]) {
        let id = text(&record["id"]);
        copy.await_copy_of(home, id).with_context(|| record.to_string())?;
        let copied = copy.installation.registers.record(id);
        ensure!(
            copied["name"] == record["name"] && copied["description"] == record["description"],
            "{copied}"
        );
    }
    Ok(())
}
