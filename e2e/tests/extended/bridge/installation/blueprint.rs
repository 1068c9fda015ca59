//! The steps of the Blueprint Service: it publishes a blueprint in its own Redis, seals it when an instance
//! starts, and waits for the docket of each action.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use anyhow::ensure;
use serde_json::{Value, json};
use sorcha_e2e::client::text;
use sorcha_e2e::wait;

use super::docket::{sha256, unique};
use super::redis::{RedisClient, blueprint_key};
use super::server::{self, lock};
use super::store::Store;
use super::submission::{self, VALIDATE};
use super::tenant::Tokens;

/// After this long without its docket, Sorcha reports an action as failed.
const CONFIRMED_WITHIN: Duration = Duration::from_secs(30);

pub(crate) struct BlueprintService {
    token: String,
    store: Arc<Mutex<Store>>,
    redis: RedisClient,
    /// Where it expects its validator.
    validator: String,
}

/// A running workflow.
pub(crate) struct Instance {
    register: String,
    blueprint: String,
    /// The id of its last transaction.
    pub(crate) previous: String,
}

pub(crate) fn blueprint(title: &str) -> Value {
    json!({ "id": unique(), "title": title, "version": 1, "actions": [{ "id": 0 }, { "id": 1 }] })
}

/// The submission that seals a blueprint in a register.
pub(crate) fn publication(register: &str, blueprint: &Value) -> Value {
    let id = text(&blueprint["id"]);
    let changes = json!({
        "transactionId": sha256(&format!("blueprint-publish-{register}-{id}")), "blueprintId": id, "actionId": "blueprint-publish",
        "previousTransactionId": null, "metadata": { "Type": "Control", "transactionType": "BlueprintPublish" },
    });
    submission::change(submission::with_payload(register, blueprint), &changes)
}

impl BlueprintService {
    pub(super) fn new(
        tokens: &Tokens,
        store: Arc<Mutex<Store>>,
        redis: RedisClient,
        validator: &str,
    ) -> Self {
        Self { token: tokens.service(), store, redis, validator: validator.to_owned() }
    }

    /// Makes a blueprint known to this installation's validator, and to no other.
    pub(crate) fn publish(&self, blueprint: &Value) -> anyhow::Result<()> {
        self.redis.run(&["SET", &blueprint_key(text(&blueprint["id"])), &blueprint.to_string()]).map(drop)
    }

    /// Publishes a blueprint and submits it to a register. Does not wait for its docket.
    pub(crate) fn start_instance(&self, register: &str, blueprint: &Value) -> anyhow::Result<Instance> {
        self.publish(blueprint)?;
        let previous = self.submit(&publication(register, blueprint))?;
        Ok(Instance { register: register.to_owned(), blueprint: text(&blueprint["id"]).to_owned(), previous })
    }

    /// Submits the next action, and waits for its docket.
    pub(crate) fn execute(&self, instance: &mut Instance, message: &str) -> anyhow::Result<()> {
        let payload =
            json!({ "type": "action", "previousTxId": instance.previous, "message": message, "n": unique() });
        let changes =
            json!({ "blueprintId": instance.blueprint, "previousTransactionId": instance.previous });
        instance.previous = self
            .submit(&submission::change(submission::with_payload(&instance.register, &payload), &changes))?;
        self.await_docket(instance)
    }

    /// Waits until the last transaction of an instance is in this installation's register.
    pub(crate) fn await_docket(&self, instance: &Instance) -> anyhow::Result<()> {
        wait::until(&format!("transaction {} is confirmed", instance.previous), CONFIRMED_WITHIN, || {
            lock(&self.store).has_transaction(&instance.register, &instance.previous).then_some(())
        })
    }

    /// Submits with this service's token, and returns the id. Fails unless the answer is the validator's for
    /// an accepted transaction.
    pub(crate) fn submit(&self, submission: &Value) -> anyhow::Result<String> {
        let answer = self.try_submit(submission)?;
        let body = answer.json();
        let id = submission::id(submission);
        ensure!(answer.code == 200 && body["added"] == true && body["transactionId"] == id, "{answer:?}");
        Ok(id.to_owned())
    }

    /// Submits with this service's token, whatever the answer.
    pub(crate) fn try_submit(&self, submission: &Value) -> anyhow::Result<sorcha_e2e::plain::Answer> {
        server::send(&self.validator, "POST", VALIDATE, Some(&self.token), &submission.to_string())
    }
}
