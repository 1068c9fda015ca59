//! The Validator Service: checks a submission's form at once, drops it later without a word if it is invalid,
//! and seals the rest.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::sync::{Arc, Mutex, Weak};
use std::time::{Duration, Instant};

use axum::extract::State;
use axum::response::{IntoResponse as _, Response};
use axum::routing::{get, post};
use axum::{Json, Router};
use http::{HeaderMap, StatusCode};
use serde_json::value::RawValue;
use serde_json::{Value, json};
use sorcha_e2e::client::{items, text};
use sorcha_e2e::plain::Answer;

use super::docket::{self, milliseconds, now, sha256, unique};
use super::grpc;
use super::redis::RedisClient;
use super::server::{self, Server, lock, problem};
use super::store::Store;
use super::submission::{self, VALIDATE, field};
use super::tenant::{Claims, Tokens};

/// Sorcha's validator seals every 10 or 20 s.
pub(crate) const SEAL_INTERVAL: Duration = Duration::from_millis(200);
/// From the message about a docket to its write. Guess: a request to the Register Service and MongoDB.
const WRITE_DELAY: Duration = Duration::from_millis(20);
const TIMER_RESOLUTION: Duration = Duration::from_millis(20);
const AGE_MAX_MS: i64 = 3_600_000;
const TRANSACTIONS_PER_DOCKET_MAX: usize = 100;
const UNREADABLE: &str = "Microsoft.AspNetCore.Http.BadHttpRequestException: Failed to read parameter \
    \"ValidateTransactionRequest request\" from the request body as JSON.";
/// The `detail` for a signature that is not base64url.
pub(crate) const NOT_BASE64: &str = "The input is not a valid Base-64 string as it contains a non-base 64 character, more than two \
    padding characters, or an illegal character among the padding characters.";
/// The `detail` for a transaction that [`Validator::fail_at`] names.
pub(crate) const NULL_REFERENCE: &str = "Object reference not set to an instance of an object.";

pub(crate) struct Validator {
    pub(crate) server: Server,
    service: Arc<Service>,
}

struct Service {
    tokens: Tokens,
    store: Arc<Mutex<Store>>,
    redis: RedisClient,
    /// The gRPC address of the Peer Service.
    bridge: String,
    pool: Mutex<Pool>,
    /// Held while a docket is built, and until it is written.
    sealing: Mutex<()>,
}

#[derive(Default)]
struct Pool {
    /// What is valid and not sealed, by register.
    transactions: BTreeMap<String, Vec<Value>>,
    interval: Option<Duration>,
    /// How often each id was submitted with a valid token.
    submitted: HashMap<String, usize>,
    failing: HashSet<String>,
    /// So many of the next valid submissions are accepted and lost.
    forgotten: usize,
    /// The bridge's `services.sealedWithin`, if a test has shortened it.
    sealed_within: Option<Duration>,
    /// When each id was last added to `transactions`.
    accepted_at: HashMap<String, Instant>,
    /// The ids whose dockets were written later than `sealed_within`.
    overdue: HashSet<String>,
}

impl Pool {
    /// Removes the first transactions of a register, whose docket is written.
    fn remove_sealed(&mut self, register: &str, count: usize) {
        for transaction in self.transactions.entry(register.to_owned()).or_default().drain(..count) {
            let id = text(&transaction["txId"]);
            if self.sealed_within.is_some_and(|limit| self.accepted_at[id].elapsed() >= limit) {
                self.overdue.insert(id.to_owned());
            }
        }
    }
}

