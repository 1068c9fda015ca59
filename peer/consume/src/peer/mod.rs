//! The REST client of a cursor, with the failover of the client libraries (docs/guides/failover.md, "Write
//! your own client").

mod arriving_batch;
mod channel;
mod connection;
mod cursor;
mod empty_registers;
mod endpoint;
mod error;
mod route;

pub(crate) use self::channel::read_body;
pub(crate) use self::cursor::{CursorClient, WorkerLoad};
pub(crate) use self::empty_registers::find_empty_registers;
pub(crate) use self::endpoint::Endpoint;
pub(crate) use self::error::RequestError;
