//! Selects transactions by register for subscriptions and reads: the registers that the request names or
//! matches by a pattern, or else all that the caller may read.

use std::collections::BTreeSet;

use sorcha_peer_core::types::WallTime;
use sorcha_peer_core::types::bounds::REGISTER_BYTES_MAX;
use sorcha_peer_cursors::RegisterRule;
use sorcha_peer_node::handle::NodeHandle;
use sorcha_peer_store::{CursorFilter, StoredTransaction};
use sorcha_registers::wildcard::matches_pattern;
use sorcha_text::excerpt;

use crate::auth::access::Access;
use crate::error::{ApiError, ErrorKind};

/// Registers, patterns or origins in one filter.
pub(crate) const FILTER_MAX: usize = 64;

/// Selects transactions by their register.
#[derive(Debug, Clone)]
pub(crate) struct RegisterFilter {
    node: NodeHandle,
    pub(crate) access: Access,
    /// Without names and patterns, the filter selects all that the caller may read.
    named: Vec<String>,
    patterns: Vec<RequestedPattern>,
    /// The same selection for the store, within the caller's rights. It does not tell open from private
    /// registers.
    stored: CursorFilter,
}

#[derive(Debug, Clone)]
struct RequestedPattern {
    text: String,
    matches_open: bool,
}

impl RegisterFilter {
    /// Fails if the caller may not read one of the named registers, or if a pattern cannot be narrowed to the
    /// caller's rights. In a name, `*` is an ordinary character.
    pub(crate) fn new(
        node: &NodeHandle,
        access: &Access,
        named: Vec<String>,
        patterns: &[String],
    ) -> Result<Self, ApiError> {
        if let Some(pattern) = patterns.iter().find(|pattern| pattern.len() > REGISTER_BYTES_MAX) {
            let message =
                format!("pattern '{}' is too long: use at most {REGISTER_BYTES_MAX} bytes", excerpt(pattern));
            return Err(ApiError::invalid("registerPattern", message));
        }
        let stored = if named.is_empty() && patterns.is_empty() {
            let rights = access.readable().unwrap_or_default().iter().cloned();
            let (patterns, registers) = rights.partition(|right| right.contains('*'));
            CursorFilter { registers, patterns, ..CursorFilter::default() }
        } else {
            narrow_request(access, &named, patterns)?
        };
        let to_requested = |text: &String| RequestedPattern {
            text: text.clone(),
            matches_open: !node.registers().is_private_pattern(text),
        };
        let patterns = patterns.iter().map(to_requested).collect();
        Ok(Self { node: node.clone(), access: access.clone(), named, patterns, stored })
    }

    /// Fails where a subscriber would wait for ever: for an open register that this peer does not hold, or
    /// without any right to read.
    pub(crate) fn check_subscription(&self) -> Result<(), ApiError> {
        self.check_any_right()?;
        let Some(label) = self.find_not_held() else { return Ok(()) };
        let message = format!(
            "this peer does not hold register '{}': subscribe at another peer, or add it to registers.hold",
            excerpt(label)
        );
        Err(ApiError::new(ErrorKind::Conflict, message).with_field("register"))
    }

    /// Fails if the caller may read no register at all.
    pub(crate) fn check_any_right(&self) -> Result<(), ApiError> {
        if self.access.readable().is_some_and(<[String]>::is_empty) {
            return Err(self
                .access
                .refuse("read any register: add one to its `read` in listen.applicationsFile"));
        }
        Ok(())
    }

    /// The first named open register that this peer does not hold, because it holds only some.
    pub(crate) fn find_not_held(&self) -> Option<&String> {
        let node = &self.node;
        self.names().iter().find(|label| {
            node.registers().is_partial()
                && !node.registers().settings().configured.hold.contains(*label)
                && !node.registers().is_private_name(label)
        })
    }

    fn is_by_rights(&self) -> bool {
        self.named.is_empty() && self.patterns.is_empty()
    }

    /// The registers that the request names, also by a pattern without `*`.
    pub(crate) fn names(&self) -> &[String] {
        if self.is_by_rights() { &[] } else { &self.stored.registers }
    }

    pub(crate) fn matches_all(&self) -> bool {
        self.is_by_rights() && self.access.readable().is_none()
    }

    pub(crate) fn matches_stored(&self, stored: &StoredTransaction) -> bool {
        let header = stored.envelope.header();
        self.matches(&header.register, header.private.is_some(), stored.received)
    }

    fn selects(&self, register: &str, is_private: bool) -> bool {
        let is_match = |pattern: &RequestedPattern| {
            (is_private || pattern.matches_open) && matches_pattern(&pattern.text, register)
        };
        (self.is_by_rights()
            || self.named.iter().any(|named| named == register)
            || self.patterns.iter().any(is_match))
            && self.access.may_read(register)
    }

    /// Whether an open transaction has the name of a private register. One that was stored before that
    /// register was founded stays readable.
    fn has_private_name(&self, label: &str, received: WallTime) -> bool {
        self.private_since(label).is_some_and(|founded| founded <= received)
    }

    /// Whether a label or a pattern may select new open transactions.
    fn may_be_open(&self, label: &str) -> bool {
        let is_private = label.contains('*') && self.node.registers().is_private_pattern(label);
        !is_private && self.private_since(label).is_none()
    }

    fn private_since(&self, label: &str) -> Option<WallTime> {
        self.node
            .store()
            .private_names()
            .founded(label)
            .filter(|_| !self.node.registers().is_listed_as_open(label))
    }

    pub(crate) fn for_store(&self) -> CursorFilter {
        self.stored.clone()
    }
}

/// The store's filter for a request with names or patterns. It is never empty, which would select everything.
fn narrow_request(access: &Access, named: &[String], patterns: &[String]) -> Result<CursorFilter, ApiError> {
    let mut registers = named.to_vec();
    let mut narrowed = BTreeSet::<String>::new();
    for pattern in patterns {
        if pattern.contains('*') {
            narrowed.extend(access.narrow_pattern(pattern)?);
        } else {
            // Only a name is hidden from the serving peers that are not members of its register.
            registers.push(pattern.clone());
        }
    }
    registers.iter().try_for_each(|register| access.check_read(register))?;
    Ok(CursorFilter {
        registers,
        has_requested_patterns: !narrowed.is_empty(),
        patterns: narrowed.into_iter().collect(),
        ..CursorFilter::default()
    })
}

impl RegisterRule for RegisterFilter {
    fn matches(&self, register: &str, is_private: bool, received: WallTime) -> bool {
        self.matches_all()
            || self.selects(register, is_private)
                && (is_private || !self.has_private_name(register, received))
    }

    fn matches_gap(&self, register: Option<&str>) -> bool {
        if let Some(register) = register {
            return self.selects(register, self.node.store().private_id(register).is_some());
        }
        let mut labels = self.stored.registers.iter().chain(&self.stored.patterns);
        self.matches_all() || labels.any(|label| self.may_be_open(label))
    }
}
