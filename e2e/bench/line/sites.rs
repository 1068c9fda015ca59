//! The hosts and lines of one case.

use anyhow::Result;
use sorcha_e2e::lab::{Host, LineBytes, Ports, ShapedLine, ShapedNetwork};

use crate::cases::{Case, Route};
use crate::options::Options;

pub(crate) struct Sites {
    pub(crate) office: Host,
    /// The line that has the outages.
    pub(crate) line: ShapedLine,
    /// The line of the receiving shop, if the office relays.
    pub(crate) second_line: Option<ShapedLine>,
    is_limited_by_upload: bool,
}

/// IP bytes on the line that is the bottleneck.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Traffic {
    /// In the direction of the orders.
    pub(crate) forward: u64,
    pub(crate) back: u64,
}

impl Traffic {
    pub(crate) fn total(self) -> u64 {
        self.forward + self.back
    }
}

impl Sites {
    pub(crate) fn create(case: &Case, options: &Options) -> Result<Self> {
        let mut network = ShapedNetwork::new(case.round_trip, &options.tcp)?;
        let is_relayed = case.route == Route::ShopToShop;
        let ports = if is_relayed { Ports::Random } else { Ports::Kept };
        let line = network.add_shop(case.shape, ports)?;
        let second_line = is_relayed.then(|| network.add_shop(case.shape, ports)).transpose()?;
        Ok(Self {
            office: network.office,
            line,
            second_line,
            is_limited_by_upload: case.is_limited_by_upload(),
        })
    }

    /// The line that limits the rate of the orders.
    pub(crate) fn bottleneck(&self) -> &ShapedLine {
        self.second_line.as_ref().filter(|_| !self.is_limited_by_upload).unwrap_or(&self.line)
    }

    pub(crate) fn count_traffic(&self) -> Result<Traffic> {
        let LineBytes { up, down } = self.bottleneck().count_bytes()?;
        Ok(if self.is_limited_by_upload {
            Traffic { forward: up, back: down }
        } else {
            Traffic { forward: down, back: up }
        })
    }
}

/// A rate in kbit/s.
pub(crate) fn to_kbit(bytes: u64, time: std::time::Duration) -> f64 {
    bytes as f64 / 125.0 / time.as_secs_f64()
}
