//! The file `denied`: bans and revocations, written by the operator or by hand, and read by peers.
//!
//! One entry per line, in any letter case; `#` begins a comment:
//!
//! ```text
//! ban peer-3                                # a peer of the own network; of another by its SPIFFE URI
//! ban 10.1.0.0/16                           # all peers in this network
//! revoke peer-4                             # all of its certificates
//! revoke peer-4 2026-12-17T10:00:00Z        # those issued before
//! ```

use std::collections::BTreeMap;
use std::fmt::{self, Write as _};

use jiff::Timestamp;
use sorcha_text::file::decode_text_leniently;
use sorcha_text::{
    IpNetwork, banned_name_refusal, excerpt, looks_like_address, parse_network, parse_time, plain_letters,
};

use crate::spiffe::{SpiffeError, SpiffeId};

/// Maximum number of bans in the file. A peer must be able to enforce all of them.
pub const BANS_PER_FILE_MAX: usize = 4096;
/// Maximum number of peers with revoked certificates. Certificates expire after 30 days anyway.
const REVOKED_MAX: usize = 4096;
/// The syntax of a line, for error messages.
const USAGE: &str = "write `ban WHO` or `revoke PEER [ISSUED-BEFORE]`";
/// Maximum number of faults listed in a message; the rest are only counted.
const LISTED_MAX: usize = 5;

/// By peer: certificates issued before this are refused; `None`: all of them.
pub type Revoked = BTreeMap<SpiffeId, Option<Timestamp>>;

/// What a line `ban` names. It is displayed as it is written in the file.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum BanTarget {
    /// One peer, at any address.
    Peer(SpiffeId),
    /// Every peer with an address in this network.
    Network(IpNetwork),
}

impl fmt::Display for BanTarget {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Peer(peer) => write!(f, "{peer}"),
            Self::Network(network) => write!(f, "{network}"),
        }
    }
}

/// The content of the file.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Denied {
    /// Peers and networks whose links are closed and refused.
    pub bans: Vec<BanTarget>,
    /// Revoked certificates: invalid for links, and for signatures on transactions.
    pub revoked: Revoked,
}

/// The invalid lines of the file.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub struct DeniedError {
    /// Line number from 1, and its fault. Never empty.
    faults: Vec<(usize, String)>,
}

impl fmt::Display for DeniedError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let listed = self.faults.iter().take(LISTED_MAX);
        let listed: Vec<String> = listed.map(|(line, fault)| format!("line {line}: {fault}")).collect();
        f.write_str(&listed.join("; "))?;
        match self.faults.len().saturating_sub(LISTED_MAX) {
            0 => Ok(()),
            more => write!(f, "; and {more} more lines"),
        }
    }
}

impl Denied {
    /// Parses the file. `own`: the peer that reads it; plain names are those of peers in its network. Fails
    /// if any line is invalid.
    pub fn parse(text: &[u8], own: &SpiffeId) -> Result<Self, DeniedError> {
        let (denied, error) = Self::parse_valid_lines(text, own);
        error.map_or(Ok(denied), Err)
    }

    /// Parses the valid lines, and reports the others. Comments may be in any encoding.
    pub fn parse_valid_lines(text: &[u8], own: &SpiffeId) -> (Self, Option<DeniedError>) {
        let mut denied = Self::default();
        let mut faults = Vec::new();
        for (index, line) in decode_text_leniently(text).lines().enumerate() {
            faults.extend(denied.add_line(line, own).err().map(|fault| (index + 1, fault)));
        }
        let error = (!faults.is_empty()).then_some(DeniedError { faults });
        (denied, error)
    }

    /// Adds the entries of `before`, such as an earlier content of the file. Entries beyond the limits are
    /// dropped.
    pub fn add_all(&mut self, before: &Self) {
        for target in &before.bans {
            let _full = self.ban(target.clone());
        }
        for (peer, issued_before) in &before.revoked {
            let _full = self.revoke(peer.clone(), *issued_before);
        }
    }

    /// The content as text.
    pub fn to_text(&self) -> String {
        let mut text = String::new();
        for target in &self.bans {
            let _ = writeln!(text, "ban {target}");
        }
        for (peer, before) in &self.revoked {
            let before = before.map_or_default(|before| format!(" {before}"));
            let _ = writeln!(text, "revoke {peer}{before}");
        }
        text
    }

