//! Counts bytes of all links for the metrics. The driver cannot count them, because a packed frame gets its
//! size in its connection's task.

use std::sync::atomic::{AtomicUsize, Ordering};

use sorcha_peer_core::event::SendPriority;
use sorcha_peer_wire::BodyBytes;

/// Bytes of all links within some time.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct ByteCounts {
    /// Encoded bytes of the frames for which `Transport::send` returned 0, by `SendPriority`.
    pub packed_sent: [usize; 4],
    /// The bodies of all sent frames.
    pub bodies_sent: BodyBytes,
    pub bodies_received: BodyBytes,
}

#[derive(Debug, Default)]
pub(crate) struct ByteCounters {
    packed_sent: [AtomicUsize; 4],
    pub(super) bodies_sent: BodyCounter,
    pub(super) bodies_received: BodyCounter,
}

impl ByteCounters {
    pub(super) fn add_packed(&self, class: SendPriority, bytes: usize) {
        self.packed_sent[class as usize].fetch_add(bytes, Ordering::Relaxed);
    }

    /// The counts since the last call.
    pub(crate) fn take(&self) -> ByteCounts {
        ByteCounts {
            packed_sent: self.packed_sent.each_ref().map(|bytes| bytes.swap(0, Ordering::Relaxed)),
            bodies_sent: self.bodies_sent.take(),
            bodies_received: self.bodies_received.take(),
        }
    }
}

#[derive(Debug, Default)]
pub(super) struct BodyCounter {
    plain: AtomicUsize,
    carried: AtomicUsize,
}

impl BodyCounter {
    pub(super) fn add(&self, bytes: BodyBytes) {
        if bytes.plain > 0 {
            self.plain.fetch_add(bytes.plain, Ordering::Relaxed);
            self.carried.fetch_add(bytes.carried, Ordering::Relaxed);
        }
    }

    fn take(&self) -> BodyBytes {
        BodyBytes {
            plain: self.plain.swap(0, Ordering::Relaxed),
            carried: self.carried.swap(0, Ordering::Relaxed),
        }
    }
}
