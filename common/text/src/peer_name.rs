//! How the name of a peer is shown to people. Peers of two trust domains often have the same name, such as
//! `ledger-peers-0`.

/// The name of the peer `uri` for a reader at the peer `own_uri`: the last part of the URI within the
/// reader's trust domain, and the whole URI for a partner's peer. Commands and settings accept both forms.
/// Any other text, such as an id or an address, stays unchanged.
pub fn peer_name<'a>(uri: &'a str, own_uri: &str) -> &'a str {
    match (uri.rsplit_once('/'), own_uri.rsplit_once('/')) {
        (Some((network, name)), Some((own_network, _))) if network == own_network => name,
        _ => uri,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_peer_of_the_own_trust_domain_has_a_short_name() {
        let own = "spiffe://us.example/ledger/peers-0";
        assert_eq!(peer_name("spiffe://us.example/ledger/peers-1", own), "peers-1");
        for unchanged in ["spiffe://uk.example/ledger/peers-0", "10.0.0.0/8", "peers-1", ""] {
            assert_eq!(peer_name(unchanged, own), unchanged);
        }
        assert_eq!(peer_name(own, ""), own);
    }
}
