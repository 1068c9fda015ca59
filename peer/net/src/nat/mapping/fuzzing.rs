//! Fuzz target for the answers of routers: PCP, NAT-PMP, UPnP.

use std::net::SocketAddr;

use super::{nat_pmp, pcp, soap, upnp};

const PORT: u16 = 7450;

/// Parses an answer in each format. Only an answer to this request may count, and only the router itself may
/// be called.
pub fn routers(input: &[u8]) {
    let nonce: pcp::Nonce = [7; 12];
    if let Some(Ok(_)) = pcp::parse(input, nonce, PORT) {
        assert!(input.windows(12).any(|bytes| bytes == nonce));
    }
    let _mapped = nat_pmp::parse_mapping(input, PORT);
    let _address = nat_pmp::parse_address(input);

    let text = String::from_utf8_lossy(input);
    let router: SocketAddr = "192.168.1.1:5000".parse().expect("an address");
    if let Some((at, _)) = upnp::location(&text, router.ip()) {
        assert_eq!(at.ip(), router.ip());
    }
    let urls = upnp::control_urls(&text).into_iter().map(|(_, url)| url);
    for url in urls.chain(text.lines().next().map(str::to_owned)) {
        if let Some((at, path)) = upnp::resolve_url(&url, router, "/a/root.xml") {
            assert_eq!(at.ip(), router.ip());
            assert!(!path.contains(['\r', '\n', ' ']), "{path:?} would be a request of its own");
        }
    }
    let _element = soap::element(&text, "errorCode");
}
