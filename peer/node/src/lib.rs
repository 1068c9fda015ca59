//! A running peer: the loop around the core, and the handle through which the APIs use it.
//!
//! | folder | does |
//! |---|---|
//! | `assembly/` | creates the parts of a peer from its configuration, and connects them |
//! | `certificates/` | applies new certificates; `sources/` gets them from an operator or from the roster |
//! | `driver/` | the main loop: passes inputs to the core, and carries out its effects |
//! | `members/` | keeps and exchanges the roster of a network without an operator |
//! | `absences/` | runs the ledger that finds the transactions that expired while this peer was stopped or cut off |
//! | `registers/` | signs the changes of the private registers that this peer owns |
//! | `partners` | dials the addresses of other trust domains, and asks their peers for reports |
//! | `presence/` | decides which other peers are connected, and collects their reports |
//! | `telemetry/` | metrics, traces, readiness, and the log lines of the core's events |
//! | `handle/` | [`handle::NodeHandle`]: its parts send commands to the driver, and own the state that the APIs read |
//! | `bans/` | parses, loads and saves bans |
//! | `admin_log/` | keeps the log of administrative actions |
//! | `address_book/` | remembers the addresses of other peers across restarts |
//! | `counted_time` | remembers the time across restarts, so that a wrong clock deletes nothing |
//!
//! A folder imports only those listed after it.

pub mod absences;
pub mod address_book;
pub mod admin_log;
pub mod assembly;
pub mod awaited_origins;
pub mod bans;
pub mod certificates;
mod counted_time;
pub mod driver;
pub mod handle;
pub mod members;
pub mod partners;
pub mod presence;
pub mod registers;
pub mod telemetry;
#[cfg(any(test, feature = "testing"))]
pub mod testing;
