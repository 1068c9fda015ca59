//! Several consumers that take batches from one cursor.

use futures::future::join_all;
use serde_json::Value;

use super::clients::post_to_cursor;
use crate::testing::{TEST_TIMEOUT, TestPeer};

async fn take(peer: &TestPeer, query: &str) -> Value {
    post_to_cursor(peer, &format!("take?{query}")).await
}

fn size(batch: &Value) -> usize {
    batch["events"].as_array().expect("a list").len()
}

async fn submit(peer: &TestPeer, count: usize, body: &str) {
    join_all((0..count).map(|_| peer.submit("orders", body.to_owned()))).await;
}

#[tokio::test]
async fn a_consumer_that_does_not_wait_gets_a_batch_that_is_not_full() {
    let peer = TestPeer::start().await;
    submit(&peer, 3, "order").await;
    assert_eq!(size(&take(&peer, "max=1&wait=20s").await), 1);
    // The subscription reads the other two in the background.
    let rest = async {
        let mut taken = 0;
        while taken < 2 {
            taken += size(&take(&peer, "max=100").await);
        }
        taken
    };
    assert_eq!(tokio::time::timeout(TEST_TIMEOUT, rest).await.expect("they are delivered"), 2);
    assert_eq!(take(&peer, "max=100").await["batch"], "");
}

#[tokio::test]
async fn a_redelivered_batch_fits_into_a_grpc_message() {
    let peer = TestPeer::start().await;
    submit(&peer, 100, &"x".repeat(60_000)).await;
    let mut batches = Vec::new();
    while batches.iter().map(size).sum::<usize>() < 100 {
        batches.push(take(&peer, "wait=20s").await);
    }
    for batch in &batches {
        take(&peer, &format!("max=0&processed=0&done={}", batch["batch"].as_str().expect("a name"))).await;
    }
    let mut repeated = 0;
    while repeated < 100 {
        let size = size(&take(&peer, "wait=20s").await);
        assert!(size > 0 && size * 60_000 < 3 << 20, "{size} transactions");
        repeated += size;
    }
    assert_eq!((repeated, size(&take(&peer, "max=100").await)), (100, 0));
}
