//! Fuzz target for the answers of HTTP proxies.

use super::http_proxy::{authentication_schemes, status_line};

/// Parses the headers of a proxy's answer, and checks that the parts that error messages quote have no
/// control characters.
pub fn proxy(input: &[u8]) {
    if let Some(status) = status_line(input) {
        assert!(!status.chars().any(char::is_control), "{status:?}");
    }
    for scheme in authentication_schemes(input) {
        assert!(!scheme.is_empty() && !scheme.chars().any(char::is_control), "{scheme:?}");
    }
}
