//! The commands `peers` and `links`: list the other peers that a peer knows, and those to which it has a
//! link. Also resolves names of peers for other commands.
//!
//! The column ROW is a peer's row in the grid.

use sorcha_cli::{Cell, Console, Failure, Tone, text};
use sorcha_proto::v1::{ListPeersRequest, ListPeersResponse, PeerInfo};
use sorcha_registers::trust_domain_of;
use sorcha_text::peer_name;

use crate::client::{Client, PeerConnector};
use crate::print_list;

/// `peers`.
pub async fn peers(connector: &impl PeerConnector, console: &mut Console<'_>) -> Result<(), Failure> {
    let client = connector.connect().await?;
    let own = client.own_uri().await?;
    let known = ListPeersResponse { peers: known(&client).await? };
    // Scripts read the other columns by position, so PATH is the last, and a network without NATs does not
    // get it.
    let shows_paths = known.peers.iter().any(|peer| !matches!(peer.path.as_str(), "" | "direct"));
    let row = |peer: &PeerInfo| {
        let mut cells = vec![
            Cell::new(peer_name(&peer.uri, &own)),
            link(peer),
            round_trip(peer),
            since(peer),
            Cell::new(&peer.address),
            Cell::new(peer.row.to_string()),
            Cell::new(&peer.site),
            Cell::new(&peer.software),
            fault(peer),
        ];
        cells.extend(shows_paths.then(|| Cell::new(describe_path(peer))));
        cells
    };
    let mut head = vec!["NAME", "LINK", "RTT", "SINCE", "ADDRESS", "ROW", "SITE", "SOFTWARE", "LAST ERROR"];
    head.extend(shows_paths.then_some("PATH"));
    print_list(console, connector.output(), &known, &known.peers, "no other peer is known", &head, row)
}

/// `links`.
pub async fn links(connector: &impl PeerConnector, console: &mut Console<'_>) -> Result<(), Failure> {
    let client = connector.connect().await?;
    let own = client.own_uri().await?;
    let mut linked = ListPeersResponse { peers: known(&client).await? };
    let none = match linked.peers.as_slice() {
        [] => "no links: no other peer is known",
        _ => "no links: `peers` shows why under LAST ERROR",
    };
    linked.peers.retain(|peer| peer.linked);
    let row = |peer: &PeerInfo| {
        let dialled = if peer.dialled { "this peer" } else { "the other" };
        vec![
            Cell::new(peer_name(&peer.uri, &own)),
            Cell::new(&peer.transport),
            Cell::new(dialled),
            round_trip(peer),
            since(peer),
            Cell::new(text::bytes(peer.sent_bytes)),
            Cell::new(text::bytes(peer.received_bytes)),
            Cell::new(&peer.address),
            Cell::new(peer.row.to_string()),
        ]
    };
    let head = ["NAME", "TRANSPORT", "DIALLED BY", "RTT", "SINCE", "SENT", "RECEIVED", "ADDRESS", "ROW"];
    print_list(console, connector.output(), &linked, &linked.peers, none, &head, row)
}

/// All other peers, sorted by name in natural order (`peer-2` before `peer-10`).
pub async fn known(client: &Client) -> Result<Vec<PeerInfo>, Failure> {
    let mut peers = client.answer(client.node().list_peers(ListPeersRequest {})).await?.peers;
    peers.sort_by(|a, b| text::natural_sort_key(&a.name).cmp(&text::natural_sort_key(&b.name)));
    Ok(peers)
}

/// The known peers of other trust domains than that of `own_uri`.
pub(crate) async fn list_partners(client: &Client, own_uri: &str) -> Result<Vec<PeerInfo>, Failure> {
    let mut peers = known(client).await?;
    peers.retain(|peer| trust_domain_of(&peer.uri) != trust_domain_of(own_uri));
    Ok(peers)
}

/// Resolves a peer's name, or the end of it, to its URI. Returns an unknown name unchanged, and whether the
/// peer is known.
pub async fn resolve_peer(client: &Client, who: &str) -> Result<(String, bool), Failure> {
    find_peer(&known(client).await?, who)
}

