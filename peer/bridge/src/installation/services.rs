//! The client for Sorcha's Register Service, which stores registers (ledgers) and their dockets (numbered blocks), and for its validator,
//! which takes new transactions.

use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use http::{HeaderValue, Method, StatusCode};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use serde_json::{Value, json};

use super::docket::{Docket, unix_milliseconds};
use super::http_client::{Answer, HttpError, JSON, ServiceError};
use super::owner_key;
use super::tenant::TokenClient;
use crate::config::Services;

const SERVICE: &str = "the Register Service";
/// Longest id of a transaction that is looked up: four times the usual length.
const ID_BYTES_MAX: usize = 256;
/// The validator's path for submitting a transaction. The bridge serves the same path.
pub(crate) const VALIDATE_PATH: &str = "/api/v1/transactions/validate";
/// Each installation makes its own register with this id.
pub(crate) const SYSTEM_REGISTER: &str = "aebf26362e079087571ac0932d4db973";

/// A register's record.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Register {
    pub(crate) id: String,
    pub(crate) name: String,
    #[serde(default)]
    pub(crate) description: Option<String>,
    /// Number of the next docket.
    #[serde(default)]
    pub(crate) height: u64,
    pub(crate) tenant_id: String,
    #[serde(default)]
    pub(crate) created_at: String,
    /// Changes with every docket, so it shows a restore that has kept the height.
    #[serde(default)]
    pub(crate) updated_at: Option<String>,
    #[serde(default)]
    pub(crate) advertise: bool,
}

/// A docket as a Register Service returns it.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
struct StoredDocket {
    id: u64,
    previous_hash: Option<String>,
    hash: String,
    transaction_ids: Vec<String>,
    time_stamp: String,
    votes: Option<String>,
}

/// The first answer to the creation of a register.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Initiated {
    nonce: String,
    attestations_to_sign: Vec<Attestation>,
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Attestation {
    attestation_data: Box<RawValue>,
    data_to_sign: String,
}

/// Whether a transaction's id can be part of a path. Sorcha makes hexadecimal ones, but accepts any text.
pub(crate) fn is_plain_id(id: &str) -> bool {
    id.len() <= ID_BYTES_MAX && id.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(&byte))
}

/// Clients of all services.
pub(crate) struct SorchaServices {
    pub(super) client: TokenClient,
    /// Transactions that the validator has accepted from this bridge.
    accepted: AtomicU64,
}

impl SorchaServices {
    pub(crate) fn new(config: Services) -> Self {
        Self { client: TokenClient::new(config), accepted: AtomicU64::new(0) }
    }

    /// The records of all registers that can be read.
    pub(crate) async fn registers(&self) -> Result<Vec<Register>, ServiceError> {
        let path = "/api/registers";
        let records: Vec<Value> = self.ask(Method::GET, path, None).await?.parse(SERVICE, path)?;
        Ok(records.into_iter().filter_map(|record| serde_json::from_value(record).ok()).collect())
    }

    /// Whether a register was copied here: an original's record is older than its first docket, and a copy's is younger. The two times
    /// come from different clocks, so this is only a safeguard for when the user's choice is not known.
    pub(crate) async fn is_copy(&self, record: &Register) -> Result<bool, ServiceError> {
        let first: Option<StoredDocket> =
            self.get(&format!("/api/registers/{}/dockets/0", record.id)).await?;
        let sealed = first.and_then(|docket| unix_milliseconds(&docket.time_stamp));
        Ok(sealed
            .zip(unix_milliseconds(&record.created_at))
            .is_some_and(|(sealed, created)| sealed < created))
    }

    /// Whether the Register Service answers 401 to a caller's token.
    pub(super) async fn refuses_token(&self, token: &str) -> bool {
        let Ok(header) = HeaderValue::try_from(format!("Bearer {token}")) else { return true };
        let url = format!("{}/api/registers/{SYSTEM_REGISTER}/dockets/0", self.client.config.register);
        let answer = self.client.http.send(Method::GET, &url, Some(&header), None).await;
        answer.is_ok_and(|answer| answer.status == StatusCode::UNAUTHORIZED)
    }

    /// The record of a register; none if this installation does not have it.
    pub(crate) async fn register(&self, id: &str) -> Result<Option<Register>, ServiceError> {
        self.get(&format!("/api/registers/{id}")).await
    }

    /// A docket with its transactions.
    pub(crate) async fn docket(&self, register: &str, number: u64) -> Result<Option<Docket>, ServiceError> {
        let path = format!("/api/registers/{register}/dockets/{number}");
        let (stored, transactions) =
            tokio::try_join!(self.get::<StoredDocket>(&path), self.docket_transactions(register, number))?;
        let Some(stored) = stored else { return Ok(None) };
        Ok(Some(Docket {
            id: stored.hash.clone(),
            number: stored.id,
            previous_hash: stored.previous_hash.filter(|hash| !hash.is_empty()),
            hash: stored.hash,
            created_at: stored.time_stamp,
            transaction_ids: stored.transaction_ids,
            proposer_validator_id: stored.votes,
            merkle_root: String::new(),
            transactions,
        }))
    }

    pub(crate) async fn docket_transactions(
        &self,
        register: &str,
        number: u64,
    ) -> Result<Vec<Box<RawValue>>, ServiceError> {
        Ok(self
            .get(&format!("/api/registers/{register}/dockets/{number}/transactions"))
            .await?
            .unwrap_or_default())
    }

