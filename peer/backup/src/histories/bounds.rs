//! Checks that many small runs leave a backup that is cheap to keep, to erase from and to restore.
//!
//! ```text
//! SORCHA_BACKUP_RUNS=10000 cargo test -p sorcha-backup histories::bounds
//! ```

use std::cell::RefCell;
use std::io::Write as _;
use std::time::Duration;

use sorcha_proto::v1::BackupReport;

use super::bucket::{ModelBucket, Protection};
use super::connection::{ConnectionFaults, SharedBucket};
use super::network::{Change, Item, ModelPeer, Network};
use super::signer::body_of;
use super::steps::read_variable;
use super::target::ModelTarget;
use crate::encryption::Keys;
use crate::options::DeletionArgs;
use crate::write::{Outcome, Writer, WriterOptions};

const RUNS: u64 = 1000;
const EVERY: Duration = Duration::from_secs(60);
/// The targets after 10,000 runs. The objects include earlier versions and delete markers.
const OBJECTS_MAX: usize = 300;
const REQUESTS_MAX: u64 = 100;

fn start_writer(bucket: &SharedBucket, every: Option<Duration>) -> Writer {
    let deletion = DeletionArgs { retention: None, erasure_delay: Duration::ZERO };
    Writer::new(WriterOptions { deletion, network_instance: None, every }, bucket.clock())
}

/// Returns the number of requests that the run has sent.
async fn back_up(writer: &mut Writer, network: &RefCell<Network>, bucket: &SharedBucket) -> u64 {
    let repository = bucket.open(&Keys::default(), ConnectionFaults::default());
    let peer = ModelPeer { network, index: 0 };
    let mut report = BackupReport::default();
    let outcome = Box::pin(writer.run(&repository, &peer, &mut report)).await;
    assert!(
        matches!(outcome, Ok(Outcome::Written(_))) && report.problems.is_empty(),
        "{outcome:?} {report:?}"
    );
    std::mem::take(&mut bucket.lock().requests)
}

fn has_body(bucket: &ModelBucket, sequence: u64) -> bool {
    let paths = bucket.list_paths();
    let body = body_of(sequence);
    let mut contents = paths.iter().flat_map(|path| bucket.list_contents(path));
    contents.any(|content| String::from_utf8_lossy(content).contains(&body))
}

#[tokio::test]
async fn many_small_runs_leave_few_objects_and_an_erasure_or_a_restore_takes_few_requests() {
    let runs = read_variable("SORCHA_BACKUP_RUNS", sorcha_test_size::scale(RUNS));
    let network = RefCell::new(Network::new(4096));
    let bucket = SharedBucket::new(ModelBucket::new(Protection::Versioned));
    let mut writer = start_writer(&bucket, Some(EVERY));
    let mut objects = 0;
    for run in 0..runs {
        network.borrow_mut().apply(Change::Publish(1));
        if run.is_multiple_of(10) {
            network.borrow_mut().apply(Change::EditRegister(0));
        }
        back_up(&mut writer, &network, &bucket).await;
        bucket.advance(EVERY);
        objects = bucket.lock().list("").len().max(objects);
    }

    network.borrow_mut().apply(Change::Erase(runs as usize / 3));
    let items = network.borrow().list_items(0);
    let erased =
        items.iter().find_map(|item| if let Item::Erasure(it) = item { Some(*it) } else { None }).unwrap();
    assert!(has_body(&bucket.lock(), erased));
    // A new process costs the most, because it knows nothing of the location.
    let erasure = back_up(&mut start_writer(&bucket, None), &network, &bucket).await;
    assert!(!has_body(&bucket.lock(), erased));

    let target = ModelTarget::new(&network);
    let restored = target.restore(&bucket.open(&Keys::default(), ConnectionFaults::default())).await.unwrap();
    assert!(restored.is_complete, "{restored:?}");
    target.assert_holds(&items, "the restore succeeds");

    let restore = bucket.lock().requests;
    let figures =
        format!("{runs} runs: at most {objects} objects, {erasure} requests to erase, {restore} to restore");
    assert!(objects <= OBJECTS_MAX && erasure.max(restore) <= REQUESTS_MAX, "{figures}");
    writeln!(std::io::stderr(), "{figures}").unwrap();
}
