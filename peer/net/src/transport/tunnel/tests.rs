//! The client and the server of a tunnel on a simulated line, with a paused clock.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use sorcha_peer_core::event::TransportKind;
use sorcha_proto::v1::{ExchangeRequest, ExchangeResponse};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::sync::{Semaphore, mpsc};
use tokio::time::{Instant, sleep, sleep_until, timeout};

use super::calls::Calls;
use super::{TunnelServer, TunnelStream, open_tunnel};
use crate::transport::progress::Progress;

const ROUND_TRIP: Duration = Duration::from_millis(600);
/// HTTP and TLS around a request or a response.
const OVERHEAD_BYTES: usize = 200;
/// What the sender writes at once, and the receiver acknowledges: a small packed burst.
const BURST_BYTES: usize = 3_000;

#[derive(Debug, Clone, Copy, Default)]
struct Conditions {
    bytes_per_second: usize,
    /// Some requests and responses are lost, and calls overtake each other.
    is_faulty: bool,
}

/// A line with a buffer of any depth, and the server behind it.
struct Line {
    conditions: Conditions,
    server: TunnelServer,
    /// Of each direction.
    busy_until: [Mutex<Instant>; 2],
    messages: AtomicUsize,
    data_bytes: AtomicUsize,
    progress: Arc<Progress>,
}

impl Line {
    async fn carry(&self, direction: usize, bytes: usize) -> Result<(), String> {
        self.data_bytes.fetch_add(bytes, Ordering::Relaxed);
        let number = self.messages.fetch_add(1, Ordering::Relaxed);
        let time = (bytes + OVERHEAD_BYTES) as f64 / self.conditions.bytes_per_second as f64;
        let sent = {
            let mut busy_until = self.busy_until[direction].lock();
            *busy_until = Instant::now().max(*busy_until) + Duration::from_secs_f64(time);
            *busy_until
        };
        sleep_until(sent + ROUND_TRIP / 2).await;
        if self.conditions.is_faulty {
            sleep(Duration::from_millis(number as u64 * 137 % 400)).await;
            if number % 97 == 96 {
                return Err("the connection was cut".into());
            }
        }
        Ok(())
    }
}

impl Calls for Arc<Line> {
    const TRANSPORT: TransportKind = TransportKind::Exchange;

    async fn call(
        &self,
        request: ExchangeRequest,
        silence_max: Duration,
    ) -> Result<ExchangeResponse, String> {
        let line = Arc::clone(self);
        // A request that has left arrives even if the client gives up.
        let call = tokio::spawn(async move {
            line.carry(0, request.data.len()).await?;
            let remote = SocketAddr::from(([127, 0, 0, 1], 1));
            let answer = line.server.exchange(request, Self::TRANSPORT, remote).await.unwrap();
            line.carry(1, answer.data.len()).await?;
            line.progress.record();
            Ok(answer)
        });
        self.progress.watch(silence_max, call).await.ok_or("timed out")?.unwrap()
    }
}

/// A new line, and the sending and the receiving end of a tunnel on it.
async fn open(conditions: Conditions, is_upload: bool) -> (Arc<Line>, [TunnelStream; 2]) {
    let (incoming, mut accepted) = mpsc::channel(1);
    let line = Arc::new(Line {
        conditions,
        server: TunnelServer::new(incoming, 1),
        busy_until: [Instant::now(); 2].map(Mutex::new),
        messages: AtomicUsize::new(0),
        data_bytes: AtomicUsize::new(0),
        progress: Progress::new(),
    });
    let client = open_tunnel(Arc::clone(&line)).await.unwrap();
    let (server, _) = accepted.recv().await.unwrap();
    (line, if is_upload { [client, server] } else { [server, client] })
}

