//! Converts the failover messages to protobuf (failover.proto) and back. The store writes the replicas of
//! cursors in the same encoding.

use bytes::Bytes;
use prost::Message as _;
use sorcha_peer_core::register::RegisterId;
use sorcha_peer_core::sequence::{Series, Stream};
use sorcha_peer_core::types::{PeerId, TxId, WallTime};
use sorcha_peer_cursors::failover::{
    AcknowledgedNumbers, Claim, CursorIdentity, CursorReplica, ExchangeMessage, FilterUse, ParkedEntry,
    ParkedState, Phase, REASON_CHARS_MAX, RegisterLabel, Selection, SharedFilter, TrackId, TrackNumbers,
};
use sorcha_proto::v1;
use sorcha_proto::v1::{cursor_exchange, filter_use, parked_entry};

use crate::error::FrameError;
use crate::fields::{at_most, exactly};

/// The names of an application and of its cursor, and a separator.
const NAME_BYTES_MAX: usize = 127;
/// How many streams of a cursor are stored in the plain field. Older streams go into a denser field
/// (failover.proto).
const PLAIN_STREAMS_MAX: usize = 8_192;

/// The message for a frame, without the hash of the settings.
pub fn exchange_to_proto(message: &ExchangeMessage) -> v1::CursorExchange {
    let phase = match message.phase {
        Phase::Starting => cursor_exchange::Phase::Starting,
        Phase::CatchingUp => cursor_exchange::Phase::CatchingUp,
        Phase::Serving => cursor_exchange::Phase::Serving,
        Phase::Leaving => cursor_exchange::Phase::Leaving,
    };
    v1::CursorExchange {
        incarnation: message.incarnation,
        number: message.number,
        receiver_incarnation: message.receiver_incarnation,
        stored: message.stored,
        phase: phase.into(),
        is_complete: message.is_complete,
        updates: message.updates.iter().map(|(name, update)| update_to_proto(name, update)).collect(),
        settings: 0,
        in_use: message.in_use.clone(),
        workers: message.workers.clone(),
        new_disk_age_ms: message.new_disk_age_ms,
    }
}

/// Reads the message of a frame. An unknown phase counts as one that serves nothing.
pub fn exchange_from_proto(message: v1::CursorExchange) -> Result<ExchangeMessage, FrameError> {
    Ok(ExchangeMessage {
        incarnation: message.incarnation,
        number: message.number,
        receiver_incarnation: message.receiver_incarnation,
        stored: message.stored,
        phase: match message.phase() {
            cursor_exchange::Phase::Starting => Phase::Starting,
            cursor_exchange::Phase::CatchingUp => Phase::CatchingUp,
            cursor_exchange::Phase::Serving => Phase::Serving,
            cursor_exchange::Phase::Leaving => Phase::Leaving,
        },
        is_complete: message.is_complete,
        updates: message.updates.into_iter().map(update_from_proto).collect::<Result<_, _>>()?,
        in_use: message.in_use,
        workers: message.workers,
        new_disk_age_ms: message.new_disk_age_ms,
    })
}

/// Encodes a replica, or a part of one, with the name of its cursor.
pub fn encode_replica(name: &str, replica: &CursorReplica) -> Vec<u8> {
    update_to_proto(name, replica).encode_to_vec()
}

/// Reads what [`encode_replica`] has written.
pub fn decode_replica(bytes: &[u8]) -> Result<(String, CursorReplica), FrameError> {
    update_from_proto(v1::CursorUpdate::decode(bytes).map_err(|error| FrameError(error.to_string()))?)
}

fn register_bytes(id: Option<RegisterId>) -> Bytes {
    id.map_or_default(|id| Bytes::copy_from_slice(&id.0))
}

fn read_register(field: &'static str, bytes: &[u8]) -> Result<Option<RegisterId>, FrameError> {
    (!bytes.is_empty()).then(|| exactly(field, bytes).map(RegisterId)).transpose()
}

