//! The frames that attackers send over a link: they can be decoded, but an honest peer would not send them.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result};
use bytes::Bytes;
use rand::{RngExt as _, SeedableRng as _};
use sorcha_peer_core::envelope::{Carried, Envelope, Record, SignedRecord};
use sorcha_peer_core::message::{
    Fingerprint, Frame, Hello, Message, Push, Sync, SyncBound, SyncContent, SyncRange,
};
use sorcha_peer_core::payload::{Coding, Codings, Payload};
use sorcha_peer_core::register::{OpenRegisters, Scope};
use sorcha_peer_core::types::{PeerId, TxId, WallTime};
use sorcha_proto::v1;

use crate::attacker::{Attacker, Kind};

/// Timeout for the victim's answers; after it the attacker continues with what it has.
const ANSWERS_WITHIN: Duration = Duration::from_secs(3);
/// Decompressed size of a bomb: larger than any chunk may be, and as large as fits into a frame when
/// compressed.
const BOMB_BYTES: usize = 15_000_000;

/// What was learned from the victim before the attack.
#[derive(Debug, Default)]
pub(crate) struct Known {
    ids: Vec<TxId>,
    pushes: Vec<Push<Carried>>,
    bomb: Bytes,
}

/// Asks the victim for these transactions, as any peer may.
pub(crate) async fn learn(attacker: &Attacker, ids: &[Vec<u8>]) -> Known {
    let ids: Vec<TxId> = ids.iter().filter_map(|id| TxId::from_slice(id)).collect();
    let mut known = Known {
        bomb: lz4_flex::block::compress(&vec![0; BOMB_BYTES]).into(),
        ids: ids.clone(),
        ..Known::default()
    };
    let asking = async {
        let (sender, mut answer) = attacker.link().await?;
        let fetch = Message::Fetch { ids: ids.clone(), salt: 0, short_ids: Vec::new(), whole: true };
        sender.send(proto(1, fetch)).await?;
        while known.pushes.len() < ids.len()
            && let Some(frame) = answer.message().await?
        {
            if let Message::Push(push) = sorcha_peer_wire::frame_from_proto(frame)?.message {
                known.pushes.push(push);
            }
        }
        anyhow::Ok(())
    };
    // After a timeout the attack runs with fewer transactions; one that needs any and has none reports an
    // error.
    let _ = tokio::time::timeout(ANSWERS_WITHIN, asking).await;
    known
}

fn proto(sequence: u64, message: Message) -> v1::Frame {
    sorcha_peer_wire::frame_to_proto(&Frame { sequence, ack: 0, ack_bits: 0, message })
}

/// The attacker's Hello, which claims a grid of one row.
pub(crate) fn hello() -> v1::Frame {
    let mut frame = proto(
        0,
        Message::Hello(Hello {
            version: 1,
            version_min: 1,
            network: "bench".to_owned(),
            incarnation: 1,
            session: rand::rngs::StdRng::seed_from_u64(crate::figures::now_us()).random(),
            rows: 1,
            record: None,
            keeps_nothing: false,
            codings: Codings::ALL,
            references: false,
            offers: false,
            traversal: false,
            holds: OpenRegisters::All,
            is_too_old: false,
            is_hub: false,
        }),
    );
    if let Some(v1::frame::Body::Hello(hello)) = &mut frame.body {
        hello.extensions.extend(sorcha_peer_wire::TRANSPORT_FRAMES);
    }
    frame
}

/// The reason for closing the link, if this frame is a Goodbye.
pub(crate) fn farewell(frame: v1::Frame) -> Option<String> {
    match sorcha_peer_wire::frame_from_proto(frame).ok()?.message {
        Message::Goodbye { reason, detail } => Some(format!("{reason:?}: {detail}")),
        _ => None,
    }
}

/// The next frame of an attack.
pub(crate) fn frame(kind: Kind, number: u64, known: &Known) -> Result<v1::Frame> {
    let mut random = rand::rngs::StdRng::seed_from_u64(number);
    let push = || -> Result<Push<Carried>> {
        let pushes = &known.pushes;
        let push = pushes.get(number as usize % pushes.len().max(1));
        push.cloned().context("the victim gave no transaction to replay")
    };
    let message = match kind {
        Kind::Announcements => Message::Announce {
            salt: sorcha_peer_core::rules::salt("bench", wall_now()),
            short_ids: (0..256).map(|_| random.random()).collect(),
        },
        Kind::Requests => {
            Message::Fetch { ids: known.ids.clone(), salt: 0, short_ids: Vec::new(), whole: true }
        }
        Kind::Reconciliations => Message::Sync(Sync {
            round: number + 1,
            ranges: vec![SyncRange {
                lower: SyncBound::MIN,
                upper: SyncBound::MAX,
                content: SyncContent::Fingerprint(Fingerprint { count: number, sum: random.random() }),
            }],
            scope: Scope::Open,
            floor: WallTime::default(),
            want: Vec::new(),
            opening: true,
            partial: false,
        }),
        Kind::Records => Message::Records {
            records: (0..10).map(|_| Arc::new(ghost(&mut random, known))).collect(),
            news: true,
            routed: false,
        },
        Kind::Replays => Message::Push(push()?),
        Kind::Forgeries => {
            let push = push()?;
            let Carried::Whole(envelope) = &push.envelope else { anyhow::bail!("no whole transaction") };
            let mut signature = envelope.signature().to_vec();
            let last = signature.len() - 1;
            signature[last] ^= 1 + random.random::<u8>() % 255;
            let mut header = envelope.header().clone();
            header.sequence = number + 1_000_000;
            let signed = sorcha_peer_wire::encode_header(&header);
            let forged = Envelope::new(header, signed, signature.into(), envelope.certificate().clone());
            Message::Push(push.with(Carried::Whole(Arc::new(forged))))
        }
        Kind::Bombs => {
            let mut push = push()?;
            let plain = Bytes::from_static(&[0; 1024]);
            push.body = Some(Payload::packed(plain, Coding::Lz4Block, known.bomb.clone()));
            Message::Push(push)
        }
        Kind::Handshakes | Kind::Loris | Kind::Resets | Kind::Settings | Kind::Endless | Kind::Silence => {
            anyhow::bail!("{} says nothing over a link", kind.as_str())
        }
    };
    Ok(proto(number + 2, message))
}

/// A record of a peer that does not exist, with an invalid signature.
fn ghost(random: &mut rand::rngs::StdRng, known: &Known) -> SignedRecord {
    let uri = format!("spiffe://{}/bench/ghost-{:x}", crate::crowd::DOMAIN, random.random::<u64>());
    let record = Record {
        uri: uri.clone(),
        incarnation: 1,
        sequence: 1,
        addresses: vec![sorcha_peer_core::types::Address::new("127.0.0.1:9".to_owned())],
        site: String::new(),
        leaving: false,
        software: "ghost".to_owned(),
        is_partial: false,
        is_partly_reachable: false,
        keeping: None,
        zone: String::new(),
        node: None,
    };
    let certificate = known.pushes.first().and_then(|push| match &push.envelope {
        Carried::Whole(envelope) => Some(envelope.certificate().clone()),
        Carried::Referring(_) => None,
    });
    SignedRecord {
        peer: PeerId::of_uri(&uri),
        signed: sorcha_peer_wire::encode_record(&record),
        record,
        signature: Bytes::from(vec![7; 70]),
        certificate: certificate.unwrap_or_default(),
    }
}

fn wall_now() -> WallTime {
    WallTime::from_unix_ms(crate::figures::now_us() / 1000)
}
