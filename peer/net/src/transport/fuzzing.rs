//! Fuzz targets for what is read outside of TLS: answers of HTTP proxies, tunnelled connections, HTTP/2 frame
//! headers.

pub use super::connection::fuzzing::control;
pub use super::tcp::fuzzing::proxy;
pub use super::tunnel::fuzzing::carried;
