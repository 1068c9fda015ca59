//! The frames that a link has still to send: a queue for each priority class (`SendPriority`), the most
//! urgent first, bounded in bytes.
//!
//! A push that is queued while the previous one still waits joins that one's frame, so that nothing waits for
//! a group to fill.
//!
//! Frames that are to be packed wait in the core's form. The reader gets them only after the driver's turn
//! has ended, so that it never packs half a burst.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::{Context, Poll};

use futures::task::AtomicWaker;
use parking_lot::{Mutex, MutexGuard};
use prost::Message as _;
use sorcha_peer_core::event::SendPriority;
use sorcha_peer_core::message::Frame;
use sorcha_peer_wire::{BodyBytes, GROUP_BYTES_MAX, OpenGroup, frame_len, frame_to_proto};
use sorcha_proto::v1;
use tokio::sync::Notify;

/// Bytes queued of one class. Beyond it the link is closed as too slow; reconciliation brings the missing
/// transactions later. Guess: seconds of traffic on a slow line.
pub(super) const fn bytes_max(class: SendPriority) -> usize {
    match class {
        SendPriority::Control | SendPriority::Announce => 1024 * 1024,
        SendPriority::Push | SendPriority::Bulk => 8 * 1024 * 1024,
    }
}

/// Memory of a queued frame beside its encoded bytes, so that many small frames count with what they take.
const FRAME_OVERHEAD_BYTES: usize = size_of::<(QueuedFrame, usize)>();
/// An empty queue keeps room for this many frames of each class, and frees what a burst has added. Guess: two
/// usual groups of pushes.
const IDLE_CAPACITY_FRAMES: usize = 128;

/// Bytes queued on all links. Beyond it, a link with more than `LINK_BYTES_MIN` queued is closed as too slow
/// when another frame is sent on it, so that links that keep up stay open. Guess: fits a small pod.
pub(super) const TOTAL_BYTES_MAX: usize = 64 * 1024 * 1024;
/// Bytes that each link may have queued whatever the others have: a few frames of the largest size.
pub(super) const LINK_BYTES_MIN: usize = 128 * 1024;

/// The count of queued bytes, shared by the queues of all links.
#[derive(Debug, Clone, Default)]
pub(super) struct QueuedBytes(Arc<AtomicUsize>);

#[derive(Debug)]
#[allow(
    clippy::large_enum_variant,
    reason = "nearly all frames are encoded, and a box would cost each an allocation"
)]
pub(super) enum QueuedFrame {
    Encoded(v1::Frame),
    Unpacked(Arc<UnpackedFrame>),
}

/// A frame that the reader of the queue packs.
#[derive(Debug)]
pub(super) struct UnpackedFrame {
    pub(super) frame: Frame,
    pub(super) class: SendPriority,
    /// Equal for frames that were queued in one turn of the driver.
    pub(super) turn: u64,
}

/// The send queue of one link. Pushing never waits.
#[derive(Debug, Default)]
pub(super) struct SendQueue {
    state: Mutex<State>,
    reader: AtomicWaker,
    total: QueuedBytes,
    /// Notified when the queue is finished and empty.
    drained: Notify,
}

#[derive(Debug, Default)]
struct State {
    classes: [ClassQueue; 4],
    /// Frames that are pushed from now on are dropped; queued ones are still sent.
    finished: bool,
    /// Unpacked frames of this turn are held back, and so is everything that would be sent after them.
    turn: u64,
}

#[derive(Debug, Default)]
struct ClassQueue {
    frames: VecDeque<(QueuedFrame, usize)>,
    bytes: usize,
    /// Set if the last of `frames` is a push or a group.
    open_group: Option<OpenGroup>,
}

impl ClassQueue {
    /// Adds a push to the last frame, if that takes it. Returns by how many encoded bytes the frame has
    /// grown.
    fn join_last(&mut self, push: &Frame) -> Option<usize> {
        let (QueuedFrame::Encoded(last), counted) = self.frames.back_mut()? else { return None };
        let bytes = self.open_group.as_mut()?.append(last, push)?;
        *counted += bytes + FRAME_OVERHEAD_BYTES;
        Some(bytes)
    }
}

impl Drop for SendQueue {
    fn drop(&mut self) {
        self.abort();
    }
}

impl SendQueue {
    /// `total` is shared with the queues of the other links.
    pub(super) fn new(total: QueuedBytes) -> Self {
        Self { state: Mutex::default(), reader: AtomicWaker::new(), total, drained: Notify::new() }
    }

    /// Queues a frame of `bytes` encoded bytes; drops it if the queue is finished. The error says which bound
    /// is exceeded.
    pub(super) fn push(&self, class: SendPriority, frame: v1::Frame, bytes: usize) -> Result<(), String> {
        self.add_frame(self.state.lock(), class, (QueuedFrame::Encoded(frame), bytes), None)
    }

