//! One segment without a store around it: the frames that its writer makes, and the calls with which they are
//! written and read.

use std::collections::BTreeMap;
use std::io;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;
use rustix::io::Errno;
use sorcha_peer_core::envelope::{Envelope, Header};
use sorcha_peer_core::headers::Headers;
use sorcha_peer_core::tree::Body;
use sorcha_peer_core::types::{PeerId, WallTime};
use tempfile::TempDir;

use super::change::{Change, PeerRecord};
use super::frame::{Framing, Kind};
use super::name::{FileName, SEGMENT};
use super::outline::{Outline, OutlineWriter};
use super::record::{IdempotencyKey, Placement, Record, Transaction, Visibility, counted_bytes};
use super::scan::{Scanned, scan};
use super::segment::{PIECE_BYTES, Segment};
use super::writer::SegmentWriter;
use crate::folder::{Call, Folder, Interceptor};
use crate::index::entry::{EntryCollector, EntryMaker};
use crate::index::view::View;
use crate::room::DiskSpace;

const NAME: FileName = FileName { number: 1, revision: 0, store: 7 };

#[derive(Default)]
struct RecordingDisk {
    calls: Mutex<Vec<Call>>,
    /// Calls of this kind fail if they touch this offset.
    failure: Mutex<Option<(Call, u64, Errno)>>,
}

impl Interceptor for RecordingDisk {
    fn before(&self, call: Call, _: &str, bytes: Range<u64>) -> io::Result<()> {
        self.calls.lock().push(call);
        match *self.failure.lock() {
            Some((kind, offset, errno)) if kind == call && (bytes.start..=bytes.end).contains(&offset) => {
                Err(errno.into())
            }
            _ => Ok(()),
        }
    }

    fn space(&self) -> Option<DiskSpace> {
        None
    }
}

struct TestSegment {
    disk: Arc<RecordingDisk>,
    folder: Arc<Folder>,
    writer: SegmentWriter,
    directory: TempDir,
}

impl TestSegment {
    fn new() -> Self {
        let directory = tempfile::tempdir().expect("a directory");
        let disk = Arc::new(RecordingDisk::default());
        let interceptor = Arc::clone(&disk) as Arc<dyn Interceptor>;
        let folder = Arc::new(Folder::new(directory.path().to_owned(), 8 << 20, Some(interceptor)));
        let writer =
            SegmentWriter::new(folder.create(&NAME.with_extension(SEGMENT)).expect("created"), NAME, 0);
        Self { disk, folder, writer, directory }
    }

    fn read_file(&self) -> Vec<u8> {
        std::fs::read(self.directory.path().join(NAME.with_extension(SEGMENT))).expect("readable")
    }

    fn find_frames(&self, kind: Kind) -> Vec<Range<usize>> {
        let bytes = self.read_file();
        let framing = Framing { seed: NAME.seed() };
        let mut frames = Vec::new();
        let mut start = 0_usize;
        while let Some(header) = framing.header(start as u64, &bytes[start..]) {
            let end = start + header.bytes;
            if framing.verify(start as u64, &bytes[start..end]) == Some(kind) {
                frames.push(start..end);
            }
            start = end;
        }
        frames
    }

    fn take_calls(&self) -> Vec<Call> {
        std::mem::take(&mut *self.disk.calls.lock())
    }
}

/// All transactions have the same certificate, and the same signature of a batch.
fn transaction(position: u64, body_bytes: usize) -> Transaction {
    let body = Body::new(Bytes::from(vec![1_u8; body_bytes]));
    let received = WallTime::from_unix_ms(1000);
    let header = Header {
        network: "test".to_owned(),
        origin: PeerId::of_uri("spiffe://test/test/origin"),
        incarnation: 1,
        sequence: position,
        register: "orders".to_owned(),
        private: None,
        register_sequence: 0,
        shared_key: None,
        headers: Headers::default(),
        published: received,
        body_bytes: body_bytes as u64,
        body_root: body.root(),
    };
    let signed = sorcha_peer_wire::encode_header(&header);
    let envelope =
        Envelope::new(header, signed, Bytes::from_static(&[5; 200]), Bytes::from_static(b"certificate"));
    Transaction {
        position,
        envelope: Arc::new(envelope),
        received,
        body: Arc::new(body).into(),
        placement: Placement { enters_outbox: true, is_set_aside: false, moved_from: Some(9) },
        key: Some([3; 16]),
    }
}

