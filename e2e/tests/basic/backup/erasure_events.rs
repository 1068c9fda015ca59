//! Subscribers that ask for erasures get an event, so that they can erase their copies. Others notice
//! nothing.

use std::process::Command;

use anyhow::{Context as _, ensure};
use serde_json::{Value, json};
use sorcha_e2e::client::{await_answer, await_count, items, request, submit, text};
use sorcha_e2e::peer::Solo;
use sorcha_e2e::peers::{network, start_linked};
use sorcha_e2e::worker::Worker;
use sorcha_e2e::{needs, require, wait};

use crate::backup::harness::{ORDERS, SOON, create_orders, erase_and_wait, marked_body, tail};

/// A subscriber of server-sent events.
struct Subscriber(Worker);

impl Subscriber {
    /// Returns once it has got all that the peer holds.
    fn start(peer: &Solo, query: &str) -> anyhow::Result<Self> {
        let mut curl = Command::new("curl");
        curl.args(["--silent", "--show-error", "--no-buffer", "--noproxy", "*"]);
        let subscriber =
            Self(Worker::start(curl.arg(format!("http://{}/v1/subscribe?{query}", peer.api())))?);
        subscriber.await_text("caught-up")?;
        Ok(subscriber)
    }

    fn await_text(&self, part: &str) -> anyhow::Result<()> {
        let arrived = wait::until(part, SOON, || self.0.output().contains(part).then_some(()));
        arrived.with_context(|| self.0.output() + &self.0.errors())
    }

    /// The events so far, each with its name in the field `event`, as `take` has them.
    fn events(&self) -> Vec<Value> {
        let parse = |block: &str| {
            let field = |name| block.lines().find_map(|line| line.strip_prefix(name));
            let mut data: Value = serde_json::from_str(field("data:")?).ok()?;
            data["event"] = field("event:")?.trim().into();
            Some(data)
        };
        self.0.output().split("\n\n").filter_map(parse).collect()
    }
}

/// Each event as its name and the ids in it, without those that only say where the subscription is.
fn summarise(events: &[Value]) -> Vec<Value> {
    let summarise = |event: &Value| match text(&event["event"]) {
        "open" | "caught-up" => None,
        "transaction" => Some(json!(["transaction", event["id"]])),
        "erasure" => Some(json!(["erasure", event["register"], event["transactions"], event["reason"]])),
        _ => Some(event.clone()),
    };
    events.iter().filter_map(summarise).collect()
}

/// Takes and acknowledges batches of a cursor until it has got `count` events and a further batch is empty.
fn take(peer: &Solo, cursor: &str, query: &str, count: usize) -> anyhow::Result<Vec<Value>> {
    let mut events = Vec::new();
    let mut done = String::new();
    let taken = wait::until(&format!("{count} events of cursor {cursor}"), SOON, || {
        let batch = request(peer, "POST", &format!("/v1/cursors/{cursor}/take?wait=200ms&{query}{done}"))
            .ok()?
            .json();
        events.extend(summarise(items(&batch["events"])));
        done = Some(text(&batch["batch"]))
            .filter(|it| !it.is_empty())
            .map_or_default(|it| format!("&done={it}"));
        (events.len() >= count && done.is_empty()).then_some(())
    });
    taken.with_context(|| format!("{events:?}"))?;
    Ok(events)
}

#[test]
fn subscribers_that_ask_get_the_erasure_also_after_an_absence_and_others_go_on_past_it() -> anyhow::Result<()>
{
    const ASKING: &str = "from=earliest&erasures=true";
    const PLAIN: &str = "from=earliest";
    require!(needs::program("curl"));
    let [owner, member] = &network(["owner", "member"])?;
    let [_owner_runs, member_runs] = start_linked([owner, member])?;
    create_orders(owner, &[member])?;
    let erased = submit(owner, ORDERS, &marked_body(1, 200))?;
    await_count(member, 1)?;
    let original = json!(["transaction", erased]);
    let erasure = json!(["erasure", ORDERS, [erased], "request 2027-014"]);
    let [asking, plain] = [Subscriber::start(member, ASKING)?, Subscriber::start(member, PLAIN)?];
    let elsewhere = Subscriber::start(member, &format!("{ASKING}&register=news"))?;
    for (cursor, query) in [("asking", ASKING), ("away", ASKING), ("plain", PLAIN)] {
        assert_eq!(take(member, cursor, query, 1)?, std::slice::from_ref(&original));
    }
    tail(member, &["--cursor", "stream", "--yes", "--count", "1"])?;

    // No transaction follows that could wake the subscriptions.
    erase_and_wait(owner, std::slice::from_ref(&erased))?;
    asking.await_text("request 2027-014")?;
    assert_eq!(take(member, "asking", ASKING, 1)?, std::slice::from_ref(&erasure));
    let id = submit(owner, ORDERS, b"later")?;
    let later = json!(["transaction", id]);
    let news = submit(owner, "news", b"later")?;
    elsewhere.await_text(&news)?;
    assert_eq!(summarise(&elsewhere.events()), [json!(["transaction", news])]);
    let in_orders = |mut events: Vec<Value>| {
        events.retain(|event| event[1] != news);
        events
    };
    for (subscriber, expected) in
        [(asking, json!([original, erasure, later])), (plain, json!([original, later]))]
    {
        subscriber.await_text(&id)?;
        assert_eq!(json!(in_orders(summarise(&subscriber.events()))), expected);
    }

    member_runs.stop()?;
    let _member_runs = member.start()?;
    let missed = [erasure, later.clone()];
    assert_eq!(in_orders(take(member, "away", ASKING, 3)?), missed);
    let returned = Subscriber::start(member, "cursor=stream&erasures=true")?;
    assert_eq!(in_orders(summarise(&returned.events())), missed);
    // The cursor `new` has not got the transaction before its erasure.
    for cursor in ["plain", "new"] {
        assert_eq!(in_orders(take(member, cursor, PLAIN, 2)?), std::slice::from_ref(&later), "{cursor}");
        await_answer(member, &format!("/v1/cursors/{cursor}"), |cursor| cursor["behind"] == 0)?;
    }
    let printed = member.cli(&["tail", "--erasures", "--no-follow"])?.ok()?;
    ensure!(printed.err.contains(&format!("erased in register {ORDERS}: {erased}")), "{}", printed.err);
    Ok(())
}
