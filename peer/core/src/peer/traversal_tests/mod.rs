//! Tests of traversal at one peer, whose links and frames the test supplies. The simulator tests whole
//! networks.

mod fixture;
mod introducer;
mod neighbours;
mod pairs;
mod punches;
