//! What the caller of a request may do: which routes and methods, which registers, and whose cursors and
//! idempotency keys it uses.
//!
//! Authentication finds the `Access` of a request from its token, and the handlers check it.

use std::sync::Arc;

use http::Extensions;
use sha2::{Digest as _, Sha256};
use sorcha_peer_core::shared_key::SharedKey;
use sorcha_peer_core::types::WallTime;
use sorcha_peer_core::types::bounds::IDEMPOTENCY_KEY_BYTES_MAX;
use sorcha_peer_node::handle::SubmissionKey;
use sorcha_peer_store::CursorFilter;
use sorcha_registers::wildcard::{matches_any, matches_pattern, patterns_overlap};
use sorcha_text::excerpt;

use crate::auth::applications::Application;
use crate::auth::grant::Grant;
use crate::error::{ApiError, ErrorKind};
use crate::shares::ShareOwner;

/// Which callers may use a REST route or a gRPC method.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Permission {
    /// Every caller, on this machine also without a token.
    Public,
    /// Applications too. The handler checks their rights to registers.
    Application,
    /// Only callers with the token of `listen.tokenFile`.
    Admin,
}

/// The rights of a caller.
#[derive(Debug, Clone)]
pub(crate) enum Access {
    /// The caller has the token of `listen.tokenFile`, or is on the machine of a peer without tokens.
    Full,
    /// The caller has the token of an application.
    Application(Arc<Grant>),
    /// The caller has no valid token. Only `Permission::Public` is granted.
    Anonymous,
}

impl Access {
    /// The rights that authentication has found for a request. A request that has not passed it has none.
    pub(crate) fn of(extensions: &Extensions) -> Self {
        extensions.get::<Self>().cloned().unwrap_or(Self::Anonymous)
    }

    pub(crate) fn is_full(&self) -> bool {
        matches!(self, Self::Full)
    }

    fn grant(&self) -> Option<&Grant> {
        match self {
            Self::Application(grant) => Some(grant),
            Self::Full | Self::Anonymous => None,
        }
    }

    /// Equal for all tokens of one application.
    pub(crate) fn application(&self) -> Option<&Application> {
        self.grant().map(|grant| grant.caller.application.as_ref())
    }

    /// Whether the request came through `listen.applications`.
    pub(crate) fn is_on_application_port(&self) -> bool {
        self.grant().is_some_and(Grant::is_on_application_port)
    }

    /// The same rights, which do not end when the caller's token expires. For a subscription that serves
    /// later requests too, each of which brings its own token.
    pub(crate) fn without_expiry(&self) -> Self {
        self.grant().map_or_else(|| self.clone(), |grant| Self::Application(Arc::new(grant.without_token())))
    }

    /// Fails unless the caller has the permission that the route or method of this name needs.
    pub(crate) fn check_permission(&self, needed: Permission, name: &str) -> Result<(), ApiError> {
        let is_allowed = match needed {
            Permission::Public => true,
            Permission::Application => !matches!(self, Self::Anonymous),
            Permission::Admin => self.is_full(),
        };
        if is_allowed { Ok(()) } else { Err(self.refuse_administration(&excerpt(name))) }
    }

    /// The error for something that needs the token of `listen.tokenFile`.
    pub(crate) fn refuse_administration(&self, operation: &str) -> ApiError {
        let advice = if self.is_on_application_port() {
            "use the peer's local API, as `sorcha-peer` and `kubectl sorcha` do"
        } else {
            "send the token of listen.tokenFile"
        };
        self.refuse(&format!("use {operation}, which is administrative: {advice}"))
    }

    /// The error for a caller that may not do this.
    pub(crate) fn refuse(&self, action: &str) -> ApiError {
        let Some(Application { name, .. }) = self.application() else { return refuse_anonymous() };
        ApiError::new(ErrorKind::Denied, format!("application '{name}' may not {action}"))
    }

    /// Patterns of the registers that the caller may read; `None`: all.
    pub(crate) fn readable(&self) -> Option<&[String]> {
        match self {
            Self::Full => None,
            Self::Application(grant) => Some(grant.caller.application.read.as_slice())
                .filter(|read| !read.iter().any(|pattern| pattern == "*")),
            Self::Anonymous => Some(&[]),
        }
    }

    pub(crate) fn may_read(&self, register: &str) -> bool {
        self.readable().is_none_or(|patterns| matches_any(patterns, register))
    }

    /// Whether the caller may read any register that a pattern matches.
    pub(crate) fn may_read_some(&self, pattern: &str) -> bool {
        self.readable().is_none_or(|rights| rights.iter().any(|right| patterns_overlap(pattern, right)))
    }

    /// Whether the caller may read all that a filter selects.
    pub(crate) fn may_read_all(&self, filter: &CursorFilter) -> bool {
        self.readable().is_none_or(|readable| {
            !filter.matches_all_registers()
                && filter.registers.iter().all(|register| matches_any(readable, register))
                && filter.patterns.iter().all(|pattern| matches_any(readable, pattern))
        })
    }

    /// The patterns that select exactly what the caller may read of a pattern: the pattern itself, or the
    /// rights that lie within it. Fails if there are none, or if a right overlaps the pattern only in part.
    pub(crate) fn narrow_pattern(&self, pattern: &str) -> Result<Vec<String>, ApiError> {
        let Some(rights) = self.readable().filter(|rights| !matches_any(rights, pattern)) else {
            return Ok(vec![pattern.to_owned()]);
        };
        let overlapping: Vec<String> =
            rights.iter().filter(|right| patterns_overlap(pattern, right)).cloned().collect();
        if let Some(right) = overlapping.iter().find(|right| !matches_pattern(pattern, right)) {
            return Err(self.refuse(&format!(
                "read all of '{}', which overlaps its right '{}' only in part: ask for a pattern within that right",
                excerpt(pattern),
                excerpt(right)
            )));
        }
        if overlapping.is_empty() { Err(self.refuse_register("read", pattern)) } else { Ok(overlapping) }
    }

