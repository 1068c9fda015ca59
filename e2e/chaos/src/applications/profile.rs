//! The applications of every run: where each one connects, and what it reads and writes.

use crate::cast::{Firm, Peer, Register};

/// The client library of an application.
#[derive(Clone, Copy)]
pub(super) enum Library {
    Python,
    TypeScript,
}

/// How an application reaches its network.
#[derive(Clone, Copy)]
pub(super) enum Access {
    /// Through the port for applications of the firm's serving peers.
    Failover(Firm),
    /// Through the local API of the peer on its machine.
    Local(Peer),
}

/// How an application divides its registers among cursors.
#[derive(Clone, Copy)]
pub(super) enum Cursors {
    OneForEach,
    /// The cursor names no register, so the application's rights decide what it gets.
    OneForAll,
}

/// An application, which publishes in all registers of its peers and consumes them.
#[derive(Clone, Copy)]
pub(super) struct Profile {
    pub(super) name: &'static str,
    pub(super) library: Library,
    pub(super) access: Access,
    pub(super) cursors: Cursors,
}

impl Profile {
    pub(super) const ALL: [Self; 6] = [
        Self::new("billing", Library::Python, Access::Failover(Firm::Acme), Cursors::OneForEach),
        Self::new("audit", Library::TypeScript, Access::Failover(Firm::Acme), Cursors::OneForAll),
        Self::new("till1", Library::Python, Access::Local(Peer::Shop1), Cursors::OneForEach),
        Self::new("till2", Library::Python, Access::Local(Peer::Shop2), Cursors::OneForEach),
        Self::new("broker", Library::TypeScript, Access::Failover(Firm::Bank), Cursors::OneForEach),
        Self::new("teller", Library::Python, Access::Local(Peer::Bank1), Cursors::OneForEach),
    ];

    const fn new(name: &'static str, library: Library, access: Access, cursors: Cursors) -> Self {
        Self { name, library, access, cursors }
    }

    pub(super) fn firm(&self) -> Firm {
        self.peers()[0].firm()
    }

    /// The peers whose addresses the application has.
    pub(super) fn peers(&self) -> &[Peer] {
        match &self.access {
            Access::Failover(firm) => firm.serving_peers(),
            Access::Local(peer) => std::slice::from_ref(peer),
        }
    }

    /// The registers that one of the application's peers holds at the start.
    pub(super) fn registers(&self) -> impl Iterator<Item = Register> {
        let is_held =
            |register: &Register| self.peers().iter().any(|peer| register.initial_members().contains(peer));
        Register::ALL.into_iter().filter(is_held)
    }

    /// The private register that a further cursor of the application mistypes, if the history has a typo. The
    /// shops are left out, because they may run a release, which skips the orders that have waited.
    pub(super) fn mistyped_register(&self) -> Option<Register> {
        match self.access {
            Access::Failover(Firm::Acme) => Some(Register::Orders),
            Access::Local(Peer::Bank1) => Some(Register::Quotes),
            _ => None,
        }
    }

    /// The name by which the administrator grants rights. The applications with failover share their firm's
    /// token.
    pub(super) fn account(&self) -> &'static str {
        match self.access {
            Access::Failover(firm) => firm.name(),
            Access::Local(_) => self.name,
        }
    }
}
