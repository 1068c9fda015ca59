//! `sorcha-peer consume`: a worker that runs a command, or posts to a web service, for each transaction of a
//! cursor.
//!
//! It uses the REST API as the client libraries do, and keeps their rules (clients/README.md). Two loops
//! share one thread and the leased batches:
//!
//! | module | job |
//! |---|---|
//! | `dispatcher` | takes batches, extends their leases and reports their results |
//! | `runner` | runs the handler for the events of these batches |
//! | `batches` | what the worker holds, and which event may begin next |
//! | `peer` | the requests to a peer, and the failover to another |
//! | `handler` | `--exec` and `--post` |

mod args;
mod batches;
mod dispatcher;
mod event;
mod handler;
mod peer;
mod random;
mod runner;
mod tls;
mod worker;

use std::cell::RefCell;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use sorcha_cli::runtime::{hang_up_signal, stop_signal};
use sorcha_cli::{Console, Failure};

pub use self::args::ConsumeArgs;
use self::dispatcher::Dispatcher;
use self::handler::{Handlers, reap_orphans};
use self::peer::{Endpoint, find_empty_registers};
use self::worker::Worker;

/// The default of `--timeout`: as `work_max` in the client libraries.
const HANDLER_TIMEOUT_DEFAULT: Duration = Duration::from_secs(3600);
/// How long a worker that stops tries to report its last results. Guess: enough for a failover.
const LEAVE_TIMEOUT: Duration = Duration::from_secs(5);
/// A signal that follows the first so soon is the same one. `timeout`, for example, signals both the process
/// and its group.
const REPEATED_SIGNAL_WINDOW: Duration = Duration::from_millis(250);

/// The global options of the command line.
#[derive(Debug)]
pub struct ConsumeOptions {
    /// The address of a local API, or the `https://` addresses of ports for applications.
    pub api: String,
    pub token_file: Option<PathBuf>,
    /// How long one run of the handler may take.
    pub timeout: Option<Duration>,
}

/// Works until SIGTERM, SIGINT or SIGHUP, or until an error that no retry can fix. Running handlers finish
/// first, unless a further SIGTERM or SIGINT arrives.
pub async fn consume(
    options: ConsumeOptions,
    args: &ConsumeArgs,
    console: &mut Console<'_>,
) -> Result<(), Failure> {
    let endpoint = Arc::new(Endpoint::new(&options.api, options.token_file)?);
    let handlers = Handlers::new(args, options.timeout.unwrap_or(HANDLER_TIMEOUT_DEFAULT)).await?;
    let first_signal = stop_signal()?;
    let mut hang_up = hang_up_signal()?;
    let console = RefCell::new(console);
    let warn = |warning: &str| console.borrow_mut().warn(warning);
    let worker = Worker::new(args, &warn);
    let dispatcher = Dispatcher::new(&worker, Arc::clone(&endpoint));
    let running = async {
        runner::run(&worker, &handlers, &endpoint).await;
        tokio::time::sleep(LEAVE_TIMEOUT).await;
        if !worker.batches.borrow().is_empty() {
            worker.warn("the peer has not confirmed the last results, so these transactions may come again");
        }
    };
    let signals = async {
        tokio::select! {
            () = first_signal => {}
            Some(()) = async { hang_up.as_mut()?.recv().await } => {}
        }
        worker.stop();
        tokio::time::sleep(REPEATED_SIGNAL_WINDOW).await;
        let second_signal = stop_signal();
        if worker.batches.borrow().running() > 0 {
            worker.warn("waiting for the running handlers: a second signal ends them at once");
        }
        second_signal?.await;
        std::io::Result::Ok(())
    };
    let checking = async {
        warn_of_empty_registers(&worker, &endpoint).await;
        std::future::pending::<()>().await;
    };
    tokio::select! {
        () = Box::pin(dispatcher.run()) => {}
        () = Box::pin(checking) => {}
        Err(error) = reap_orphans() => return Err(error.into()),
        () = Box::pin(running) => {}
        received = signals => {
            received?;
            let message = "stopped at once: unfinished transactions come again when their lease ends";
            return Err(Failure::Interrupted(message.to_owned()));
        }
    }
    worker.take_failure().map_or(Ok(()), Err)
}

/// Only for the port for applications. On the local API, the caller checks the names in more detail.
async fn warn_of_empty_registers(worker: &Worker<'_>, endpoint: &Endpoint) {
    if !endpoint.is_application_port() {
        return;
    }
    for register in find_empty_registers(endpoint, "register", &worker.args.registers).await {
        worker.warn(&format!("this peer has no transaction in register {register}: check the name"));
    }
    for pattern in find_empty_registers(endpoint, "registerPattern", &worker.args.register_patterns).await {
        worker.warn(&format!(
            "this peer has no transaction in a register that matches {pattern}: for private registers, begin it with their trust domain"
        ));
    }
}
