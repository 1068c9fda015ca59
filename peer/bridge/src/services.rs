//! The bridge's HTTP client for the services of its Sorcha installation: the Register Service stores registers (ledgers) and their dockets
//! (numbered blocks), the validator takes new transactions, and the Tenant Service issues access tokens.

use std::time::{Duration, Instant};

use bytes::Bytes;
use http::{HeaderValue, Method, StatusCode};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use serde_json::{Value, json};
use tokio::sync::Mutex;

use crate::config::Services;
use crate::docket::Docket;
use crate::http_client::{Answer, HttpClient, HttpError};
use crate::owner_key;

/// Longest id of a transaction that is looked up: four times the usual length.
const ID_BYTES_MAX: usize = 256;
/// A token is renewed this long before it ends, as Sorcha's services do.
const TOKEN_RENEWED_BEFORE: Duration = Duration::from_secs(300);
/// The validator's path for submitting a transaction. The bridge serves the same path.
pub(crate) const VALIDATE_PATH: &str = "/api/v1/transactions/validate";
const JSON: &str = "application/json";
const FORM: &str = "application/x-www-form-urlencoded";

/// Why a call to a service failed.
#[derive(Debug, Clone, thiserror::Error)]
pub(crate) enum ServiceError {
    #[error(transparent)]
    Http(#[from] HttpError),
    #[error(
        "the Tenant Service refuses the client id '{0}': set services.clientId and services.clientSecret"
    )]
    Credentials(String),
    #[error("{service} answered {status} to {request}: {answer}")]
    Refused { service: &'static str, request: String, status: StatusCode, answer: String },
    #[error("{service}'s answer to {request} cannot be read: {error}")]
    Unreadable { service: &'static str, request: String, error: String },
}

/// A register's record.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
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

/// Clients of all services.
pub(crate) struct SorchaServices {
    http: HttpClient,
    config: Services,
    /// The cached `Authorization` header, and when to renew it.
    token: Mutex<Option<(HeaderValue, Instant)>>,
}

impl SorchaServices {
    pub(crate) fn new(config: Services) -> Self {
        Self { http: HttpClient::new(), config, token: Mutex::new(None) }
    }

    /// The record of a register; none if this installation does not have it.
    pub(crate) async fn register(&self, id: &str) -> Result<Option<Register>, ServiceError> {
        self.get(&format!("/api/registers/{id}")).await
    }

    /// A docket with its transactions.
    pub(crate) async fn docket(&self, register: &str, number: u64) -> Result<Option<Docket>, ServiceError> {
        let path = format!("/api/registers/{register}/dockets/{number}");
        let transactions = format!("{path}/transactions");
        let (stored, transactions) =
            tokio::try_join!(self.get::<StoredDocket>(&path), self.get::<Vec<Box<RawValue>>>(&transactions))?;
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
            transactions: transactions.unwrap_or_default(),
        }))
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

    /// Whether a register has a transaction. Sorcha's ids are hexadecimal; one that would not pass as a part of a path is not looked up.
    pub(crate) async fn has_transaction(&self, register: &str, id: &str) -> Result<bool, ServiceError> {
        let is_plain = id.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(&byte));
        if !is_plain || id.len() > ID_BYTES_MAX {
            return Ok(false);
        }
        let found: Option<Value> = self.get(&format!("/api/registers/{register}/transactions/{id}")).await?;
        Ok(found.is_some())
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
        let initiated: Initiated = read(&answer, path)?;
        let signed: Vec<Value> = initiated
            .attestations_to_sign
            .iter()
            .map(|attestation| owner_key::sign(&attestation.attestation_data, &attestation.data_to_sign))
            .collect();
        let body =
            json!({ "registerId": register.id, "nonce": initiated.nonce, "signedAttestations": signed });
        self.ask(Method::POST, "/api/registers/finalize", Some(body.to_string().into())).await.map(drop)
    }

    /// Deletes a register with all its dockets.
    pub(crate) async fn delete_register(&self, register: &Register) -> Result<(), ServiceError> {
        let path = format!("/api/registers/{}?tenantId={}", register.id, register.tenant_id);
        self.ask(Method::DELETE, &path, None).await.map(drop)
    }

    /// Sends a transaction to the validator, and returns its answer, whatever it is.
    pub(crate) async fn submit(&self, body: Bytes) -> Result<Answer, ServiceError> {
        let url = format!("{}{VALIDATE_PATH}", self.config.validator);
        self.send(Method::POST, &url, Some(body)).await
    }

    /// Like `submit`, on behalf of another Sorcha service: sends that service's `Authorization` header instead of the bridge's token.
    pub(crate) async fn forward(
        &self,
        body: Bytes,
        authorization: Option<&HeaderValue>,
    ) -> Result<Answer, HttpError> {
        let url = format!("{}{VALIDATE_PATH}", self.config.validator);
        self.http.send(Method::POST, &url, authorization, Some((JSON, body))).await
    }

    /// None for 404.
    async fn get<T: DeserializeOwned>(&self, path: &str) -> Result<Option<T>, ServiceError> {
        match self.ask(Method::GET, path, None).await {
            Ok(answer) => read(&answer, path).map(Some),
            Err(ServiceError::Refused { status: StatusCode::NOT_FOUND, .. }) => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// Sends a request to the Register Service.
    async fn ask(&self, method: Method, path: &str, body: Option<Bytes>) -> Result<Answer, ServiceError> {
        let answer = self.send(method.clone(), &format!("{}{path}", self.config.register), body).await?;
        successful(answer, "the Register Service", format!("{method} {path}"))
    }

    /// Sends a request with a token, once more with a new one if the old one is refused.
    async fn send(&self, method: Method, url: &str, body: Option<Bytes>) -> Result<Answer, ServiceError> {
        let body = body.map(|body| (JSON, body));
        let token = self.token().await?;
        let answer = self.http.send(method.clone(), url, Some(&token), body.clone()).await?;
        if answer.status != StatusCode::UNAUTHORIZED {
            return Ok(answer);
        }
        *self.token.lock().await = None;
        let token = self.token().await?;
        Ok(self.http.send(method, url, Some(&token), body).await?)
    }

    /// The header with a token that is valid for some minutes.
    async fn token(&self) -> Result<HeaderValue, ServiceError> {
        #[derive(Deserialize)]
        struct Issued {
            access_token: String,
            expires_in: u64,
        }
        let mut token = self.token.lock().await;
        if let Some((header, _)) = token.as_ref().filter(|(_, renewed_at)| Instant::now() < *renewed_at) {
            return Ok(header.clone());
        }
        let Services { tenant, client_id, client_secret, .. } = &self.config;
        let form = [
            ("grant_type", "client_credentials"),
            ("client_id", client_id),
            ("client_secret", client_secret),
        ];
        let form = serde_urlencoded::to_string(form).expect("texts");
        let path = "/api/service-auth/token";
        let url = format!("{tenant}{path}");
        let answer = self.http.send(Method::POST, &url, None, Some((FORM, form.into()))).await?;
        if answer.status == StatusCode::UNAUTHORIZED {
            return Err(ServiceError::Credentials(client_id.clone()));
        }
        let answer = successful(answer, "the Tenant Service", format!("POST {path}"))?;
        let issued: Issued = read(&answer, path)?;
        let unreadable = |error: http::header::InvalidHeaderValue| ServiceError::Unreadable {
            service: "the Tenant Service",
            request: path.to_owned(),
            error: error.to_string(),
        };
        let mut header =
            HeaderValue::try_from(format!("Bearer {}", issued.access_token)).map_err(unreadable)?;
        header.set_sensitive(true);
        let lifetime = Duration::from_secs(issued.expires_in).saturating_sub(TOKEN_RENEWED_BEFORE);
        *token = Some((header.clone(), Instant::now() + lifetime));
        Ok(header)
    }
}

fn successful(answer: Answer, service: &'static str, request: String) -> Result<Answer, ServiceError> {
    if answer.status.is_success() {
        return Ok(answer);
    }
    Err(ServiceError::Refused { service, request, status: answer.status, answer: answer.excerpt() })
}

fn read<T: DeserializeOwned>(answer: &Answer, path: &str) -> Result<T, ServiceError> {
    serde_json::from_slice(&answer.body).map_err(|error| ServiceError::Unreadable {
        service: "a service",
        request: path.to_owned(),
        error: error.to_string(),
    })
}
