//! Results for each event of a batch, and batches that wait for their turn.

use anyhow::{Context as _, ensure};
use sorcha_e2e::client::text;

use crate::failover::caller::{events_of, on_both_apis};
use crate::failover::group::ids;

#[test]
fn each_event_of_a_batch_is_acknowledged_failed_or_returned() -> anyhow::Result<()> {
    on_both_apis(|caller| {
        let orders = caller.publish(&["orders"; 6])?;
        let batch = caller.take_exactly(6, "")?;
        ensure!(ids(&batch) == orders);
        caller.finish(&batch, "results=aaf-a&reason=unreadable")?;
        let again = caller.expect("", &[2, 3, 5].map(|index: usize| orders[index].clone()))?;
        for (id, attempt) in [(&orders[2], 2), (&orders[3], 1), (&orders[5], 1)] {
            let event = events_of(&again).find(|event| event["id"] == *id).context("it has come")?;
            ensure!(event["attempt"] == attempt, "{event}");
        }

        let orders = caller.publish(&["orders"; 3])?;
        let batch = caller.take_exactly(3, "")?;
        for results in ["--a", "a-a", "a-a"] {
            let answer = caller
                .post(&format!("extend?batch={}&lease=10m&results={results}", text(&batch["batch"])))?;
            ensure!(answer["extended"] == true, "{answer}");
        }
        caller.expect("", &[]).context("the second order is still leased")?;
        caller.post("release")?;
        caller.expect("", &orders[1..2]).map(drop)
    })
}

#[test]
fn an_ordered_consumer_does_not_overtake_the_batch_of_a_killed_worker() -> anyhow::Result<()> {
    on_both_apis(|caller| {
        let orders = caller.publish(&["orders"; 4])?;
        let abandoned = caller.take_exactly(2, "ordered=true")?;
        caller.expect("ordered=true", &[]).context("another batch is leased")?;
        caller.post(&format!("extend?batch={}&lease=1s", text(&abandoned["batch"])))?;
        let batches = caller.expect("ordered=true", &orders)?;
        ensure!(batches.iter().flat_map(ids).eq(orders), "{batches:?}");
        Ok(())
    })
}
