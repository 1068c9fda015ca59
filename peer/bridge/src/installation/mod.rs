//! The Sorcha installation beside the bridge: its services, and the formats of their data.

pub(crate) mod blueprints;
pub(crate) mod callers;
pub(crate) mod docket;
pub(crate) mod http_client;
mod owner_key;
mod quick_ack;
pub(crate) mod services;
pub(crate) mod submitted;
pub(crate) mod tenant;
