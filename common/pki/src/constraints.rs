//! Name constraints of an authority (RFC 5280 § 4.2.1.10): which names may appear in the certificates below
//! it.
//!
//! Supports URIs, DNS names, IP addresses, e-mail addresses and directory names. An authority that constrains
//! another kind of name is refused, because its certificates could not be checked.

use std::fmt::Display;
use std::net::IpAddr;

use x509_parser::certificate::X509Certificate;
use x509_parser::extensions::{GeneralName, NameConstraints};
use x509_parser::x509::{AttributeTypeAndValue, X509Name};

use crate::certificate::{CheckError, alternative_names};

/// Checks that the constraints of an authority permit all names of a certificate below it.
pub(crate) fn check(authority: &X509Certificate<'_>, below: &X509Certificate<'_>) -> Result<(), CheckError> {
    for name in alternative_names(below)? {
        check_name(authority, below.subject(), name)?;
    }
    if below.subject().iter().next().is_none() {
        return Ok(());
    }
    check_name(authority, below.subject(), &GeneralName::DirectoryName(below.subject().clone()))
}

/// Checks that the constraints of an authority permit a name in the certificate of `subject`.
pub(crate) fn check_name(
    authority: &X509Certificate<'_>,
    subject: impl Display,
    name: &GeneralName<'_>,
) -> Result<(), CheckError> {
    if constraints_of(authority).is_none_or(|constraints| allows(constraints, name)) {
        return Ok(());
    }
    let name = match name {
        GeneralName::URI(text) | GeneralName::DNSName(text) | GeneralName::RFC822Name(text) => {
            (*text).to_owned()
        }
        GeneralName::DirectoryName(name) => name.to_string(),
        GeneralName::IPAddress(bytes) => {
            ip_address(bytes).map_or_else(|| "?".to_owned(), |ip| ip.to_string())
        }
        _ => "of another kind".to_owned(),
    };
    let authority = authority.subject();
    Err(CheckError::NameConstraint(format!(
        "the certificate of {subject} has the name {name}, which the name constraints of its authority {authority} do not permit"
    )))
}

fn constraints_of<'a>(authority: &'a X509Certificate<'_>) -> Option<&'a NameConstraints<'a>> {
    Some(authority.name_constraints().ok()??.value)
}

/// The name (DER) that every subject below an authority must begin with: the first directory name that it
/// permits.
pub(crate) fn subject_prefix<'a>(authority: &'a X509Certificate<'_>) -> Option<&'a [u8]> {
    let permitted = constraints_of(authority)?.permitted_subtrees.as_ref()?;
    permitted.iter().find_map(|subtree| match &subtree.base {
        GeneralName::DirectoryName(name) => Some(name.as_raw()),
        _ => None,
    })
}

fn allows(constraints: &NameConstraints<'_>, name: &GeneralName<'_>) -> bool {
    let mut excluded = constraints.excluded_subtrees.iter().flatten();
    if excluded.any(|subtree| covers(&subtree.base, name, true) == Some(true)) {
        return false;
    }
    let permitted = constraints.permitted_subtrees.iter().flatten();
    let permitted: Vec<bool> = permitted.filter_map(|subtree| covers(&subtree.base, name, false)).collect();
    permitted.is_empty() || permitted.contains(&true)
}

/// Whether a name lies in a subtree; `None` if they are of different kinds. Returns `in_doubt` if the
/// constraint cannot be applied to the name.
fn covers(base: &GeneralName<'_>, name: &GeneralName<'_>, in_doubt: bool) -> Option<bool> {
    Some(match (base, name) {
        (GeneralName::URI(base), GeneralName::URI(uri)) => {
            host(uri).map_or(in_doubt, |host| matches_host(base, host))
        }
        (GeneralName::DNSName(base), GeneralName::DNSName(name)) => match name.strip_prefix("*.") {
            // The wildcard may match an excluded name.
            Some(rest) if in_doubt => is_below(base, rest) || is_below(rest, base),
            Some(rest) => is_below(base, rest),
            None => is_below(base, name),
        },
        (GeneralName::RFC822Name(base), GeneralName::RFC822Name(mailbox)) => match mailbox.rsplit_once('@') {
            None => in_doubt,
            Some(_) if base.contains('@') => base.eq_ignore_ascii_case(mailbox),
            Some((_, host)) => matches_host(base, host),
        },
        (GeneralName::IPAddress(base), GeneralName::IPAddress(address)) => {
            let (network, mask) = base.split_at(base.len() / 2);
            network.len() == address.len()
                && network
                    .iter()
                    .zip(mask)
                    .zip(*address)
                    .all(|((network, mask), byte)| network & mask == byte & mask)
        }
        (GeneralName::DirectoryName(base), GeneralName::DirectoryName(name)) => begins_with(name, base),
        _ => return None,
    })
}

/// The host of a URI; `None` if it is missing or an IP address.
fn host(uri: &str) -> Option<&str> {
    let (_, rest) = uri.split_once("://")?;
    let authority = rest.split(['/', '?', '#']).next()?;
    let host = authority.rsplit('@').next()?;
    let host = host.split(':').next()?;
    (!host.is_empty() && !host.starts_with('[') && host.parse::<IpAddr>().is_err()).then_some(host)
}

/// `example.org` matches only that host, `.example.org` every host below it.
fn matches_host(base: &str, host: &str) -> bool {
    if base.starts_with('.') { ends_with(host, base) } else { base.eq_ignore_ascii_case(host) }
}

/// `example.org` matches that name and every name below it; `.example.org`, which is common, only those below
/// it.
fn is_below(base: &str, name: &str) -> bool {
    base.is_empty()
        || matches_host(base, name)
        || (!base.starts_with('.') && ends_with(name, &format!(".{base}")))
}

fn ends_with(name: &str, end: &str) -> bool {
    name.len() > end.len() && name.as_bytes()[name.len() - end.len()..].eq_ignore_ascii_case(end.as_bytes())
}

fn begins_with(name: &X509Name<'_>, base: &X509Name<'_>) -> bool {
    let mut parts = name.iter();
    base.iter().all(|wanted| {
        parts.next().is_some_and(|part| {
            part.iter().count() == wanted.iter().count()
                && wanted.iter().all(|wanted| part.iter().any(|attribute| is_equal(attribute, wanted)))
        })
    })
}

/// Compares text ignoring encoding, case and repeated spaces (RFC 5280 § 7.1).
fn is_equal(one: &AttributeTypeAndValue<'_>, other: &AttributeTypeAndValue<'_>) -> bool {
    let folded = |text: &str| text.split_whitespace().collect::<Vec<_>>().join(" ").to_lowercase();
    one.attr_type() == other.attr_type()
        && match (one.as_str(), other.as_str()) {
            (Ok(one), Ok(other)) => folded(one) == folded(other),
            _ => one.attr_value() == other.attr_value(),
        }
}

/// Parses the bytes of an IP address in a subject alternative name.
pub(crate) fn ip_address(bytes: &[u8]) -> Option<IpAddr> {
    let four = <[u8; 4]>::try_from(bytes).map(IpAddr::from);
    four.or_else(|_| <[u8; 16]>::try_from(bytes).map(IpAddr::from)).ok()
}
