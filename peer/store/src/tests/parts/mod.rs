//! Tests of single parts of the store at their exact limits, and what the tests beside the code share with
//! them.

mod files;
mod findings;
mod reads;
mod space;
mod starts;
mod state;
mod waiting;
mod writes;

use roaring::RoaringTreemap;

use super::faulty_disk::temporary_directory;
use super::*;
use crate::DiskSpace;
use crate::folder::Folder;
use crate::log::record::Transaction as TransactionRecord;
use crate::room::{MIB, Purpose, Room};
use crate::shared::Shared;
use crate::tasks::Tasks;

pub(crate) const KIB: u64 = 1024;

/// A store with so many transactions, each with an idempotency key. Its threads have ended, so only the test
/// changes it.
pub(crate) fn store_without_threads(count: u64) -> (tempfile::TempDir, Shared) {
    let directory = temporary_directory();
    let (store, _) = open(directory.path());
    for number in 1..=count {
        assert_eq!(submit(&store, small(number), &number.to_string()).recv_timeout(TIMEOUT), Ok(Ok(number)));
    }
    store.close();
    let mut shared = Arc::into_inner(store.shared).expect("the threads have ended");
    shared.tasks = Tasks::default();
    (directory, shared)
}

/// A folder without a reserve, whose disk always has this much room for transactions.
pub(crate) fn folder_with_room(path: &Path, bytes: u64) -> Arc<Folder> {
    let space = DiskSpace { size_bytes: 1 << 40, free_bytes: 8 * MIB + bytes };
    let mut folder = Folder::new(path.to_owned(), 0, None);
    folder.room = Arc::new(Room::new(&path.join("absent"), Box::new(move || Some(space))));
    assert_eq!(folder.room.bytes_for(Purpose::Transactions), bytes);
    Arc::new(folder)
}

/// The record of an open transaction with an idempotency key.
pub(crate) fn open_record(position: u64) -> TransactionRecord {
    to_record(position, small(position))
}

/// The record of a private transaction with an idempotency key.
pub(crate) fn private_record(position: u64, is_set_aside: bool) -> TransactionRecord {
    let mut record = to_record(position, private("test/orders", OWN, 10 + position, position));
    record.placement.is_set_aside = is_set_aside;
    record
}

fn to_record(position: u64, (envelope, body): Transaction) -> TransactionRecord {
    let placement = crate::log::record::Placement::default();
    let key = Some([position as u8; 16]);
    TransactionRecord { position, envelope, received: clock(), body: body.into(), placement, key }
}

fn set_of(positions: impl IntoIterator<Item = u64>) -> RoaringTreemap {
    positions.into_iter().collect()
}

fn id(number: u8) -> TxId {
    TxId::from_bytes([number; 32])
}
