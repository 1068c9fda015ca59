//! Finds what needs an administrator at this peer.
//!
//! | module | job |
//! |---|---|
//! | `gather`, `facts` | read the peer's state |
//! | `rules` | pure: turns that state into problems |
//! | `tracker` | pure: delays problems, so that a passing fault shows nothing |
//! | `monitor` | the task that runs these three, and publishes the list in `NodeHandle::problems` |
//! | `network_list` | merges that list with those of the other peers |
//! | `requests` | lists and mutes problems for the REST and gRPC handlers |

mod facts;
mod gather;
mod monitor;
mod network_list;
mod requests;
mod rules;
mod tracker;

pub(crate) use self::gather::{Attendance, take_attendance};
pub use self::monitor::monitor_problems;
pub(crate) use self::network_list::NetworkList;
pub(crate) use self::requests::{list, mute, read_own, unmute};
