//! The control: what one TCP connection carries over a copy of a case's line.

use std::io::{ErrorKind, Read as _, Write as _};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::time::{Duration, Instant};

use anyhow::Result;
use serde_json::{Value, json};
use sorcha_e2e::office::SOON;

use crate::cases::Case;
use crate::options::Options;
use crate::sites::{Sites, to_kbit};

const CHUNK_BYTES: usize = 64 << 10;

/// Sends for `--seconds`. The rates include TCP's slow start, as those of the peers do.
pub(crate) fn measure(case: &Case, options: &Options) -> Result<Value> {
    let sites = Sites::create(case, options)?;
    // Meanwhile, the servers of all cases start and keep the processors busy.
    std::thread::sleep(options.settle);
    let listener = sites.office.enter(|| TcpListener::bind((sites.office.ipv4, 0)))??;
    let address = listener.local_addr()?;
    let (shop, round_trip) = sites.bottleneck().shop.enter(|| {
        let began = Instant::now();
        TcpStream::connect_timeout(&address, SOON).map(|stream| (stream, began.elapsed()))
    })??;
    let (office, _) = listener.accept()?;
    let (sender, receiver) = if case.is_limited_by_upload() { (shop, office) } else { (office, shop) };
    let before = sites.count_traffic()?;
    let began = Instant::now();
    let payload_bytes = std::thread::scope(|scope| {
        scope.spawn(|| {
            let chunk = vec![0; CHUNK_BYTES];
            while (&sender).write_all(&chunk).is_ok() {}
        });
        let bytes = receive(&receiver, options.seconds);
        sender.shutdown(Shutdown::Both)?;
        bytes
    })?;
    Ok(json!({
        "kbit": to_kbit(sites.count_traffic()?.forward - before.forward, began.elapsed()),
        "payloadKbit": to_kbit(payload_bytes, began.elapsed()),
        "roundTripMs": round_trip.as_millis(),
    }))
}

fn receive(mut stream: &TcpStream, length: Duration) -> Result<u64> {
    stream.set_read_timeout(Some(SOON))?;
    let began = Instant::now();
    let mut chunk = vec![0; CHUNK_BYTES];
    let mut bytes = 0;
    while began.elapsed() < length {
        match stream.read(&mut chunk) {
            Err(error) if error.kind() == ErrorKind::Interrupted => {}
            read => bytes += read? as u64,
        }
    }
    Ok(bytes)
}
