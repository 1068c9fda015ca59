//! Load on peers, for tests that submit thousands of transactions: over HTTP, without starting the
//! command-line program.

use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use crate::plain::{self, Answer};

/// A busy or stopped peer may not answer; the caller gives up after this time.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(10);

/// Submits a body.
pub fn submit(api: &str, idempotency_key: Option<&str>, body: &[u8]) -> anyhow::Result<Answer> {
    plain::request(api, "POST", "/v1/transactions?register=load", idempotency_key, body, ANSWER_TIMEOUT)
}

/// Submits `count` different bodies of `body_bytes` to a register, over several connections at once. Fails if
/// one is refused.
pub fn submit_many(api: &str, register: &str, count: usize, body_bytes: usize) -> anyhow::Result<()> {
    const CLIENTS: usize = 32;
    /// Generous, because nothing is repeated.
    const SLOW_ANSWER_TIMEOUT: Duration = Duration::from_secs(60);
    let path = format!("/v1/transactions?register={register}");
    let submit_share = |first: usize| -> anyhow::Result<()> {
        let mut connection = plain::Connection::open(api, SLOW_ANSWER_TIMEOUT)?;
        for number in (first..count).step_by(CLIENTS) {
            let answer = connection.send("POST", &path, "", format!("{number:0body_bytes$}").as_bytes())?;
            anyhow::ensure!(answer.code < 300, "{}: {}", answer.code, answer.body);
        }
        Ok(())
    };
    std::thread::scope(|scope| {
        let clients: Vec<_> = (0..CLIENTS).map(|first| scope.spawn(move || submit_share(first))).collect();
        clients.into_iter().try_for_each(|client| client.join().expect("no client panics"))
    })
}

/// Submits one body after another to a peer until `stop` is set, and adds the ids of acknowledged
/// transactions to `acknowledged`. Every second submission has an idempotency key and is repeated with it
/// until it is acknowledged, as an application would do. A submission without a key is never repeated,
/// because it could be stored twice.
pub fn keep_submitting(api: &str, name: &str, stop: &AtomicBool, acknowledged: &Mutex<Vec<String>>) {
    for number in 0_u64.. {
        let idempotency_key = (number % 2 == 0).then(|| format!("{name}-{number}"));
        loop {
            if stop.load(Ordering::Relaxed) {
                return;
            }
            let body = format!("{name}/{number}/{}", "x".repeat((number % 700) as usize));
            match submit(api, idempotency_key.as_deref(), body.as_bytes()) {
                Ok(answer) if answer.code < 300 => {
                    if let Some(id) = answer.json()["id"].as_str() {
                        acknowledged.lock().expect("no holder panics").push(id.to_owned());
                    }
                    break;
                }
                // Refused, or the connection broke.
                _ => std::thread::sleep(Duration::from_millis(50)),
            }
            if idempotency_key.is_none() {
                break;
            }
        }
    }
}
