//! Stands in for a Sorcha installation: each service on its own loopback port, and a real Redis.
//!
//! The stand-ins refuse what the real services refuse, and keep their traps. `recorded.rs` compares them with
//! recorded answers.

pub(crate) mod blueprint;
pub(crate) mod compose;
pub(crate) mod docket;
pub(crate) mod gateway;
pub(crate) mod grpc;
mod internal;
pub(crate) mod redis;
pub(crate) mod register;
pub(crate) mod server;
pub(crate) mod store;
pub(crate) mod submission;
pub(crate) mod tenant;
pub(crate) mod validator;

use blueprint::BlueprintService;
use gateway::Gateway;
use redis::Redis;
use register::RegisterService;
use serde_json::json;
use sorcha_e2e::ports;
use submission::BLUEPRINT;
use tenant::TenantService;
use validator::Validator;

/// The services of one installation; they end when it is dropped.
pub(crate) struct Installation {
    pub(crate) tenant: TenantService,
    pub(crate) registers: RegisterService,
    pub(crate) validator: Validator,
    pub(crate) blueprints: BlueprintService,
    pub(crate) gateway: Gateway,
    pub(crate) redis: Redis,
    /// Where the services expect their bridge: HTTP, in the validator's place.
    pub(crate) bridge_http: String,
    /// Where the validator expects its Peer Service.
    pub(crate) bridge_grpc: String,
}

impl Installation {
    /// Starts the services. The validator knows the blueprint [`BLUEPRINT`].
    pub(crate) fn start() -> anyhow::Result<Self> {
        let [bridge_http, bridge_grpc, _] = ports::free_ports()?.map(|port| format!("127.0.0.1:{port}"));
        let redis = Redis::start_with("")?;
        let tenant = TenantService::start()?;
        let registers = RegisterService::start(tenant.tokens(), &bridge_http)?;
        let validator = Validator::start(tenant.tokens(), registers.store(), redis.client(), &bridge_grpc)?;
        let blueprints =
            BlueprintService::new(&tenant.tokens(), registers.store(), redis.client(), &bridge_http);
        blueprints.publish(&json!({ "id": BLUEPRINT }))?;
        let gateway = Gateway::new(tenant.tokens(), &bridge_http, &validator.server.address);
        Ok(Self { tenant, registers, validator, blueprints, gateway, redis, bridge_http, bridge_grpc })
    }

    /// Makes the services answer as the source of later versions of Sorcha says. Call it before creating
    /// registers.
    pub(crate) fn upgrade(&self) {
        self.tenant.upgrade();
        self.registers.with_store(|store| store.is_later = true);
    }
}
