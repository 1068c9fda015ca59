//! A cursor gets each transaction of its registers once, whatever it has read before.

use anyhow::{Context as _, ensure};
use http::Method;
use sorcha_e2e::wait;

use crate::failover::caller::{Api, Caller, on_both_apis};
use crate::failover::group::STEP_MAX;

/// What happens to the peers while the cursor reads other registers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Outage {
    None,
    /// The serving peer stops.
    Failover,
    /// All peers stop and start.
    Restart,
}

/// Reads orders, then refunds by mistake, and orders again after each kind of outage. `select` makes the
/// cursor read one register, and returns the query for that.
fn slip_and_return(
    caller: &mut Caller,
    select: impl Fn(&Caller, &str) -> anyhow::Result<String>,
) -> anyhow::Result<()> {
    let first = caller.publish(&["orders"; 3])?;
    let query = select(caller, "orders")?;
    caller.expect(&query, &first)?;
    for outage in [Outage::None, Outage::Failover, Outage::Restart] {
        if outage == Outage::Failover && caller.api == Api::Local {
            continue;
        }
        let waiting = caller.publish(&["orders"; 20])?;
        let query = select(caller, "refunds")?;
        caller.expect(&query, &[])?;
        let later = caller.publish(&["orders", "orders", "refunds"])?;
        caller.expect(&query, &later[2..])?;

        match outage {
            Outage::None => {}
            Outage::Failover => caller.stop_peer(caller.peer)?,
            Outage::Restart => {
                (0..caller.running.len()).try_for_each(|peer| caller.stop_peer(peer))?;
                caller.start_stopped_peers()?;
            }
        }
        // The wrong consumer is the first to reach the next peer or process.
        caller.expect(&query, &[]).with_context(|| format!("{outage:?}"))?;
        let query = select(caller, "orders")?;
        caller
            .expect(&query, &[&waiting[..], &later[..2]].concat())
            .with_context(|| format!("{outage:?}"))?;
        caller.start_stopped_peers()?;
    }
    Ok(())
}

#[test]
fn orders_wait_while_a_consumer_reads_another_register() -> anyhow::Result<()> {
    on_both_apis(|caller| slip_and_return(caller, |_, register| Ok(format!("register={register}"))))
}

#[test]
fn orders_wait_while_the_right_to_read_them_is_missing() -> anyhow::Result<()> {
    on_both_apis(|caller| {
        slip_and_return(caller, |caller, register| allow_only(caller, register).map(|()| String::new()))
    })
}

/// Lets the application read one register, and waits until all running peers know that.
fn allow_only(caller: &Caller, register: &str) -> anyhow::Result<()> {
    let file = caller.group.peers[0].path().join("applications/applications.yaml");
    let list = std::fs::read_to_string(&file)?;
    let right = format!("  read: [{register}]");
    let line = list.lines().find(|line| line.starts_with("  read:")).context("a right to read")?;
    std::fs::write(file.with_extension("new"), list.replace(line, &right))?;
    std::fs::rename(file.with_extension("new"), &file)?;
    for peer in (0..caller.running.len()).filter(|peer| caller.running[*peer].is_some()) {
        let code = |register: &str| {
            let answer =
                caller.send(peer, &Method::GET, &format!("/v1/transactions?latest=1&register={register}"));
            answer.map_or(0, |answer| answer.code)
        };
        wait::until("the right has changed", STEP_MAX, || {
            (code(register) == 200 && code("other") == 403).then_some(())
        })?;
    }
    Ok(())
}

/// Stops the peer that serves the cursor, and starts it again.
fn restart_server(caller: &mut Caller) -> anyhow::Result<()> {
    caller.stop_peer(caller.peer)?;
    caller.peer = (caller.peer + 1) % caller.running.len();
    caller.start_stopped_peers()
}

#[test]
fn any_number_of_separate_orders_waits_while_a_consumer_reads_another_register() -> anyhow::Result<()> {
    on_both_apis(|caller| {
        let first = caller.publish(&["orders"])?;
        caller.expect("register=orders", &first)?;
        caller.expect("register=refunds", &[])?;
        // A replica remembers 1,024 ranges of one origin's numbers.
        let published = caller.publish(&["orders", "refunds"].repeat(1_100))?;
        let [orders, refunds] =
            [0, 1].map(|first| published.iter().skip(first).step_by(2).cloned().collect::<Vec<_>>());
        caller.expect("register=refunds", &refunds)?;
        restart_server(caller)?;
        caller.expect("register=orders", &orders)?;
        caller.expect("register=orders&register=refunds", &[]).map(drop)
    })
}

#[test]
fn a_corrected_register_is_read_from_the_start_of_the_cursor() -> anyhow::Result<()> {
    const MISTYPED: &str = "register=orders&register=refund&from=latest";
    const CORRECTED: &str = "register=orders&register=refunds";
    on_both_apis(|caller| {
        caller.publish(&["orders", "refunds", "news"])?;
        caller.expect(MISTYPED, &[])?;
        let orders = caller.publish(&["orders"; 2])?;
        let refunds = caller.publish(&["refunds"; 5])?;
        let later = caller.publish(&["news", "orders"])?;
        caller.expect(MISTYPED, &[&orders[..], &later[1..]].concat())?;
        restart_server(caller)?;

        let batch = caller.take_exactly(2, CORRECTED)?;
        caller.finish(&batch, "")?;
        let cursor = caller.send(caller.peer, &Method::GET, "/v1/cursors/c")?.body;
        ensure!(cursor["behind"] == 3 && cursor["gap"] == false, "{cursor}");
        restart_server(caller)?;
        caller.expect(CORRECTED, &refunds[2..])?;
        caller.expect("", &later[..1]).map(drop)
    })
}

#[test]
fn only_active_consumers_of_other_registers_are_a_conflict() -> anyhow::Result<()> {
    on_both_apis(|caller| {
        let take = |caller: &Caller, query: &str| {
            caller.send(caller.peer, &Method::POST, &format!("/v1/cursors/c/take?{query}"))
        };
        caller.post("take?register=orders&register=refunds")?;
        let swapped = take(caller, "register=refunds&register=orders")?;
        ensure!(swapped.code == 200, "{swapped:?}");
        // On a busy machine, the first consumer may no longer count when the second one calls.
        let refusal = wait::until("another filter is refused", STEP_MAX, || {
            caller.post("take?register=orders&register=refunds").ok()?;
            take(caller, "register=orders").ok().filter(|answer| answer.code == 409)
        })?;
        ensure!(refusal.body["field"] == "cursor", "{refusal:?}");

        // The old version of the worker leaves after a failure.
        let order = caller.publish(&["orders"])?;
        let batch = caller.take_exactly(1, "register=orders&register=refunds")?;
        caller.finish(&batch, "processed=0")?;
        caller.expect("register=orders", &order).map(drop)
    })
}
