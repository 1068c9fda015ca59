//! UPnP with simulated home routers.

use std::sync::{Arc, Mutex};

use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::TcpListener;

use super::*;

const DESCRIPTION: &str = "<root><device><serviceList>
    <service><serviceType>urn:schemas-upnp-org:service:WANCommonInterfaceConfig:1</serviceType>
        <controlURL>/common</controlURL></service>
    <service><serviceType> urn:schemas-upnp-org:service:WANIPConnection:1 </serviceType>
        <SCPDURL>/ip.xml</SCPDURL><controlURL>ctl?a=1&amp;b=2</controlURL></service>
    <service><serviceType>urn:schemas-upnp-org:service:WANPPPConnection:1</serviceType>
        <controlURL>/ppp</controlURL></service>
    </serviceList></device></root>";

#[test]
fn services_that_map_ports_are_found_in_a_description() {
    let found = vec![(SERVICE_TYPES[1], "ctl?a=1&b=2".to_owned()), (SERVICE_TYPES[2], "/ppp".to_owned())];
    assert_eq!(control_urls(DESCRIPTION), found);
    assert_eq!(control_urls("<service><serviceType>x</serviceType>"), []);
    assert_eq!(control_urls("no XML > at < all"), []);
}

#[test]
fn only_the_machine_that_answered_is_called() {
    let router: SocketAddr = "192.168.1.1:5000".parse().unwrap();
    let answer = |location: &str| format!("HTTP/1.1 200 OK\r\nST: x\r\nLocation: {location}\r\n\r\n");
    let found = location(&answer("http://192.168.1.1:5000/a/root.xml"), router.ip());
    assert_eq!(found, Some((router, "/a/root.xml".to_owned())));
    for elsewhere in ["http://192.168.1.9:5000/", "https://192.168.1.1/", "http://router/", ""] {
        assert_eq!(location(&answer(elsewhere), router.ip()), None, "{elsewhere}");
    }
    let check = |url, expected: Option<(&str, &str)>| {
        let expected = expected.map(|(at, path)| (at.parse().unwrap(), path.to_owned()));
        assert_eq!(resolve_url(url, router, "/a/root.xml"), expected, "{url}");
    };
    check("/ctl", Some(("192.168.1.1:5000", "/ctl")));
    check("ctl?a=1", Some(("192.168.1.1:5000", "/a/ctl?a=1")));
    check("http://192.168.1.1:80/ctl", Some(("192.168.1.1:80", "/ctl")));
    check("http://192.168.1.9/ctl", None);
}

#[tokio::test]
async fn the_gateway_is_asked_even_if_the_multicast_request_cannot_be_sent() {
    let gateway = UdpSocket::bind("127.0.0.1:0").await.unwrap();
    let socket = UdpSocket::bind("127.0.0.1:0").await.unwrap();
    // An IPv4 socket cannot send to an IPv6 address.
    let unreachable: SocketAddr = "[::1]:1900".parse().unwrap();
    let addresses = [unreachable, gateway.local_addr().unwrap()];
    assert_eq!(send_to_any(&socket, b"search", addresses).await, Ok(()));
    let mut received = [0; 16];
    let length = gateway.recv(&mut received).await.unwrap();
    assert_eq!(&received[..length], b"search");
    assert!(send_to_any(&socket, b"search", [unreachable; 2]).await.is_err());
}

/// The answers of a router: a part of the request, then the status and body.
type Answers = Vec<(&'static str, &'static str, &'static str)>;

/// A router that accepts `SOAPAction` only in this spelling. Returns its address and the requests that it
/// gets.
async fn router(answers: Answers) -> (SocketAddr, Arc<Mutex<Vec<String>>>) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let at = listener.local_addr().unwrap();
    let requests = Arc::<Mutex<Vec<String>>>::default();
    let received = Arc::clone(&requests);
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            let mut stream = BufReader::new(stream);
            let mut request = String::new();
            let mut length = 0;
            while stream.read_line(&mut request).await.unwrap() > 2 {
                let line = request.lines().last().unwrap_or_default().to_ascii_lowercase();
                length = line.strip_prefix("content-length: ").map_or(length, |text| text.parse().unwrap());
            }
            let mut body = vec![0; length];
            stream.read_exact(&mut body).await.unwrap();
            request += &String::from_utf8(body).unwrap();
            let is_known = request.starts_with("GET") || request.contains("\r\nSOAPAction: \"urn:");
            let found = answers.iter().find(|(part, ..)| request.contains(part)).filter(|_| is_known);
            let (status, body) =
                found.map_or(("401 Invalid Action", ""), |(_, status, body)| (*status, *body));
            let length = body.len();
            let answer = format!("HTTP/1.1 {status}\r\nContent-Length: {length}\r\n\r\n{body}");
            stream.write_all(answer.as_bytes()).await.unwrap();
            received.lock().unwrap().push(request);
        }
    });
    (at, requests)
}

