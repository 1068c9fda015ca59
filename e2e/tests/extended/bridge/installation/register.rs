//! The Register Service: its routes with the tokens that they demand, and what tests do to its storage.

use std::collections::{BTreeMap, HashMap};
use std::sync::{Arc, Mutex};

use axum::extract::{Path, Query, Request, State};
use axum::middleware::{self, Next};
use axum::response::{IntoResponse as _, Response};
use axum::routing::{get, post};
use axum::{Json, Router};
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use http::{Method, StatusCode};
use ring::signature::{ED25519, UnparsedPublicKey};
use serde_json::{Value, json};
use sorcha_e2e::client::{items, text};

use super::docket::{now, sha256, unique};
use super::internal;
use super::server::{self, Server, lock, problem};
use super::store::{Register, Store};
use super::submission::{self, VALIDATE};
use super::tenant::{Claims, ORGANISATION, Tokens};

/// Sorcha looks only at the header `Content-Length`, which its own clients do not send.
const CONTENT_LENGTH_MAX: u64 = 10 << 20;
const NAME_CHARACTERS_MAX: usize = 38;

pub(crate) struct RegisterService {
    pub(crate) server: Server,
    service: Arc<Service>,
}

/// All registers of an installation at one time.
#[derive(Clone, Default)]
pub(crate) struct Backup(BTreeMap<String, Register>);

struct Service {
    store: Arc<Mutex<Store>>,
    tokens: Tokens,
    /// Where the genesis transactions of new registers go.
    validator: Mutex<String>,
    /// Registers that are initiated, each with its nonce and the digest that its owner has to sign.
    pending: Mutex<HashMap<String, Value>>,
}

type Shared = State<Arc<Service>>;
type Parameters = Query<HashMap<String, String>>;

impl RegisterService {
    pub(super) fn start(tokens: Tokens, bridge: &str) -> anyhow::Result<Self> {
        let validator = Mutex::new(bridge.to_owned());
        let service =
            Arc::new(Service { store: Arc::default(), tokens, validator, pending: Mutex::default() });
        let routes = Router::new()
            .route("/api/registers", get(list_records))
            .route("/api/registers/{id}", get(read_record).put(update_record).delete(delete_register))
            .route("/api/registers/{id}/dockets", post(write_docket))
            .route("/api/registers/{id}/dockets/latest", get(read_latest))
            .route("/api/registers/{id}/dockets/{number}", get(read_docket))
            .route("/api/registers/{id}/dockets/{number}/transactions", get(read_transactions))
            .route("/api/registers/{id}/transactions/{transaction}", get(read_transaction))
            .route_layer(middleware::from_fn_with_state(Arc::clone(&service), check_request))
            .route("/api/registers/initiate", post(initiate))
            .route("/api/registers/finalize", post(finalize))
            .with_state(Arc::clone(&service))
            .merge(internal::routes(Arc::clone(&service.store), service.tokens.clone(), bridge));
        Ok(Self { server: Server::new(routes)?, service })
    }

    pub(super) fn store(&self) -> Arc<Mutex<Store>> {
        Arc::clone(&self.service.store)
    }

    /// Reads or changes the storage directly.
    pub(crate) fn with_store<T>(&self, act: impl FnOnce(&mut Store) -> T) -> T {
        act(&mut lock(&self.service.store))
    }

    /// Reads or changes a register directly; none if it does not exist.
    pub(crate) fn with<T>(&self, id: &str, act: impl FnOnce(&mut Register) -> T) -> Option<T> {
        self.with_store(|store| store.registers.get_mut(id).map(act))
    }

    /// Sends genesis transactions to this address instead of the bridge.
    pub(crate) fn set_validator(&self, address: &str) {
        address.clone_into(&mut lock(&self.service.validator));
    }

    /// Adds a register that this installation seals, without dockets and not advertised.
    pub(crate) fn create(&self, id: &str, name: &str) {
        self.with_store(|store| {
            store.create(&json!({ "registerId": id, "name": name, "tenantId": ORGANISATION }));
        });
    }

    /// Null if the register does not exist.
    pub(crate) fn record(&self, id: &str) -> Value {
        self.with(id, |register| register.record.clone()).unwrap_or_default()
    }

    /// Changes a field of a record, such as `name`, `advertise` or `height`.
    pub(crate) fn update(&self, id: &str, field: &str, value: impl Into<Value>) {
        let update = |register: &mut Register| {
            register.record[field] = value.into();
            register.record["updatedAt"] = now();
        };
        self.with(id, update).expect("the register exists");
    }

    /// The number of the next docket; 0 if the register does not exist.
    pub(crate) fn height(&self, id: &str) -> u64 {
        self.with(id, |register| register.height()).unwrap_or_default()
    }

