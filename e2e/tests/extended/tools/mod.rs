//! Other people's programs send to a peer and receive from `consume --post`, as docs/guides/tools.md shows.

mod alertmanager;
mod cloud_events;
mod frameworks;
mod mqtt;
