//! This peer's end of a relayed connection. A task sends what is written to the stream over the link to the
//! relay. It also sends credit (see `connections`), which lets the other end send more.

use std::sync::Arc;

use bytes::Bytes;
use sorcha_peer_core::types::PeerId;
use sorcha_proto::v1::relay::Step;

use super::connections::{Destination, Leg, LinkRelay, WIDE_WINDOW_BYTES};
use crate::transport::tunnel::{SegmentBuffer, TunnelStream, WINDOW_BYTES, relayed_end};

/// Credit is sent after this many bytes were read, so that the sender gets it before its window is used up.
const CREDIT_STEP_BYTES: u64 = WINDOW_BYTES as u64 / 4;

/// Asks the remote peer of a link to forward a connection to `peer`. If it refuses, reading the stream fails
/// with its reason.
pub(crate) fn connect_through(
    link: &Arc<LinkRelay>,
    peer: PeerId,
) -> Result<(TunnelStream, SegmentBuffer), &'static str> {
    if !link.is_offered() {
        return Err("the link to the relay is itself relayed, or the relay forwards nothing");
    }
    open_endpoint(link, Leg::new(link), Some(Step::Connect(Bytes::copy_from_slice(peer.as_bytes()))))
}

/// Adds a connection to its link. It is closed when its stream is dropped.
pub(super) fn open_endpoint(
    link: &LinkRelay,
    leg: Leg,
    opening: Option<Step>,
) -> Result<(TunnelStream, SegmentBuffer), &'static str> {
    let (stream, buffer) = relayed_end(link.via.clone());
    leg.add(opening, Destination::Local(buffer.clone()))?;
    tokio::spawn(send_data_and_credit(buffer.clone(), leg));
    Ok((stream, buffer))
}

/// The buffer keeps written bytes until credit acknowledges them, so its writer waits when the window is used
/// up.
async fn send_data_and_credit(buffer: SegmentBuffer, leg: Leg) {
    let mut sent = 0;
    let mut credited = 0;
    loop {
        tokio::select! {
            () = buffer.wait_for_data(sent) => {
                if buffer.has_failed() {
                    return;
                }
                let segment = buffer.segment(sent, WINDOW_BYTES);
                sent = segment.offset + segment.data.len() as u64;
                if !leg.send_data(&segment.data) {
                    // Discarded without an error, so that the last received bytes are still read.
                    buffer.acknowledge(sent);
                }
                if segment.ends {
                    return leg.close("");
                }
            }
            bytes_read = buffer.wait_for_read(credited + CREDIT_STEP_BYTES) => {
                // Only a connection that has finished its handshake reads a whole window.
                if (credited..bytes_read).contains(&(WINDOW_BYTES as u64)) {
                    buffer.widen_incoming(WIDE_WINDOW_BYTES);
                    leg.offer_window(WIDE_WINDOW_BYTES);
                }
                credited = bytes_read;
                leg.send_credit(bytes_read);
            }
        }
    }
}