    /// All dockets in order, each with its transactions, as texts.
    pub(crate) fn content(&self, id: &str) -> Vec<String> {
        let describe = |register: &mut Register| {
            let describe_docket = |(number, docket): (&u64, &Value)| {
                let mut transactions = register.transactions_of(*number);
                transactions.sort_by_key(|transaction| text(&transaction["txId"]));
                let texts: Vec<String> = transactions.into_iter().map(Value::to_string).collect();
                format!("{docket} [{}]", texts.join(","))
            };
            register.dockets.iter().map(describe_docket).collect()
        };
        self.with(id, describe).unwrap_or_default()
    }

    /// How often the dockets list a transaction.
    pub(crate) fn times_sealed(&self, id: &str, transaction: &str) -> usize {
        let count = |register: &mut Register| {
            let ids = register.dockets.values().flat_map(|docket| items(&docket["transactionIds"]));
            ids.filter(|id| **id == transaction).count()
        };
        self.with(id, count).unwrap_or_default()
    }

    pub(crate) fn backup(&self) -> Backup {
        self.with_store(|store| Backup(store.registers.clone()))
    }

    pub(crate) fn restore(&self, backup: &Backup) {
        self.with_store(|store| store.registers.clone_from(&backup.0));
    }
}

async fn check_request(State(service): Shared, request: Request, next: Next) -> Result<Response, StatusCode> {
    let length =
        request.headers().get("content-length").and_then(|length| length.to_str().ok()?.parse().ok());
    if length.is_some_and(|length: u64| length > CONTENT_LENGTH_MAX) {
        return Err(StatusCode::PAYLOAD_TOO_LARGE);
    }
    let path = request.uri().path();
    let is_allowed: fn(&Claims) -> bool = match *request.method() {
        Method::POST => Claims::is_service,
        _ if path.contains("/dockets/") || path.contains("/transactions/") => |_| true,
        _ => Claims::is_service_or_member,
    };
    service.tokens.demand(request.headers(), is_allowed)?;
    Ok(next.run(request).await)
}

impl Service {
    fn find(
        &self,
        id: &str,
        find: impl FnOnce(&Register) -> Option<&Value>,
    ) -> Result<Json<Value>, StatusCode> {
        lock(&self.store).registers.get(id).and_then(find).cloned().map(Json).ok_or(StatusCode::NOT_FOUND)
    }
}

fn register_not_found() -> Response {
    (StatusCode::NOT_FOUND, Json(json!({ "error": "Register not found" }))).into_response()
}

async fn list_records(State(service): Shared, Query(query): Parameters) -> Json<Vec<Value>> {
    let is_wanted =
        |record: &&Value| query.get("tenantId").is_none_or(|tenant| record["tenantId"] == *tenant);
    let store = lock(&service.store);
    if store.is_later {
        // A service belongs to no organisation, and so sees only system registers.
        return Json(Vec::new());
    }
    Json(store.registers.values().map(|register| &register.record).filter(is_wanted).cloned().collect())
}

async fn read_record(State(service): Shared, Path(id): Path<String>) -> Result<Json<Value>, StatusCode> {
    service.find(&id, |register| Some(&register.record))
}

async fn update_record(
    State(service): Shared,
    Path(id): Path<String>,
    Json(request): Json<Value>,
) -> Result<Json<Value>, StatusCode> {
    let mut store = lock(&service.store);
    let record = &mut store.registers.get_mut(&id).ok_or(StatusCode::NOT_FOUND)?.record;
    for name in ["name", "status", "advertise"].into_iter().filter(|name| !request[name].is_null()) {
        record[name] = request[name].clone();
    }
    record["updatedAt"] = now();
    Ok(Json(record.clone()))
}

async fn delete_register(
    State(service): Shared,
    Path(id): Path<String>,
    Query(query): Parameters,
) -> StatusCode {
    let mut store = lock(&service.store);
    if store.is_later {
        // Only a user with the wallet of the register's owner or administrator may delete it.
        return StatusCode::FORBIDDEN;
    }
    match (query.get("tenantId"), store.registers.get(&id)) {
        (None, _) => StatusCode::BAD_REQUEST,
        (_, None) => StatusCode::NOT_FOUND,
        (Some(tenant), Some(register)) if register.record["tenantId"] != *tenant => StatusCode::FORBIDDEN,
        _ => {
            store.registers.remove(&id);
            store.deletions += 1;
            StatusCode::NO_CONTENT
        }
    }
}