const ADDRESS: &str = "<u:GetExternalIPAddressResponse><NewExternalIPAddress>198.51.100.7</NewExternalIPAddress></u:GetExternalIPAddressResponse>";

async fn find_service(answers: Answers) -> Result<UpnpService, String> {
    UpnpService::of_router(Ipv4Addr::LOCALHOST.into(), router(answers).await.0, "/root.xml").await
}

#[tokio::test]
async fn the_service_of_a_connected_uplink_maps_the_port() {
    let described = ("GET /root.xml", "200 OK", DESCRIPTION);
    // The first uplink is not connected: no address, an empty one, the unspecified one, or an error.
    for (status, body) in [
        ("200 OK", "<NewExternalIPAddress/>"),
        ("200 OK", "<NewExternalIPAddress></NewExternalIPAddress>"),
        ("200 OK", "<NewExternalIPAddress>0.0.0.0</NewExternalIPAddress>"),
        ("500 Internal Server Error", "<errorCode>501</errorCode>"),
    ] {
        let answers = vec![described, ("POST /ctl", status, body), ("POST /ppp", "200 OK", ADDRESS)];
        let service = find_service(answers).await.expect("the other uplink is connected");
        assert_eq!((service.service_type, service.path.as_str()), (SERVICE_TYPES[2], "/ppp"));
        assert_eq!(service.external_address().await, Ok([198, 51, 100, 7].into()));
    }
    let both = vec![described, ("POST", "200 OK", ADDRESS)];
    assert_eq!(find_service(both).await.expect("both are connected").path, "/ctl?a=1&b=2");
    let neither = vec![described, ("POST", "200 OK", "<NewExternalIPAddress/>")];
    assert_eq!(find_service(neither).await, Err("the router's uplink has no external address".to_owned()));
}

#[tokio::test]
async fn relative_urls_start_from_the_base_in_the_description() {
    let (control, _) = router(vec![("POST /base/ctl", "200 OK", ADDRESS)]).await;
    let description =
        DESCRIPTION.replace("<root>", &format!("<root><URLBase>http://{control}/base/</URLBase>"));
    let service = find_service(vec![("GET /root.xml", "200 OK", description.leak())]).await;
    assert_eq!(service.map(|service| service.address), Ok(control));
}

#[tokio::test]
async fn a_port_is_mapped_only_if_the_router_answers_200() {
    let duration = Duration::from_secs(1200);
    for (status, body, expected) in [
        ("200 OK", "<u:AddPortMappingResponse/>", None),
        ("401 Unauthorized", "<html>log in</html>", Some("answers 401 Unauthorized to AddPortMapping")),
        ("500 Internal Server Error", "", Some("answers 500 Internal Server Error")),
        ("302 Found", "", Some("answers 302 Found")),
        ("500 Internal Server Error", "<e:errorCode>606</e:errorCode>", Some("it refuses (code 606")),
        ("200 OK", "<errorCode>725</errorCode>", Some("forward the port by hand")),
    ] {
        let answers = vec![
            ("GET /root.xml", "200 OK", DESCRIPTION),
            ("GetExternalIPAddress", "200 OK", ADDRESS),
            ("AddPortMapping", status, body),
        ];
        let (at, requests) = router(answers).await;
        let service =
            UpnpService::of_router(Ipv4Addr::LOCALHOST.into(), at, "/root.xml").await.expect("a service");
        let mapped = service.map(7450, 7450, duration).await;
        match expected {
            None => assert_eq!(mapped, Ok(())),
            Some(expected) => {
                assert!(
                    matches!(&mapped, Err(MappingError::Other(why)) if why.contains(expected)),
                    "{mapped:?}"
                );
            }
        }
        let request = requests.lock().unwrap().pop().unwrap();
        let named = "\r\nSOAPAction: \"urn:schemas-upnp-org:service:WANIPConnection:1#AddPortMapping\"\r\n";
        assert!(request.contains(named), "{request}");
    }
}
