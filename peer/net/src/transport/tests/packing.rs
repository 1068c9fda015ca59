//! Links that pack their frames, and the bytes that an order with a real signature takes on them.

use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use sorcha_peer_core::Input;
use sorcha_peer_core::envelope::Header;
use sorcha_peer_core::event::SendPriority;
use sorcha_peer_core::headers::Headers;
use sorcha_peer_core::message::{Frame, Message, Push};
use sorcha_peer_core::payload::Codings;
use sorcha_peer_core::register::RegisterId;
use sorcha_peer_core::tree;
use sorcha_peer_core::types::{LinkId, OpId, PeerId, WallTime};
use sorcha_peer_identity::verify::HeaderSigner;
use sorcha_peer_wire::{GROUP_BYTES_MAX, decode_record, frame_len};
use sorcha_proto::v1;

use super::orders::order;
use super::relay::hello;
use super::{Peer, TestAuthority, chunk, link, ping};

const SHOP: &str = "spiffe://example.org/net/shop";
const INCARNATION: u64 = 1_790_000_000_000;

/// A shop whose link to an office packs.
struct PackingLink {
    shop: Peer,
    office: Peer,
    id: LinkId,
    signer: HeaderSigner,
    sequence: u64,
}

impl PackingLink {
    /// `codings`: of the shop and of the office.
    async fn open(codings: [Codings; 2]) -> Self {
        let authority = TestAuthority::new();
        let tls = authority.tls("shop");
        let mut shop = Peer::start(Arc::clone(&tls)).await;
        let mut office = authority.peer("office").await;
        let (at_shop, at_office) = link(&mut shop, &mut office).await;
        let record = v1::PeerRecord { uri: SHOP.into(), ..Default::default() };
        let record = v1::SignedRecord {
            record: prost::Message::encode_to_vec(&record).into(),
            certificate: office.transport.context.links.all()[0].info.chain[0].to_vec().into(),
            ..Default::default()
        };
        let record = Arc::new(decode_record(record).unwrap());
        for (peer, link, codings, record) in
            [(&shop, at_shop.link, codings[0], Some(record)), (&office, at_office.link, codings[1], None)]
        {
            let mut frame = hello();
            let Message::Hello(hello) = &mut frame.message else { panic!("no Hello") };
            hello.incarnation = INCARNATION;
            hello.codings = codings;
            hello.record = record;
            peer.transport.send(link, SendPriority::Control, &frame);
        }
        shop.next().await;
        office.next().await;
        shop.transport.set_packing(at_shop.link, true);
        Self { shop, office, id: at_shop.link, signer: HeaderSigner::new(tls), sequence: 1_000 }
    }

    /// The pushes of the next orders, under one signature.
    fn sign_together(&mut self, count: u64, items: usize) -> Vec<Frame> {
        for sequence in self.sequence..self.sequence + count {
            let body = order(sequence, items);
            let header = Header {
                network: "net".into(),
                origin: PeerId::of_uri(SHOP),
                incarnation: INCARNATION,
                sequence,
                register: "acme/orders".into(),
                private: Some(RegisterId::of_open("any id")),
                register_sequence: 0,
                published: WallTime::from_unix_ms(INCARNATION + 1_003 * sequence),
                body_bytes: body.len() as u64,
                body_root: tree::leaf(&body),
                shared_key: None,
                headers: Headers::default(),
            };
            self.signer.add(OpId(sequence), header);
        }
        self.sequence += count;
        let signed = self.signer.sign_waiting(Instant::now()).into_iter();
        signed
            .map(|(OpId(sequence), envelope)| {
                let body = Some(Bytes::from(order(sequence, items)).into());
                let push = Push::plain(envelope.unwrap().into(), body, 1, 1);
                Frame { sequence, ack: 100, ack_bits: u64::MAX, message: Message::Push(push) }
            })
            .collect()
    }

    fn sign_each(&mut self, count: usize, items: usize) -> Vec<Frame> {
        (0..count).flat_map(|_| self.sign_together(1, items)).collect()
    }

    /// Sends frames in one turn of the driver, and returns the size of each frame on the wire. Checks that
    /// they arrive unchanged and in order, and that both sides count the real bytes.
    async fn transfer(&mut self, class: SendPriority, frames: &[Frame]) -> Vec<usize> {
        let transport = &self.shop.transport;
        let before = transport.traffic(self.id).sent;
        let mut counted = 0;
        for frame in frames {
            counted += transport.send(self.id, class, frame).unwrap();
            // An urgent frame makes the connection's task look at the queue in the middle of the burst.
            if counted == 0 && frames.len() > 1 && *frame == frames[0] {
                transport.send(self.id, SendPriority::Control, &ping(1));
                assert_eq!(self.office.frame().await.1, ping(1));
            }
        }
        let urgent_bytes = (transport.traffic(self.id).sent - before) as usize - counted;
        transport.flush();
        let mut sizes = Vec::new();
        for sent in frames {
            let Input::Frame { frame, bytes, .. } = self.office.next().await else { panic!("no frame") };
            assert_eq!(frame, *sent);
            sizes.extend((bytes > 0).then_some(bytes as usize));
        }
        let total: usize = sizes.iter().sum();
        let counts = transport.take_byte_counts();
        assert_eq!(counted + counts.packed_sent[class as usize], total);
        assert_eq!((transport.traffic(self.id).sent - before) as usize, urgent_bytes + total);
        assert_eq!(counts.bodies_sent, self.office.transport.take_byte_counts().bodies_received);
        assert!((1..total).contains(&counts.bodies_sent.carried), "{counts:?}");
        sizes
    }
}

