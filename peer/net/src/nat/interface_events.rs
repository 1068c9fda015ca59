//! The notifications of Linux about changes of network interfaces and their addresses, from rtnetlink(7).

use std::os::fd::OwnedFd;

use rustix::io::Errno;
use rustix::net::{RecvFlags, recv};

/// A subscription to the notifications.
#[derive(Debug)]
pub(super) struct InterfaceEvents(OwnedFd);

impl InterfaceEvents {
    /// `None` if the system refuses the subscription.
    #[cfg(target_os = "linux")]
    pub(super) fn subscribe() -> Option<Self> {
        use rustix::net::netlink::SocketAddrNetlink;
        use rustix::net::{AddressFamily, SocketFlags, SocketType, bind, socket_with};

        /// `RTMGRP_LINK`, `RTMGRP_IPV4_IFADDR` and `RTMGRP_IPV6_IFADDR` of `linux/rtnetlink.h`.
        const GROUPS: u32 = 0x1 | 0x10 | 0x100;

        // The default protocol is `NETLINK_ROUTE`.
        let socket = socket_with(AddressFamily::NETLINK, SocketType::RAW, SocketFlags::CLOEXEC, None).ok()?;
        bind(&socket, &SocketAddrNetlink::new(0, GROUPS)).ok()?;
        Some(Self(socket))
    }

    /// Other systems have no such notifications.
    #[cfg(not(target_os = "linux"))]
    pub(super) fn subscribe() -> Option<Self> {
        None
    }

    /// Discards the waiting notifications, and returns whether there were any. An error counts as one: after
    /// an overflow some are lost.
    pub(super) fn take_any(&self) -> bool {
        let mut has_any = false;
        loop {
            match recv(&self.0, &mut [0_u8; 1], RecvFlags::DONTWAIT) {
                Ok(_) => has_any = true,
                Err(error) => return has_any || error != Errno::AGAIN,
            }
        }
    }
}
