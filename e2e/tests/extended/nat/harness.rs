//! Tests of the harness on the hosts of a lab.

use std::collections::BTreeSet;
use std::net::Ipv4Addr;

use anyhow::ensure;
use sorcha_e2e::lab::{self, Lab};
use sorcha_e2e::{ports, require};

#[test]
fn a_host_is_not_given_ports_that_are_in_use_outside() -> anyhow::Result<()> {
    require!(lab::check_needs(&[]));
    // More than a block, so that each call has to reserve a new one.
    let take_ports = || -> anyhow::Result<BTreeSet<u16>> {
        (0..60).map(|_| ports::free_port(Ipv4Addr::LOCALHOST)).collect()
    };
    let outside = take_ports()?;
    let on_host = Lab::new()?.public.host()?.enter(take_ports)??;
    ensure!(outside.is_disjoint(&on_host), "outside: {outside:?}, on the host: {on_host:?}");
    Ok(())
}
