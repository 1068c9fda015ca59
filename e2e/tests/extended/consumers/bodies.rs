//! A body that ends early is an error, and its transaction is not acknowledged.

use std::time::Duration;

use anyhow::ensure;
use sorcha_e2e::peer::Solo;
use sorcha_e2e::{plain, wait};

use crate::consumers::STEP_MAX;
use crate::consumers::client::Client;
use crate::consumers::mock::{Mock, answer, batch, transaction};
use crate::consumers::tls_mock::{Root, TlsMock, reply};

/// More than the buffers between peer and client hold.
const FILM_BYTES: usize = 30 << 20;

pub(crate) fn a_body_that_a_killed_peer_cuts_is_an_error_and_comes_again(
    client: &Client,
) -> anyhow::Result<()> {
    let peer = Solo::prepare("archive")?;
    let running = peer.start()?;
    let api = peer.api();
    let film = b"0123456789".repeat(FILM_BYTES / 10);
    for body in [film.as_slice(), b""] {
        let answer = plain::request(&api, "POST", "/v1/transactions", None, body, STEP_MAX)?;
        ensure!(answer.code == 201, "{answer:?}");
    }
    let file = peer.path().join("film");
    let job = ["copy", &api, "stream", &file.display().to_string()];
    let worker = client.start(job)?;
    wait::until("the worker has opened the body", STEP_MAX, || file.exists().then_some(()))?;
    drop(running);
    let _running = peer.start()?;
    std::fs::write(file.with_extension("go"), "")?;
    let cut = worker.finish(STEP_MAX)?;
    let copied = file.metadata()?.len();
    ensure!(cut.code != Some(0), "{copied} of {FILM_BYTES} bytes are copied without an error");

    client.run(job)?.ok()?;
    ensure!(std::fs::read(&file)? == film, "the second copy differs");
    Ok(())
}

pub(crate) fn a_short_body_is_an_error_in_every_framing(client: &Client) -> anyhow::Result<()> {
    let directory = tempfile::tempdir()?;
    let file = directory.path().join("film");
    std::fs::write(file.with_extension("go"), "")?;
    let chunked = "200 OK\r\nTransfer-Encoding: chunked";
    for (status, body, is_whole) in [
        ("200 OK\r\nContent-Length: 10", "01234", false),
        ("200 OK\r\nContent-Length: 5", "01234", false),
        ("200 OK", "01234", false),
        (chunked, "5\r\n01234\r\n", false),
        (chunked, "5\r\n01234\r\n0\r\n\r\n", false),
        ("200 OK", "0123456789", true),
        (chunked, "5\r\n01234\r\n5\r\n56789\r\n0\r\n\r\n", true),
    ] {
        for how in ["stream", "whole"] {
            let mock = Mock::with_batch(vec![transaction(10, None)], answer(status, body))?;
            let output = client.run(["copy", &mock.address, how, &file.display().to_string()])?;
            let case = format!("{how} of {status:?} {body:?}: {}", output.err);
            let is_reported = ["ended after 5 of 10", "ended after 0 of 10", "unexpected EOF"];
            assert_eq!(is_reported.iter().any(|text| output.err.contains(text)), !is_whole, "{case}");
            assert_eq!((output.code == Some(0), mock.acknowledged()), (is_whole, is_whole.into()), "{case}");
            ensure!(!is_whole || std::fs::read_to_string(&file)? == "0123456789", "{case}");
        }
    }
    Ok(())
}

pub(crate) fn a_slow_body_is_read_as_long_as_it_progresses(client: &Client) -> anyhow::Result<()> {
    let root = Root::new()?;
    let file = tempfile::NamedTempFile::new()?;
    let mock = TlsMock::start(&root, |request, socket| {
        if request.contains("/extend") {
            return reply(socket, "200 OK", r#"{"extended":true}"#);
        }
        if !request.starts_with("GET ") {
            return reply(socket, "200 OK", &batch("7-1", &[transaction(9, None), transaction(0, Some(""))]));
        }
        socket.write_all(b"HTTP/1.1 200 OK\r\nContent-Length: 9\r\nConnection: close\r\n\r\n")?;
        // Longer in all than the peer may be silent.
        b"012345678".chunks(1).try_for_each(|byte| {
            std::thread::sleep(Duration::from_secs(1));
            socket.write_all(byte)
        })
    })?;
    root.connect(client, &[&mock]).run(["copy", "env", "whole", &file.path().display().to_string()])?.ok()?;
    assert_eq!(std::fs::read_to_string(&file)?, "012345678");
    Ok(())
}
