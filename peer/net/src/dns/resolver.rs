//! Resolves names with the system's resolver, which blocks a thread for up to half a minute when DNS servers
//! are down.
//!
//! Only a few lookups run at a time, so that blocking threads stay free for reads of the store. Callers share
//! the lookup of a name, the lookup continues when they give up, and a slow answer is cached: the system's
//! resolver waits 5 s for a dead DNS server in each lookup (resolv.conf(5), `timeout`).

use std::collections::HashMap;
use std::io;
use std::net::{SocketAddr, ToSocketAddrs};
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::{Semaphore, watch};
use tokio::time::Instant;

use crate::error_text::io_error_text;

/// Lookups at a time, of the 16 threads for blocking work (guess).
const LOOKUPS_MAX: usize = 4;
/// Slower answers are cached. Guess: a working DNS server across the world is faster.
const SLOW_LOOKUP_MIN: Duration = Duration::from_secs(1);
/// Covers the next dial: within 30 s of a failure, and up to 20 s long.
const CACHE_TIME: Duration = Duration::from_secs(120);

type LookupFn = fn(&str) -> io::Result<Vec<SocketAddr>>;
type Answer = Result<Vec<SocketAddr>, String>;

/// Clones share lookups and cached answers.
#[derive(Debug, Clone)]
pub(crate) struct Resolver(Arc<Inner>);

#[derive(Debug)]
struct Inner {
    permits: Semaphore,
    resolve: LookupFn,
    /// By `host:port`.
    lookups: Mutex<HashMap<String, Lookup>>,
}

#[derive(Debug)]
struct Lookup {
    /// `None` until the lookup has ended.
    answer: watch::Receiver<Option<Answer>>,
    /// When a cached answer expires; `None` while the lookup runs.
    expires: Option<Instant>,
}

impl Lookup {
    fn is_current(&self, now: Instant) -> bool {
        // A lookup has no sender any more if its runtime has ended.
        self.expires.map_or_else(|| self.answer.has_changed().is_ok(), |expires| now < expires)
    }
}

impl Resolver {
    /// The resolver of this process.
    pub(crate) fn shared() -> &'static Self {
        static SHARED: LazyLock<Resolver> =
            LazyLock::new(|| Resolver::with(|address| Ok(address.to_socket_addrs()?.collect())));
        &SHARED
    }

    fn with(resolve: LookupFn) -> Self {
        Self(Arc::new(Inner { permits: Semaphore::new(LOOKUPS_MAX), resolve, lookups: Mutex::default() }))
    }

    /// All addresses of `host:port`, in the order of the system. The error is the end of a message.
    pub(crate) async fn addresses(&self, address: &str) -> Answer {
        if let Ok(address) = address.parse() {
            return Ok(vec![address]);
        }
        let mut answer = self.lookup(address);
        let answer = answer.wait_for(Option::is_some).await;
        let answer = answer.ok().and_then(|answer| answer.clone());
        answer.unwrap_or_else(|| Err("the lookup was cancelled".to_owned()))
    }

    /// Removes a cached answer whose addresses do not answer.
    pub(crate) fn forget(&self, address: &str) {
        let mut lookups = self.0.lookups.lock();
        if lookups.get(address).is_some_and(|lookup| lookup.expires.is_some()) {
            lookups.remove(address);
        }
    }

    /// Joins the current lookup of this address, or starts one.
    fn lookup(&self, address: &str) -> watch::Receiver<Option<Answer>> {
        let mut lookups = self.0.lookups.lock();
        let now = Instant::now();
        lookups.retain(|_, lookup| lookup.is_current(now));
        if let Some(lookup) = lookups.get(address) {
            return lookup.answer.clone();
        }
        let (sender, answer) = watch::channel(None);
        lookups.insert(address.to_owned(), Lookup { answer: answer.clone(), expires: None });
        tokio::spawn(Arc::clone(&self.0).run(address.to_owned(), sender));
        answer
    }
}

