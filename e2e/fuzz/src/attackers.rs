//! Fuzzes the core with hostile peers that send well-formed frames in any order, over links that open and
//! break.
//!
//! Uses two honest peers of the simulator. Every signature counts as valid, so the
//! attackers' messages are as credible as possible.

use std::time::Duration;

use bytes::Bytes;
use sorcha_peer_core::Input;
use sorcha_peer_core::event::{LinkOrigin, LinkUp, TransportKind, Verdict};
use sorcha_peer_core::message::LinkPeer;
use sorcha_peer_core::path::LinkPath;
use sorcha_peer_core::types::{Address, LinkId, PeerId};
use sorcha_peer_sim::scenario::scripted::ScriptedNetwork;

use crate::script::Script;

/// Maximum steps per script. Enough to find faults that need a sequence, and runs in milliseconds.
const STEPS_MAX: usize = 64;
/// Number of hostile peers. They use the names in the test vectors, so the vectors' records belong to them.
const ATTACKERS: usize = 4;
/// Index of the peer under attack.
const VICTIM: usize = 0;

/// Step kinds, in the low three bits of a step's first byte. Its top two bits select the attacker.
pub(crate) mod step {
    /// A frame follows.
    pub(crate) const FRAME: u8 = 0;
    /// A frame follows, and keeps its own sequence number instead of getting the session's next.
    pub(crate) const FRAME_OUT_OF_ORDER: u8 = 1;
    /// The link breaks.
    pub(crate) const BREAK: u8 = 2;
    /// Time advances by the number of milliseconds that follows.
    pub(crate) const WAIT: u8 = 3;
    /// A transaction is submitted at the victim; its body follows.
    pub(crate) const SUBMIT: u8 = 4;
}

#[derive(Debug, Clone, Copy)]
struct Link {
    id: LinkId,
    frames_sent: u64,
}

/// Runs a script of steps, then checks that the victim still accepts and stores a transaction.
pub(crate) fn core(input: &[u8]) {
    let mut network = ScriptedNetwork::with(2, |_, config| "payments".clone_into(&mut config.network));
    network.probe.verdict = Some(|_| Verdict::Valid);
    network.run_for(Duration::from_millis(50));
    let mut links: [Option<Link>; ATTACKERS] = [None; ATTACKERS];
    let mut last = 1 << 32;
    let mut script = Script::new(input);
    for number in 0..STEPS_MAX {
        if script.is_over() {
            break;
        }
        let choice = script.byte();
        let attacker = usize::from(choice >> 6) % ATTACKERS;
        match choice & 0x07 {
            step::BREAK => {
                if let Some(link) = links[attacker].take() {
                    network.input(VICTIM, Input::LinkDown { link: link.id, reason: "it broke".to_owned() });
                }
            }
            step::WAIT => network.run_for(Duration::from_millis(script.short().into())),
            step::SUBMIT => network.submit(VICTIM, number as u64, script.part().to_vec()),
            kind => {
                let link = links[attacker].get_or_insert_with(|| {
                    last += 1;
                    let id = LinkId(last);
                    network.input(VICTIM, Input::LinkUp(link_up(id, attacker)));
                    Link { id, frames_sent: 0 }
                });
                link.frames_sent += 1;
                let bytes = Bytes::copy_from_slice(script.part());
                let length = bytes.len() as u32;
                let input = match sorcha_peer_wire::decode_frame(bytes) {
                    Ok(mut frame) => {
                        if kind != step::FRAME_OUT_OF_ORDER && frame.sequence != 0 {
                            frame.sequence = link.frames_sent;
                        }
                        Input::Frame { link: link.id, frame, bytes: length }
                    }
                    Err(error) => Input::BadFrame { link: link.id, error: error.to_string() },
                };
                network.input(VICTIM, input);
            }
        }
    }
    network.run_for(Duration::from_secs(1));
    let now = network.now_at(VICTIM);
    let peer = network.machines[VICTIM].peer();
    let _shown = (peer.view().status(), peer.view().peers(now));
    let token = u64::MAX;
    network.submit(VICTIM, token, b"afterwards".to_vec());
    let id = network.accepted(VICTIM, token);
    assert!(network.machines[VICTIM].disk.store.holds(&id));
}

fn link_up(link: LinkId, attacker: usize) -> LinkUp {
    let uri = format!("spiffe://acme.example/payments/peers-{attacker}");
    LinkUp {
        link,
        opened: LinkOrigin::Accepted,
        peer: LinkPeer { id: PeerId::of_uri(&uri), uri },
        address: Address::new(format!("192.0.2.{attacker}:50000")),
        transport: TransportKind::Stream,
        path: LinkPath::Direct,
        ends: None,
    }
}
