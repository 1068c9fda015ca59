//! Counts HTTP/2 frames that carry no request or data: settings, pings, resets, priorities, empty data. Each
//! costs work and mostly an answer, so a flood of them is an attack (CVE-2019-9512, -9513, -9515, -9518).
//!
//! `PeerStream` feeds the decrypted bytes that it reads to a counter, and closes the connection if the rate
//! is too high.

/// The connection preface of a client (RFC 9113 § 3.4).
const PREFACE: &[u8; 24] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
/// Length of a frame header (RFC 9113 § 4.1).
const HEADER_BYTES: usize = 9;
const DATA: u8 = 0;
const HEADERS: u8 = 1;
/// Cheap, and sent for every 128 KiB of data.
const WINDOW_UPDATE: u8 = 8;

/// The position in the stream of frames.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum ControlFrameCounter {
    /// Within the preface, after this many bytes.
    Preface(usize),
    /// Within a frame header, with its first bytes.
    Header([u8; HEADER_BYTES], usize),
    /// Within a payload, with the bytes that are left.
    Payload(usize),
    /// Another protocol: nothing is counted.
    Off,
}

impl ControlFrameCounter {
    /// For the bytes of a client, which may speak HTTP/1.1.
    pub(super) const fn of_client() -> Self {
        Self::Preface(0)
    }

    /// For the bytes of a server that speaks HTTP/2.
    pub(super) const fn of_server() -> Self {
        Self::Header([0; HEADER_BYTES], 0)
    }

    /// Returns how many such frames start in the next bytes of the connection.
    pub(super) fn count(&mut self, mut bytes: &[u8]) -> u32 {
        let mut count = 0;
        while !bytes.is_empty() {
            match self {
                Self::Off => break,
                Self::Preface(seen) => {
                    let (now, later) = bytes.split_at(bytes.len().min(PREFACE.len() - *seen));
                    if *now != PREFACE[*seen..*seen + now.len()] {
                        *self = Self::Off;
                        break;
                    }
                    *seen += now.len();
                    if *seen == PREFACE.len() {
                        *self = Self::of_server();
                    }
                    bytes = later;
                }
                Self::Header(head, seen) => {
                    let (now, later) = bytes.split_at(bytes.len().min(HEADER_BYTES - *seen));
                    head[*seen..*seen + now.len()].copy_from_slice(now);
                    *seen += now.len();
                    bytes = later;
                    if *seen == HEADER_BYTES {
                        let length =
                            usize::from(head[0]) << 16 | usize::from(head[1]) << 8 | usize::from(head[2]);
                        let is_useful = match head[3] {
                            DATA => length > 0,
                            kind => matches!(kind, HEADERS | WINDOW_UPDATE),
                        };
                        count += u32::from(!is_useful);
                        *self = Self::Payload(length);
                    }
                }
                Self::Payload(left) => {
                    let skipped = bytes.len().min(*left);
                    *left -= skipped;
                    bytes = &bytes[skipped..];
                }
            }
            if *self == Self::Payload(0) {
                *self = Self::of_server();
            }
        }
        count
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn frame(kind: u8, length: usize) -> Vec<u8> {
        let mut frame = (length as u32).to_be_bytes()[1..].to_vec();
        frame.extend([kind, 0, 0, 0, 0, 1]);
        frame.resize(HEADER_BYTES + length, 4);
        frame
    }

    #[test]
    fn control_frames_are_counted_however_the_bytes_are_split() {
        let frames = [(4, 0), (1, 30), (0, 70_000), (8, 4), (0, 0), (6, 8), (3, 4)];
        let frames = frames.map(|(kind, length)| frame(kind, length));
        let stream = [PREFACE.to_vec(), frames.concat()].concat();
        for size in [1, 2, 8, 9, 10, 33, 16_384, stream.len()] {
            let mut frames = ControlFrameCounter::of_client();
            assert_eq!(stream.chunks(size).map(|part| frames.count(part)).sum::<u32>(), 4, "{size}");
        }
        assert_eq!(ControlFrameCounter::of_server().count(&frames.concat()), 4);
    }

    #[test]
    fn other_protocols_are_not_counted() {
        for request in ["POST /v1/exchange HTTP/1.1\r\n\r\n", "PRI * HTTP/1.1\r\n", "GET /"] {
            let mut frames = ControlFrameCounter::of_client();
            let bytes = [request.as_bytes(), &frame(4, 0).repeat(9)].concat();
            assert_eq!((frames.count(&bytes), frames), (0, ControlFrameCounter::Off));
        }
    }
}
