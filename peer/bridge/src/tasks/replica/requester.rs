//! Asks the home to publish dockets that a replica lacks and the peer network does not have. That happens if
//! retention has removed them from every peer, or if they were sealed before the register was shared.

use std::time::{Duration, Instant};

use sorcha_cli::text::now_unix_ms;

use crate::network::channel::Topic;
use crate::network::error::PeerError;
use crate::network::messages::DocketRequest;
use crate::registers::status::{RegisterStatus, State};
use crate::tasks::context::RegisterContext;

/// How long missing dockets may take to arrive by themselves.
const ARRIVE_WITHIN: Duration = Duration::from_secs(1);

#[derive(Clone, Copy)]
struct WantedDockets {
    first: u64,
    since: Instant,
    requested_at: Option<Instant>,
}

#[derive(Default)]
pub(super) struct DocketRequester {
    wanted: Option<WantedDockets>,
}

impl DocketRequester {
    /// Sends a request for the dockets from `first` on, if one is due, and returns whether it did.
    /// `is_urgent`: none can be on their way.
    pub(super) async fn request(
        &mut self,
        context: &RegisterContext,
        first: Option<u64>,
        is_urgent: bool,
    ) -> Result<bool, PeerError> {
        let RegisterContext { bridge, register, channel } = context;
        let new = |first| WantedDockets { first, since: Instant::now(), requested_at: None };
        self.wanted = first
            .map(|first| self.wanted.filter(|wanted| wanted.first == first).unwrap_or_else(|| new(first)));
        let Some(wanted) = &mut self.wanted else { return Ok(false) };
        let is_due = match wanted.requested_at.map(|at| at.elapsed()) {
            None => is_urgent || wanted.first == 0 || wanted.since.elapsed() > ARRIVE_WITHIN,
            // A home that has been silent since finds the first request when it returns.
            Some(waited) => {
                waited > (bridge.config.heartbeat * 3 / 2).max(2 * ARRIVE_WITHIN)
                    && is_heard_within(&bridge.status(register), waited)
            }
        };
        if is_due {
            bridge.peer.send(channel, Topic::Requests, &DocketRequest { next: wanted.first }).await?;
            wanted.requested_at = Some(Instant::now());
        }
        Ok(is_due)
    }
}

fn is_heard_within(status: &RegisterStatus, time: Duration) -> bool {
    status.state != State::Unheard && status.home_heard_unix_ms + time.as_millis() as u64 > now_unix_ms()
}
