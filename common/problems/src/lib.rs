//! Problems: what needs an administrator, at a peer or in a network.
//!
//! Peers and the operator find problems. The command line, the dashboards and the metrics only show them.
//! [`Code`] lists the kinds of problems, [`merge`] joins several lists so that one cause is one problem, and
//! [`summary`] gives the headline of a list.

mod code;
mod command;
mod list;
mod problem;
mod reported;
pub mod wording;

pub use code::{Code, Severity};
pub use command::{Command, Program, adapt_quoted_commands};
pub use list::{SEEN_BY_MAX, health, merge, public_forms, sort, summary};
pub use problem::{OPERATOR_BACKUP, OwnerView, Problem};
pub use reported::accept_reported;
