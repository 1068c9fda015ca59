//! The cases of the commands of `sorcha-peer`. Their times include the start of the program.

use std::convert::Infallible;
use std::fs::File;
use std::io::{BufRead as _, BufReader};
use std::path::PathBuf;
use std::process::Stdio;
use std::time::Instant;

use anyhow::{Context as _, Result};
use bytes::Bytes;
use http_body_util::{BodyExt as _, Empty};
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use sorcha_e2e::programs;
use sorcha_e2e::worker::Worker;
use tokio::net::TcpListener;
use tokio::sync::Semaphore;

use super::case::{Case, Feature};
use super::trial::{ABSENT, OPEN, PATIENCE, PRIVATE, Trial};

pub(super) const TAIL: &str = "tail --raw";
pub(super) const EXPORT: &str = "export";

pub(super) fn list_cases() -> Vec<Case> {
    vec![
        read(Feature::Read, TAIL, "tail --no-follow --raw", b'}'),
        read(Feature::Read, "tail", "tail --no-follow", b'\n'),
        read(Feature::Read, "tail -o json", "tail --no-follow --output json", b'\n'),
        read(Feature::Read, EXPORT, "export", b'\n'),
        read(Feature::Consume, "tail --cursor", "tail --no-follow --raw --cursor NAME", b'}'),
        Case::new(Feature::Consume, "consume --exec", consume_by_exec).with_few(),
        Case::new(Feature::Consume, "consume --post", consume_by_post).with_few(),
        Case::new(Feature::Search, "search", |trial| {
            run(trial, &["search", ABSENT, "--register", &trial.input.register]).map(drop)
        }),
        Case::new(Feature::Get, "get", |trial| {
            trial.input.ids.iter().try_for_each(|id| run(trial, &["get", &hex::encode(id)]).map(drop))
        }),
        repeat(Feature::Status, "status"),
        repeat(Feature::Members, "members"),
        repeat(Feature::Registers, "register list"),
        repeat(Feature::Cursors, "cursors list"),
        submit_each(Feature::Submit, OPEN, "local"),
        submit_each(Feature::SubmitHeld, OPEN, "1"),
        submit_each(Feature::SubmitPrivate, PRIVATE, "local"),
        Case::new(Feature::SubmitMany, "submit --each-line", |trial| {
            submit_file(trial, "--each-line", &trial.input.file.to_string_lossy())
        }),
        Case::self_timed(Feature::SubmitMany, "submit --import", |trial| {
            let exported = trial.input.file.with_extension("jsonl");
            std::fs::rename(run(trial, &["export", "--register", &trial.input.register])?, &exported)?;
            let began = Instant::now();
            submit_file(trial, "--import", &exported.to_string_lossy()).map(|()| began.elapsed())
        }),
    ]
}

/// Runs a command, and returns the file that has its output.
fn run(trial: &Trial<'_>, arguments: &[&str]) -> Result<PathBuf> {
    let output = trial.input.file.with_extension("out");
    programs::run(trial.target.command(arguments).stdout(File::create(&output)?))?.ok()?;
    Ok(output)
}

/// A command that prints the byte `mark` once for each transaction of the register.
fn read(feature: Feature, interface: &str, line: &'static str, mark: u8) -> Case {
    Case::self_timed(feature, interface, move |trial| {
        let line = format!("{} --register {}", line.replace("NAME", &trial.name), trial.input.register);
        let began = Instant::now();
        let output = run(trial, &Vec::from_iter(line.split(' ')))?;
        let took = began.elapsed();
        trial.check_count(BufReader::new(File::open(output)?).split(mark).count()).map(|()| took)
    })
}

fn repeat(feature: Feature, line: &'static str) -> Case {
    Case::new(feature, line, move |trial| {
        trial.input.bodies.iter().try_for_each(|_| run(trial, &Vec::from_iter(line.split(' '))).map(drop))
    })
}

fn submit_each(feature: Feature, register: &'static str, ack: &'static str) -> Case {
    Case::new(feature, "submit", move |trial| {
        trial.input.bodies.iter().try_for_each(|body| {
            let mut command = trial.target.command(&["submit", "--register", register, "--ack", ack, "-"]);
            programs::run_with_input(&mut command, str::from_utf8(body)?)?.ok().map(drop)
        })
    })
}

fn submit_file(trial: &Trial<'_>, option: &str, path: &str) -> Result<()> {
    run(trial, &["submit", "--register", OPEN, "--idempotency-key", &trial.name, option, path]).map(drop)
}

fn consume_by_exec(trial: &Trial<'_>) -> Result<()> {
    let mut command = trial.target.command(&["consume", &trial.name, "--register", &trial.input.register]);
    let mut child = command
        .args(["--exec", "cat >/dev/null; echo"])
        .stdout(Stdio::piped())
        .stderr(Stdio::null())
        .spawn()?;
    let lines = BufReader::new(child.stdout.take().context("its output is piped")?).lines();
    let count = lines.take(trial.input.bodies.len()).count();
    child.kill()?;
    child.wait()?;
    trial.check_count(count)
}

fn consume_by_post(trial: &Trial<'_>) -> Result<()> {
    let received = &Semaphore::new(0);
    let receive = service_fn(move |request: http::Request<Incoming>| async move {
        received.add_permits(usize::from(request.collect().await.is_ok()));
        Ok::<_, Infallible>(http::Response::new(Empty::<Bytes>::new()))
    });
    trial.target.runtime.block_on(async {
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        let url = format!("http://{}/", listener.local_addr()?);
        let arguments = ["consume", &trial.name, "--register", &trial.input.register, "--post", &url];
        let worker = Worker::start(&trial.target.command(&arguments))?;
        let serving = async {
            loop {
                let (stream, _) = listener.accept().await?;
                http1::Builder::new().serve_connection(TokioIo::new(stream), receive).await?;
            }
        };
        let all_received =
            tokio::time::timeout(PATIENCE, received.acquire_many(trial.input.bodies.len() as u32));
        tokio::select! {
            failed = serving => failed,
            outcome = all_received => outcome.map(drop).with_context(|| worker.errors()),
        }
    })
}