#[tokio::test]
async fn an_order_takes_few_bytes_in_a_backlog_and_alone() {
    const ORDERS: usize = 192;
    let mut link = PackingLink::open([Codings::ALL; 2]).await;
    for (items, plain, burst, bytes_max) in
        [(1, 289, 64, 160), (21, 1_913, 24, 570), (1, 289, 1, 330), (21, 1_913, 1, 900)]
    {
        let frames = link.sign_each(ORDERS, items);
        let bodies: usize = frames.iter().map(|frame| frame.message.payload().unwrap().len()).sum();
        assert!((bodies / ORDERS).abs_diff(plain) <= plain / 100, "bodies of {} bytes", bodies / ORDERS);
        let mut sizes = Vec::new();
        for burst in frames.chunks(burst) {
            sizes.extend(link.transfer(SendPriority::Bulk, burst).await);
        }
        assert_eq!(sizes.len(), ORDERS / burst, "one frame for each burst");
        let bytes = sizes.iter().sum::<usize>() / ORDERS;
        assert!(bytes <= bytes_max, "{bytes} bytes for an order of {plain} in bursts of {burst}");
    }
}

#[tokio::test]
async fn orders_of_one_batch_share_their_signature_and_most_of_its_proofs() {
    let mut link = PackingLink::open([Codings::ALL; 2]).await;
    for burst in link.sign_together(183, 1).chunks(61) {
        let sizes = link.transfer(SendPriority::Bulk, burst).await;
        assert!(sizes.len() == 1 && sizes[0] < 61 * 95, "{sizes:?}");
    }
}

#[tokio::test]
async fn a_ping_stays_behind_its_burst() {
    let mut link = PackingLink::open([Codings::ALL; 2]).await;
    let frames = [link.sign_each(5, 1), vec![ping(7)], link.sign_each(5, 1), vec![ping(8)]].concat();
    assert_eq!(link.transfer(SendPriority::Bulk, &frames).await.len(), 4);
}

#[tokio::test]
async fn nothing_is_deflated_if_either_end_has_compression_off() {
    for codings in [[Codings::ALL, Codings::NONE], [Codings::NONE, Codings::ALL]] {
        let mut link = PackingLink::open(codings).await;
        let frames = link.sign_each(24, 21);
        let sizes = link.transfer(SendPriority::Push, &frames).await;
        assert!(sizes.iter().sum::<usize>() > 24 * 1_913, "{sizes:?}");
        assert!(sizes.iter().all(|size| *size < GROUP_BYTES_MAX + 32), "{sizes:?}");
        assert!(link.transfer(SendPriority::Bulk, &[chunk(1, 9_000)]).await[0] > 9_000);
    }
}

#[tokio::test]
async fn beyond_the_processor_budget_only_a_backlog_is_packed() {
    let mut link = PackingLink::open([Codings::ALL; 2]).await;
    let frames = link.sign_each(1, 21);
    assert!(link.transfer(SendPriority::Bulk, &[chunk(1, 9_000)]).await[0] < 200);
    link.shop.transport.context.links.shared.budget.charge(
        SendPriority::Bulk,
        Duration::from_secs(3_600),
        Instant::now(),
    );
    assert!(link.transfer(SendPriority::Bulk, &[chunk(1, 9_000)]).await[0] > 9_000);
    assert_eq!(link.transfer(SendPriority::Push, &frames).await, [frame_len(&frames[0])]);
    assert!(link.transfer(SendPriority::Bulk, &frames).await[0] < 1_000);
}

#[tokio::test]
async fn nothing_is_packed_once_packing_is_off() {
    let mut link = PackingLink::open([Codings::ALL; 2]).await;
    let frames = link.sign_each(1, 1);
    link.shop.transport.set_packing(link.id, false);
    assert_eq!(link.transfer(SendPriority::Bulk, &frames).await, [frame_len(&frames[0])]);
}

#[tokio::test]
async fn a_link_that_is_closed_in_the_same_turn_still_sends_its_pushes() {
    let mut link = PackingLink::open([Codings::ALL; 2]).await;
    let frames = link.sign_each(1, 1);
    assert_eq!(link.shop.transport.send(link.id, SendPriority::Push, &frames[0]), Some(0));
    link.shop.transport.close(link.id, "done".into());
    assert!(matches!(link.office.next().await, Input::Frame { frame, .. } if frame == frames[0]));
}
