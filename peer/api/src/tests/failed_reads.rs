//! A change that is durable does not look refused when the store fails to read the rest of the answer.

use std::sync::OnceLock;

use sorcha_peer_node::handle::Command;
use sorcha_peer_store::Store;
use sorcha_proto::v1;

use crate::testing::{TestPeer, amend_reply};

#[tokio::test]
async fn a_register_change_succeeds_with_a_warning_if_the_store_fails_afterwards() {
    static STORE: OnceLock<Store> = OnceLock::new();
    let peer = TestPeer::start().await;
    STORE.get_or_init(|| peer.store.clone());
    peer.set_hook(|command| {
        let Command::Admit(change, reply) = command else { return Some(command) };
        Some(Command::Admit(change, amend_reply(reply, |_| STORE.get().expect("a store").close())))
    });
    let request = v1::CreateRegisterRequest { name: "orders".to_owned(), ..Default::default() };
    let info = peer.client().await.create_register(request).await.expect("created").into_inner();
    assert!(info.is_member && !info.history.is_empty(), "{info:?}");
    assert!(info.warnings.iter().any(|warning| warning.starts_with("the change was made")), "{info:?}");
}
