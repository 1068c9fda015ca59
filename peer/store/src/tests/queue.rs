//! The queue of the writer is bounded, and every operation gets a reply.

use super::*;
use crate::queue::{QUEUE_BYTES_MAX, QUEUE_OPS_MAX};

/// A store whose writer blocks in a reply until the sender is used or dropped.
fn blocked(directory: &Path) -> (Store, mpsc::SyncSender<()>) {
    let (store, _) = open(directory);
    let (resume, resumed) = mpsc::sync_channel(1);
    let (reached, waiting) = mpsc::sync_channel(1);
    let (envelope, body) = small(1);
    let reply = Box::new(move |_| {
        reached.send(()).expect("the test waits");
        resumed.recv().expect("the test resumes the writer");
    });
    store.persist(envelope, body, Source::Peer, WallTime::default(), reply);
    waiting.recv_timeout(TIMEOUT).expect("the writer reaches the reply");
    (store, resume)
}

#[test]
fn a_full_queue_refuses_at_once_and_keeps_its_operations() {
    let directory = tempfile::tempdir().expect("a directory");
    let (store, resume) = blocked(directory.path());
    let again = small(1);
    let waiting: Vec<_> = (0..QUEUE_OPS_MAX).map(|_| submit(&store, again.clone(), "")).collect();
    let refused = submit(&store, small(2), "").try_recv().expect("answered at once").expect_err("refused");
    assert!(refused.to_string().contains("16384 operations of "), "{refused}");
    assert!(refused.to_string().contains("wait for the disk already: try again in a moment"), "{refused}");
    resume.send(()).expect("the writer waits");
    for answer in waiting {
        assert_eq!(answer.recv_timeout(TIMEOUT), Ok(Ok(1)));
    }
    assert_eq!(persist(&store, small(2)), Ok(2));
    store.close();
}

#[test]
fn the_bytes_in_the_queue_are_bounded_but_one_large_body_always_fits() {
    let directory = tempfile::tempdir().expect("a directory");
    let (store, resume) = blocked(directory.path());
    let large = transaction(2, 2, vec![2; QUEUE_BYTES_MAX]);
    let before = submit(&store, small(3), "");
    let first = submit(&store, large.clone(), "");
    let second = submit(&store, small(4), "").try_recv().expect("answered at once");
    assert!(second.is_err());
    resume.send(()).expect("the writer waits");
    assert_eq!(before.recv_timeout(TIMEOUT), Ok(Ok(2)));
    assert_eq!(first.recv_timeout(TIMEOUT), Ok(Ok(3)));
    assert_eq!(store.body(&large.0.id()).expect("readable").as_ref(), Some(large.1.bytes()));
    store.close();
}

#[tokio::test]
async fn a_panic_of_the_writer_ends_the_program() {
    let directory = tempfile::tempdir().expect("a directory");
    let (store, resume) = blocked(directory.path());
    let program = sorcha_tasks::supervise(tokio::time::sleep(TIMEOUT));
    drop(resume);
    let error = program.await.expect_err("the program ends");
    assert!(error.to_string().contains("'store' has panicked"), "{error}");
    store.close();
}

#[test]
fn a_reply_that_panics_closes_the_store_and_later_operations_are_refused() {
    let directory = tempfile::tempdir().expect("a directory");
    let (store, resume) = blocked(directory.path());
    drop(resume);
    let refused = submit(&store, small(2), "").recv_timeout(TIMEOUT).expect("an answer comes");
    assert!(refused.is_err());
    store.close();
    let (store, recovered) = open(directory.path());
    assert_eq!(recovered.transactions, 1);
    store.close();
}
