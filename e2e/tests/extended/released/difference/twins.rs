//! Two peers with one identity and copies of one store, which a release wrote before it was killed: one runs
//! that release, one today's program.

use std::collections::BTreeSet;
use std::process::Command;
use std::time::Duration;

use anyhow::Context as _;
use serde_json::Value;
use sorcha_e2e::peer::Solo;
use sorcha_e2e::peers::bootstrap;
use sorcha_e2e::process::Process;
use sorcha_e2e::programs::{command_of, run};
use sorcha_e2e::released::{Release, Released};
use sorcha_e2e::{plain, wait};

/// Fields whose values depend on the process or on the moment, in lower case and without underscores. Only
/// their presence is compared.
const VOLATILE: &[&str] = &[
    "agems",
    "addresses",
    "batch",
    "freebytes",
    "generation",
    "storebytes",
    "storelivebytes",
    // These two follow from the size of the store.
    "reclaimablebytes",
    "reservebytes",
    "uptimems",
    "version",
    "lasterror",
    "statereason",
];
/// Fields that hold a position.
const POSITIONS: &[&str] = &["position", "next", "head", "from", "to"];
/// Cursors whose first transaction has failed, and waits for its next attempt.
pub(super) const FAILING_CURSORS: &[&str] = &["to-park", "to-drop"];

pub(super) struct Twins {
    pub(super) released: Solo,
    pub(super) today: Solo,
    release: Release,
    /// The headers of the stored transactions.
    stored: Vec<Value>,
    ids: BTreeSet<String>,
    /// When the store was copied.
    copied_unix_ms: u64,
}

impl Twins {
    pub(super) fn prepare(programs: &Released) -> anyhow::Result<Self> {
        let released = Solo::prepare("stored")?.by(&programs.peer);
        let stored = fill(&released, programs)?;
        let today = Solo::prepare("stored")?;
        let mut copy = Command::new("cp");
        run(copy.arg("-a").args([released.state(), released.path().join("tls")]).arg(today.path()))?.ok()?;
        let ids = stored.iter().filter_map(|header| header["id"].as_str().map(str::to_owned)).collect();
        let copied_unix_ms = jiff::Timestamp::now().as_millisecond().try_into()?;
        Ok(Self { released, today, release: programs.release, stored, ids, copied_unix_ms })
    }

    /// Starts both, and waits until each has failed to dial the stopped peer: until then it lists that peer
    /// as connected. If the release can set failing transactions aside, each twin then gets two cursors with
    /// such a transaction.
    pub(super) fn start(&self) -> anyhow::Result<[Process; 2]> {
        let running = [self.released.start()?, self.today.start()?];
        for twin in [&self.released, &self.today] {
            wait::until("the dial of the stopped peer has failed", Duration::from_secs(60), || {
                let answer: Value = serde_json::from_str(&plain::ask(&twin.api(), "/v1/peers")?.1).ok()?;
                let has_failed =
                    |peer: &Value| peer["lastError"].as_str().is_some_and(|error| !error.is_empty());
                answer["peers"].as_array()?.iter().all(has_failed).then_some(())
            })?;
            if self.release >= Release::Fourth {
                for cursor in FAILING_CURSORS {
                    fail_first(twin, cursor, "parkAfter=100&backoff=1m", "results=f")?;
                }
            }
        }
        Ok(running)
    }

    /// Waits until both have noticed that their subscribers have closed their connections.
    pub(super) fn await_unsubscribed(&self) {
        for twin in [&self.released, &self.today] {
            // If only one twin keeps a subscription, the comparison of the cursors reports it.
            let _in_time = wait::until("no cursor has a subscriber", Duration::from_secs(10), || {
                let answer: Value = serde_json::from_str(&plain::ask(&twin.api(), "/v1/cursors")?.1).ok()?;
                answer["cursors"].as_array()?.iter().all(|cursor| cursor["subscribed"] != true).then_some(())
            });
        }
    }

    fn last(&self, field: &str) -> u64 {
        self.stored.last().and_then(|header| header[field].as_u64()).unwrap_or_default()
    }

    /// Replaces the placeholders of a generated value, such as `{id}`.
    pub(super) fn expand(&self, value: &str) -> String {
        let id = |at: usize| self.stored[at]["id"].as_str().unwrap_or_default();
        [
            ("{id}", id(0).to_owned()),
            ("{ID}", id(0).to_uppercase()),
            ("{id-start}", id(0)[..10].to_owned()),
            ("{large-id}", id(1).to_owned()),
            ("{private-id}", id(self.stored.len() - 2).to_owned()),
            ("{position}", self.stored[3]["position"].to_string()),
            ("{head}", self.last("position").to_string()),
            ("{long}", "x".repeat(300)),
        ]
        .iter()
        .fold(value.to_owned(), |value, (placeholder, text)| value.replace(placeholder, text))
    }