    /// As [`Self::push`], for a frame with a transaction. Returns the encoded bytes that it adds.
    pub(super) fn push_transaction(&self, class: SendPriority, frame: &Frame) -> Result<usize, String> {
        let mut state = self.state.lock();
        if !state.finished
            && self.check_room(&state, class, GROUP_BYTES_MAX + FRAME_OVERHEAD_BYTES).is_ok()
            && let Some(bytes) = state.classes[class as usize].join_last(frame)
        {
            self.count(&mut state.classes[class as usize], bytes + FRAME_OVERHEAD_BYTES);
            return Ok(bytes);
        }
        let encoded = frame_to_proto(frame);
        let open_group = OpenGroup::after(frame);
        let bytes = encoded.encoded_len();
        self.add_frame(state, class, (QueuedFrame::Encoded(encoded), bytes), open_group).map(|()| bytes)
    }

    /// As [`Self::push`], for a frame that the reader is to pack. The frame is held back until
    /// [`Self::end_turn`].
    pub(super) fn push_unpacked(&self, class: SendPriority, frame: &Frame) -> Result<(), String> {
        let body = BodyBytes::of_message(&frame.message);
        let bytes = frame_len(frame) - body.carried + body.plain;
        let state = self.state.lock();
        let unpacked = Arc::new(UnpackedFrame { frame: frame.clone(), class, turn: state.turn });
        self.add_frame(state, class, (QueuedFrame::Unpacked(unpacked), bytes), None)
    }

    /// Releases the frames that are held back.
    pub(super) fn end_turn(&self) {
        self.state.lock().turn += 1;
        self.reader.wake();
    }

    fn add_frame(
        &self,
        mut state: MutexGuard<'_, State>,
        class: SendPriority,
        (frame, bytes): (QueuedFrame, usize),
        open_group: Option<OpenGroup>,
    ) -> Result<(), String> {
        if state.finished {
            return Ok(());
        }
        let bytes = bytes + FRAME_OVERHEAD_BYTES;
        self.check_room(&state, class, bytes)?;
        let queue = &mut state.classes[class as usize];
        self.count(queue, bytes);
        let is_held = matches!(frame, QueuedFrame::Unpacked(_));
        queue.frames.push_back((frame, bytes));
        queue.open_group = open_group;
        drop(state);
        if !is_held {
            self.reader.wake();
        }
        Ok(())
    }

    fn check_room(&self, state: &State, class: SendPriority, bytes: usize) -> Result<(), String> {
        let queued: usize = bytes + state.classes.iter().map(|queue| queue.bytes).sum::<usize>();
        let queued_of_class = state.classes[class as usize].bytes + bytes;
        let max = bytes_max(class);
        if queued_of_class > max {
            return Err(format!(
                "the remote peer reads too slowly: {queued_of_class} bytes of class {class:?} are queued, the maximum is {max}"
            ));
        }
        let all = bytes + self.total.0.load(Ordering::Relaxed);
        if all > TOTAL_BYTES_MAX && queued > LINK_BYTES_MIN {
            return Err(format!(
                "the remote peer reads too slowly: {queued} bytes are queued for it and {all} for all peers, the maximum is {TOTAL_BYTES_MAX}"
            ));
        }
        Ok(())
    }

    fn count(&self, queue: &mut ClassQueue, bytes: usize) {
        self.total.0.fetch_add(bytes, Ordering::Relaxed);
        queue.bytes += bytes;
    }

    /// Drops frames that are pushed from now on. The reader ends after the queued ones.
    pub(super) fn finish(&self) {
        self.state.lock().finished = true;
        self.end_turn();
    }

    /// Drops all queued frames and ends the reader.
    pub(super) fn abort(&self) {
        let mut state = self.state.lock();
        state.finished = true;
        let queued: usize = state.classes.iter().map(|queue| queue.bytes).sum();
        self.total.0.fetch_sub(queued, Ordering::Relaxed);
        state.classes = Default::default();
        drop(state);
        self.reader.wake();
    }

    /// The most urgent frame, or `None` once the queue is finished and empty. Has one reader.
    pub(super) fn poll_pop(&self, context: &mut Context<'_>) -> Poll<Option<QueuedFrame>> {
        self.reader.register(context.waker());
        let mut state = self.state.lock();
        let turn = state.turn;
        for queue in &mut state.classes {
            if matches!(queue.frames.front(), Some((QueuedFrame::Unpacked(first), _)) if first.turn == turn) {
                return Poll::Pending;
            }
            if let Some(frame) = self.pop_front(queue) {
                return Poll::Ready(Some(frame));
            }
        }
        if !state.finished {
            for queue in &mut state.classes {
                queue.frames.shrink_to(IDLE_CAPACITY_FRAMES);
            }
            return Poll::Pending;
        }
        self.drained.notify_one();
        Poll::Ready(None)
    }

    /// Removes the first frame of a class if it is unpacked and `take` accepts it. Only the reader calls
    /// this.
    pub(super) fn pop_unpacked_if(
        &self,
        class: SendPriority,
        take: impl FnOnce(&UnpackedFrame) -> bool,
    ) -> bool {
        let first = match self.state.lock().classes[class as usize].frames.front() {
            Some((QueuedFrame::Unpacked(first), _)) => Arc::clone(first),
            _ => return false,
        };
        // `take` runs without the lock, for which the driver would wait.
        take(&first) && self.pop_front(&mut self.state.lock().classes[class as usize]).is_some()
    }

