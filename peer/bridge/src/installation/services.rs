//! The client for Sorcha's Register Service, which stores Sorcha registers and their dockets, and for its
//! validator, which takes new transactions.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use http::{HeaderValue, Method, StatusCode};
use parking_lot::Mutex;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::value::RawValue;
use serde_json::{Value, json};
use sorcha_cli::text::{now_unix_ms, time};
use sorcha_text::excerpt;

use super::docket::{Docket, StoredDocket, unix_milliseconds};
use super::http_client::{Answer, HttpError, JSON, ServiceError};
use super::owner_key;
pub(crate) use super::record::Register;
use super::record_cache::{RecordCache, RegisterSummary};
use super::tenant::TokenClient;
use crate::config::Services;

const SERVICE: &str = "the Register Service";
/// Longest id of a transaction that is looked up: four times the usual length.
const ID_BYTES_MAX: usize = 256;
/// Unreadable records that `status` names. It counts the others.
const UNREADABLE_NAMED_MAX: usize = 10;
/// The validator's path for submitting a transaction. The bridge serves the same path.
pub(crate) const VALIDATE_PATH: &str = "/api/v1/transactions/validate";
/// Where a later Sorcha creates and deletes copies.
const SUBSCRIPTIONS_PATH: &str = "/api/internal/register-subscriptions";
/// Each installation makes its own register with this id.
pub(crate) const SYSTEM_REGISTER: &str = "aebf26362e079087571ac0932d4db973";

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
    cache: Mutex<RecordCache>,
    /// Warnings about the records of the last list that could not be read.
    unreadable: Mutex<Vec<String>>,
    /// The copies that a later Sorcha is deleting at the bridge's request.
    deleting: Mutex<BTreeSet<String>>,
}

/// Removes a register from `SorchaServices::deleting`, also if the request is cancelled.
struct DeletionGuard<'a> {
    deleting: &'a Mutex<BTreeSet<String>>,
    id: &'a str,
}

impl Drop for DeletionGuard<'_> {
    fn drop(&mut self) {
        self.deleting.lock().remove(self.id);
    }
}

impl SorchaServices {
    pub(crate) fn new(config: Services) -> Self {
        Self {
            client: TokenClient::new(config),
            accepted: AtomicU64::new(0),
            cache: Mutex::default(),
            unreadable: Mutex::default(),
            deleting: Mutex::default(),
        }
    }

    /// Warnings about the installation as a whole.
    pub(crate) fn warnings(&self) -> Vec<String> {
        self.client.version.warning().into_iter().chain(self.unreadable.lock().clone()).collect()
    }

    /// The records of all registers. [`Self::warnings`] names those that cannot be read.
    pub(crate) async fn registers(&self) -> Result<Vec<Register>, ServiceError> {
        let mut records = Vec::new();
        let mut unreadable = Vec::new();
        for record in self.list_records().await? {
            match Register::deserialize(&record) {
                Ok(record) => records.push(record),
                Err(error) => unreadable.push(format!(
                    "register {} cannot be shared or copied, because the bridge cannot read its record: {}",
                    excerpt(record["id"].as_str().unwrap_or("without an id")),
                    excerpt(&error.to_string())
                )),
            }
        }
        if records.iter().any(|record| record.tenant_id.is_empty()) {
            self.client.version.mark_later("its registers have no tenantId");
        }
        unreadable.sort();
        if unreadable.len() > UNREADABLE_NAMED_MAX {
            let count = unreadable.len();
            unreadable.truncate(UNREADABLE_NAMED_MAX);
            unreadable.push(format!("in all, the bridge cannot read the records of {count} registers"));
        }
        *self.unreadable.lock() = unreadable;
        Ok(records)
    }