fn transactions(count: u64) -> Vec<Record> {
    (1..=count).map(|position| Record::Transaction(transaction(position, 10))).collect()
}

/// Records of 81 bytes each.
fn keys(count: usize) -> Vec<Record> {
    vec![Record::IdempotencyKey(IdempotencyKey::from_bytes(&[1; 64]).expect("a key")); count]
}

fn change() -> Record {
    Record::Change(Change::DeleteCursor("billing".to_owned()))
}

#[test]
fn the_copies_of_a_shared_frame_depend_on_how_many_transactions_use_it() {
    for (count, copies) in
        [(3, [2, 0]), (4, [2, 2]), (63, [2, 2]), (64, [3, 2]), (255, [3, 2]), (256, [4, 2])]
    {
        let mut segment = TestSegment::new();
        segment.writer.append(&transactions(count)).expect("written");
        let found = [Kind::Certificate, Kind::SignatureEnd].map(|kind| segment.find_frames(kind).len());
        assert_eq!(found, copies, "{count} transactions");
    }
}

#[test]
fn a_shared_frame_is_repeated_as_soon_as_the_copy_lies_on_another_page() {
    let mut segment = TestSegment::new();
    segment.writer.append(&transactions(4)).expect("written");
    for _ in 0..200 {
        segment.writer.append(&keys(1)).expect("written");
    }
    for (kind, distances_kib) in [(Kind::Certificate, vec![4, 8]), (Kind::SignatureEnd, vec![4])] {
        let frames = segment.find_frames(kind);
        let found: Vec<usize> = frames[2..].iter().map(|copy| (copy.start - frames[0].end) / 1024).collect();
        assert_eq!(found, distances_kib, "{kind:?}");
    }
}

#[test]
fn sealing_adds_a_last_copy_and_an_empty_group_costs_no_call() {
    let mut segment = TestSegment::new();
    segment.writer.commit(&transactions(1)).expect("durable");
    segment.writer.commit(&[]).expect("durable");
    assert_eq!(segment.take_calls(), [Call::Create, Call::Write, Call::Sync]);
    segment.writer.seal().expect("durable");
    assert_eq!(segment.find_frames(Kind::Certificate).len(), 3);
}

#[test]
fn a_group_whose_sync_has_failed_leaves_no_trace() {
    let mut failing = TestSegment::new();
    let mut healthy = TestSegment::new();
    for _ in 0..2 {
        *failing.disk.failure.lock() = Some((Call::Sync, 0, Errno::IO));
        failing.writer.commit(&transactions(5)).expect_err("refused");
        *failing.disk.failure.lock() = None;
        failing.writer.commit(&transactions(4)).expect("durable");
        healthy.writer.commit(&transactions(4)).expect("durable");
        assert_eq!(failing.read_file(), healthy.read_file());
    }
}

#[test]
fn a_large_body_is_written_and_scanned_a_megabyte_at_a_time() {
    let mut segment = TestSegment::new();
    segment.writer.append(&[Record::Transaction(transaction(1, 2_200_000))]).expect("written");
    assert_eq!(segment.take_calls(), [Call::Create, Call::Write, Call::Write, Call::Write]);
    scan(&segment.folder, NAME, segment.writer.len(), drop).expect("readable");
    assert_eq!(segment.take_calls(), [Call::Read; 3]);
}

#[test]
fn a_scan_counts_the_bytes_that_were_estimated_before_the_write() {
    let mut segment = TestSegment::new();
    let mut collector = EntryCollector::default();
    let records = [keys(1), vec![change()], transactions(4)].concat();
    let estimates: Vec<u64> = records.iter().map(Record::estimate_bytes).collect();
    let extents = segment.writer.append(&records).expect("written");
    let result = scan(&segment.folder, NAME, segment.writer.len(), |scanned| collector.add(&scanned));
    let (entries, incomplete) = collector.finish(&result.expect("readable"));
    assert_eq!((incomplete.len(), entries.keys.len(), entries.certificates.len()), (0, 5, 1));
    assert_eq!((u64::from(extents[0].bytes), entries.change_bytes), (estimates[0], estimates[1]));
    assert_eq!(entries.transaction_bytes, estimates[2..].iter().sum::<u64>());
}

