//! The APIs over real sockets and a real store, by concern.

mod ack_levels;
mod admin;
mod admin_events;
mod applications;
mod backup;
mod bans;
mod browsers;
mod clients;
mod failed_reads;
mod filter_changes;
mod gaps;
mod grpc;
mod headers;
mod ingest;
mod lag;
mod operate;
mod order;
mod overload;
mod port_fixture;
mod port_limits;
mod port_tokens;
mod problems;
mod rest;
mod search;
mod server_sent_events;
mod shared_cursor;
mod submit_many;
mod subscribing;
mod unread_bodies;
mod work_queue;
mod workers;

use prost::Message as _;
use prost_types::FileDescriptorSet;

/// The methods of a gRPC service, as its `.proto` file lists them.
pub(crate) fn method_names(service: &str) -> Vec<String> {
    let descriptors = FileDescriptorSet::decode(sorcha_proto::DESCRIPTORS).expect("valid descriptors");
    let mut services = descriptors.file.iter().flat_map(|file| &file.service);
    let service = services.find(|it| it.name() == service).expect("the service");
    service.method.iter().map(|method| method.name().to_owned()).collect()
}