    /// Later versions of Sorcha show a service only the system registers at the usual route, and list all at
    /// an internal one.
    async fn list_records(&self) -> Result<Vec<Value>, ServiceError> {
        let path = "/api/registers";
        let records: Vec<Value> = self.ask(Method::GET, path, None).await?.parse(SERVICE, path)?;
        if records.iter().any(|record| record["id"] != SYSTEM_REGISTER && record["tenantId"].is_string()) {
            return Ok(records);
        }
        let Some(listed) = self.get::<Vec<RegisterSummary>>("/api/internal/registers").await? else {
            return Ok(records);
        };
        self.client.version.mark_later("it lists its registers at another route");
        let due = self.cache.lock().begin_poll(listed);
        for summary in due {
            if let Some(record) = self.get(&format!("{path}/{}", summary.id)).await? {
                self.cache.lock().insert(summary, record);
            }
        }
        Ok(self.cache.lock().records())
    }

    /// Whether a register was copied here: an original's record is older than its first docket, and a copy's
    /// is younger. The two times come from different clocks, so this is only a safeguard for when the user's
    /// choice is not known.
    pub(crate) async fn is_copy(&self, record: &Register) -> Result<bool, ServiceError> {
        let first = self.stored_docket(&record.id, 0).await?;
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
        let (stored, transactions) = tokio::try_join!(
            self.stored_docket(register, number),
            self.docket_transactions(register, number)
        )?;
        let Some(stored) = stored else { return Ok(None) };
        if stored.has_vote_list() {
            self.client.version.mark_later("its dockets have a list of votes");
        }
        Ok(Some(stored.with_transactions(transactions)))
    }

    pub(crate) async fn docket_transactions(
        &self,
        register: &str,
        number: u64,
    ) -> Result<Vec<Box<RawValue>>, ServiceError> {
        let path = format!("/api/registers/{register}/dockets/{number}/transactions");
        Ok(self.get(&path).await?.unwrap_or_default())
    }

    /// The hash of a docket; none if it is not there.
    pub(crate) async fn docket_hash(
        &self,
        register: &str,
        number: u64,
    ) -> Result<Option<String>, ServiceError> {
        Ok(self.stored_docket(register, number).await?.map(|stored| stored.hash))
    }

