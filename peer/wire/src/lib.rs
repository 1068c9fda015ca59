//! Converts the core's messages to protobuf bytes of `sorcha.peer.v1` and back. The real peer and the
//! simulator use it, so that both measure the same sizes.
//!
//! Knows the core's types and the protobuf types, and checks every size limit of `types::bounds`. Knows no
//! links, keys or stores. Signed parts (headers, records) are kept as the received bytes and never encoded
//! again, so that fields of later versions survive relaying. Bodies are decompressed here, and those that
//! cannot be decompressed are refused here.

mod address;
mod batch;
mod coding;
mod decode;
mod deflate;
mod encode;
mod erasures;
mod error;
mod extension;
mod failover;
mod fields;
mod packed_pushes;
mod push_group;
mod registers;
mod traversal;

pub use batch::{BATCH_TRANSACTIONS_MAX, add_to_batch, batch_envelopes};
pub use coding::{PACK_BYTES_MIN, pack};
pub use decode::{decode_frame, decode_header, decode_record, decode_record_bytes, frame_from_proto};
pub use deflate::deflate_chunk;
pub use encode::{
    encode_frame, encode_header, encode_record, encode_record_bytes, envelope_to_proto, frame_len,
    frame_to_proto,
};
pub use erasures::{confirmations_from_proto, confirmations_to_proto};
pub use error::FrameError;
pub use extension::{Extension, TRANSPORT_FRAMES};
pub use failover::{decode_replica, encode_replica, exchange_from_proto, exchange_to_proto};
pub use packed_pushes::{BodyBytes, PACKED_BYTES_MAX, PackingBase, PushPacker, unpack_pushes};
pub use push_group::{GROUP_BYTES_MAX, OpenGroup, split_group};
