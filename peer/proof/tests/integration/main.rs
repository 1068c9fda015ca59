//! `verify` on files that are signed and written by the code of a real peer.

mod messages;
mod support;
mod tampering;
mod vectors;