impl Inner {
    async fn run(self: Arc<Self>, address: String, sender: watch::Sender<Option<Answer>>) {
        let Ok(_permit) = self.permits.acquire().await else { return };
        {
            let mut lookups = self.lookups.lock();
            // The table has one receiver. Without another, all callers have given up.
            if sender.receiver_count() <= 1 {
                lookups.remove(&address);
                return;
            }
        }
        let name = address.clone();
        let resolve = self.resolve;
        let start = Instant::now();
        let answer = tokio::task::spawn_blocking(move || resolve(&name)).await;
        let answer = answer.map_err(io::Error::other).flatten().map_err(|error| io_error_text(&error));
        let mut lookups = self.lookups.lock();
        if answer.is_ok() && start.elapsed() >= SLOW_LOOKUP_MIN {
            if let Some(lookup) = lookups.get_mut(&address) {
                lookup.expires = Some(Instant::now() + CACHE_TIME);
            }
        } else {
            lookups.remove(&address);
        }
        sender.send_replace(Some(answer));
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicU32, Ordering};

    use tokio::time::timeout;

    use super::*;

    #[test]
    fn names_that_hang_do_not_take_all_threads() {
        static HANGS: Mutex<()> = Mutex::new(());
        let _until_the_end = HANGS.lock();
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .max_blocking_threads(LOOKUPS_MAX + 1)
            .build()
            .expect("a runtime");
        runtime.block_on(async {
            let resolver = Resolver::with(|_| {
                drop(HANGS.lock());
                Ok(Vec::new())
            });
            for number in 0..20 {
                let resolver = resolver.clone();
                tokio::spawn(async move {
                    let name = format!("nowhere{number}.invalid:1");
                    timeout(Duration::from_millis(50), resolver.addresses(&name)).await
                });
            }
            tokio::time::sleep(Duration::from_millis(100)).await;
            let other_work = timeout(Duration::from_secs(60), tokio::task::spawn_blocking(|| ()));
            other_work.await.expect("a thread is free").expect("it runs");
            let literal = resolver.addresses("192.0.2.1:7450").await.expect("it needs no lookup");
            assert_eq!(literal, ["192.0.2.1:7450".parse().expect("an address")]);
        });
        runtime.shutdown_background();
    }

    #[tokio::test(start_paused = true)]
    async fn a_slow_answer_is_cached_until_it_is_forgotten() {
        static LOOKUPS: AtomicU32 = AtomicU32::new(0);
        static HANGS: tokio::sync::Mutex<()> = tokio::sync::Mutex::const_new(());
        let resolver = Resolver::with(|_| {
            LOOKUPS.fetch_add(1, Ordering::Relaxed);
            drop(HANGS.blocking_lock());
            Ok(vec!["192.0.2.7:7450".parse().expect("an address")])
        });
        let hanging = HANGS.lock().await;
        // Both callers give up. They share one lookup.
        for _ in 0..2 {
            let giving_up = async {
                while LOOKUPS.load(Ordering::Relaxed) == 0 {
                    tokio::task::yield_now().await;
                }
                tokio::time::advance(SLOW_LOOKUP_MIN / 2).await;
            };
            tokio::select! {
                biased;
                answer = resolver.addresses("slow.test:7450") => panic!("the lookup has ended: {answer:?}"),
                () = giving_up => {}
            }
        }
        drop(hanging);
        // The paused clock advances only after the blocking lookup has ended.
        tokio::time::sleep(SLOW_LOOKUP_MIN).await;
        for _ in 0..2 {
            let cached = resolver.addresses("slow.test:7450").await;
            assert_eq!(cached, Ok(vec!["192.0.2.7:7450".parse().unwrap()]));
        }
        assert_eq!(LOOKUPS.load(Ordering::Relaxed), 1);
        resolver.forget("slow.test:7450");
        assert!(resolver.addresses("slow.test:7450").await.is_ok());
        assert_eq!(LOOKUPS.load(Ordering::Relaxed), 2, "it is looked up again");
        // A fast answer is not cached, because it may change.
        for _ in 0..2 {
            assert!(resolver.addresses("quick.test:7450").await.is_ok());
        }
        assert_eq!(LOOKUPS.load(Ordering::Relaxed), 4);
    }
}
