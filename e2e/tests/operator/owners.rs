//! Scaling down removes the owner of a private register that a command has created, with a real `sorcha-peer`
//! in every pod.

use anyhow::ensure;
use serde_json::json;
use sorcha_e2e::space::{SOON, on_newest_server};
use sorcha_e2e::wait;

use crate::peers::{cli, network};

const MEMBER: &str = "a-peers-0";
const OWNER: &str = "a-peers-2";

#[test]
fn the_status_reports_that_the_last_owner_was_scaled_away_and_its_advice_cures_that() -> anyhow::Result<()> {
    on_newest_server("peers_last_owner", |space| {
        let register = |pod: &str, args: &[&str]| {
            wait::until(&format!("{pod} runs register {args:?}"), SOON, || {
                cli(space, pod, &[&["register"], args].concat()).ok()?.ok().ok()
            })
        };
        let remove_owner = || {
            space.change("a", &json!({ "replicas": 2 }))?;
            wait::until("the owner's pod goes", SOON, || {
                space.get("pods", OWNER).ok()?.is_none().then_some(())
            })
        };
        let _operator = space.operator()?;
        network(space, 3, &json!({}))?;
        register(OWNER, &["create", "orders", "--members", "a-peers-0,a-peers-1,a-peers-2"])?;
        register(MEMBER, &["show", "orders"])?;

        remove_owner()?;
        let advice = format!("register add NAME {MEMBER} --owner");
        let held = space.await_held("sorchapeernetworks", "a", |held| {
            held["status"]["problems"].to_string().contains(&advice)
        })?;
        ensure!(!held["status"].to_string().contains("orders"), "it names the register: {}", held["status"]);

        space.change("a", &json!({ "replicas": 3 }))?;
        space.await_ready("a")?;
        register(OWNER, &["add", "orders", MEMBER, "--owner"])?;
        remove_owner()?;
        register(MEMBER, &["add", "orders", "a-peers-1", "--owner"])?;
        space
            .await_held("sorchapeernetworks", "a", |held| {
                !held["status"].to_string().contains("OwnerRemoved")
            })
            .map(drop)
    })
}
