//! The line of `status` about a backlog that the peer is sending.

use sorcha_cli::escape;
use sorcha_cli::text::count;
use sorcha_proto::v1::OutgoingBacklog;

/// Such as `sending 12,400 transactions to office at 118 kbit/s, about 4 minutes left`.
pub fn describe(backlog: &OutgoingBacklog) -> String {
    let sending =
        format!("sending {} to {}", count(backlog.transactions, "transaction"), escape::text(&backlog.peer));
    if !backlog.moving {
        return format!("{sending}, which has confirmed none lately");
    }
    let rate = match backlog.bits_per_second {
        0 => String::new(),
        bits @ 1..1_000_000 => format!(" at {} kbit/s", bits.div_ceil(1_000)),
        bits => format!(" at {:.1} Mbit/s", bits as f64 / 1e6),
    };
    let left = match backlog.time_left_ms.div_ceil(1_000).max(1) {
        seconds @ ..90 => count(seconds, "second"),
        seconds @ 90..5_400 => count((seconds + 30) / 60, "minute"),
        seconds => count((seconds + 1_800) / 3_600, "hour"),
    };
    format!("{sending}{rate}, about {left} left")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_backlog_shows_its_time_only_while_it_moves() {
        let mut backlog = OutgoingBacklog {
            peer: "office".into(),
            transactions: 12_040,
            bits_per_second: 118_000,
            time_left_ms: 250_000,
            moving: true,
        };
        assert_eq!(
            describe(&backlog),
            "sending 12,040 transactions to office at 118 kbit/s, about 4 minutes left"
        );
        backlog.moving = false;
        assert_eq!(
            describe(&backlog),
            "sending 12,040 transactions to office, which has confirmed none lately"
        );
    }
}
