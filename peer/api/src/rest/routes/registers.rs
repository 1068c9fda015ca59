//! Routes for registers, with the JSON bodies of those that change a private one.

use axum::Json;
use http::StatusCode;
use schemars::JsonSchema;
use serde::Deserialize;
use sorcha_peer_store::OPEN_REGISTERS_MAX;
use sorcha_proto::v1;
use sorcha_text::{parse_duration, retention_refusal};

use crate::auth::access::Permission;
use crate::context::RequestContext;
use crate::error::{ApiError, JsonResult};
use crate::registers::{self, erasures};
use crate::rest::extractors::{JsonBody, RegisterName, parse_listed_id};
use crate::rest::parameters::{Parameter, TEXT, ValueType, number, text};
use crate::rest::query::Query;
use crate::rest::route::Route;
use crate::transactions::open_registers;

/// The two parts of a private register's full name.
const DOMAIN: Parameter = Parameter::path("domain", TEXT).description("Trust domain of the register");
const NAME: Parameter =
    Parameter::path("name", TEXT).description("Name of the register within its trust domain");
const REGISTER_NAME: &[Parameter] = &[DOMAIN, NAME];
const LIMIT: Parameter = Parameter::query("limit", number(1, u32::MAX as u64, Some(u32::MAX as u64)))
    .description("Maximum number of registers");

const SEARCH: Parameter = Parameter::query("search", text(256, None))
    .description("Only registers whose name contains this text, in any case");
const SORT: Parameter = Parameter::query("sort", ValueType::OneOf(open_registers::SORT_ORDERS))
    .description("By name, or with the most transactions, the most bytes or the latest transaction first");
const OFFSET: Parameter = Parameter::query("offset", number(0, OPEN_REGISTERS_MAX as u64, Some(0)))
    .description("Number of registers to skip");
const OPEN_LIMIT: Parameter = Parameter::query("limit", number(1, OPEN_REGISTERS_MAX as u64, Some(1000)))
    .description("Maximum number of registers");

const ERASURES_LIMIT: Parameter =
    Parameter::query("limit", number(1, u32::MAX as u64, Some(erasures::LISTED_DEFAULT as u64)))
        .description("Maximum number of recent erasures to return");