/// Sends bursts, of which at most `window` are unacknowledged. Returns the longest time in which none
/// arrived.
async fn transfer([sender, receiver]: &mut [TunnelStream; 2], bursts: usize, window: usize) -> Duration {
    let window = Semaphore::new(window);
    let (mut acknowledgements, mut writer) = tokio::io::split(sender);
    let write = async {
        for number in 0..bursts {
            window.acquire().await.unwrap().forget();
            writer.write_all(&[number as u8; BURST_BYTES]).await.unwrap();
        }
    };
    let open_window = async {
        for _ in 0..bursts {
            acknowledgements.read_u8().await.unwrap();
            window.add_permits(1);
        }
    };
    let read = async {
        let mut longest = Duration::ZERO;
        let mut burst = vec![0; BURST_BYTES];
        for number in 0..bursts {
            let start = Instant::now();
            receiver.read_exact(&mut burst).await.unwrap();
            longest = longest.max(start.elapsed());
            assert!(burst == [number as u8; BURST_BYTES], "burst {number}");
            receiver.write_u8(1).await.unwrap();
        }
        longest
    };
    timeout(Duration::from_secs(3_600), async { tokio::join!(write, open_window, read).2 }).await.unwrap()
}

#[tokio::test(start_paused = true)]
async fn a_backlog_of_a_minute_fills_the_line_with_a_small_window_and_is_sent_once() {
    for bytes_per_second in [4_000, 16_000, 125_000, 1_250_000] {
        for is_upload in [true, false] {
            let (line, mut ends) =
                open(Conditions { bytes_per_second, ..Conditions::default() }, is_upload).await;
            let bursts = 60 * bytes_per_second / BURST_BYTES;
            let start = Instant::now();
            // The round trip and 250 ms.
            transfer(&mut ends, bursts, (bytes_per_second * 85 / 100).div_ceil(BURST_BYTES)).await;
            let share = 60.0 / start.elapsed().as_secs_f64();
            assert!(share >= 0.8, "{share:.2} of {bytes_per_second} bytes a second, upload: {is_upload}");
            assert_eq!(line.data_bytes.load(Ordering::Relaxed), bursts * (BURST_BYTES + 1));
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_full_buffer_drains_steadily_and_once_at_32_kbit() {
    for is_upload in [false, true] {
        let (line, mut ends) =
            open(Conditions { bytes_per_second: 4_000, is_faulty: false }, is_upload).await;
        let longest_pause = transfer(&mut ends, 200, 200).await;
        assert!(longest_pause < Duration::from_secs(6), "{longest_pause:?}");
        assert_eq!(line.data_bytes.load(Ordering::Relaxed), 200 * (BURST_BYTES + 1));
    }
}

#[tokio::test(start_paused = true)]
async fn lost_and_reordered_calls_lose_no_bytes_and_cause_no_long_pause() {
    for is_upload in [true, false] {
        let conditions = Conditions { bytes_per_second: 125_000, is_faulty: true };
        let (_line, mut ends) = open(conditions, is_upload).await;
        let longest_pause = transfer(&mut ends, 5_000, 40).await;
        assert!(longest_pause < Duration::from_secs(6), "{longest_pause:?}");
        let [mut sender, mut receiver] = ends;
        sender.shutdown().await.unwrap();
        assert_eq!(receiver.read(&mut [0]).await.unwrap(), 0);
    }
}

#[tokio::test(start_paused = true)]
async fn a_tunnel_returns_to_one_poll_after_a_backlog_and_makes_no_calls_after_its_end() {
    let (line, mut ends) =
        open(Conditions { bytes_per_second: 125_000, ..Conditions::default() }, false).await;
    let count_calls = async || {
        sleep(Duration::from_secs(60)).await;
        line.messages.store(0, Ordering::Relaxed);
        sleep(Duration::from_secs(200)).await;
        line.messages.load(Ordering::Relaxed) / 2
    };
    transfer(&mut ends, 500, 40).await;
    assert!(count_calls().await <= 10);
    transfer(&mut ends, 500, 40).await;
    drop(ends);
    assert_eq!(count_calls().await, 0);
    assert_eq!(Arc::strong_count(&line), 1, "the client's tasks have ended");
}
