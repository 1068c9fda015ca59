//! The addresses of this machine's network interfaces by which remote hosts might reach it.

use std::io;
use std::net::{IpAddr, SocketAddr, UdpSocket};
use std::time::Duration;

use serde::{Serialize, Serializer};
pub use sorcha_peer_core::address::AddressScope;
use tokio::time::sleep;

use super::interface_events::InterfaceEvents;

/// Between two checks for a change (guess).
const CHECK_INTERVAL: Duration = Duration::from_secs(5);

/// An address of this machine.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct LocalAddress {
    /// Name of its interface.
    #[serde(rename = "name")]
    pub interface: String,
    pub address: IpAddr,
    /// From where it can be reached.
    #[serde(serialize_with = "serialize_scope")]
    pub scope: AddressScope,
}

#[expect(clippy::trivially_copy_pass_by_ref, reason = "serde passes a reference")]
fn serialize_scope<S: Serializer>(scope: &AddressScope, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_str(scope.as_str())
}

/// All such addresses, global ones first.
pub fn local_addresses() -> io::Result<Vec<LocalAddress>> {
    let interfaces = if_addrs::get_if_addrs()?.into_iter().filter(if_addrs::Interface::is_oper_up);
    let addresses = interfaces.filter_map(|interface| {
        let address = interface.ip();
        Some(LocalAddress { interface: interface.name, address, scope: AddressScope::of(address)? })
    });
    let mut addresses: Vec<LocalAddress> = addresses.collect();
    addresses.sort_by(|a, b| (a.scope, a.address, &a.interface).cmp(&(b.scope, b.address, &b.interface)));
    addresses.dedup();
    Ok(addresses)
}

/// The address of this machine on the way from a socket that is bound to `from` to this address.
pub(super) fn local_address_towards(from: IpAddr, to: SocketAddr) -> io::Result<IpAddr> {
    // Sends nothing, and makes the system choose a route.
    let socket = UdpSocket::bind((from, 0))?;
    socket.connect(to)?;
    Ok(socket.local_addr()?.ip())
}

/// Waits until the addresses differ from these, and returns the new ones.
pub async fn wait_for_change(known: &[LocalAddress]) -> Vec<LocalAddress> {
    wait_for_other_list(known, local_addresses, CHECK_INTERVAL).await
}

/// Waits until a list that is made from the interfaces differs from `known`, and returns the new list. Checks
/// once in each `interval`.
pub(crate) async fn wait_for_other_list<T: PartialEq>(
    known: &[T],
    list: impl Fn() -> io::Result<Vec<T>>,
    interval: Duration,
) -> Vec<T> {
    // Listing takes three system calls for each address, so it is repeated only after an event or an error.
    let events = InterfaceEvents::subscribe();
    let mut must_list = true;
    loop {
        if must_list {
            match list() {
                Ok(current) if current != known => return current,
                listed => must_list = listed.is_err(),
            }
        }
        sleep(interval).await;
        must_list |= events.as_ref().is_none_or(InterfaceEvents::take_any);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_change_of_addresses_is_noticed() {
        let now = local_addresses().unwrap();
        let gone = LocalAddress {
            scope: AddressScope::Global,
            address: [192, 0, 2, 1].into(),
            interface: "gone".into(),
        };
        let before = [&now[..], &[gone]].concat();
        assert_eq!(wait_for_change(&before).await, now);
    }
}