    fn ban(&mut self, target: BanTarget) -> Result<(), String> {
        if self.bans.contains(&target) {
            return Ok(());
        }
        if self.bans.len() == BANS_PER_FILE_MAX {
            return Err(format!("the file exceeds the limit of {BANS_PER_FILE_MAX} bans"));
        }
        self.bans.push(target);
        Ok(())
    }

    fn revoke(&mut self, peer: SpiffeId, issued_before: Option<Timestamp>) -> Result<(), String> {
        if self.revoked.len() == REVOKED_MAX && !self.revoked.contains_key(&peer) {
            return Err(format!("the file exceeds the limit of {REVOKED_MAX} revoked peers"));
        }
        // If two lines name the same peer, the stricter one applies.
        let known = self.revoked.entry(peer).or_insert(issued_before);
        *known = known.and_then(|known| issued_before.map(|before| known.max(before)));
        Ok(())
    }

    /// Parses a line, which may be empty, and adds its entry. A leading hyphen and quotes are ignored, and
    /// commas or colons separate words as spaces do.
    fn add_line(&mut self, line: &str, own: &SpiffeId) -> Result<(), String> {
        let is_separator = |letter: char| letter.is_whitespace() || "\"',;=".contains(letter);
        let line = plain_letters(line);
        let entry = line.split('#').next().unwrap_or_default();
        let entry = entry
            .trim_start_matches(|letter| is_separator(letter) || "-*".contains(letter))
            .trim_end_matches(is_separator);
        if entry.is_empty() {
            return Ok(());
        }
        let (verb, rest) =
            entry.split_once(|letter| is_separator(letter) || letter == ':').unwrap_or((entry, ""));
        let rest = rest.trim_start_matches(is_separator);
        let (target, before) = rest.split_once(is_separator).unwrap_or((rest, ""));
        match (verb.to_ascii_lowercase().as_str(), target, before.trim_start_matches(is_separator)) {
            ("ban" | "revoke", "", _) => return Err(USAGE.to_owned()),
            ("ban", target, "") => {
                banned_name_refusal(target).map_or(Ok(()), Err)?;
                self.ban(parse_ban_target(target, own)?)?;
            }
            ("ban", ..) => return Err(USAGE.to_owned()),
            ("revoke", target, _) if looks_like_address(target) => {
                let target = excerpt(target);
                return Err(format!(
                    "'{target}' is an address, and certificates belong to peers: name the peer"
                ));
            }
            ("revoke", target, before) => {
                let time = |text| {
                    let unix_ms = parse_time(text).map_err(|error| error.to_string())?;
                    Timestamp::from_millisecond(unix_ms).map_err(|error| error.to_string())
                };
                let before = Some(before).filter(|before| !before.is_empty()).map(time).transpose()?;
                self.revoke(parse_peer(target, own).map_err(|error| error.to_string())?, before)?;
            }
            _ => return Err(format!("'{}' is neither ban nor revoke: {USAGE}", excerpt(verb))),
        }
        Ok(())
    }
}

/// Parses the target of a ban: an address, a network, or a peer by its URI or by its name in the network of
/// `own`. A mistyped address that is valid as a name is that name, so that a saved ban of it can be
/// lifted.
pub fn parse_ban_target(text: &str, own: &SpiffeId) -> Result<BanTarget, String> {
    if looks_like_address(text) && banned_name_refusal(text).is_none() {
        return parse_network(text).map(BanTarget::Network).map_err(|error| error.to_string());
    }
    parse_peer(text, own).map(BanTarget::Peer).map_err(|error| error.to_string())
}

