//! The bridge reports transactions that Sorcha stores outside the dockets. The events follow Sorcha's source;
//! no real service has confirmed them.

use anyhow::{Context as _, ensure};
use serde_json::{Value, json};
use sorcha_e2e::client::text;

use crate::bridge::advice::find_problem;
use crate::bridge::installation::docket::{milliseconds, now, sha256, unique};
use crate::bridge::installation::redis::skip_without_redis;
use crate::bridge::site::{self, Sharing, Site};
use crate::bridge::{A_WHILE, REGISTER};

const CODE: &str = "TransactionOutsideDockets";
const STREAM: &str = "sorcha:events:transaction:confirmed";

/// Stores and announces a transaction, and returns its id. `entry` is the id in the stream, or `*` for now.
fn store(site: &Site, wallet: &str, docket: Option<u64>, entry: &str) -> anyhow::Result<String> {
    let id = sha256(&unique());
    let transaction = json!({ "txId": id, "senderWallet": wallet, "docketNumber": docket });
    site.installation
        .registers
        .with(REGISTER, |register| register.transactions.insert(id.clone(), transaction))
        .context("the register exists")?;
    let event = json!({ "transactionId": id, "registerId": REGISTER, "senderWallet": wallet }).to_string();
    site.installation.redis.client().run(&[
        "XADD",
        STREAM,
        entry,
        "type",
        "TransactionConfirmedEvent",
        "data",
        &event,
    ])?;
    Ok(id)
}

fn await_report(site: &Site, id: &str) -> anyhow::Result<Value> {
    site.bridge.await_register(REGISTER, "the transaction is reported", |status| {
        status["state"] == "current"
            && find_problem(status, CODE).is_some_and(|problem| text(&problem["message"]).contains(id))
    })
}

#[test]
fn an_action_outside_the_dockets_is_reported_where_it_was_stored_also_after_a_restart() -> anyhow::Result<()>
{
    skip_without_redis!();
    for site in &mut site::start_sharing(Sharing::Private, ["home", "copy"])? {
        let yesterday = milliseconds(&now()) - 25 * 3_600_000;
        store(site, "ws1abc", None, &format!("{yesterday}-0"))?;
        store(site, "ws1abc", Some(0), "*")?;
        store(site, "system", None, "*")?;
        store(site, "system:validator-registry", None, "*")?;
        site.installation.redis.client().run(&["XADD", STREAM, "*", "data", "not JSON"])?;
        site::ensure_throughout(A_WHILE, || {
            let status = site.bridge.register(REGISTER);
            ensure!(find_problem(&status, CODE).is_none(), "{status}");
            Ok(())
        })?;

        let id = store(site, "ws1abc", None, "*")?;
        await_report(site, &id)?;
        site.bridge.start()?;
        await_report(site, &id)?;
    }
    Ok(())
}
