//! Selects transactions by register (a named series of transactions) for subscriptions and reads: the
//! registers that the request names, or else all that the caller may read.
//!
//! An open register is a free label that any peer may use. A private register is named
//! `<trust domain>/<name>`, and only its members get it.

use sorcha_peer_core::types::WallTime;
use sorcha_peer_cursors::RegisterRule;
use sorcha_peer_node::handle::NodeHandle;
use sorcha_peer_store::{CursorFilter, StoredTransaction};

use crate::auth::access::Access;
use crate::error::{ApiError, ErrorKind};

/// Selects transactions by their register.
#[derive(Debug, Clone)]
pub(crate) struct RegisterFilter {
    node: NodeHandle,
    pub(crate) access: Access,
    /// Empty: all that the caller may read.
    named: Vec<String>,
}

impl RegisterFilter {
    /// Fails if the caller may not read one of the named registers.
    pub(crate) fn new(node: &NodeHandle, access: &Access, named: Vec<String>) -> Result<Self, ApiError> {
        named.iter().try_for_each(|register| access.check_read(register))?;
        Ok(Self { node: node.clone(), access: access.clone(), named })
    }

    /// Fails where a subscriber would wait for ever: for an open register that this peer does not hold, or
    /// without any right to read.
    pub(crate) fn check_subscription(&self) -> Result<(), ApiError> {
        if self.access.readable().is_some_and(<[String]>::is_empty) {
            return Err(self
                .access
                .refuse("read any register: add one to its `read` in listen.applicationsFile"));
        }
        let node = &self.node;
        let is_missing = |label: &&String| {
            node.registers().is_partial()
                && !node.registers().settings().configured.hold.contains(*label)
                && !node.registers().is_private_name(label)
        };
        let Some(label) = self.named.iter().find(is_missing) else { return Ok(()) };
        let message = format!(
            "this peer does not hold register '{}': subscribe at another peer, or add it to registers.hold",
            sorcha_text::excerpt(label)
        );
        Err(ApiError { field: Some("register"), ..ApiError::new(ErrorKind::Conflict, message) })
    }

    /// The labels or patterns that it selects; empty: all.
    fn labels(&self) -> &[String] {
        if self.named.is_empty() { self.access.readable().unwrap_or_default() } else { &self.named }
    }

    pub(crate) fn matches_all(&self) -> bool {
        self.named.is_empty() && self.access.readable().is_none()
    }

    pub(crate) fn matches_stored(&self, stored: &StoredTransaction) -> bool {
        let header = stored.envelope.header();
        self.matches(&header.register, header.private.is_some(), stored.received)
    }

    fn selects(&self, register: &str) -> bool {
        (self.named.is_empty() || self.named.iter().any(|named| named == register))
            && self.access.may_read(register)
    }

    /// Whether an open transaction has the name of a private register. One that was stored before that
    /// register was founded stays readable.
    fn has_private_name(&self, label: &str, received: WallTime) -> bool {
        self.private_since(label).is_some_and(|founded| founded <= received)
    }

    /// Whether a label, or a pattern of the caller's rights, may select new open transactions.
    fn may_be_open(&self, label: &str) -> bool {
        let is_private_pattern = label.contains('*') && self.node.registers().is_private_name(label);
        !is_private_pattern && self.private_since(label).is_none()
    }

    fn private_since(&self, label: &str) -> Option<WallTime> {
        self.node
            .store()
            .private_names()
            .founded(label)
            .filter(|_| !self.node.registers().is_listed_as_open(label))
    }

    /// The filter for the store. `*` is a wildcard in rights, and an ordinary character in a label that a
    /// request names.
    pub(crate) fn for_store(&self) -> CursorFilter {
        let is_pattern = |label: &String| self.named.is_empty() && label.contains('*');
        let (patterns, registers) = self.labels().iter().cloned().partition(is_pattern);
        CursorFilter { registers, patterns, ..CursorFilter::default() }
    }
}

impl RegisterRule for RegisterFilter {
    fn matches(&self, register: &str, is_private: bool, received: WallTime) -> bool {
        self.matches_all()
            || self.selects(register) && (is_private || !self.has_private_name(register, received))
    }

    fn matches_gap(&self, register: Option<&str>) -> bool {
        match register {
            Some(register) => self.selects(register),
            None => self.matches_all() || self.labels().iter().any(|label| self.may_be_open(label)),
        }
    }
}