async fn read_latest(State(service): Shared, Path(id): Path<String>) -> Response {
    let height = lock(&service.store).registers.get(&id).map(Register::height);
    match height {
        None => register_not_found(),
        Some(0) => StatusCode::OK.into_response(),
        Some(height) => service.find(&id, |register| register.dockets.get(&(height - 1))).into_response(),
    }
}

async fn read_docket(
    State(service): Shared,
    Path((id, number)): Path<(String, u64)>,
) -> Result<Json<Value>, StatusCode> {
    service.find(&id, |register| register.dockets.get(&number))
}

async fn read_transactions(State(service): Shared, Path((id, number)): Path<(String, u64)>) -> Response {
    let store = lock(&service.store);
    Json(store.registers.get(&id).map_or_default(|register| register.transactions_of(number))).into_response()
}

async fn read_transaction(
    State(service): Shared,
    Path((id, transaction)): Path<(String, String)>,
) -> Result<Json<Value>, StatusCode> {
    service.find(&id, |register| register.transactions.get(&transaction))
}

async fn write_docket(
    State(service): Shared,
    Path(id): Path<String>,
    Json(request): Json<Value>,
) -> Response {
    let mut store = lock(&service.store);
    if store.dropped_writes > 0 {
        store.dropped_writes -= 1;
        return (StatusCode::CREATED, Json(request)).into_response();
    }
    match store.write(&id, &request) {
        Ok(docket) => (StatusCode::CREATED, Json(docket)).into_response(),
        Err(StatusCode::NOT_FOUND) => register_not_found(),
        Err(status) => status.into_response(),
    }
}

/// The first step of a new register. A second request for one id is answered and not kept.
async fn initiate(State(service): Shared, Json(mut request): Json<Value>) -> Result<Json<Value>, StatusCode> {
    let id = text(&request["registerId"]).to_owned();
    let mut owner = request["owners"][0].clone();
    if owner.is_null() {
        return Err(StatusCode::BAD_REQUEST);
    }
    let subject = format!("did:sorcha:w:{}", text(&owner["walletId"]));
    owner["role"] = "Owner".into();
    owner["attestationData"] = json!({ "role": "Owner", "subject": subject, "registerId": id, "registerName": request["name"], "grantedAt": now() });
    owner["dataToSign"] = sha256(&owner["attestationData"].to_string()).into();
    request["nonce"] = unique().into();
    request["dataToSign"] = owner["dataToSign"].clone();
    let answer = json!({ "registerId": id, "attestationsToSign": [owner], "expiresAt": now(), "nonce": request["nonce"] });
    lock(&service.pending).entry(id).or_insert(request);
    Ok(Json(answer))
}

/// The second step, which uses the first up. The validator gets a genesis transaction before the record
/// exists.
async fn finalize(State(service): Shared, Json(request): Json<Value>) -> Response {
    let id = text(&request["registerId"]);
    let fail = |detail| problem(StatusCode::INTERNAL_SERVER_ERROR, detail);
    let Some(wanted) = lock(&service.pending).remove(id) else {
        return fail("Pending registration not found");
    };
    let bytes = |name: &str| {
        URL_SAFE_NO_PAD.decode(text(&request["signedAttestations"][0][name])).unwrap_or_default()
    };
    let digest = hex::decode(text(&wanted["dataToSign"])).expect("it was made here");
    let signature = UnparsedPublicKey::new(&ED25519, bytes("publicKey")).verify(&digest, &bytes("signature"));
    if request["nonce"] != wanted["nonce"] || signature.is_err() {
        return problem(StatusCode::UNAUTHORIZED, "Invalid nonce or signature");
    }
    let genesis = submission::change(
        submission::with_payload(
            id,
            &json!({ "registerId": id, "name": wanted["name"], "createdAt": now() }),
        ),
        &json!({
            "transactionId": sha256(&format!("genesis-{id}")), "blueprintId": "genesis", "actionId": "register-creation",
            "previousTransactionId": null, "metadata": { "Type": "Genesis" },
        }),
    );
    let validator = lock(&service.validator).clone();
    let token = service.tokens.service_for("register-service", 3600);
    let submit = move || server::send(&validator, "POST", VALIDATE, Some(&token), &genesis.to_string());
    if !matches!(tokio::task::spawn_blocking(submit).await, Ok(Ok(answer)) if answer.code == 200) {
        return fail("Genesis transaction submission failed. The register was NOT created.");
    }
    let mut store = lock(&service.store);
    if store.registers.contains_key(id) || text(&wanted["name"]).chars().count() > NAME_CHARACTERS_MAX {
        return fail("The register exists, or its name is too long.");
    }
    store.create(&wanted);
    (StatusCode::CREATED, Json(json!({ "registerId": id, "status": "created" }))).into_response()
}