    fn pop_front(&self, queue: &mut ClassQueue) -> Option<QueuedFrame> {
        let (frame, bytes) = queue.frames.pop_front()?;
        queue.bytes -= bytes;
        // Frees the envelope that it holds.
        queue.open_group.take_if(|_| queue.frames.is_empty());
        self.total.0.fetch_sub(bytes, Ordering::Relaxed);
        Some(frame)
    }

    /// Waits until the queue is finished and the reader has taken all frames. Has one caller.
    pub(super) async fn drained(&self) {
        self.drained.notified().await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn frame(sequence: u64) -> v1::Frame {
        v1::Frame { sequence, ..v1::Frame::default() }
    }

    fn pop(queue: &SendQueue) -> Poll<Option<u64>> {
        let mut context = Context::from_waker(std::task::Waker::noop());
        queue.poll_pop(&mut context).map(|frame| {
            frame.map(|frame| match frame {
                QueuedFrame::Encoded(frame) => frame.sequence,
                QueuedFrame::Unpacked(unpacked) => unpacked.frame.sequence,
            })
        })
    }

    #[test]
    fn the_most_urgent_class_is_sent_first_and_each_class_in_order() {
        let queue = SendQueue::default();
        let order = [
            (SendPriority::Bulk, 1),
            (SendPriority::Push, 2),
            (SendPriority::Announce, 3),
            (SendPriority::Control, 4),
            (SendPriority::Bulk, 5),
        ];
        for (class, sequence) in order {
            queue.push(class, frame(sequence), 10).unwrap();
        }
        for wanted in [4, 3, 2, 1, 5] {
            assert_eq!(pop(&queue), Poll::Ready(Some(wanted)));
        }
        assert_eq!(pop(&queue), Poll::Pending);
    }

    #[test]
    fn a_full_class_refuses_frames_and_other_classes_do_not() {
        let queue = SendQueue::default();
        queue
            .push(SendPriority::Control, frame(1), bytes_max(SendPriority::Control) - FRAME_OVERHEAD_BYTES)
            .unwrap();
        let error = queue.push(SendPriority::Control, frame(2), 1).unwrap_err();
        assert!(error.contains("the remote peer reads too slowly: "), "{error}");
        queue
            .push(SendPriority::Bulk, frame(3), bytes_max(SendPriority::Bulk) - FRAME_OVERHEAD_BYTES)
            .unwrap();
        assert!(queue.push(SendPriority::Bulk, frame(4), 1).is_err());
    }

    #[test]
    fn many_slow_links_have_bounded_memory_and_fast_links_stay_open() {
        let total = QueuedBytes::default();
        let chunk = 16 * 1024;
        let mut refused = 0;
        let slow: Vec<SendQueue> = (0..64).map(|_| SendQueue::new(total.clone())).collect();
        for sequence in 0..256 {
            for queue in &slow {
                refused += u32::from(queue.push(SendPriority::Bulk, frame(sequence), chunk).is_err());
            }
        }
        assert!(refused > 0, "64 links with 4 MiB each exceed the total");
        assert!(total.0.load(Ordering::Relaxed) <= TOTAL_BYTES_MAX);
        let fast = SendQueue::new(total.clone());
        for sequence in 0..1_000 {
            fast.push(SendPriority::Bulk, frame(sequence), chunk).expect("it keeps up");
            assert_eq!(pop(&fast), Poll::Ready(Some(sequence)));
        }
        slow[0].push(SendPriority::Bulk, frame(1), chunk).expect_err("a slow link is refused");
        drop(slow);
        assert_eq!(total.0.load(Ordering::Relaxed), 0, "dropped queues free their bytes");
    }

    #[test]
    fn small_frames_count_with_their_overhead() {
        let queue = SendQueue::default();
        let fit = (0..1_000_000)
            .take_while(|&sequence| queue.push(SendPriority::Control, frame(sequence), 10).is_ok())
            .count();
        assert!(fit * size_of::<v1::Frame>() <= bytes_max(SendPriority::Control), "{fit} frames are queued");
    }

    #[test]
    fn the_memory_of_a_burst_is_freed_once_it_is_sent() {
        let queue = SendQueue::default();
        for sequence in 0..5_000 {
            queue.push(SendPriority::Push, frame(sequence), 10).unwrap();
        }
        while pop(&queue).is_ready() {}
        assert!(
            queue.state.lock().classes.iter().all(|class| class.frames.capacity() <= IDLE_CAPACITY_FRAMES)
        );
    }

    #[test]
    fn a_finished_queue_returns_the_rest_and_an_aborted_one_nothing() {
        let queue = SendQueue::default();
        queue.push(SendPriority::Push, frame(1), 1).unwrap();
        queue.push(SendPriority::Push, frame(2), 1).unwrap();
        queue.finish();
        queue.push(SendPriority::Control, frame(3), 1).unwrap();
        assert_eq!(pop(&queue), Poll::Ready(Some(1)));
        queue.abort();
        assert_eq!(pop(&queue), Poll::Ready(None));
    }
}
