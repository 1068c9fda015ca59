//! What a web service gets from `sorcha-peer consume --post`.

use std::net::TcpListener;
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::ensure;
use sorcha_e2e::client::{SOON, await_answer, submit};
use sorcha_e2e::peer::Solo;
use sorcha_e2e::worker::Worker;
use sorcha_e2e::{programs, wait};

use crate::web_service::{Post, listen};

fn consume(peer: &Solo, url: &str) -> Command {
    let mut command = programs::command("sorcha-peer");
    command.args(["--api", &peer.api(), "consume", "billing", "--backoff", "20ms", "--post", url]);
    command.current_dir(peer.path());
    command
}

fn start_worker(peer: &Solo, options: &[&str]) -> anyhow::Result<(TcpListener, Worker)> {
    let (service, url) = listen()?;
    Ok((service, Worker::start(consume(peer, &url).args(options))?))
}

#[test]
fn every_post_has_the_stated_type_or_that_of_its_body() -> anyhow::Result<()> {
    let peer = Solo::launch("office")?;
    let cases: [(&str, &[u8], &str); 5] = [
        ("orders", b" {\"order\": 1}\n", "application/json"),
        ("orders", b"{order}", "text/plain; charset=utf-8"),
        ("orders", b"\xff", "application/octet-stream"),
        ("orders&header=content-type:text/csv", b"[1]", "text/csv"),
        ("orders&header=content-type:application/x-www-form-urlencoded", b"[1]", "application/json"),
    ];
    let (service, _worker) = start_worker(&peer, &[])?;
    for (query, body, expected) in cases {
        submit(&peer, query, body)?;
        let post = Post::receive(&service)?;
        assert_eq!(post.header("content-type"), expected);
        post.answer("200 OK")?;
    }
    Ok(())
}

#[test]
fn a_busy_service_gets_no_post_before_the_time_it_names_and_no_attempt_is_counted() -> anyhow::Result<()> {
    let peer = Solo::launch("office")?;
    submit(&peer, "orders", b"first")?;
    let (service, worker) = start_worker(&peer, &["--park-after", "1", "--concurrency", "4"])?;
    let first = Post::receive(&service)?;
    let refused_at = Instant::now();
    first.answer("429 Too Many Requests\r\nRetry-After: 3")?;
    wait::until("the worker waits", SOON, || worker.errors().contains("429").then_some(()))?;
    // The free slots wait too.
    submit(&peer, "orders", b"second")?;
    for status in ["503 Service Unavailable", "200 OK", "200 OK"] {
        let post = Post::receive(&service)?;
        ensure!(refused_at.elapsed() >= Duration::from_secs(3), "a post after {:?}", refused_at.elapsed());
        assert_eq!(post.header("ce-sorchaattempt"), "1");
        post.answer(status)?;
    }
    await_answer(&peer, "/v1/cursors/billing", |cursor| cursor["behind"] == 0 && cursor["parked"] == 0)
        .map(drop)
}

#[test]
fn a_post_has_the_current_token_the_passed_headers_and_what_a_strict_server_needs() -> anyhow::Result<()> {
    let peer = Solo::launch("office")?;
    let write_token = |token: &str| {
        std::fs::write(peer.path().join("headers"), format!("Authorization: Bearer {token}\r\n"))
    };
    write_token("first")?;
    let options = ["--header", "@headers", "--header", "X-Tenant: bakery", "--pass-header", "X-Signature"];
    let (service, _worker) = start_worker(&peer, &options)?;
    for token in ["first", "second"] {
        write_token(token)?;
        submit(&peer, "orders&header=x-signature:t=1%20v=2&header=x-tenant:forged", b"")?;
        let post = Post::receive(&service)?;
        assert_eq!(post.header("authorization"), format!("Bearer {token}"));
        assert_eq!([post.header("x-tenant"), post.header("x-signature")], ["bakery", "t=1 v=2"]);
        assert_eq!(post.header("ce-sorchalate"), "false");
        post.header("ce-sorchasequence").parse::<u64>()?;
        for line in ["\nContent-Length: 0\r", "\nUser-Agent: sorcha-peer/", "\nAccept: */*"] {
            ensure!(post.head.contains(line), "{}", post.head);
        }
        post.answer("200 OK")?;
    }
    Ok(())
}

fn start_behind(proxy: &TcpListener, peer: &Solo, url: &str) -> anyhow::Result<Worker> {
    let mut command = consume(peer, url);
    command.args(["--park-after", "1"]).env_remove("NO_PROXY").env_remove("no_proxy");
    let proxy = format!("http://me:secret@{}", proxy.local_addr()?);
    Worker::start(command.env("HTTP_PROXY", &proxy).env("HTTPS_PROXY", &proxy))
}

#[test]
fn a_post_with_tls_goes_through_the_proxy_whose_refusal_counts_no_attempt() -> anyhow::Result<()> {
    let peer = Solo::launch("office")?;
    submit(&peer, "orders", b"order")?;
    let (proxy, _) = listen()?;
    let worker = start_behind(&proxy, &peer, "https://billing.test/orders")?;
    for _ in 0..2 {
        let post = Post::receive(&proxy)?;
        ensure!(post.head.starts_with("CONNECT billing.test:443 "), "{}", post.head);
        assert_eq!(post.header("proxy-authorization"), "Basic bWU6c2VjcmV0");
        post.answer("403 Forbidden")?;
    }
    let address = proxy.local_addr()?.to_string();
    wait::until("the worker names the proxy", SOON, || worker.errors().contains(&address).then_some(()))
}

#[test]
fn a_post_without_tls_or_to_this_machine_passes_no_proxy() -> anyhow::Result<()> {
    // 0.0.0.0 reaches the service too, but is no loopback address.
    for start in ["http://0.0.0.0", "https://127.0.0.1"] {
        let peer = Solo::launch("office")?;
        submit(&peer, "orders", b"order")?;
        let (proxy, _) = listen()?;
        let (service, url) = listen()?;
        let _worker = start_behind(&proxy, &peer, &url.replace("http://127.0.0.1", start))?;
        wait::until("the worker connects to the service", SOON, || service.accept().ok())?;
        ensure!(proxy.accept().is_err(), "{start} has passed the proxy");
    }
    Ok(())
}
