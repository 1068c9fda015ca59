//! The shared part of the dashboards of a peer and of a network: embedded files, their HTTP headers, and
//! checks of `Host` and `Origin`. `client` and `listen` have the other HTTP code that peer and operator
//! share.
//!
//! `files/` contains the style and the scripts that the pages share, such as the list of problems, tables and
//! the picture of links.

pub mod client;
pub mod listen;

use std::net::IpAddr;

use http::{HeaderName, HeaderValue, header};

/// Content type of a page.
pub const HTML: &str = "text/html; charset=utf-8";
/// Content type of a script.
pub const SCRIPT: &str = "text/javascript; charset=utf-8";
const CSS: &str = "text/css; charset=utf-8";

/// Name, content type, content.
pub type File = (&'static str, &'static str, &'static str);

/// Files of both dashboards.
const SHARED: &[File] = &[
    ("style.css", CSS, include_str!("../files/style.css")),
    ("icon.svg", "image/svg+xml", include_str!("../files/icon.svg")),
    ("page.js", SCRIPT, include_str!("../files/page.js")),
    ("frame.js", SCRIPT, include_str!("../files/frame.js")),
    ("names.js", SCRIPT, include_str!("../files/names.js")),
    ("picture.js", SCRIPT, include_str!("../files/picture.js")),
    ("problems.js", SCRIPT, include_str!("../files/problems.js")),
    ("source.js", SCRIPT, include_str!("../files/source.js")),
    ("table.js", SCRIPT, include_str!("../files/table.js")),
];

/// Allows only the files of the dashboard, so that scripts in names and texts of other peers do not run.
const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; \
                      base-uri 'none'; form-action 'none'; frame-ancestors 'none'";

/// Finds a file among the `own` files of a dashboard and the shared ones. Returns its headers and content.
pub fn find(own: &[File], name: &str) -> Option<([(HeaderName, HeaderValue); 5], &'static str)> {
    let (_, kind, content) = own.iter().chain(SHARED).find(|(known, ..)| *known == name)?;
    let headers = [
        (header::CONTENT_TYPE, HeaderValue::from_static(kind)),
        (header::CONTENT_SECURITY_POLICY, HeaderValue::from_static(POLICY)),
        (header::REFERRER_POLICY, HeaderValue::from_static("no-referrer")),
        (header::X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff")),
        // A newer program has newer files.
        (header::CACHE_CONTROL, HeaderValue::from_static("no-cache")),
    ];
    Some((headers, *content))
}

/// Whether a `Host` header (a name or address, with or without a port) means this machine, which listens at
/// `listen`. Pages that use DNS rebinding send another name.
pub fn is_this_machine(host: &str, listen: IpAddr) -> bool {
    let host = host_only(host);
    // DNS rebinding needs a name. 0.0.0.0 listens at all addresses of the machine.
    if let Ok(ip) = host.parse::<IpAddr>() {
        return ip.is_loopback() || ip == listen || listen.is_unspecified();
    }
    let host = host.strip_suffix('.').unwrap_or(host).to_ascii_lowercase();
    host == "localhost" || host.ends_with(".localhost")
}

/// Removes port and brackets.
fn host_only(host: &str) -> &str {
    if let Some(rest) = host.strip_prefix('[') {
        return rest.split(']').next().unwrap_or(rest);
    }
    host.rsplit_once(':').map_or(host, |(name, _)| name)
}

/// Whether an `Origin` header names the origin of this `Host`.
pub fn is_own_origin(origin: &str, host: &str) -> bool {
    origin.split_once("://").is_some_and(|(_, rest)| rest.eq_ignore_ascii_case(host))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn files_are_found_by_name_and_names_of_others_are_not_this_machine() {
        let own: &[File] = &[("", HTML, "<!doctype html>")];
        assert_eq!(find(own, "").map(|(_, content)| content), Some("<!doctype html>"));
        assert!(find(own, "page.js").is_some() && find(own, "../secret").is_none());
        let loopback = IpAddr::from([127, 0, 0, 1]);
        for host in ["127.0.0.1:7462", "localhost", "[::1]:7462", "a.localhost."] {
            assert!(is_this_machine(host, loopback), "{host}");
        }
        for host in ["evil.example:7462", "localhost.evil.example", "10.0.0.1"] {
            assert!(!is_this_machine(host, loopback), "{host}");
        }
        assert!(is_own_origin("http://localhost:7462", "localhost:7462"));
        assert!(
            !is_own_origin("null", "localhost:7462") && !is_own_origin("http://evil.example", "localhost")
        );
    }
}