pub(crate) fn find_peer(peers: &[PeerInfo], who: &str) -> Result<(String, bool), Failure> {
    let exact = |peer: &&PeerInfo| peer.name == who || peer.uri == who || hex::encode(&peer.peer_id) == who;
    let ends = |peer: &&PeerInfo| text::is_end_of(who, &peer.name);
    for found in [peers.iter().filter(exact).collect::<Vec<_>>(), peers.iter().filter(ends).collect()] {
        match found.as_slice() {
            [] => {}
            [one] => return Ok((one.uri.clone(), true)),
            many => {
                let names = many.iter().map(|peer| peer.uri.as_str()).collect::<Vec<_>>().join(", ");
                let message = format!("'{who}' matches more than one peer: {names}; give the full name");
                return Err(Failure::Usage(message));
            }
        }
    }
    Ok((who.to_owned(), false))
}

fn link(peer: &PeerInfo) -> Cell {
    match (peer.linked, peer.dialled) {
        (false, _) if peer.banned => Cell::toned("banned", Tone::Bad),
        (true, true) => Cell::toned(format!("{} out", peer.transport), Tone::Good),
        (true, false) => Cell::toned(format!("{} in", peer.transport), Tone::Good),
        (false, _) => Cell::toned("none", Tone::Warning),
    }
}

fn describe_path(peer: &PeerInfo) -> String {
    let path = match (peer.path.as_str(), peer.via.as_str()) {
        ("nat", _) => "through NAT".to_owned(),
        ("indirect", "") => "via other peers".to_owned(),
        (path, "") => path.to_owned(),
        (_, via) => format!("via {via}"),
    };
    if peer.path_advice.is_empty() { path } else { format!("{path}: {}", peer.path_advice) }
}

/// The last dial error, or what is wrong with a linked peer's clock.
fn fault(peer: &PeerInfo) -> Cell {
    if !peer.last_error.is_empty() {
        return Cell::new(&peer.last_error);
    }
    Cell::toned(&peer.clock_fault, Tone::Warning)
}

fn round_trip(peer: &PeerInfo) -> Cell {
    Cell::new(if peer.rtt_us == 0 { String::new() } else { text::round_trip(peer.rtt_us) })
}

fn since(peer: &PeerInfo) -> Cell {
    Cell::new(match peer.linked_since_unix_ms {
        0 => String::new(),
        at => text::span(text::now_unix_ms().saturating_sub(at)),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_path_names_the_peer_in_between_and_the_obstacle() {
        for (fields, expected) in [
            (["", "", ""], ""),
            (["local", "", ""], "local"),
            (["nat", "", ""], "through NAT"),
            (["relayed", "office", ""], "via office"),
            (["indirect", "", ""], "via other peers"),
            (
                ["indirect", "office", "both NATs change their ports"],
                "via office: both NATs change their ports",
            ),
        ] {
            let [path, via, path_advice] = fields.map(str::to_owned);
            assert_eq!(describe_path(&PeerInfo { path, via, path_advice, ..PeerInfo::default() }), expected);
        }
    }

    #[test]
    fn a_peer_is_meant_by_its_name_or_the_end_of_it() {
        let peer = |name: &str| {
            let uri = format!("spiffe://d/n/{name}");
            PeerInfo { name: name.to_owned(), uri, ..PeerInfo::default() }
        };
        let peers = [peer("n-peers-1"), peer("n-peers-11"), peer("n-edge-1")];
        let meant = |who: &str| find_peer(&peers, who).map_err(|failure| failure.to_string());
        assert_eq!(meant("n-peers-1"), Ok(("spiffe://d/n/n-peers-1".to_owned(), true)));
        assert_eq!(meant("peers-11"), Ok(("spiffe://d/n/n-peers-11".to_owned(), true)));
        assert_eq!(meant("10.0.0.0/8"), Ok(("10.0.0.0/8".to_owned(), false)));
        assert!(meant("1").expect_err("two").contains("more than one peer"));
    }
}
