//! The problems of a whole network: the lists of its peers, merged with the operator's own findings.
//!
//! The controller and local mode build the list with [`NetworkProblems::merge`], and store it in the
//! network's status. The dashboard and `kubectl sorcha status` call the peers themselves, and bring the
//! stored list up to date with [`NetworkProblems::refresh`].

mod commands;
mod findings;
mod list;
mod partition;
mod stored;

pub use self::commands::CommandStyle;
pub use self::findings::{SLOW_CHANGE, describe_registers};
pub use self::list::{NetworkProblems, PeerAnswer, PeerAnswers};
pub use self::partition::{PARTITION_DELAY, find_partition};
pub use crate::model::problems::{PeerProblems, ReportedMute};
