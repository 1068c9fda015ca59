//! Parses what a ban applies to: a peer or an IP network.

use sorcha_peer_core::ban::Subject;
use sorcha_peer_core::types::PeerId;
use sorcha_pki::{BanTarget, SpiffeId, denied};

/// Parses the target of a ban, and returns it with its name. The text is a peer (SPIFFE URI, name in the
/// network of `own`, or id), an IP address or an IP network.
pub fn parse_subject(text: &str, own: &SpiffeId) -> Result<(Subject, String), String> {
    let text = text.trim();
    if text.len() == 64
        && let Ok(id) = text.parse::<PeerId>()
    {
        // The core adds the name, where it knows the peer.
        return Ok((Subject::Peer(id), String::new()));
    }
    denied::parse_ban_target(text, own).map(|target| (subject_of(&target), target.to_string()))
}

/// The target of a ban as the core names it.
pub(super) fn subject_of(target: &BanTarget) -> Subject {
    match target {
        BanTarget::Peer(uri) => Subject::Peer(PeerId::of_uri(uri.as_str())),
        BanTarget::Network(network) => Subject::Network(*network),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn own() -> SpiffeId {
        "spiffe://example.org/net/alice".parse().expect("a URI")
    }

    #[test]
    fn subjects_are_peers_addresses_or_networks() {
        let name = |text: &str| parse_subject(text, &own()).map(|(_, name)| name);
        assert_eq!(name("bob").as_deref(), Ok("spiffe://example.org/net/bob"));
        assert_eq!(name("spiffe://a/b/c").as_deref(), Ok("spiffe://a/b/c"));
        assert_eq!(name("192.0.2.7").as_deref(), Ok("192.0.2.7"));
        assert_eq!(name("192.0.2.7/8").as_deref(), Ok("192.0.0.0/8"));
        assert_eq!(name(&"ab".repeat(32)).as_deref(), Ok(""));
        assert_eq!(name(" Bob\n").as_deref(), Ok("spiffe://example.org/net/bob"));
        assert_eq!(name("10.0.0").as_deref(), Ok("spiffe://example.org/net/10.0.0"));
        for mistyped in ["10.0.0/8", "2001:db8:::1"] {
            assert!(
                name(mistyped).expect_err("no network").contains("is not an IP address or range"),
                "{mistyped}"
            );
        }
        assert!(name("10.0.0.0/99").expect_err("no network").contains("is not an IP address or range"));
        assert!(name("Bob!").expect_err("no name").contains("is not valid"));
    }
}
