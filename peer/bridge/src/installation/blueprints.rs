//! Makes blueprints (definitions of workflows) known to Sorcha's validator, which reads them from Redis only.

use serde::Deserialize;
use serde_json::value::RawValue;

use super::docket::{decode_base64, sha256};
use super::redis_client::{RedisClient, RedisError};
use crate::redis_address::RedisAddress;

/// A blueprint that is sealed in a register.
#[derive(Debug)]
pub(crate) struct Blueprint {
    id: String,
    json: Vec<u8>,
}

impl Blueprint {
    /// The id of the transaction that seals a blueprint in a register.
    pub(crate) fn transaction_id(register: &str, blueprint: &str) -> String {
        sha256(format!("blueprint-publish-{register}-{blueprint}"))
    }

    /// The blueprint that a transaction seals, if it is such a transaction.
    pub(crate) fn of(register: &str, transaction: &RawValue) -> Option<Self> {
        #[derive(Deserialize)]
        #[serde(rename_all = "camelCase")]
        struct Transaction<'a> {
            tx_id: String,
            meta_data: MetaData,
            #[serde(borrow)]
            payloads: Vec<&'a RawValue>,
        }
        #[derive(Deserialize)]
        #[serde(rename_all = "camelCase")]
        struct MetaData {
            blueprint_id: String,
        }
        #[derive(Deserialize)]
        struct Payload {
            data: String,
        }
        #[derive(Deserialize)]
        struct Identified {
            #[serde(alias = "Id")]
            id: String,
        }
        let Transaction { tx_id, meta_data, payloads } = serde_json::from_str(transaction.get()).ok()?;
        if tx_id != Self::transaction_id(register, &meta_data.blueprint_id) {
            return None;
        }
        let payload: Payload = serde_json::from_str(payloads.first()?.get()).ok()?;
        let json = decode_base64(&payload.data)?;
        let Identified { id } = serde_json::from_slice(&json).ok()?;
        (id == meta_data.blueprint_id).then_some(Self { id, json })
    }
}

/// The validator's blueprints.
pub(crate) struct BlueprintCache {
    redis: RedisClient,
}

impl BlueprintCache {
    pub(crate) fn new(address: RedisAddress) -> Self {
        Self { redis: RedisClient::new(address) }
    }

    pub(crate) async fn contains(&self, blueprint: &str) -> Result<bool, RedisError> {
        self.redis.query(redis::cmd("EXISTS").arg(blueprint_key(blueprint))).await
    }

    /// Never replaces a blueprint: its key is common to all registers.
    pub(crate) async fn add(&self, blueprint: &Blueprint) -> Result<(), RedisError> {
        self.redis
            .query(redis::cmd("SET").arg(blueprint_key(&blueprint.id)).arg(&blueprint.json).arg("NX"))
            .await
    }

    /// The number of a register's dockets whose blueprints were added. It is kept in Redis, so that it is
    /// lost with them.
    pub(crate) async fn searched_height(&self, register: &str) -> Result<u64, RedisError> {
        let height: Option<u64> = self.redis.query(redis::cmd("GET").arg(height_key(register))).await?;
        Ok(height.unwrap_or_default())
    }

    /// Adds to the searched height. If Redis was emptied meanwhile, the result is not the expected sum.
    pub(crate) async fn raise_searched_height(
        &self,
        register: &str,
        dockets: u64,
    ) -> Result<u64, RedisError> {
        self.redis.query(redis::cmd("INCRBY").arg(height_key(register)).arg(dockets)).await
    }

    pub(crate) async fn forget_searched_height(&self, register: &str) -> Result<(), RedisError> {
        self.redis.query(redis::cmd("DEL").arg(height_key(register))).await
    }
}

fn blueprint_key(blueprint: &str) -> String {
    format!("sorcha:validator:blueprint:{blueprint}")
}

fn height_key(register: &str) -> String {
    format!("sorcha:bridge:searched:{register}")
}
