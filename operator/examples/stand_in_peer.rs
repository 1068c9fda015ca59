//! A stand-in for `sorcha-peer` in tests of local mode: `stand_in_peer run --config peer.yaml`.
//!
//! Binds the peer's ports, answers `GET /v1/status`, `POST /v1/resume`, `POST /v1/leave` and the `Drain`
//! call, and exits when its standard input closes. It counts as linked to every sibling folder whose peer
//! port accepts connections. Marker files in its folder change its behaviour: `crash` makes it exit at once,
//! `alone` leaves it without links, `clingy` lets it outlive its supervisor, `stubborn` makes it ignore
//! SIGTERM, `mute` stops its HTTP answers, and `keeps` gives it transactions to hand over. It writes the last
//! drain request to `drained`.

use std::fs;
use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::{TcpListener, TcpStream};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use http_body_util::{BodyExt as _, Full};
use hyper::body::{Bytes, Incoming};
use hyper::server::conn::http2;
use hyper::service::service_fn;
use hyper_util::rt::{TokioExecutor, TokioIo};
use sorcha_config::ConfigFile;
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::Notify;

#[tokio::main(flavor = "current_thread")]
async fn main() -> anyhow::Result<()> {
    let mut arguments = std::env::args().skip(1);
    anyhow::ensure!(arguments.next().as_deref() == Some("run"), "only `run` stands in");
    anyhow::ensure!(arguments.next().as_deref() == Some("--config"), "--config is wanted");
    let config = PathBuf::from(arguments.next().unwrap_or_default());
    let folder = config.parent().unwrap_or(Path::new(".")).to_owned();
    let has = |name: &str| folder.join(name).exists();
    writeln!(std::io::stdout(), "starting with {}", config.display())?;
    anyhow::ensure!(!has("crash"), "the store is on fire");

    let file = read(&config)?;
    let bind = |key| TcpListener::bind(file.text(key).unwrap_or_default());
    let _peer = bind("listen.peer")?;
    let api = bind("listen.api")?;
    let _admin = bind("listen.admin")?;
    fs::write(folder.join("state/store.redb"), "")?;
    let runtime = tokio::runtime::Handle::current();
    let end = Arc::new(Notify::new());
    if std::env::var_os("SORCHA_EXIT_WITH_STDIN").is_some() && !has("clingy") {
        let end = end.clone();
        std::thread::spawn(move || {
            let _ = std::io::stdin().read_to_end(&mut Vec::new());
            end.notify_one();
        });
    }
    let stubborn = has("stubborn");
    let left = end.clone();
    std::thread::spawn(move || {
        for connection in api.incoming().flatten() {
            let folder = folder.clone();
            let left = left.clone();
            let runtime = runtime.clone();
            std::thread::spawn(move || {
                let mut first = [0; 3];
                if connection.peek(&mut first).is_ok() && first == *b"PRI" {
                    runtime.spawn(answer_drains(connection, folder));
                    return Ok(());
                }
                answer(connection, &folder, &left)
            });
        }
    });
    let mut terminate = signal(SignalKind::terminate())?;
    tokio::select! {
        () = end.notified() => {}
        _ = terminate.recv(), if !stubborn => {}
    }
    Ok(())
}

fn read(config: &Path) -> anyhow::Result<ConfigFile> {
    Ok(serde_saphyr::from_str(&fs::read_to_string(config)?)?)
}

fn answer(connection: TcpStream, folder: &Path, left: &Notify) -> anyhow::Result<()> {
    if folder.join("mute").exists() {
        return Ok(());
    }
    let mut line = String::new();
    let mut reader = BufReader::new(connection);
    reader.read_line(&mut line)?;
    while reader.read_line(&mut String::new())? > 2 {}
    let mut connection = reader.into_inner();
    let leave = line.starts_with("POST /v1/leave");
    let linked = if folder.join("alone").exists() { 0 } else { linked(folder) };
    let body = format!("{{\"state\":\"STATE_ONLINE\",\"peersKnown\":{linked},\"peersLinked\":{linked}}}");
    write!(
        connection,
        "HTTP/1.1 200 OK\r\nconnection: close\r\ncontent-length: {}\r\n\r\n{body}",
        body.len()
    )?;
    if leave {
        fs::write(folder.join("left"), "")?;
        connection.shutdown(std::net::Shutdown::Write)?;
        left.notify_one();
    }
    Ok(())
}

/// A minimal gRPC server: HTTP/2, a message with a five-byte prefix, and the status in the trailers.
async fn answer_drains(connection: TcpStream, folder: PathBuf) -> anyhow::Result<()> {
    connection.set_nonblocking(true)?;
    let io = TokioIo::new(tokio::net::TcpStream::from_std(connection)?);
    let answer = service_fn(move |request: http::Request<Incoming>| {
        let folder = folder.clone();
        async move {
            let body = request.into_body().collect().await?.to_bytes();
            // Write atomically, because a test may read the file at any time.
            fs::write(folder.join("drained.new"), &body)?;
            fs::rename(folder.join("drained.new"), folder.join("drained"))?;
            // DrainResponse: `remaining: 3, reason: "cut off"`, or `drained: true`.
            let message: &[u8] =
                if folder.join("keeps").exists() { b"\x10\x03\x1a\x07cut off" } else { b"\x08\x01" };
            let mut framed = vec![0, 0, 0, 0, message.len() as u8];
            framed.extend_from_slice(message);
            let mut trailers = http::HeaderMap::new();
            trailers.insert("grpc-status", http::HeaderValue::from_static("0"));
            let body = Full::new(Bytes::from(framed)).with_trailers(std::future::ready(Some(Ok(trailers))));
            let answer = http::Response::builder().header("content-type", "application/grpc").body(body)?;
            Ok::<_, anyhow::Error>(answer)
        }
    });
    http2::Builder::new(TokioExecutor::new()).serve_connection(io, answer).await?;
    Ok(())
}

fn linked(folder: &Path) -> usize {
    let siblings =
        folder.parent().and_then(|network| fs::read_dir(network).ok()).into_iter().flatten().flatten();
    siblings
        .filter(|sibling| sibling.path() != folder)
        .filter_map(|sibling| {
            Some(read(&sibling.path().join("peer.yaml")).ok()?.text("listen.peer")?.to_owned())
        })
        .filter(|address| TcpStream::connect(address).is_ok())
        .count()
}