fn update_to_proto(name: &str, replica: &CursorReplica) -> v1::CursorUpdate {
    let parked = replica.parked.iter().map(|(id, entry)| v1::ParkedEntry {
        id: Bytes::copy_from_slice(id.as_bytes()),
        private_id: register_bytes(entry.private),
        changed_unix_ms: entry.changed.as_unix_ms(),
        state: match entry.state {
            ParkedState::Parked => parked_entry::State::Parked.into(),
            ParkedState::Retrying => parked_entry::State::Retrying.into(),
            ParkedState::Gone => parked_entry::State::Gone.into(),
        },
        attempts: entry.attempts,
        reason: entry.reason.clone(),
    });
    let (acknowledged, earlier_acknowledged) = numbers_to_proto(&replica.first.acknowledged);
    let (missed, earlier_missed) = numbers_to_proto(&replica.first.missed);
    v1::CursorUpdate {
        name: name.to_owned(),
        life: replica.identity.life,
        started_unix_ms: replica.identity.started_unix_ms,
        server: replica.claim.map_or_default(|claim| Bytes::copy_from_slice(claim.server.as_bytes())),
        claim: replica.claim.map_or(0, |claim| claim.number),
        filter: replica.filter.as_ref().map(|filter| v1::CursorSelection {
            encoded: filter.encoded.clone(),
            private_ids: filter.private.iter().map(|id| register_bytes(Some(*id))).collect(),
        }),
        history: replica.history.uses.iter().map(|(id, filter)| filter_use_to_proto(*id, filter)).collect(),
        history_creator: replica.history.creator,
        parked: parked.collect(),
        acknowledged,
        missed,
        earlier_acknowledged,
        earlier_missed,
        tracks: replica.further.iter().map(|(track, numbers)| track_to_proto(*track, numbers)).collect(),
    }
}

fn track_to_proto(track: TrackId, numbers: &TrackNumbers) -> v1::CursorTrack {
    let (acknowledged, earlier_acknowledged) = numbers_to_proto(&numbers.acknowledged);
    let (missed, earlier_missed) = numbers_to_proto(&numbers.missed);
    v1::CursorTrack { id: track.0, acknowledged, missed, earlier_acknowledged, earlier_missed }
}

fn update_from_proto(update: v1::CursorUpdate) -> Result<(String, CursorReplica), FrameError> {
    at_most("update.name", update.name.len(), NAME_BYTES_MAX)?;
    let mut replica =
        CursorReplica::empty(CursorIdentity { life: update.life, started_unix_ms: update.started_unix_ms });
    if !update.server.is_empty() {
        let server = PeerId::from_bytes(exactly("update.server", &update.server)?);
        replica.claim = Some(Claim { number: update.claim, server });
    }
    if let Some(filter) = update.filter {
        let private = filter.private_ids.iter().map(|id| exactly("filter.private_ids", id).map(RegisterId));
        // A copy, so that the replica does not keep the whole frame in memory.
        let encoded = Bytes::copy_from_slice(&filter.encoded);
        replica.filter = Some(SharedFilter { encoded, private: private.collect::<Result<_, _>>()? });
    }
    replica.history.creator = update.history_creator;
    replica.history.uses = update.history.into_iter().map(read_filter_use).collect::<Result<_, _>>()?;
    replica.parked = update.parked.iter().map(read_parked).collect::<Result<_, _>>()?;
    replica.first.acknowledged = read_numbers(&update.acknowledged, &update.earlier_acknowledged)?;
    replica.first.missed = read_numbers(&update.missed, &update.earlier_missed)?;
    for track in &update.tracks {
        let numbers = TrackNumbers {
            acknowledged: read_numbers(&track.acknowledged, &track.earlier_acknowledged)?,
            missed: read_numbers(&track.missed, &track.earlier_missed)?,
        };
        replica.add_numbers(TrackId(track.id), &numbers);
    }
    Ok((update.name, replica))
}

fn series_bytes(series: Series) -> Bytes {
    match series {
        Series::AllOpen => Bytes::new(),
        Series::Open(id) | Series::Private(id) => register_bytes(Some(id)),
    }
}

fn read_series(register_id: &[u8], is_private: bool) -> Result<Series, FrameError> {
    match (read_register("numbers.register_id", register_id)?, is_private) {
        (None, false) => Ok(Series::AllOpen),
        (Some(id), false) => Ok(Series::Open(id)),
        (Some(id), true) => Ok(Series::Private(id)),
        (None, true) => Err(FrameError::missing("numbers.register_id")),
    }
}

/// Returns the latest `PLAIN_STREAMS_MAX` streams, and the earlier ones.
fn numbers_to_proto(
    numbers: &AcknowledgedNumbers,
) -> (Vec<v1::AcknowledgedNumbers>, Vec<v1::EarlierNumbers>) {
    let mut latest = numbers.clone();
    let earlier = latest.split_off_oldest(PLAIN_STREAMS_MAX);
    let streams = latest.iter().map(|(stream, ranges)| v1::AcknowledgedNumbers {
        origin: Bytes::copy_from_slice(stream.origin.as_bytes()),
        incarnation: stream.incarnation,
        register_id: series_bytes(stream.series),
        is_private: stream.private().is_some(),
        bounds: ranges.iter().flat_map(|(from, to)| [*from, *to]).collect(),
    });
    (streams.collect(), earlier_to_proto(&earlier))
}

