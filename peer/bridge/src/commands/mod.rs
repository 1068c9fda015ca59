//! What a user asks of a running bridge, on its command line or in Sorcha's tools. The callers have checked the user's rights.

pub(crate) mod refusal;
pub(crate) mod repair;
pub(crate) mod share;
pub(crate) mod subscribe;
pub(crate) mod target;