    pub(crate) fn may_write(&self, register: &str) -> bool {
        self.is_full()
            || self.application().is_some_and(|it| matches_any(&it.write, register))
            || self.may_write_only_privately(register)
    }

    /// Whether the caller's submissions to this register are refused unless it is private, also if `write`
    /// covers it too.
    pub(crate) fn may_write_only_privately(&self, register: &str) -> bool {
        self.application().is_some_and(|it| matches_any(&it.write_private, register))
    }

    /// Whether the caller may learn the name of this private register.
    pub(crate) fn may_know(&self, register: &str) -> bool {
        self.may_read(register) || self.may_write(register)
    }

    pub(crate) fn check_read(&self, register: &str) -> Result<(), ApiError> {
        if self.may_read(register) { Ok(()) } else { Err(self.refuse_register("read", register)) }
    }

    pub(crate) fn check_write(&self, register: &str) -> Result<(), ApiError> {
        if self.may_write(register) { Ok(()) } else { Err(self.refuse_register("write", register)) }
    }

    fn refuse_register(&self, right: &str, register: &str) -> ApiError {
        let register = excerpt(register);
        let list = self.grant().map_or("", Grant::listed_in);
        self.refuse(&format!(
            "{right} register '{register}': add it to `{right}` of the application in {list}"
        ))
    }

    /// Counts a submission against the application's `submissionsPerSecond`.
    pub(crate) fn admit_submission(&self) -> Result<(), ApiError> {
        let Some(grant) = self.grant() else { return Ok(()) };
        grant.caller.quota.admit_submission(&grant.caller.application.name, grant.listed_in())
    }

    /// Counts further submissions of an admitted request, even beyond the application's
    /// `submissionsPerSecond`.
    pub(crate) fn charge_submissions(&self, count: u32) {
        if let Some(grant) = self.grant() {
            grant.caller.quota.charge_submissions(count);
        }
    }

    /// What stands between an application's name and its cursor. The two ports have different lists of
    /// applications.
    fn cursor_separator(&self) -> char {
        if self.is_on_application_port() { '/' } else { ':' }
    }

    /// The name under which the caller's cursor is stored: `application/cursor` on the port for applications,
    /// and `application:cursor` for an application elsewhere. No client can choose a name with these
    /// characters, so applications cannot reach each other's cursors.
    pub(crate) fn stored_cursor(&self, cursor: &str) -> String {
        match self.application() {
            Some(Application { name, .. }) if !cursor.is_empty() => {
                format!("{name}{}{cursor}", self.cursor_separator())
            }
            _ => cursor.to_owned(),
        }
    }

    /// The name by which the caller knows a stored cursor; `None`: the cursor is not its own.
    pub(crate) fn visible_cursor<'a>(&self, stored: &'a str) -> Option<&'a str> {
        if self.is_full() {
            return Some(stored);
        }
        stored.strip_prefix(self.application()?.name.as_str())?.strip_prefix(self.cursor_separator())
    }

    pub(crate) fn share_owner(&self) -> ShareOwner {
        match self.application() {
            None => ShareOwner::Administrator,
            Some(it) if self.is_on_application_port() => ShareOwner::PortApplication(it.name.clone()),
            Some(it) => ShareOwner::LocalApplication(it.name.clone()),
        }
    }

    /// The idempotency key to submit. An application's key is hashed with its name, so that keys of different
    /// applications do not collide. A key that is too long stays unchanged, so that the core refuses it.
    pub(crate) fn submission_key(&self, key: String, submitted: Option<WallTime>) -> SubmissionKey {
        let Some(grant) = self.grant().filter(|_| (1..=IDEMPOTENCY_KEY_BYTES_MAX).contains(&key.len()))
        else {
            return SubmissionKey::Local(key);
        };
        if let Some(shared) = grant.shared_key(&key) {
            return SubmissionKey::Shared(SharedKey { submitted, ..shared });
        }
        SubmissionKey::Local(hex::encode(Sha256::digest(format!("{}:{key}", grant.caller.application.name))))
    }

    /// Fails if the application's token has expired, or its token or rights have changed since the request
    /// began. For streams.
    pub(crate) async fn check_unchanged(&self) -> Result<(), ApiError> {
        match self.grant() {
            Some(grant) => grant.check_unchanged().await,
            None => Ok(()),
        }
    }

    /// Waits until [`Self::check_unchanged`] fails.
    pub(crate) async fn changed(&self) -> ApiError {
        match self.grant() {
            Some(grant) => grant.changed().await,
            None => std::future::pending().await,
        }
    }
}

/// The error for a caller without a valid token.
pub(crate) fn refuse_anonymous() -> ApiError {
    let message = "the request needs a valid token. On the peer's machine, use sudo or join the group sorcha. Otherwise name a token's \
                   file in SORCHA_TOKEN_FILE, send `Authorization: Bearer TOKEN`, or give a browser the token as the password. The \
                   administrator's token is admin.token in the peer's state directory, unless listen.tokenFile names another file";
    ApiError::new(ErrorKind::Unauthenticated, message).with_field("Authorization")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_request_that_has_not_passed_authentication_has_no_rights() {
        let access = Access::of(&Extensions::new());
        for needed in [Permission::Application, Permission::Admin] {
            assert!(access.check_permission(needed, "route").is_err(), "{needed:?}");
        }
        assert!(!access.may_read("orders") && !access.may_write("orders"));
    }
}