impl Validator {
    pub(super) fn start(
        tokens: Tokens,
        store: Arc<Mutex<Store>>,
        redis: RedisClient,
        bridge: &str,
    ) -> anyhow::Result<Self> {
        let pool = Mutex::new(Pool { interval: Some(SEAL_INTERVAL), ..Pool::default() });
        let service = Arc::new(Service {
            tokens,
            store,
            redis,
            bridge: bridge.to_owned(),
            pool,
            sealing: Mutex::default(),
        });
        let timer = Arc::downgrade(&service);
        std::thread::spawn(move || run_timer(&timer));
        let routes = Router::new()
            .route(VALIDATE, post(validate))
            .route("/api/validators/{id}", get(list_validators))
            .route("/api/validators/{id}/sequence/{wallet}", get(read_sequence_number))
            .with_state(Arc::clone(&service));
        Ok(Self { server: Server::new(routes)?, service })
    }

    /// Submits past the bridge, as an administrator can at port 5800. The validator seals the transaction
    /// even in a copy.
    pub(crate) fn submit_directly(&self, submission: &Value) -> anyhow::Result<Answer> {
        let token = self.service.tokens.administrator();
        server::send(&self.server.address, "POST", VALIDATE, Some(&token), &submission.to_string())
    }

    /// With none, only [`Self::seal_pool`] seals what was submitted.
    pub(crate) fn seal_every(&self, interval: Option<Duration>) {
        lock(&self.service.pool).interval = interval;
        drop(lock(&self.service.sealing));
    }

    /// Tells the validator that the bridge sends a transaction again after this time.
    ///
    /// The bridge relies on a validator that seals within its `services.sealedWithin`, or never. Tests
    /// shorten that minute to a second or two, which a busy machine can exceed. The docket could then be
    /// written just after the bridge has looked for it, and just before the repetition arrives. The validator
    /// therefore answers the repetition of an overdue transaction as if its pool still had it.
    pub(crate) fn expect_repetitions_after(&self, sealed_within: Duration) {
        lock(&self.service.pool).sealed_within = Some(sealed_within);
    }

    /// Seals what was submitted and is valid, for all registers.
    pub(crate) fn seal_pool(&self) {
        self.service.seal_pool(&lock(&self.service.sealing));
    }

    /// Seals dockets of so many new transactions each, without pauses. The bridge is told only of the last.
    pub(crate) fn seal(&self, register: &str, dockets: usize, transactions: usize) {
        for left in (0..dockets).rev() {
            let make = |_| {
                let payload = json!({ "n": unique(), "fill": "x".repeat(100) });
                submission::to_transaction(
                    &submission::with_payload(register, &payload),
                    &payload.to_string(),
                )
            };
            let made: Vec<Value> = (0..transactions).map(make).collect();
            let _sealing = lock(&self.service.sealing);
            self.service.seal(register, &made, left == 0);
        }
    }

    /// Closes the port, and forgets what is accepted and not sealed. `server.start()` starts the validator
    /// again.
    pub(crate) fn stop(&self) {
        self.server.stop();
        let _sealing = lock(&self.service.sealing);
        lock(&self.service.pool).transactions.clear();
    }

    pub(crate) fn restart(&self) -> anyhow::Result<()> {
        self.stop();
        self.server.start()
    }

    /// Accepts so many of the next valid submissions and loses them, as a restart just after the answer does.
    pub(crate) fn forget_next(&self, submissions: usize) {
        lock(&self.service.pool).forgotten = submissions;
    }

    /// Answers 500 whenever this transaction is submitted.
    pub(crate) fn fail_at(&self, id: &str) {
        lock(&self.service.pool).failing.insert(id.to_owned());
    }

    pub(crate) fn times_submitted(&self, id: &str) -> usize {
        lock(&self.service.pool).submitted.get(id).copied().unwrap_or_default()
    }

    /// Whether a transaction waits for the next docket.
    pub(crate) fn is_pooled(&self, id: &str) -> bool {
        lock(&self.service.pool).transactions.values().flatten().any(|transaction| transaction["txId"] == id)
    }
}

fn run_timer(service: &Weak<Service>) {
    let mut sealed_at = Instant::now();
    while let Some(service) = service.upgrade() {
        let sealing = lock(&service.sealing);
        if lock(&service.pool).interval.is_some_and(|interval| sealed_at.elapsed() >= interval) {
            sealed_at = Instant::now();
            service.seal_pool(&sealing);
        }
        drop(sealing);
        std::thread::sleep(TIMER_RESOLUTION);
    }
}

