//! Carries out the commands that users send to a running bridge, from its command line or from Sorcha's
//! tools. The caller must check the user's permissions first. A `String` in a result is the message for the
//! user.

pub(crate) mod preview;
pub(crate) mod refusal;
pub(crate) mod repair;
pub(crate) mod share;
pub(crate) mod subscribe;
pub(crate) mod target;