    /// Replaces what must differ between the twins: ids, times and positions that are newer than the copy.
    /// Stored ones stay.
    pub(super) fn normalize(&self, value: Value) -> Value {
        // The reason of a ban is stored; any other is a message for people.
        let is_ban = value.get("who").is_some();
        let field = |(name, value): (String, Value)| {
            let key = name.replace('_', "").to_lowercase();
            let is_above = |limit: u64| value.as_u64().is_some_and(|number| number > limit);
            let is_new = VOLATILE.contains(&key.as_str())
                || key == "reason" && !is_ban
                || key == "id" && value.as_str().is_some_and(|id| !self.ids.contains(id))
                || key == "incarnation" && self.stored.iter().all(|header| header["incarnation"] != value)
                || key.ends_with("unixms") && is_above(self.copied_unix_ms)
                || POSITIONS.contains(&key.as_str()) && is_above(self.last("position"));
            (name, if is_new { "(new)".into() } else { self.normalize(value) })
        };
        match value {
            Value::Object(fields) => fields.into_iter().map(field).collect(),
            Value::Array(items) => items.into_iter().map(|item| self.normalize(item)).collect(),
            // This warning names the head of the store.
            Value::String(text) if text.contains("beyond the end of this store") => {
                text.replace(char::is_numeric, "").into()
            }
            other => other,
        }
    }
}

/// Lets the release store transactions of two origins, a large body, an outbox, a cursor, an idempotency key,
/// a ban and, if it can, a private register, parked transactions, an application's header and a mute. Returns
/// the headers.
fn fill(peer: &Solo, programs: &Released) -> anyhow::Result<Vec<Value>> {
    let cli = |at: &Solo, args: &[&str]| {
        run(command_of(&programs.peer).args(["--api", &at.api()]).args(args))?.ok()
    };
    let other = peer.beside("other")?.by(&programs.peer);
    other.configure(&bootstrap([peer]))?;
    let large = peer.path().join("large.bin");
    std::fs::write(&large, (0..70_000_u32).flat_map(u32::to_le_bytes).collect::<Vec<u8>>())?;
    let _killed_at_the_end = peer.start()?;
    let other_running = other.start()?;
    let held = ["--ack", "1", "--wait", "60s"];
    cli(
        peer,
        &[&["submit", "--text", "first", "--register", "orders", "--idempotency-key", "stored"], &held[..]]
            .concat(),
    )?;
    cli(
        peer,
        &[&["submit", large.to_str().context("a UTF-8 path")?, "--register", "files"], &held[..]].concat(),
    )?;
    for (at, register) in
        [(&other, "orders"), (peer, "notes"), (&other, ""), (peer, "a/b"), (&other, "grüße")]
    {
        cli(at, &[&["submit", "--text", register, "--register", register], &held[..]].concat())?;
    }
    if programs.release >= Release::Fourth {
        cli(peer, &[&["submit", "--text", "with a header", "--header", "kind:stored"], &held[..]].concat())?;
        cli(peer, &["tail", "--cursor", "moved", "--count", "1"])?;
        cli(peer, &["status", "mute", "CursorParked", "dropped"])?;
    }
    cli(peer, &["tail", "--cursor", "billing", "--count", "3"])?;
    cli(peer, &["ban", "203.0.113.0/24", "--reason", "stored"])?;
    other_running.stop()?;
    wait::until("the link has ended", Duration::from_secs(60), || {
        (peer.status().ok()?["peersLinked"] == 0).then_some(())
    })?;
    if programs.release >= Release::Second {
        cli(peer, &["register", "create", "payroll", "--members", &other.uri()])?;
    }
    // For the first release this is the label of an open register.
    cli(peer, &["submit", "--text", "salaries", "--register", "solo.test/payroll"])?;
    cli(peer, &["submit", "--text", "only here", "--register", "orders"])?;
    if programs.release >= Release::Third {
        park_first(peer, "retried")?;
        park_first(peer, "dropped")?;
    }
    let lines = cli(peer, &["tail", "--no-follow", "-o", "json"])?.text();
    Ok(lines.lines().map(serde_json::from_str).collect::<Result<_, _>>()?)
}

/// Makes a cursor that has failed at its first transaction. `failure` has the parameters that report this.
fn fail_first(peer: &Solo, cursor: &str, options: &str, failure: &str) -> anyhow::Result<()> {
    let take = |query: &str| {
        let path = format!("/v1/cursors/{cursor}/take?{options}&{query}");
        plain::request(&peer.api(), "POST", &path, None, &[], Duration::from_secs(60))
    };
    let taken = take("max=1&wait=30s")?.json();
    let answer =
        take(&format!("max=0&done={}&{failure}&reason=stored", taken["batch"].as_str().context("a batch")?))?;
    anyhow::ensure!(answer.code == 200, "{answer:?}");
    Ok(())
}

/// Makes a cursor that has parked its first transaction.
fn park_first(peer: &Solo, cursor: &str) -> anyhow::Result<()> {
    fail_first(peer, cursor, "parkAfter=1", "processed=0&failed=1")?;
    wait::until("the transaction is parked", Duration::from_secs(60), || {
        plain::ask(&peer.api(), &format!("/v1/cursors/{cursor}/parked"))?.1.contains("stored").then_some(())
    })
}