/// Parses the URI of a peer, or its name in the network of `own`. Ignores letter case, since names of peers
/// are in lower case.
fn parse_peer(text: &str, own: &SpiffeId) -> Result<SpiffeId, SpiffeError> {
    let text = plain_letters(text).trim().to_ascii_lowercase();
    if text.starts_with("spiffe://") {
        return text.parse();
    }
    SpiffeId::new(own.trust_domain(), own.network(), &text)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(text: &str) -> Result<Denied, DeniedError> {
        Denied::parse(text.as_bytes(), &"spiffe://example.org/net/me".parse().expect("a URI"))
    }

    #[test]
    fn entries_are_parsed_and_plain_names_belong_to_the_own_network() {
        let text = "# by whom\n\nban peer-3\nban 10.1.0.0/16 # the test lab\nban spiffe://other.org/net/x\n\
                    revoke peer-4 2026-12-17T10:00:00Z\nrevoke peer-4 2026-12-16T10:00:00Z\nrevoke peer-5\n";
        let denied = parse(text).expect("right");
        let names: Vec<String> = denied.bans.iter().map(ToString::to_string).collect();
        assert_eq!(names, ["spiffe://example.org/net/peer-3", "10.1.0.0/16", "spiffe://other.org/net/x"]);
        let revoked: Vec<_> = denied.revoked.iter().map(|(peer, before)| (peer.peer(), *before)).collect();
        let time = "2026-12-17T10:00:00Z".parse().expect("a time");
        assert_eq!(revoked, [("peer-4", Some(time)), ("peer-5", None)]);
        assert_eq!(parse(&denied.to_text()), Ok(denied));
    }

    #[test]
    fn marks_letter_case_line_ends_and_encodings_change_nothing() {
        let own = "spiffe://example.org/net/me".parse().expect("a URI");
        let wanted = parse("ban peer-3\nrevoke peer-4 2026-12-17T10:00:00Z\n").expect("right");
        let text = "Ban Peer-3\r\nREVOKE spiffe://Example.org/net/peer-4 2026-12-17 11:00+01:00\r\n";
        let utf16: Vec<u8> = format!("\u{feff}{text}").encode_utf16().flat_map(u16::to_le_bytes).collect();
        let latin1 = [b"ban peer-3 # M\xfcller\n".as_slice(), text.as_bytes()].concat();
        assert_eq!(parse("ban [2001:db8::1]"), parse("ban 2001:db8::1/128"));
        assert_eq!(parse("ban: ::1\nban 2001:db8::"), parse("ban ::1/128\nban 2001:db8::/128"));
        for form in [
            "ban: peer-3\nrevoke: peer-4 Thu, 17 Dec 2026 10:00:00 GMT",
            "ban,peer-3\nrevoke,peer-4,2026-12-17T10:00:00Z",
            "\"ban\";\"peer-3\"\n\"revoke\";\"peer-4\";\"2026-12-17 10:00\"",
            "- ban \"peer-3\"\n- revoke 'peer-4' 2026-12-17 10:00 # so far",
            "\u{201c}ban peer\u{2011}3\u{201d}\n\u{a0}revoke\u{a0}peer-4\u{200b} 2026-12-17 10:00",
        ] {
            assert_eq!(parse(form).as_ref(), Ok(&wanted), "{form}");
        }
        for bytes in [format!("\u{feff}{text}").into_bytes(), utf16, latin1] {
            assert_eq!(Denied::parse(&bytes, &own).as_ref(), Ok(&wanted), "{bytes:?}");
        }
    }

    #[test]
    fn an_invalid_line_is_reported_with_its_number() {
        for (text, message) in [
            ("\nban", "line 2: write `ban WHO`"),
            ("ban a b", "line 1: write `ban WHO`"),
            ("ban 10.0.0.0/40", "line 1: '10.0.0.0/40' is not an IP address or range"),
            ("ban 192.0.2.300", "line 1: '192.0.2.300' is no address or network"),
            ("ban 10.0.0", "line 1: '10.0.0' is no address or network"),
            ("ban peer_3", "line 1: peer name 'peer_3' is not valid"),
            ("revoke 192.0.2.7", "line 1: '192.0.2.7' is an address"),
            ("revoke 10.0.0.0/8", "line 1: '10.0.0.0/8' is an address"),
            ("revoke peer-4 yesterday", "line 1: 'yesterday' is not a time"),
            ("bann peer-4", "line 1: 'bann' is neither ban nor revoke"),
            ("ban M\u{fc}ller", "line 1: peer name"),
        ] {
            let error = parse(text).expect_err(text).to_string();
            assert!(error.starts_with(message), "{error}");
        }
        let error = parse(&"bann a\n".repeat(8)).expect_err("eight lines").to_string();
        assert!(error.ends_with("; and 3 more lines"), "{error}");
    }

    #[test]
    fn valid_lines_apply_beside_invalid_ones() {
        let own = "spiffe://example.org/net/me".parse().expect("a URI");
        let (mut denied, error) =
            Denied::parse_valid_lines(b"bann peer-1\nban peer-2\nrevoke peer-3 2026-12-17", &own);
        assert!(error.is_some_and(|error| error.to_string().starts_with("line 1: 'bann'")));
        denied.add_all(&parse("ban peer-1\nban peer-2\nrevoke peer-3").expect("right"));
        assert_eq!(Ok(denied), parse("ban peer-2\nban peer-1\nrevoke peer-3"));
    }
}