impl Service {
    fn seal_pool(&self, _sealing: &std::sync::MutexGuard<'_, ()>) {
        let pooled = lock(&self.pool).transactions.clone();
        for (register, transactions) in pooled.iter().filter(|(_, transactions)| !transactions.is_empty()) {
            let count = transactions.len().min(TRANSACTIONS_PER_DOCKET_MAX);
            // The genesis transaction of a new register arrives before its record exists.
            if self.seal(register, &transactions[..count], true) {
                lock(&self.pool).remove_sealed(register, count);
            }
        }
    }

    /// Builds a docket on the latest one, tells the bridge, and only then writes it. Returns whether the
    /// register exists.
    fn seal(&self, id: &str, transactions: &[Value], is_announced: bool) -> bool {
        let head = lock(&self.store).registers.get(id).map(|register| {
            let latest = register.height().checked_sub(1).and_then(|number| register.dockets.get(&number));
            (register.height(), latest.map_or_default(|docket| text(&docket["hash"]).to_owned()))
        });
        let Some((number, previous)) = head else { return false };
        let mut docket = docket::build(id, number, &previous, &now(), transactions);
        if lock(&self.store).is_later {
            docket["votes"] =
                json!([{ "validatorId": docket["proposerValidatorId"], "signature": unique() }]);
        }
        if is_announced {
            docket["registerId"] = id.into();
            // A bridge that is down does no harm.
            drop(grpc::send_message(&self.bridge, docket.to_string().as_bytes()));
            drop(grpc::get_peer_list(&self.bridge));
            std::thread::sleep(WRITE_DELAY);
        }
        drop(lock(&self.store).write(id, &docket));
        true
    }

    fn submit(&self, body: &str) -> Response {
        let Some((request, payload)) = parse(body) else {
            return (StatusCode::BAD_REQUEST, UNREADABLE).into_response();
        };
        let [id, register] = ["transactionId", "registerId"].map(|name| text(field(&request, name)));
        let is_failing = {
            let mut pool = lock(&self.pool);
            *pool.submitted.entry(id.to_owned()).or_default() += 1;
            pool.failing.contains(id)
        };
        if is_failing {
            return problem(StatusCode::INTERNAL_SERVER_ERROR, NULL_REFERENCE);
        }
        if let Some(refusal) = check_form(&request, &payload) {
            return refusal;
        }
        if self.is_valid(&request) {
            let mut pool = lock(&self.pool);
            if pool.forgotten > 0 {
                pool.forgotten -= 1;
            } else {
                // An id that is sealed already is not looked for, and so is listed in a second docket.
                let is_overdue = pool.overdue.contains(id) && lock(&self.store).has_transaction(register, id);
                let pooled = pool.transactions.entry(register.to_owned()).or_default();
                if is_overdue || pooled.iter().any(|transaction| transaction["txId"] == id) {
                    let message = "Failed to submit transaction to unverified pool (pool full or duplicate)";
                    let answer = json!({ "isValid": true, "added": false, "message": message });
                    return (StatusCode::CONFLICT, Json(answer)).into_response();
                }
                pooled.push(submission::to_transaction(&request, &payload));
                pool.accepted_at.insert(id.to_owned(), Instant::now());
            }
        }
        Json(json!({ "isValid": true, "added": true, "transactionId": id, "registerId": register, "addedAt": now() })).into_response()
    }

    /// The checks that Sorcha makes just after it has answered.
    fn is_valid(&self, request: &Value) -> bool {
        let [register, blueprint, previous] =
            ["registerId", "blueprintId", "previousTransactionId"].map(|name| text(field(request, name)));
        let is_control = blueprint == "genesis" || field(request, "metadata")["Type"] == "Control";
        milliseconds(field(request, "createdAt")) > milliseconds(&now()) - AGE_MAX_MS
            && (is_control || self.redis.blueprint(blueprint).is_some())
            && (previous.is_empty() || lock(&self.store).has_transaction(register, previous))
    }
}

