//! `sorcha-peer store stats`: statistics of a store that no peer uses, without reading all of it.

use std::path::Path;

use redb::{ReadTransaction, ReadableDatabase, ReadableTable, ReadableTableMetadata};
use sorcha_peer_core::delivery::CursorState;

use super::error::{DbError, OpenError, catch_panic};
use super::files::LockedDatabase;
use super::log_state::LogState;
use super::open::{apply_journal_read_only, open_read_only, read_format};
use super::positions::Positions;
use super::range_index;
use super::report::{CursorStats, StatsReport};
use super::schema::{
    BY_TIME, CERTIFICATES, CURSORS, IDEMPOTENCY_KEYS, IDS, LOG, META, META_INCARNATION, NUMBERS, OUTBOX,
    PEER_RECORDS, REGISTER_NAMES, SET_ASIDE_IDS, open_if_exists,
};

/// Reads the statistics of the store in a state directory. Changes nothing but the lock file.
pub fn read_stats(directory: &Path) -> Result<StatsReport, OpenError> {
    let LockedDatabase { file, bytes, .. } = &LockedDatabase::open(directory)?;
    let error = |error: DbError| error.to_open_error(file);
    let database = catch_panic(|| open_read_only(file)).map_err(error)?;
    let format = read_format(&database, file)?;
    catch_panic(|| apply_journal_read_only(&database, file)).map_err(error)?;
    let report = catch_panic(|| read(&database.begin_read()?)).map_err(error)?;
    Ok(StatsReport { file: file.clone(), format, bytes: *bytes, ..report })
}

fn read(snapshot: &ReadTransaction) -> Result<StatsReport, DbError> {
    let meta = snapshot.open_table(META)?;
    let state = LogState::read(&meta)?;
    let by_time = snapshot.open_table(BY_TIME)?;
    let last = snapshot.open_table(LOG)?.last()?.map_or(0, |(position, _)| position.value());
    let positions = Positions::new(snapshot)?;
    let mut cursors = Vec::new();
    for row in snapshot.open_table(CURSORS)?.iter()? {
        let (name, position) = row.map(|(name, position)| (name.value().to_owned(), position.value()))?;
        let behind = positions.count_unacknowledged(&CursorState { position, ahead: Vec::new() })?;
        cursors.push(CursorStats { name, position, behind });
    }
    Ok(StatsReport {
        transactions: snapshot.open_table(IDS)?.len()?,
        outbox: open_if_exists(snapshot, OUTBOX)?.map_or(Ok(0), |outbox| outbox.len())?,
        private_transactions: open_if_exists(snapshot, NUMBERS)?.map_or(Ok(0), |numbers| numbers.len())?,
        set_aside_transactions: open_if_exists(snapshot, SET_ASIDE_IDS)?.map_or(Ok(0), |ids| ids.len())?,
        registers: open_if_exists(snapshot, REGISTER_NAMES)?.map_or(Ok(0), |names| names.len())?,
        private_bytes: state.private_bytes,
        live_bytes: state.bytes,
        position: state.head.max(last),
        incarnation: meta.get(META_INCARNATION)?.map_or(0, |last| last.value()),
        floor_unix_ms: state.floor,
        oldest_unix_ms: by_time.first()?.map_or(0, |(key, _)| range_index::published_ms(key.value())),
        newest_unix_ms: by_time.last()?.map_or(0, |(key, _)| range_index::published_ms(key.value())),
        certificates: snapshot.open_table(CERTIFICATES)?.len()?,
        idempotency_keys: snapshot.open_table(IDEMPOTENCY_KEYS)?.len()?,
        records: snapshot.open_table(PEER_RECORDS)?.len()?,
        cursors,
        ..StatsReport::default()
    })
}