fn earlier_to_proto(numbers: &AcknowledgedNumbers) -> Vec<v1::EarlierNumbers> {
    let mut encoded = Vec::new();
    let mut streams = numbers.iter().peekable();
    while let Some(&(first, _)) = streams.peek() {
        let mut values = Vec::new();
        let mut previous = 0;
        while let Some((stream, ranges)) =
            streams.next_if(|(stream, _)| stream.origin == first.origin && stream.series == first.series)
        {
            for (from, to) in ranges {
                values.extend([stream.incarnation - previous, *from, *to]);
                previous = stream.incarnation;
            }
        }
        encoded.push(v1::EarlierNumbers {
            origin: Bytes::copy_from_slice(first.origin.as_bytes()),
            register_id: series_bytes(first.series),
            is_private: first.private().is_some(),
            ranges: values,
        });
    }
    encoded
}

fn read_numbers(
    latest: &[v1::AcknowledgedNumbers],
    earlier: &[v1::EarlierNumbers],
) -> Result<AcknowledgedNumbers, FrameError> {
    let mut read = AcknowledgedNumbers::default();
    for numbers in earlier {
        let series = read_series(&numbers.register_id, numbers.is_private)?;
        let origin = PeerId::from_bytes(exactly("numbers.origin", &numbers.origin)?);
        let mut incarnation = 0_u64;
        for [step, from, to] in numbers.ranges.as_chunks::<3>().0 {
            incarnation = incarnation.saturating_add(*step);
            read.add(Stream { incarnation, origin, series }, &[(*from, *to)]);
        }
    }
    for numbers in latest {
        let series = read_series(&numbers.register_id, numbers.is_private)?;
        let origin = PeerId::from_bytes(exactly("numbers.origin", &numbers.origin)?);
        let ranges: Vec<_> = numbers.bounds.as_chunks().0.iter().map(|[from, to]| (*from, *to)).collect();
        read.add(Stream { incarnation: numbers.incarnation, origin, series }, &ranges);
    }
    Ok(read)
}

fn read_parked(entry: &v1::ParkedEntry) -> Result<(TxId, ParkedEntry), FrameError> {
    at_most("parked.reason", entry.reason.chars().count(), REASON_CHARS_MAX)?;
    let read = ParkedEntry {
        changed: WallTime::from_unix_ms(entry.changed_unix_ms),
        state: match entry.state() {
            parked_entry::State::Parked => ParkedState::Parked,
            parked_entry::State::Retrying => ParkedState::Retrying,
            parked_entry::State::Gone => ParkedState::Gone,
        },
        attempts: entry.attempts,
        reason: entry.reason.clone(),
        private: read_register("parked.private_id", &entry.private_id)?,
    };
    Ok((TxId::from_bytes(exactly("parked.id", &entry.id)?), read))
}

fn filter_use_to_proto(id: u64, filter: &FilterUse) -> v1::FilterUse {
    let labels = filter.selection.labels.iter().map(|(label, private)| filter_use::Label {
        text: label.text().to_owned(),
        is_pattern: matches!(label, RegisterLabel::Pattern(_)),
        private_id: register_bytes(*private),
    });
    v1::FilterUse {
        id,
        labels: labels.collect(),
        origins: filter.selection.origins.iter().map(|it| Bytes::copy_from_slice(it.as_bytes())).collect(),
        adopted: filter.adopted,
        passed: filter.passed,
        reported: filter.reported,
        private_count: filter.private_count,
        has_own_track: filter.has_own_track,
    }
}

fn read_filter_use(filter: v1::FilterUse) -> Result<(u64, FilterUse), FrameError> {
    let v1::FilterUse { id, labels, origins, adopted, passed, reported, private_count, has_own_track } =
        filter;
    let mut selection = Selection::default();
    for filter_use::Label { text, is_pattern, private_id } in labels {
        let label = if is_pattern { RegisterLabel::Pattern(text) } else { RegisterLabel::Name(text) };
        selection.labels.insert(label, read_register("history.private_id", &private_id)?);
    }
    for origin in origins {
        selection.origins.insert(PeerId::from_bytes(exactly("history.origins", &origin)?));
    }
    Ok((id, FilterUse { selection, private_count, has_own_track, adopted, passed, reported }))
}
