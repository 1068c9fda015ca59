//! Applications in other namespaces, which reach a network by its Service with TLS and a projected token.

mod access;
mod failover;
mod guide;
mod order_log;
pub(crate) mod phases;
pub(crate) mod shop;
mod teams;
mod tools;
