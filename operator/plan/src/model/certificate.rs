//! When a stored certificate must be replaced, in a cluster and in local mode.

/// A certificate that the operator has issued and stores.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ObservedCertificate {
    pub not_before_unix_ms: i64,
    pub not_after_unix_ms: i64,
    /// Its identity, root and key are the right ones for the peer.
    pub is_usable: bool,
}

impl ObservedCertificate {
    /// A certificate is renewed in the last 10 of its 30 days (docs/operating/certificates.md).
    pub(crate) fn renewal_unix_ms(&self) -> i64 {
        last_third_unix_ms(self.not_before_unix_ms, self.not_after_unix_ms)
    }

    /// Whether it is unusable, due for renewal, or revoked because it began before `valid_from`.
    pub fn needs_replacing(&self, valid_from: Option<i64>, now_unix_ms: i64) -> bool {
        let is_revoked = valid_from.is_some_and(|from| self.not_before_unix_ms < from);
        !self.is_usable || now_unix_ms >= self.renewal_unix_ms() || is_revoked
    }
}

/// When less than a third of a validity is left.
pub(super) fn last_third_unix_ms(not_before_unix_ms: i64, not_after_unix_ms: i64) -> i64 {
    not_after_unix_ms.saturating_sub(not_after_unix_ms.saturating_sub(not_before_unix_ms) / 3)
}
