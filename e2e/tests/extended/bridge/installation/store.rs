//! What a Register Service stores, with its traps: nothing that is written is checked, a repeated docket is
//! confirmed or refused depending on the storage, and the height is set to whatever was written last.

use std::collections::{BTreeMap, HashMap};
use std::time::Instant;

use http::StatusCode;
use serde_json::{Value, json};
use sorcha_e2e::client::{items, text};

use super::docket::{cut_to_milliseconds, milliseconds, now};

/// How a Register Service stores dockets.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) enum Storage {
    /// A docket that exists stays, and writing it again is confirmed.
    #[default]
    MongoDb,
    /// Writing a docket or a transaction again fails. A restart loses everything.
    Memory,
}

#[derive(Debug, Clone, Default)]
pub(crate) struct Register {
    pub(crate) record: Value,
    pub(crate) dockets: BTreeMap<u64, Value>,
    /// By id.
    pub(crate) transactions: HashMap<String, Value>,
    pub(crate) stored_at: HashMap<u64, Instant>,
    /// Whether a write has lowered the height.
    pub(crate) has_fallen: bool,
    /// The height at other installations, as it was last reported to a later Sorcha.
    pub(crate) network_height: Option<u64>,
    /// The transactions that were stored with each docket.
    ids: HashMap<u64, Vec<String>>,
}

#[derive(Debug, Default)]
pub(crate) struct Store {
    pub(crate) storage: Storage,
    /// Whether this is a later version of Sorcha than the recorded one.
    pub(super) is_later: bool,
    pub(crate) registers: BTreeMap<String, Register>,
    /// So many of the next dockets that come by HTTP are confirmed and not stored.
    pub(crate) dropped_writes: u32,
    pub(crate) deletions: u32,
}

impl Register {
    /// The number of the next docket.
    pub(crate) fn height(&self) -> u64 {
        self.record["height"].as_u64().unwrap_or_default()
    }

    /// The transactions of a docket by time. Those of one millisecond come in any order: here, against that
    /// of the docket.
    pub(crate) fn transactions_of(&self, number: u64) -> Vec<&Value> {
        let ids = self.ids.get(&number).into_iter().flatten().rev();
        let mut transactions: Vec<&Value> = ids.map(|id| &self.transactions[id]).collect();
        transactions.sort_by_cached_key(|transaction| milliseconds(&transaction["timeStamp"]));
        transactions
    }
}

impl Store {
    /// Adds a register without dockets. `wanted` has the fields of the request that initiates one.
    pub(crate) fn create(&mut self, wanted: &Value) {
        let id = text(&wanted["registerId"]);
        let now = now();
        let mut record = json!({
            "id": id, "name": wanted["name"], "description": wanted["description"], "height": 0, "status": 1,
            "advertise": wanted["advertise"] == true, "isFullReplica": true, "createdAt": now,
            "updatedAt": now, "votes": null,
        });
        let field = if self.is_later { "syncState" } else { "tenantId" };
        record[field] = wanted[field].clone();
        self.registers.insert(id.to_owned(), Register { record, ..Register::default() });
    }

    /// Stores whatever comes, and returns the docket that was sent, even where another stays.
    pub(crate) fn write(&mut self, id: &str, request: &Value) -> Result<Value, StatusCode> {
        let number = request["docketNumber"].as_u64().unwrap_or_default();
        let is_memory = self.storage == Storage::Memory;
        if self.is_later && request["votes"].is_string() {
            return Err(StatusCode::BAD_REQUEST);
        }
        if self.is_later && number == 0 && !self.registers.contains_key(id) {
            self.create(&json!({ "registerId": id, "name": "replica", "advertise": true }));
        }
        if !self.registers.contains_key(id) {
            return Err(StatusCode::NOT_FOUND);
        }
        for transaction in items(&request["transactions"]) {
            // The transaction names its register, not the path.
            let Some(register) = self.registers.get_mut(text(&transaction["registerId"])) else { continue };
            let key = text(&transaction["txId"]);
            if !register.transactions.contains_key(key) {
                let mut transaction = transaction.clone();
                transaction["docketNumber"] = number.into();
                transaction["timeStamp"] = cut_to_milliseconds(&transaction["timeStamp"]);
                register.transactions.insert(key.to_owned(), transaction);
                register.ids.entry(number).or_default().push(key.to_owned());
            } else if is_memory {
                return Err(StatusCode::INTERNAL_SERVER_ERROR);
            }
        }
        let register = self.registers.get_mut(id).ok_or(StatusCode::NOT_FOUND)?;
        if is_memory && register.dockets.contains_key(&number) {
            return Err(StatusCode::INTERNAL_SERVER_ERROR);
        }
        let mut docket = json!({
            "id": number, "registerId": id, "previousHash": text(&request["previousHash"]), "hash": request["docketHash"],
            "transactionIds": request["transactionIds"], "timeStamp": cut_to_milliseconds(&request["createdAt"]), "state": 4,
            "metaData": {
                "registerId": id, "transactionType": 0, "blueprintId": null, "instanceId": null, "actionId": null,
                "nextActionId": null, "trackingData": null,
            },
            "votes": request["proposerValidatorId"],
        });
        if self.is_later {
            docket["votes"] = items(&request["votes"]).into();
            for field in ["proposerValidatorId", "merkleRoot"] {
                docket[field] = request[field].clone();
            }
        }
        register.dockets.entry(number).or_insert_with(|| docket.clone());
        register.stored_at.entry(number).or_insert_with(Instant::now);
        register.has_fallen |= number + 1 < register.height();
        register.record["height"] = (number + 1).into();
        register.record["updatedAt"] = now();
        Ok(docket)
    }

    pub(super) fn has_transaction(&self, register: &str, id: &str) -> bool {
        self.registers.get(register).is_some_and(|register| register.transactions.contains_key(id))
    }
}
