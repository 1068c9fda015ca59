//! Closing a client ends all its waits.

use std::net::TcpListener;

use anyhow::ensure;
use sorcha_stopwatch::Stopwatch;

use crate::consumers::STEP_MAX;
use crate::consumers::client::{Client, await_while};
use crate::consumers::mock::{Mock, answer};

/// Parts of the requests with which the job `closing` waits.
const WAITS: [&str; 4] = ["/first/", "/second/", "/third/", "register=news"];

fn close_when(client: &Client, address: &str, mut is_waiting: impl FnMut() -> bool) -> anyhow::Result<()> {
    let directory = tempfile::tempdir()?;
    let close = directory.path().join("close");
    let mut worker = client.start(["closing", address, "-", &close.display().to_string()])?;
    await_while(std::slice::from_mut(&mut worker), "all calls wait", |_| is_waiting())?;
    let stopwatch = Stopwatch::start();
    std::fs::write(close, "")?;
    assert_eq!(worker.finish(STEP_MAX)?.ok()?.text(), "closed\n");
    ensure!(stopwatch.elapsed_without_load().as_secs() < 10, "closing took {:?}", stopwatch.elapsed());
    Ok(())
}

pub(crate) fn closing_the_client_ends_every_wait(client: &Client) -> anyhow::Result<()> {
    let (silent, mut connections) = (TcpListener::bind("127.0.0.1:0")?, Vec::new());
    silent.set_nonblocking(true)?;
    close_when(client, &silent.local_addr()?.to_string(), || {
        connections.extend(silent.incoming().map_while(Result::ok));
        connections.len() >= WAITS.len()
    })?;

    let stopping = Mock::start(|_| answer("503 Service Unavailable\r\nRetry-After: 3600", "{}"))?;
    close_when(client, &stopping.address, || {
        let requests = stopping.requests().concat();
        WAITS.into_iter().all(|part| requests.contains(part))
    })
}
