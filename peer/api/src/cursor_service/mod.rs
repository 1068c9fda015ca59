//! Runs the cursor service of `sorcha_peer_cursors` in a real peer (docs/internals/failover.md). Nothing here
//! decides about a cursor.
//!
//! | module | job |
//! |---|---|
//! | `driver` | passes requests, results and timeouts to the service, and carries out its outputs |
//! | `storage` | reads and writes the store for it |
//! | `keepers` | brings it the messages of the other keepers, and the health of this peer |
//! | `unserved` | tells it of the cursors whose server lacks a private register that their pattern matches |
//! | `reports` | turns its errors and notices into responses, log lines and metrics |

pub(crate) mod driver;
pub(crate) mod keepers;
pub(crate) mod reports;
pub(crate) mod storage;
mod unserved;
