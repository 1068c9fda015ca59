//! The certificates of a peer, and the signatures that it makes and verifies.
//!
//! A *retired root* is the root of a replaced CA. It still verifies the signatures of old transactions, but
//! no handshake.
//!
//! | folder | does |
//! |---|---|
//! | `tls/` | loads and checks certificate, key and roots, and makes TLS configurations of them |
//! | `verify/` | signs in batches, and verifies on a thread pool |

pub mod tls;
pub mod verify;
