//! Converts the frames with which peers behind NATs arrange a link to protobuf and back, for `encode.rs` and
//! `decode.rs`.

use std::net::SocketAddr;

use bytes::Bytes;
use sorcha_peer_core::message::Message;
use sorcha_peer_core::path::{
    LOCAL_ADDRESSES_MAX, NEIGHBOURS_MAX, NatMapping, PunchRefusal, PunchStep, TraversalMessage,
};
use sorcha_peer_core::types::PeerId;
use sorcha_proto::v1;
use sorcha_proto::v1::introduction::{Kind, Mapping, Refusal};
use sorcha_proto::v1::traversal::Step;

use crate::address::shown;
use crate::error::FrameError;
use crate::fields::{at_most, exactly, list};

pub(crate) fn to_proto(message: &TraversalMessage) -> v1::Traversal {
    let step = match message {
        TraversalMessage::Observe { finds_neighbours } => Step::Observe(*finds_neighbours),
        TraversalMessage::Observed { address, neighbours } => Step::Observed(v1::ObservedAddress {
            address: address.to_string(),
            neighbours: neighbours.iter().flat_map(PeerId::as_bytes).copied().collect(),
        }),
        TraversalMessage::LocalAddresses(addresses) => Step::LocalAddresses(v1::LanAddresses {
            addresses: addresses.iter().map(ToString::to_string).collect(),
        }),
        TraversalMessage::Introduce { to, step } => Step::Introduce(write_introduction(to, None, *step)),
        TraversalMessage::Introduced { from, address, step } => {
            Step::Introduced(write_introduction(from, *address, *step))
        }
    };
    v1::Traversal { step: Some(step) }
}

fn write_introduction(peer: &PeerId, address: Option<SocketAddr>, step: PunchStep) -> v1::Introduction {
    let (kind, mapping, refusal) = match step {
        PunchStep::Request(mapping) => (Kind::Request, write_mapping(mapping), Refusal::Unspecified),
        PunchStep::Accept(mapping) => (Kind::Accept, write_mapping(mapping), Refusal::Unspecified),
        PunchStep::RequestAt(_) => (Kind::RequestAt, Mapping::Unspecified, Refusal::Unspecified),
        PunchStep::AcceptAt(_) => (Kind::AcceptAt, Mapping::Unspecified, Refusal::Unspecified),
        PunchStep::Start => (Kind::Start, Mapping::Unspecified, Refusal::Unspecified),
        PunchStep::Refuse(refusal) => (Kind::Refuse, Mapping::Unspecified, write_refusal(refusal)),
    };
    v1::Introduction {
        peer_id: Bytes::copy_from_slice(peer.as_bytes()),
        address: address.as_ref().map_or_default(ToString::to_string),
        kind: kind.into(),
        mapping: mapping.into(),
        refusal: refusal.into(),
        own_address: step.own_address().as_ref().map_or_default(ToString::to_string),
    }
}

fn write_mapping(mapping: NatMapping) -> Mapping {
    match mapping {
        NatMapping::Unknown => Mapping::Unspecified,
        NatMapping::Stable => Mapping::Stable,
        NatMapping::Translated => Mapping::Translated,
        NatMapping::Varying => Mapping::Varying,
    }
}

fn write_refusal(refusal: PunchRefusal) -> Refusal {
    match refusal {
        PunchRefusal::Busy => Refusal::Unspecified,
        PunchRefusal::NotLinked => Refusal::NotLinked,
        PunchRefusal::Unsupported => Refusal::Unsupported,
        PunchRefusal::Disabled => Refusal::Disabled,
        PunchRefusal::PortsVary => Refusal::PortsVary,
        PunchRefusal::OtherFamily => Refusal::OtherFamily,
    }
}

pub(crate) fn from_proto(proto: v1::Traversal) -> Result<Message, FrameError> {
    let message = match proto.step {
        None => None,
        Some(Step::Observe(finds_neighbours)) => Some(TraversalMessage::Observe { finds_neighbours }),
        Some(Step::Observed(observed)) => {
            let ids = list::<32>("traversal.neighbours", &observed.neighbours, NEIGHBOURS_MAX)?;
            let neighbours = ids.into_iter().map(PeerId::from_bytes).collect();
            Some(TraversalMessage::Observed { address: read_address(&observed.address)?, neighbours })
        }
        Some(Step::LocalAddresses(local)) => {
            at_most("traversal.local_addresses", local.addresses.len(), LOCAL_ADDRESSES_MAX)?;
            let addresses = local.addresses.iter().map(|address| read_address(address));
            Some(TraversalMessage::LocalAddresses(addresses.collect::<Result<_, _>>()?))
        }
        Some(Step::Introduce(introduction)) => {
            let to = read_peer(&introduction)?;
            read_step(&introduction)?.map(|step| TraversalMessage::Introduce { to, step })
        }
        Some(Step::Introduced(introduction)) => {
            let from = read_peer(&introduction)?;
            let text = &introduction.address;
            let address = if text.is_empty() { None } else { Some(read_address(text)?) };
            read_step(&introduction)?.map(|step| TraversalMessage::Introduced { from, address, step })
        }
    };
    Ok(message.map_or(Message::Unknown, Message::Traversal))
}

fn read_peer(introduction: &v1::Introduction) -> Result<PeerId, FrameError> {
    exactly("traversal.peer_id", &introduction.peer_id).map(PeerId::from_bytes)
}

/// Gives each address one form, so that another spelling does not get around a limit on connections to it.
fn read_address(text: &str) -> Result<SocketAddr, FrameError> {
    let invalid = |_| FrameError::invalid("traversal.address", shown(text), "write an IP address and a port");
    let address = text.parse::<SocketAddr>().map_err(invalid)?;
    Ok(SocketAddr::new(address.ip().to_canonical(), address.port()))
}

/// `None` for a step of a later version.
fn read_step(introduction: &v1::Introduction) -> Result<Option<PunchStep>, FrameError> {
    let mapping = match introduction.mapping() {
        Mapping::Unspecified => NatMapping::Unknown,
        Mapping::Stable => NatMapping::Stable,
        Mapping::Translated => NatMapping::Translated,
        Mapping::Varying => NatMapping::Varying,
    };
    let refusal = match introduction.refusal() {
        Refusal::Unspecified => PunchRefusal::Busy,
        Refusal::NotLinked => PunchRefusal::NotLinked,
        Refusal::Unsupported => PunchRefusal::Unsupported,
        Refusal::Disabled => PunchRefusal::Disabled,
        Refusal::PortsVary => PunchRefusal::PortsVary,
        Refusal::OtherFamily => PunchRefusal::OtherFamily,
    };
    Ok(match introduction.kind() {
        Kind::Unspecified => None,
        Kind::Request => Some(PunchStep::Request(mapping)),
        Kind::Accept => Some(PunchStep::Accept(mapping)),
        Kind::Start => Some(PunchStep::Start),
        Kind::Refuse => Some(PunchStep::Refuse(refusal)),
        Kind::RequestAt => Some(PunchStep::RequestAt(read_address(&introduction.own_address)?)),
        Kind::AcceptAt => Some(PunchStep::AcceptAt(read_address(&introduction.own_address)?)),
    })
}
