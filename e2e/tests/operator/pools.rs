//! The pools of a network form one network.

use serde_json::json;
use sorcha_e2e::space::{condition, on_newest_server};

#[test]
fn peers_of_two_pools_link_without_the_default_pool() -> anyhow::Result<()> {
    on_newest_server("peers_of_two_pools_link_without_the_default_pool", |space| {
        let _operator = space.operator()?;
        let pools = json!([{ "name": "east", "replicas": 2 }, { "name": "west", "replicas": 2 }]);
        space.network("a", &json!({ "replicas": 0, "pools": pools }))?;
        space.await_ready("a")?;
        space.await_held("sorchapeernetworks", "a", |held| {
            condition(held, "Linked").is_some_and(|linked| linked["status"] == "True")
                && held["status"]["health"] == "working"
        })?;
        Ok(())
    })
}
