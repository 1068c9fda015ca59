//! Who is kept out, by REST and on the page for people.

use http::{Method, StatusCode};

use crate::testing::{TestPeer, get, http};

#[tokio::test]
async fn bans_are_set_listed_and_lifted() {
    let peer = TestPeer::start().await;
    let long = "x".repeat(201);
    let post = async |query: &str| http(Method::POST, &peer.api, &format!("/v1/bans?{query}"), &[], "").await;
    let banned = post("who=bob&reason=it+floods&duration=60000").await;
    assert_eq!(banned.code, StatusCode::OK, "{}", banned.text());
    let listed = banned.json();
    let ban = listed["bans"]
        .as_array()
        .expect("a list")
        .iter()
        .find(|ban| ban["reason"] == "it floods")
        .expect("listed");
    assert_eq!((&ban["who"], &ban["by"]), (&"spiffe://test.local/test/bob".into(), &"person".into()));
    assert_eq!(ban["untilUnixMs"].as_u64(), ban["sinceUnixMs"].as_u64().map(|since| since + 60_000));

    for (query, field, message) in [
        ("", "who", "parameter 'who' is missing"),
        ("who=10.0.0.0/99", "who", "is not an IP address or range"),
        ("who=Bob!", "who", "is not valid"),
        ("who=test-peers-0", "who", "cannot ban itself"),
        (&format!("who=bob&reason={long}"), "reason", "at most 200 characters"),
    ] {
        post(query).await.assert_invalid(field, message);
    }

    let delete =
        async |who: &str| http(Method::DELETE, &peer.api, &format!("/v1/bans?who={who}"), &[], "").await;
    assert_eq!(delete("bob").await.json()["bans"].as_array().map(Vec::len), Some(1));
    assert_eq!(delete("bob").await.code, StatusCode::NOT_FOUND);
    let configured = delete("10.0.0.0/8").await;
    assert_eq!(configured.code, StatusCode::CONFLICT);
    assert!(configured.text().contains("spec.bans"), "{}", configured.text());
    assert_eq!(get(&peer.api, "/v1/bans").await.json()["bans"].as_array().map(Vec::len), Some(1));
}

#[tokio::test]
async fn a_page_of_another_origin_cannot_ban_a_peer() {
    let peer = TestPeer::start().await;
    for at in [&peer.api, &peer.admin] {
        let foreign = [("Origin", "https://evil.example")];
        let refused = http(Method::POST, at, "/v1/bans?who=bob", &foreign, "").await;
        assert_eq!(refused.code, StatusCode::FORBIDDEN, "{at}");
        assert_eq!(http(Method::GET, at, "/v1/bans?who=bob", &[], "").await.code, StatusCode::OK);
    }
    assert_eq!(get(&peer.api, "/v1/bans").await.json()["bans"].as_array().map(Vec::len), Some(1));
    let own = format!("http://{}", peer.admin);
    let banned = http(Method::POST, &peer.admin, "/v1/bans?who=bob", &[("Origin", &own)], "").await;
    assert_eq!(banned.code, StatusCode::OK);
}
