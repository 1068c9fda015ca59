//! Clients for the services of the local Sorcha installation, and the data formats that those services use.

pub(crate) mod blueprints;
pub(crate) mod callers;
pub(crate) mod docket;
pub(crate) mod events;
pub(crate) mod http_client;
mod owner_key;
mod quick_ack;
mod record;
mod record_cache;
pub(crate) mod redis_client;
pub(crate) mod services;
pub(crate) mod submitted;
pub(crate) mod tenant;
mod version;
