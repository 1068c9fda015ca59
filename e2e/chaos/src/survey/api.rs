//! Asks a peer's local API what it holds and reports. An error means that the peer gave no usable answer.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Context, Result, ensure};
use serde::Deserialize;
use serde::de::{DeserializeOwned, IgnoredAny};

use crate::journal::Problem;
use crate::world::Machine;

/// The largest page of transactions that a peer gives.
const PAGE_SIZE: usize = 1000;

/// The ids that a peer lists in one register.
#[derive(Default)]
pub(super) struct Holdings {
    pub(super) with_body: BTreeSet<String>,
    pub(super) erased: BTreeSet<String>,
    pub(super) void: BTreeSet<String>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Status {
    caught_up: bool,
    #[serde(default)]
    removed: bool,
    #[serde(default)]
    confined_to_lan: bool,
    #[serde(default)]
    delivery_waits: Vec<IgnoredAny>,
    problems: Vec<ListedProblem>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct ListedProblem {
    code: String,
    subject: String,
    message: String,
    next_step: String,
}

#[derive(Deserialize)]
struct Page {
    transactions: Vec<Transaction>,
    next: u64,
    head: u64,
}

#[derive(Deserialize)]
struct Transaction {
    id: String,
    register: String,
    #[serde(default)]
    erased: bool,
}

#[derive(Deserialize)]
struct CursorList {
    cursors: Vec<Cursor>,
}

#[derive(Deserialize)]
struct Cursor {
    name: String,
    #[serde(default)]
    parked: u64,
}

#[derive(Deserialize)]
struct ParkedList {
    parked: Vec<TransactionId>,
}

#[derive(Deserialize)]
struct TransactionId {
    id: String,
}

#[derive(Deserialize)]
struct RegisterList {
    registers: Vec<PrivateRegister>,
}

/// A private register as one peer knows it.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct PrivateRegister {
    pub(super) name: String,
    /// Their URIs.
    pub(super) members: Vec<String>,
    /// A list of registers leaves them out.
    #[serde(default)]
    void_transactions: Vec<TransactionId>,
}

fn get<T: DeserializeOwned>(machine: &Machine, path: &str) -> Result<T> {
    serde_json::from_value(machine.get(path)?).with_context(|| format!("the answer to {path} is malformed"))
}

/// Whether the peer answers, and says that it lacks nothing and waits for no other peer. A removed peer can
/// exchange nothing more.
pub(super) fn is_caught_up(machine: &Machine) -> bool {
    get::<Status>(machine, "/v1/status").is_ok_and(|status| {
        status.removed || (status.caught_up && !status.confined_to_lan && status.delivery_waits.is_empty())
    })
}

pub(super) fn list_problems(machine: &Machine) -> Result<Vec<Problem>> {
    let convert = |ListedProblem { code, subject, message, next_step }| Problem {
        code,
        subject,
        text: format!("{message} {next_step}"),
    };
    let status: Status = get(machine, "/v1/status")?;
    Ok(status.problems.into_iter().map(convert).collect())
}

/// The private registers that the peer knows.
pub(super) fn list_registers(machine: &Machine) -> Result<Vec<PrivateRegister>> {
    Ok(get::<RegisterList>(machine, "/v1/registers")?.registers)
}

/// All transactions that the peer lists, by register.
pub(super) fn list_holdings(machine: &Machine) -> Result<BTreeMap<String, Holdings>> {
    let mut registers = BTreeMap::<String, Holdings>::new();
    for PrivateRegister { name, .. } in list_registers(machine)? {
        let register: PrivateRegister = get(machine, &format!("/v1/registers/{name}"))?;
        let ids = register.void_transactions.into_iter().map(|transaction| transaction.id);
        registers.entry(name).or_default().void.extend(ids);
    }
    let mut after = 0;
    loop {
        let page: Page = get(machine, &format!("/v1/transactions?after={after}&limit={PAGE_SIZE}"))?;
        for Transaction { id, register, erased } in page.transactions {
            let holdings = registers.entry(register).or_default();
            let ids = if erased { &mut holdings.erased } else { &mut holdings.with_body };
            ids.insert(id);
        }
        if page.next >= page.head {
            return Ok(registers);
        }
        ensure!(
            page.next > after,
            "the list of transactions stops at {after}, before its end at {}",
            page.head
        );
        after = page.next;
    }
}

/// The ids of the parked transactions, for each consumer whose cursor the peer knows.
pub(super) fn list_parked(machine: &Machine) -> Result<BTreeMap<String, BTreeSet<String>>> {
    let mut consumers = BTreeMap::<String, BTreeSet<String>>::new();
    for Cursor { name, parked } in get::<CursorList>(machine, "/v1/cursors")?.cursors {
        // A cursor of the port for applications is listed as `application/cursor`.
        let consumer = name.split_once('/').map_or(name.as_str(), |(_, cursor)| cursor);
        let ids = consumers.entry(consumer.to_owned()).or_default();
        if parked > 0 {
            let list: ParkedList = get(machine, &format!("/v1/cursors/{}/parked", name.replace('/', "%2F")))?;
            ids.extend(list.parked.into_iter().map(|transaction| transaction.id));
        }
    }
    Ok(consumers)
}
