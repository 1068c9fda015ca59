//! Submissions when the store refuses a write, fails, or cannot be read.

use std::sync::Arc;

use bytes::Bytes;
use sorcha_peer_core::envelope::Envelope;
use sorcha_peer_core::event::{Event, StoreFault, Submit, SubmitRefused};
use sorcha_peer_core::headers::Headers;
use sorcha_peer_core::tree::Body;
use sorcha_peer_core::types::{Now, OpId};
use sorcha_peer_core::{Identity, Input, Output, Peer, ProtocolConfig, Start};

fn drain(peer: &mut Peer) -> Vec<Output> {
    std::iter::from_fn(|| peer.poll_output()).collect()
}

#[test]
fn a_key_that_cannot_be_looked_up_is_refused_and_may_be_tried_again() {
    let now = Now::default();
    let identity = Identity { uri: "spiffe://one.test/net/me".to_owned() };
    let mut peer = Peer::new(ProtocolConfig::default(), identity, Start::default(), now);
    drain(&mut peer);
    for (token, works) in [(1, false), (2, true)] {
        peer.handle(
            now,
            Input::Submit(Submit {
                token,
                register: String::new(),
                body: Arc::new(Body::new(Bytes::from_static(b"once"))),
                idempotency_key: "key".to_owned(),
                holders_wanted: 0,
                shared_key: None,
                headers: Headers::default(),
                is_ordered: false,
            }),
        );
        let outputs = drain(&mut peer);
        let Some(Output::LookupIdempotencyKey { op, .. }) = outputs.first() else { panic!("{outputs:?}") };
        let fault = || StoreFault::Failed("it cannot be read".to_owned());
        let result = works.then_some(None).ok_or_else(fault);
        peer.handle(now, Input::IdempotencyKeyLookedUp { op: *op, result });
        let outputs = drain(&mut peer);
        match outputs.first() {
            Some(Output::Sign { .. }) => assert!(works),
            Some(Output::SubmitReply { token: 1, result: Err(SubmitRefused::Store(_)) }) => {
                assert!(!works);
            }
            other => panic!("{other:?}"),
        }
    }
}

#[test]
fn a_number_is_given_again_only_where_nothing_can_have_been_written() {
    let now = Now::default();
    let identity = Identity { uri: "spiffe://one.test/net/me".to_owned() };
    let mut peer = Peer::new(ProtocolConfig::default(), identity, Start::default(), now);
    drain(&mut peer);
    let faults = [StoreFault::Full, StoreFault::Busy, StoreFault::Failed, StoreFault::Full];
    let mut numbers = Vec::new();
    for (token, fault) in (0..).zip(faults) {
        let body = Arc::new(Body::new(Bytes::from_static(b"once")));
        let register = String::new();
        let idempotency_key = String::new();
        peer.handle(
            now,
            Input::Submit(Submit {
                token,
                register,
                body,
                idempotency_key,
                holders_wanted: 0,
                shared_key: None,
                headers: Headers::default(),
                is_ordered: false,
            }),
        );
        let outputs = drain(&mut peer);
        let Some(Output::Sign { op, header }) = outputs.first() else { panic!("{outputs:?}") };
        numbers.push(header.sequence);
        let envelope = Envelope::new(header.clone(), Bytes::new(), Bytes::new(), Bytes::new());
        peer.handle(now, Input::Signed { op: *op, result: Ok(Arc::new(envelope)) });
        let outputs = drain(&mut peer);
        let Some(Output::Persist { op, .. }) = outputs.first() else { panic!("{outputs:?}") };
        peer.handle(now, Input::Persisted { op: *op, result: Err(fault("broken".to_owned())) });
        drain(&mut peer);
    }
    assert_eq!(numbers, [1, 1, 1, 2]);
}

#[test]
fn a_store_that_refuses_or_is_busy_is_not_reported_as_failed() {
    for (fault, is_reported) in [
        (StoreFault::Failed("broken".to_owned()), true),
        (StoreFault::Full("full".to_owned()), true),
        (StoreFault::Busy("busy".to_owned()), false),
        (StoreFault::Refused("not held any more".to_owned()), false),
    ] {
        let identity = Identity { uri: "spiffe://one.test/net/me".to_owned() };
        let mut peer = Peer::new(ProtocolConfig::default(), identity, Start::default(), Now::default());
        drain(&mut peer);
        peer.handle(Now::default(), Input::Persisted { op: OpId(u64::MAX), result: Err(fault.clone()) });
        let outputs = drain(&mut peer);
        let reported = |output: &Output| matches!(output, Output::Event(Event::StoreFault { .. }));
        assert_eq!(outputs.iter().any(reported), is_reported, "{fault}: {outputs:?}");
    }
}