pub(super) fn routes() -> Vec<Route> {
    vec![
        Route::get("/v1/registers", "listRegisters", Permission::Application, list_registers)
            .on_dashboard()
            .summary("List the private registers that this peer is or was a member of")
            .description("By name, without their history. An application gets those that it may read or write.")
            .schema::<v1::ListRegistersResponse>()
            .parameters(&[LIMIT])
            .example("curl http://HOST/v1/registers"),
        Route::get("/v1/open-registers", "listOpenRegisters", Permission::Application, list_open_registers)
            .on_dashboard()
            .summary("List the open registers of which this peer holds transactions")
            .description("Each with the number and size of its transactions, and the time of the last one. An application gets those that it may read.")
            .schema::<v1::OpenRegisters>()
            .parameters(&[SEARCH, SORT, OFFSET, OPEN_LIMIT])
            .example("curl 'http://HOST/v1/open-registers?sort=bytes&limit=10'"),
        Route::post("/v1/open-registers", "createOpenRegister", Permission::Admin, create_open_register)
            .summary("Create an open register")
            .description("The body is JSON: {name}. A peer that belongs to a private register accepts submissions only to open registers that exist. Other peers learn of the register with its first transaction.")
            .json_body::<CreateOpenBody>()
            .responds(204, "")
            .errors(&[400, 408, 409])
            .example(r#"curl --json '{"name": "news"}' http://HOST/v1/open-registers"#),
        Route::post("/v1/registers", "createRegister", Permission::Admin, create_register)
            .summary("Create a private register")
            .description("The body is JSON: {name, members, writers, owners, retentionAge}; only `name` is required. This peer becomes a member and an owner. Submit with the full `name` of the response.")
            .json_body::<CreateBody>()
            .schema::<v1::RegisterInfo>()
            .errors(&[400, 408, 409])
            .example(r#"curl --json '{"name": "orders", "members": ["berlin", "paris"]}' http://HOST/v1/registers"#),
        Route::get("/v1/registers/{domain}/{name}", "getRegister", Permission::Application, get_register)
            .summary("Get a private register with its history")
            .schema::<v1::RegisterInfo>()
            .parameters(REGISTER_NAME)
            .errors(&[404])
            .example("curl http://HOST/v1/registers/example.org/orders"),
        Route::post("/v1/registers/{domain}/{name}/add", "addToRegister", Permission::Admin, add_members)
            .summary("Add members to a private register, or give them roles")
            .description("The body is JSON: {peers, writer, owner}. New members get all transactions, also earlier ones. This peer must be an owner.")
            .json_body::<AddBody>()
            .schema::<v1::RegisterInfo>()
            .parameters(REGISTER_NAME)
            .errors(&[404, 408, 409])
            .example(r#"curl --json '{"peers": ["rome"], "writer": true}' http://HOST/v1/registers/example.org/orders/add"#),
        Route::post("/v1/registers/{domain}/{name}/remove", "removeFromRegister", Permission::Admin, remove_members)
            .summary("Remove members of a private register, or take one role from them")
            .description("The body is JSON: {peers, role, force}. Removed members keep what they have. This peer must be an owner.")
            .json_body::<RemoveBody>()
            .schema::<v1::RegisterInfo>()
            .parameters(REGISTER_NAME)
            .errors(&[404, 408, 409])
            .example(r#"curl --json '{"peers": ["rome"]}' http://HOST/v1/registers/example.org/orders/remove"#),
        Route::post("/v1/registers/{domain}/{name}/retention", "setRegisterRetention", Permission::Admin, set_retention)
            .summary("Set how long members keep the transactions of a private register")
            .description("The body is JSON: {age, confirmed}. `age` is a time such as `30d`, or `none`. To shorten it to less than an hour, or to a time that is not whole minutes, set `confirmed`. This peer must be an owner.")
            .json_body::<RetentionBody>()
            .schema::<v1::RegisterInfo>()
            .parameters(REGISTER_NAME)
            .errors(&[404, 408, 409])
            .example(r#"curl --json '{"age": "30d"}' http://HOST/v1/registers/example.org/orders/retention"#),
        Route::post("/v1/registers/{domain}/{name}/recover", "recoverRegister", Permission::Admin, recover_register)
            .summary("Give a private register an owner again")
            .description("The body is JSON: {owner, force}. Without `owner` this peer claims the register, which needs `force` while it has an owner. With `owner` it accepts that peer as the new owner. If that peer has a different register with the same name, that register replaces the local one.")
            .json_body::<RecoverBody>()
            .schema::<v1::RegisterInfo>()
            .parameters(REGISTER_NAME)
            .errors(&[404, 408, 409])
            .example(r#"curl --json '{"owner": "berlin-0"}' http://HOST/v1/registers/example.org/orders/recover"#),
        Route::post("/v1/registers/{domain}/{name}/leave", "leaveRegister", Permission::Admin, leave_register)
            .summary("Discard this peer's copy of a private register, and refuse the register from now on")
            .description("The body is JSON: {force, dryRun}. Without `force` the peer refuses if it may hold the only copy of a transaction, is the only owner, or is still listed as a member in its manifest.")
            .json_body::<LeaveBody>()
            .schema::<v1::LeftRegister>()
            .parameters(REGISTER_NAME)
            .errors(&[404, 408, 409])
            .example(r#"curl --json '{"dryRun": true}' http://HOST/v1/registers/example.org/orders/leave"#),
        Route::post("/v1/registers/{domain}/{name}/rejoin", "rejoinRegister", Permission::Admin, rejoin_register)
            .summary("Take part again in a private register that this peer has left or suspended")
            .description("The peer fetches the transactions from the members, if the register still lists it.")
            .schema::<v1::RegisterInfo>()
            .parameters(REGISTER_NAME)
            .errors(&[404, 409])
            .example("curl --request POST http://HOST/v1/registers/example.org/orders/rejoin"),
        Route::post("/v1/registers/{domain}/{name}/erase", "erase", Permission::Admin, erase)
            .summary("Erase the bodies of transactions of a private register at all its members")
            .description("The body is JSON: {ids, reason, force}, with complete ids. Headers stay. This peer must be an owner. Transactions that were erased before are left out; if all were, the response has no id.")
            .json_body::<EraseBody>()
            .schema::<v1::ErasureInfo>()
            .parameters(REGISTER_NAME)
            .errors(&[404, 408, 409])
            .example(r#"curl --json '{"ids": ["ID"], "reason": "request 2027-014"}' http://HOST/v1/registers/example.org/orders/erase"#),
        Route::get("/v1/registers/{domain}/{name}/erasures", "listErasures", Permission::Application, list_erasures)
            .summary("List the erasures of a private register, and which members have confirmed them")
            .schema::<v1::Erasures>()
            .parameters(&[DOMAIN, NAME, ERASURES_LIMIT])
            .errors(&[404])
            .example("curl http://HOST/v1/registers/example.org/orders/erasures"),
    ]
}

async fn list_registers(context: RequestContext, query: Query) -> JsonResult<v1::ListRegistersResponse> {
    Ok(Json(registers::list(&context, "", query.number(&LIMIT) as usize).await?))
}

async fn list_open_registers(context: RequestContext, query: Query) -> JsonResult<v1::OpenRegisters> {
    let request = v1::ListOpenRegistersRequest {
        search: query.text(&SEARCH).to_owned(),
        sort: query.text(&SORT).to_owned(),
        offset: query.number(&OFFSET) as u32,
        limit: query.number(&OPEN_LIMIT) as u32,
    };
    Ok(Json(open_registers::list(&context, request).await?))
}

/// A new open register.
#[derive(Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct CreateOpenBody {
    /// Name of the register, or a pattern such as `sensors/*`.
    name: String,
}

async fn create_open_register(
    context: RequestContext,
    JsonBody(body): JsonBody<CreateOpenBody>,
) -> Result<StatusCode, ApiError> {
    registers::open::create(&context, body.name).await?;
    Ok(StatusCode::NO_CONTENT)
}

async fn get_register(
    context: RequestContext,
    RegisterName(name): RegisterName,
) -> JsonResult<v1::RegisterInfo> {
    Ok(Json(registers::get(&context, &name).await?))
}

/// A new private register.
#[derive(Debug, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
struct CreateBody {
    /// Name of the register, such as `orders`. This peer's trust domain is added to form the full name.
    name: String,
    /// Names or SPIFFE URIs of the members. A pattern with `*` matches only the peers that are currently known.
    #[serde(default)]
    members: Vec<String>,
    /// Peers that may publish. Defaults to all members.
    writers: Option<Vec<String>>,
    /// Peers that may change the register, besides this one.
    #[serde(default)]
    owners: Vec<String>,
    /// How long members keep transactions, such as `365d`. If omitted or `none`, they are kept indefinitely.
    retention_age: Option<String>,
}

async fn create_register(
    context: RequestContext,
    JsonBody(body): JsonBody<CreateBody>,
) -> JsonResult<v1::RegisterInfo> {
    let CreateBody { name, members, writers, owners, retention_age } = body;
    let request = v1::CreateRegisterRequest {
        name,
        members,
        only_listed_writers: writers.is_some(),
        writers: writers.unwrap_or_default(),
        owners,
        retention_age_ms: retention_age.map_or(Ok(0), |age| parse_age("retentionAge", &age))?,
    };
    Ok(Json(registers::create(&context, request).await?))
}

/// Peers to add.
#[derive(Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct AddBody {
    /// Names, SPIFFE URIs or patterns.
    peers: Vec<String>,
    /// Also give these peers the writer role, which lets them publish.
    #[serde(default)]
    writer: bool,
    /// Also give these peers the owner role, which lets them change the register.
    #[serde(default)]
    owner: bool,
}

async fn add_members(
    context: RequestContext,
    RegisterName(name): RegisterName,
    JsonBody(AddBody { peers, writer, owner }): JsonBody<AddBody>,
) -> JsonResult<v1::RegisterInfo> {
    Ok(Json(registers::add(&context, v1::AddToRegisterRequest { name, peers, writer, owner }).await?))
}

/// Peers to remove.
#[derive(Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct RemoveBody {
    /// Names, SPIFFE URIs or patterns.
    peers: Vec<String>,
    /// Role to remove: `member` (the default), `writer` or `owner`. Removing `member` also removes the other roles.
    role: Option<String>,
    /// Remove a writer although this peer may lack some of its transactions, which then become invalid.
    #[serde(default)]
    force: bool,
}

async fn remove_members(
    context: RequestContext,
    RegisterName(name): RegisterName,
    JsonBody(RemoveBody { peers, role, force }): JsonBody<RemoveBody>,
) -> JsonResult<v1::RegisterInfo> {
    let request = v1::RemoveFromRegisterRequest { name, peers, role: role.unwrap_or_default(), force };
    Ok(Json(registers::remove(&context, request).await?))
}

/// A new retention.
#[derive(Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct RetentionBody {
    /// How long members keep transactions, such as `30d`. Use `none` to keep them indefinitely.
    age: String,
    /// Apply it even if it is shortened to less than an hour, or to a time that is not whole minutes.
    #[serde(default)]
    confirmed: bool,
}

async fn set_retention(
    context: RequestContext,
    RegisterName(name): RegisterName,
    JsonBody(RetentionBody { age, confirmed }): JsonBody<RetentionBody>,
) -> JsonResult<v1::RegisterInfo> {
    let request = v1::SetRegisterRetentionRequest { name, age_ms: parse_age("age", &age)?, confirmed };
    Ok(Json(registers::set_retention(&context, request).await?))
}

/// A claim to a register, or the consent to one.
#[derive(Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct RecoverBody {
    /// Peer to accept as the new owner. If omitted, this peer claims the register for itself.
    owner: Option<String>,
    /// Claim the register although it has an owner.
    #[serde(default)]
    force: bool,
}

async fn recover_register(
    context: RequestContext,
    RegisterName(name): RegisterName,
    JsonBody(RecoverBody { owner, force }): JsonBody<RecoverBody>,
) -> JsonResult<v1::RegisterInfo> {
    if owner.as_ref().is_some_and(String::is_empty) {
        let message = "the owner is empty: name a peer, or leave it out to claim the register for this peer";
        return Err(ApiError::invalid("owner", message));
    }
    let request = v1::RecoverRegisterRequest { name, owner: owner.unwrap_or_default(), force };
    Ok(Json(registers::recover(&context, request).await?))
}

/// How to leave a register.
#[derive(Debug, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
struct LeaveBody {
    /// Leave although transactions may be lost, or other members need this peer.
    #[serde(default)]
    force: bool,
    /// Only report what leaving would discard.
    #[serde(default)]
    dry_run: bool,
}

async fn leave_register(
    context: RequestContext,
    RegisterName(name): RegisterName,
    JsonBody(LeaveBody { force, dry_run }): JsonBody<LeaveBody>,
) -> JsonResult<v1::LeftRegister> {
    Ok(Json(registers::leave(&context, v1::LeaveRegisterRequest { name, force, dry_run }).await?))
}

async fn rejoin_register(
    context: RequestContext,
    RegisterName(name): RegisterName,
) -> JsonResult<v1::RegisterInfo> {
    Ok(Json(registers::rejoin(&context, &name).await?))
}

#[derive(Debug, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
struct EraseBody {
    /// 1 to 1,000 complete ids.
    ids: Vec<String>,
    /// Reason for the erasure, on one line. It is kept permanently for audits.
    reason: String,
    /// Also erase ids that this peer does not hold.
    #[serde(default)]
    force: bool,
}

async fn erase(
    context: RequestContext,
    RegisterName(name): RegisterName,
    JsonBody(EraseBody { ids, reason, force }): JsonBody<EraseBody>,
) -> JsonResult<v1::ErasureInfo> {
    let parse = |text: &String| parse_listed_id(text.trim()).map(|id| id.as_bytes().to_vec().into());
    let ids = ids.iter().map(parse).collect::<Result<_, _>>()?;
    let request = v1::EraseRequest { name, ids, reason, force, ..v1::EraseRequest::default() };
    Ok(Json(erasures::erase(&context, request).await?))
}

async fn list_erasures(
    context: RequestContext,
    RegisterName(name): RegisterName,
    query: Query,
) -> JsonResult<v1::Erasures> {
    Ok(Json(erasures::list(&context, &name, query.number(&ERASURES_LIMIT) as u32).await?))
}

/// Milliseconds; 0 for `none`.
fn parse_age(field: &'static str, text: &str) -> Result<u64, ApiError> {
    if text.trim().eq_ignore_ascii_case("none") {
        return Ok(0);
    }
    if let Some(doubt) = retention_refusal(text) {
        return Err(ApiError::invalid(field, format!("{field}: {doubt}")));
    }
    let age = parse_duration(text).map_err(|error| ApiError::invalid(field, format!("{field}: {error}")))?;
    // A time of zero is too short, and must not mean for ever.
    Ok(u64::try_from(age.as_millis()).unwrap_or(u64::MAX).max(1))
}
