//! Carries report requests and their answers (report.proto) over links. A report describes a peer's state, so
//! that any peer can show the whole network. These frames bypass the protocol's state machine. They are
//! optional: they are sent only if the remote peer's Hello, the first frame of a link, lists them as
//! extensions.

use std::sync::atomic::{AtomicBool, Ordering};

use prost::Message as _;
use sorcha_peer_core::event::SendPriority;
use sorcha_peer_core::types::LinkId;
use sorcha_peer_wire::Extension;
use sorcha_proto::v1;
use sorcha_proto::v1::frame::Body;
use tokio::sync::{broadcast, watch};

use super::send_queue::SendQueue;

/// A request for reports, and the link on which it came.
pub type ReportRequest = (LinkId, v1::ReportRequest);

/// The state of one link.
#[derive(Debug, Default)]
pub(super) struct LinkReports {
    /// The Hello of the remote peer has named these frames.
    is_supported: AtomicBool,
    latest: watch::Sender<v1::Reports>,
}

impl LinkReports {
    /// Handles a received frame if it is about reports. Returns any other frame.
    pub(super) fn receive(
        &self,
        link: LinkId,
        frame: v1::Frame,
        requests: &broadcast::Sender<ReportRequest>,
    ) -> Option<v1::Frame> {
        match frame.body {
            // Fails only if this peer answers no requests.
            Some(Body::ReportRequest(request)) => drop(requests.send((link, request))),
            Some(Body::Reports(reports)) => drop(self.latest.send_replace(reports)),
            Some(Body::Hello(ref hello)) => {
                let is_supported = Extension::Reports.is_in(&hello.extensions);
                self.is_supported.store(is_supported, Ordering::Relaxed);
                return Some(frame);
            }
            _ => return Some(frame),
        }
        None
    }

    /// Asks the remote peer, and waits for its next answer. `None` if it is of a version that gives none.
    pub(super) async fn request(&self, queue: &SendQueue, request: v1::ReportRequest) -> Option<v1::Reports> {
        let mut answers = self.latest.subscribe();
        self.send(queue, Body::ReportRequest(request))?;
        answers.changed().await.ok()?;
        Some(answers.borrow().clone())
    }

    /// Queues a frame. `None` if the remote peer does not read such frames, or the queue is full.
    pub(super) fn send(&self, queue: &SendQueue, body: Body) -> Option<()> {
        if !self.is_supported.load(Ordering::Relaxed) {
            return None;
        }
        let frame = v1::Frame { body: Some(body), ..v1::Frame::default() };
        let bytes = frame.encoded_len();
        queue.push(SendPriority::Announce, frame, bytes).ok()
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;

    use super::*;

    #[test]
    fn a_peer_is_asked_only_if_its_hello_offers_reports() {
        let link = LinkReports::default();
        let queue = SendQueue::default();
        let requests = broadcast::Sender::new(1);
        let mut hello = v1::Frame { body: Some(Body::Hello(v1::Hello::default())), ..v1::Frame::default() };
        assert!(link.receive(LinkId(1), hello.clone(), &requests).is_some());
        assert_eq!(link.request(&queue, v1::ReportRequest::default()).now_or_never(), Some(None));

        let extensions = Extension::Reports.fields().to_vec();
        hello.body = Some(Body::Hello(v1::Hello { extensions, ..v1::Hello::default() }));
        assert!(link.receive(LinkId(1), hello, &requests).is_some(), "the core gets the Hello");
        let mut asking = Box::pin(link.request(&queue, v1::ReportRequest::default()));
        assert_eq!(asking.as_mut().now_or_never(), None);
        let reports = v1::Reports { own: Some(v1::Report::default()), ..v1::Reports::default() };
        let answer = v1::Frame { body: Some(Body::Reports(reports.clone())), ..v1::Frame::default() };
        assert_eq!(link.receive(LinkId(1), answer, &requests), None);
        assert_eq!(asking.now_or_never(), Some(Some(reports)));
    }
}