async fn validate(
    State(service): State<Arc<Service>>,
    headers: HeaderMap,
    body: String,
) -> Result<Response, StatusCode> {
    service.tokens.demand(&headers, Claims::is_service_or_administrator)?;
    tokio::task::spawn_blocking(move || service.submit(&body))
        .await
        .map_err(|_| StatusCode::INTERNAL_SERVER_ERROR)
}

/// Only a later Sorcha has this route. The stand-in does not count: every wallet is new.
async fn read_sequence_number(
    State(service): State<Arc<Service>>,
    headers: HeaderMap,
) -> Result<Json<Value>, StatusCode> {
    if !lock(&service.store).is_later {
        return Err(StatusCode::NOT_FOUND);
    }
    service.tokens.demand(&headers, |_| true)?;
    Ok(Json(json!({ "lastSequenceNumber": 0, "nextSequenceNumber": 1 })))
}

async fn list_validators(
    State(service): State<Arc<Service>>,
    headers: HeaderMap,
) -> Result<Json<Value>, StatusCode> {
    service.tokens.demand(&headers, |_| true)?;
    Ok(Json(json!({ "count": 1, "validators": [{ "validatorId": "local" }] })))
}

/// The request and its compact payload; none if .NET cannot read it.
fn parse(body: &str) -> Option<(Value, String)> {
    let request: Value = serde_json::from_str(body).ok()?;
    let raw: HashMap<String, &RawValue> = serde_json::from_str(body).ok()?;
    let find =
        |name: &str| raw.iter().find(|(key, _)| key.eq_ignore_ascii_case(name)).map(|(_, value)| value.get());
    ["transactionId", "registerId", "payloadHash", "signatures"]
        .into_iter()
        .try_for_each(|name| find(name).map(drop))?;
    text(field(&request, "createdAt")).parse::<jiff::Timestamp>().ok()?;
    let mut is_in_text = false;
    let mut is_escaped = false;
    let mut payload = find("payload")?.to_owned();
    payload.retain(|character| {
        is_in_text ^= character == '"' && !is_escaped;
        is_escaped = character == '\\' && !is_escaped;
        is_in_text || !character.is_ascii_whitespace()
    });
    Some((request, payload))
}

/// The refusal of a request whose signatures or hash are wrong.
fn check_form(request: &Value, payload: &str) -> Option<Response> {
    let refuse = |code: &str, message: String, field: &str| {
        let errors = json!([{ "code": code, "message": message, "field": field }]);
        Some((StatusCode::BAD_REQUEST, Json(json!({ "isValid": false, "errors": errors }))).into_response())
    };
    let signatures = field(request, "signatures");
    if signatures.is_null() {
        return Some(problem(
            StatusCode::INTERNAL_SERVER_ERROR,
            "Value cannot be null. (Parameter 'source')",
        ));
    }
    let is_base64url = |value: &Value| {
        text(value)
            .trim_end_matches('=')
            .bytes()
            .all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(&byte))
    };
    let is_readable =
        |signature| ["publicKey", "signatureValue"].iter().all(|name| is_base64url(field(signature, name)));
    if !items(signatures).iter().all(is_readable) {
        return Some(problem(StatusCode::INTERNAL_SERVER_ERROR, NOT_BASE64));
    }
    if items(signatures).is_empty() {
        return refuse("TX_007", "At least one signature is required".to_owned(), "signatures");
    }
    let expected = text(field(request, "payloadHash"));
    let computed = sha256(payload);
    if expected != computed {
        return refuse(
            "TX_012",
            format!("Payload hash mismatch. Expected: {expected}, Computed: {computed}"),
            "expectedHash",
        );
    }
    None
}
