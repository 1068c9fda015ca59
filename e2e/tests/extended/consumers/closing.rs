//! Shutting a client down ends all its waits, while closing it lets submissions go on.

use std::net::TcpListener;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anyhow::ensure;
use sorcha_stopwatch::Stopwatch;

use crate::consumers::STEP_MAX;
use crate::consumers::client::{Client, await_while};
use crate::consumers::mock::{Mock, answer};

/// Parts of the requests with which the job `closing` waits.
const WAITS: [&str; 4] = ["/first/", "/second/", "/third/", "register=news"];

fn shut_down_when(
    client: &Client,
    address: &str,
    mut is_waiting: impl FnMut() -> bool,
) -> anyhow::Result<()> {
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

pub(crate) fn shutting_the_client_down_ends_every_wait(client: &Client) -> anyhow::Result<()> {
    let silent = TcpListener::bind("127.0.0.1:0")?;
    let mut connections = Vec::new();
    silent.set_nonblocking(true)?;
    shut_down_when(client, &silent.local_addr()?.to_string(), || {
        connections.extend(silent.incoming().map_while(Result::ok));
        connections.len() >= WAITS.len()
    })?;

    let stopping = Mock::start(|_| answer("503 Service Unavailable\r\nRetry-After: 3600", "{}"))?;
    shut_down_when(client, &stopping.address, || {
        let requests = stopping.requests().concat();
        WAITS.into_iter().all(|part| requests.contains(part))
    })
}

pub(crate) fn a_submission_in_flight_survives_close(client: &Client) -> anyhow::Result<()> {
    let is_busy = Arc::new(AtomicBool::new(true));
    let refuses = Arc::clone(&is_busy);
    let mock = Mock::start(move |_| {
        if refuses.load(Ordering::SeqCst) {
            answer("503 Service Unavailable", "{}")
        } else {
            answer("201 Created", r#"{"id":"9f"}"#)
        }
    })?;
    let directory = tempfile::tempdir()?;
    let close = directory.path().join("close");
    let mut worker = client.start(["surviving", &mock.address, "-", &close.display().to_string()])?;
    await_while(std::slice::from_mut(&mut worker), "the submission has begun", |_| {
        !mock.requests().is_empty()
    })?;
    std::fs::write(&close, "")?;
    await_while(std::slice::from_mut(&mut worker), "the client is closed", |_| !close.exists())?;
    // Longer than the two seconds that even a shutdown gives a submission.
    std::thread::sleep(Duration::from_secs(3));
    is_busy.store(false, Ordering::SeqCst);
    assert_eq!(worker.finish(STEP_MAX)?.ok()?.text(), "9f\n");
    Ok(())
}