    async fn stored_docket(&self, register: &str, number: u64) -> Result<Option<StoredDocket>, ServiceError> {
        self.get(&format!("/api/registers/{register}/dockets/{number}")).await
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

    /// Whether a register holds a transaction that belongs to no docket.
    pub(crate) async fn is_outside_dockets(&self, register: &str, id: &str) -> Result<bool, ServiceError> {
        let stored = self.transaction(register, id).await?;
        let fields = stored.and_then(|raw| serde_json::from_str::<Value>(raw.get()).ok());
        Ok(fields.is_some_and(|fields| fields["docketNumber"].is_null()))
    }

    /// Writes a docket. Success does not say that it is stored: read it afterwards.
    pub(crate) async fn write_docket(&self, register: &str, docket: &Docket) -> Result<(), ServiceError> {
        let body = serde_json::to_vec(docket).expect("texts and numbers");
        let path = format!("/api/registers/{register}/dockets");
        self.ask(Method::POST, &path, Some(body.into())).await.map(drop)
    }

    /// Creates the empty record of a copy, as a later Sorcha does when a user subscribes. Returns `false` if
    /// this Sorcha cannot.
    ///
    /// Writing docket 0 would create the record too, but as an advertised one, which a later Sorcha shows to
    /// callers without a token.
    pub(crate) async fn create_placeholder(&self, register: &Register) -> Result<bool, ServiceError> {
        let body = json!({
            "action": "subscribe",
            "registerId": register.id,
            "registerName": register.name,
            "description": register.description,
        });
        self.post_if_supported(SUBSCRIPTIONS_PATH, &body).await
    }

    /// Tells a later Sorcha the state of a copy, in the words of its Peer Service.
    pub(crate) async fn report_sync_state(&self, id: &str, state: &str) -> Result<(), ServiceError> {
        let body = json!({ "registerId": id, "syncState": state, "peerConnectionActive": true });
        self.post_if_supported("/api/internal/register-sync-status", &body).await.map(drop)
    }

    /// Tells a later Sorcha how many dockets the home of a copy has.
    pub(crate) async fn report_home_height(&self, id: &str, height: u64) -> Result<(), ServiceError> {
        let body = json!({
            "registerId": id,
            "sourcePeerId": "sorcha-bridge",
            "networkHeight": height,
            "observedAt": time(now_unix_ms()),
        });
        let path = format!("/api/internal/registers/{id}/peer-height-observation");
        self.post_if_supported(&path, &body).await.map(drop)
    }

    /// Creates the record of a register with this id. The Register Service sends a genesis transaction to its
    /// validator meanwhile.
    pub(crate) async fn create_register(&self, register: &Register) -> Result<(), ServiceError> {
        if register.tenant_id.is_empty() && !self.client.version.is_later() {
            return Err(ServiceError::NoOrganisation(register.id.clone()));
        }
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
        match self.ask(Method::DELETE, &format!("/api/registers/{}?{query}", register.id), None).await {
            Err(ServiceError::Refused { status: StatusCode::FORBIDDEN, .. })
                if self.client.version.is_later() =>
            {
                self.delete_remote_register(&register.id).await
            }
            answer => answer.map(drop),
        }
    }

    /// Deletes a copy as a later Sorcha does when a user unsubscribes. Sorcha keeps a register that it has
    /// not marked as remote, and answers 200 all the same.
    async fn delete_remote_register(&self, id: &str) -> Result<(), ServiceError> {
        self.deleting.lock().insert(id.to_owned());
        let _guard = DeletionGuard { deleting: &self.deleting, id };
        let body = json!({ "action": "unsubscribe", "registerId": id });
        self.post_if_supported(SUBSCRIPTIONS_PATH, &body).await?;
        match self.register(id).await? {
            Some(_) => Err(ServiceError::Undeletable(id.to_owned())),
            None => Ok(()),
        }
    }

    /// Whether a later Sorcha is deleting this copy at the bridge's request.
    pub(crate) fn is_deleting(&self, id: &str) -> bool {
        self.deleting.lock().contains(id)
    }

    /// Sends a transaction to the validator, and returns its answer, whatever it is.
    pub(crate) async fn submit(&self, body: Bytes) -> Result<Answer, ServiceError> {
        let url = format!("{}{VALIDATE_PATH}", self.client.config.validator);
        self.client.send(Method::POST, &url, Some(body)).await.inspect(|answer| self.count_accepted(answer))
    }

    /// Like `submit`, on behalf of another Sorcha service: sends that service's `Authorization` header
    /// instead of the bridge's token.
    pub(crate) async fn forward(
        &self,
        body: Bytes,
        authorization: Option<&HeaderValue>,
    ) -> Result<Answer, HttpError> {
        let url = format!("{}{VALIDATE_PATH}", self.client.config.validator);
        let answer = self.client.http.send(Method::POST, &url, authorization, Some((JSON, body))).await;
        answer.inspect(|answer| self.count_accepted(answer))
    }

    /// Reads a path below the validator's `/api/validators/`, with the `Authorization` header of another
    /// Sorcha service.
    pub(crate) async fn query_validator(
        &self,
        path: &str,
        authorization: Option<&HeaderValue>,
    ) -> Result<Answer, HttpError> {
        let url = format!("{}/api/validators/{path}", self.client.config.validator);
        self.client.http.send(Method::GET, &url, authorization, None).await
    }

    /// How many transactions the validator has accepted. While this rises, the validator works.
    pub(crate) fn accepted(&self) -> u64 {
        self.accepted.load(Ordering::Relaxed)
    }

    fn count_accepted(&self, answer: &Answer) {
        self.accepted.fetch_add(u64::from(answer.status == StatusCode::OK), Ordering::Relaxed);
    }

    /// Posts to a route that only some later versions of Sorcha have. Returns whether this version has it.
    async fn post_if_supported(&self, path: &str, body: &Value) -> Result<bool, ServiceError> {
        if !self.client.version.is_later() {
            return Ok(false);
        }
        match self.ask(Method::POST, path, Some(body.to_string().into())).await {
            Err(ServiceError::Refused { status: StatusCode::NOT_FOUND, .. }) => Ok(false),
            answer => answer.map(|_| true),
        }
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