    /// The hash of a docket; none if it is not there.
    pub(crate) async fn docket_hash(
        &self,
        register: &str,
        number: u64,
    ) -> Result<Option<String>, ServiceError> {
        let stored: Option<StoredDocket> =
            self.get(&format!("/api/registers/{register}/dockets/{number}")).await?;
        Ok(stored.map(|stored| stored.hash))
    }

    /// A transaction of a register, if its id is plain.
    pub(crate) async fn transaction(
        &self,
        register: &str,
        id: &str,
    ) -> Result<Option<Box<RawValue>>, ServiceError> {
        if !is_plain_id(id) {
            return Ok(None);
        }
        self.get(&format!("/api/registers/{register}/transactions/{id}")).await
    }

    /// The number of the docket that has a transaction; 0 for one that was stored past the dockets.
    pub(crate) async fn sealed_in(&self, register: &str, id: &str) -> Result<Option<u64>, ServiceError> {
        #[derive(Deserialize)]
        #[serde(rename_all = "camelCase")]
        struct Sealed {
            docket_number: u64,
        }
        let number =
            |raw: Box<RawValue>| serde_json::from_str(raw.get()).map_or(0, |it: Sealed| it.docket_number);
        Ok(self.transaction(register, id).await?.map(number))
    }

    /// Writes a docket. Success does not say that it is stored: read it afterwards.
    pub(crate) async fn write_docket(&self, register: &str, docket: &Docket) -> Result<(), ServiceError> {
        let body = serde_json::to_vec(docket).expect("texts and numbers");
        let path = format!("/api/registers/{register}/dockets");
        self.ask(Method::POST, &path, Some(body.into())).await.map(drop)
    }

    /// Creates the record of a register with this id. The Register Service sends a genesis transaction to its validator meanwhile.
    pub(crate) async fn create_register(&self, register: &Register) -> Result<(), ServiceError> {
        let owner = json!({ "userId": "sorcha-bridge", "walletId": "sorcha-bridge" });
        let body = json!({
            "registerId": register.id,
            "name": register.name,
            "description": register.description,
            "tenantId": register.tenant_id,
            "advertise": false,
            "owners": [owner],
        });
        let path = "/api/registers/initiate";
        let answer = self.ask(Method::POST, path, Some(body.to_string().into())).await?;
        let initiated: Initiated = answer.parse(SERVICE, path)?;
        let signed: Vec<Value> = initiated
            .attestations_to_sign
            .iter()
            .map(|attestation| owner_key::sign(&attestation.attestation_data, &attestation.data_to_sign))
            .collect();
        let body =
            json!({ "registerId": register.id, "nonce": initiated.nonce, "signedAttestations": signed });
        self.ask(Method::POST, "/api/registers/finalize", Some(body.to_string().into())).await.map(drop)
    }

    pub(crate) async fn rename_register(&self, id: &str, name: &str) -> Result<(), ServiceError> {
        let body = json!({ "name": name }).to_string();
        self.ask(Method::PUT, &format!("/api/registers/{id}"), Some(body.into())).await.map(drop)
    }

    /// Deletes a register with all its dockets.
    pub(crate) async fn delete_register(&self, register: &Register) -> Result<(), ServiceError> {
        let query = serde_urlencoded::to_string([("tenantId", &register.tenant_id)]).expect("texts");
        self.ask(Method::DELETE, &format!("/api/registers/{}?{query}", register.id), None).await.map(drop)
    }

    /// Sends a transaction to the validator, and returns its answer, whatever it is.
    pub(crate) async fn submit(&self, body: Bytes) -> Result<Answer, ServiceError> {
        let url = format!("{}{VALIDATE_PATH}", self.client.config.validator);
        self.client.send(Method::POST, &url, Some(body)).await.inspect(|answer| self.count_accepted(answer))
    }

    /// Like `submit`, on behalf of another Sorcha service: sends that service's `Authorization` header instead of the bridge's token.
    pub(crate) async fn forward(
        &self,
        body: Bytes,
        authorization: Option<&HeaderValue>,
    ) -> Result<Answer, HttpError> {
        let url = format!("{}{VALIDATE_PATH}", self.client.config.validator);
        let answer = self.client.http.send(Method::POST, &url, authorization, Some((JSON, body))).await;
        answer.inspect(|answer| self.count_accepted(answer))
    }

    /// How many transactions the validator has accepted. While this rises, the validator works.
    pub(crate) fn accepted(&self) -> u64 {
        self.accepted.load(Ordering::Relaxed)
    }

    fn count_accepted(&self, answer: &Answer) {
        self.accepted.fetch_add(u64::from(answer.status == StatusCode::OK), Ordering::Relaxed);
    }

    /// None for 404.
    async fn get<T: DeserializeOwned>(&self, path: &str) -> Result<Option<T>, ServiceError> {
        match self.ask(Method::GET, path, None).await {
            Ok(answer) => answer.parse(SERVICE, path).map(Some),
            Err(ServiceError::Refused { status: StatusCode::NOT_FOUND, .. }) => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// Sends a request to the Register Service.
    async fn ask(&self, method: Method, path: &str, body: Option<Bytes>) -> Result<Answer, ServiceError> {
        let url = format!("{}{path}", self.client.config.register);
        self.client.send(method.clone(), &url, body).await?.successful(SERVICE, &format!("{method} {path}"))
    }
}