#[test]
fn a_transaction_counts_its_header_signature_body_and_chunk_tree() {
    for (chunks, nodes) in [(1, 0), (2, 2), (3, 5)] {
        let body_bytes = chunks * PIECE_BYTES as u64;
        let counted = counted_bytes(30, 20, body_bytes) - counted_bytes(0, 0, 0);
        assert_eq!(u64::from(counted), 50 + body_bytes + nodes * 32);
    }
}

#[test]
fn a_scan_gives_up_only_the_records_on_an_unreadable_page() {
    let mut segment = TestSegment::new();
    let mut damage = Vec::new();
    segment.writer.append(&keys(200)).expect("written");
    *segment.disk.failure.lock() = Some((Call::Read, 5000, Errno::IO));
    let result = scan(&segment.folder, NAME, segment.writer.len(), |scanned| {
        if let Scanned::Damage(range) = scanned {
            damage.push((range.start, range.end));
        }
    });
    assert_eq!(Vec::from_iter(result.expect("readable").unreadable_pages), [4096]);
    assert_eq!(damage, [(50 * 81, 102 * 81)]);
    // A lack of rights says nothing about the page.
    *segment.disk.failure.lock() = Some((Call::Read, 5000, Errno::ACCESS));
    assert!(scan(&segment.folder, NAME, segment.writer.len(), drop).is_err());
}

#[test]
fn records_that_lie_close_together_are_read_with_one_call() {
    for (count, keys_between, reads) in [(3, 0, 1), (3, 101, 1), (3, 102, 3), (150, 90, 2)] {
        let mut segment = TestSegment::new();
        let mut view = View::default();
        let mut records = Vec::new();
        for record in transactions(count) {
            records.push(record);
            records.extend(keys(keys_between));
        }
        let reader = Segment::new(&segment.folder, NAME, BTreeMap::new());
        for (record, extent) in records.iter().zip(segment.writer.append(&records).expect("written")) {
            if let Record::Transaction(written) = record {
                view.append(&reader, 1000, EntryMaker::default().written(written, extent), Visibility::Held);
            }
        }
        // The first read puts the shared frames into the cache.
        view.read(&[1]).expect("readable");
        segment.take_calls();
        let positions: Vec<u64> = (1..=count).collect();
        assert_eq!(view.read(&positions).expect("readable").len(), positions.len());
        assert_eq!(segment.take_calls().len(), reads, "{keys_between} keys between");
    }
}

#[test]
fn an_outline_has_the_transactions_and_changes_within_the_length_of_its_segment() {
    let mut segment = TestSegment::new();
    let peer = Record::Change(Change::SavePeer(PeerRecord::default()));
    let records = [transactions(1), keys(1), vec![peer, change()]].concat();
    let extents = segment.writer.append(&records).expect("written");
    let mut writer = OutlineWriter::resume(&segment.folder, NAME, 0);
    writer.append(&records, &extents, 1000);
    writer.append(&records, &extents, 2000);
    let read = |segment_bytes: u64| Outline::read(&segment.folder, NAME, segment_bytes).items;
    assert_eq!([999, 1000, 2000].map(|bytes| read(bytes).len()), [0, 2, 4]);
    OutlineWriter::resume(&segment.folder, NAME, 1000).append(&records[..1], &extents, 1500);

    let items = read(2000);
    let id = transaction(1, 10).envelope.id();
    let found: Vec<_> =
        items.iter().map(|item| (item.position, item.transaction_id(), item.as_change().is_some())).collect();
    assert_eq!(found, [(1, Some(id), false), (0, None, true), (1, Some(id), false)]);
    assert_eq!(items[1].offset, u64::from(extents[3].offset));
    let placement = items[0].placement();
    assert_eq!((placement.enters_outbox, placement.moved_from), (true, Some(9)));
}
