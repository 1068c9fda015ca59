//! A real `redis-server` on loopback, and a client for the keys of blueprints.

use std::fmt::Write as _;
use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::TcpStream;
use std::process::Command;
use std::time::Duration;

use sorcha_e2e::process::{Log, Process};
use sorcha_e2e::{ports, wait};

const ANSWER_WITHIN: Duration = Duration::from_secs(20);

/// Skips a test on a machine without Redis, which every stand-in installation needs.
macro_rules! skip_without_redis {
    () => {
        if !$crate::bridge::installation::redis::is_installed() {
            sorcha_e2e::skip!("Redis is not installed (`apt-get install redis-server`)");
        }
    };
}
pub(crate) use skip_without_redis;

pub(crate) fn is_installed() -> bool {
    Command::new("redis-server").arg("--version").output().is_ok()
}

/// A server that stores nothing on disk; dropping it kills the process.
pub(crate) struct Redis {
    port: u16,
    /// Further lines of its configuration file.
    settings: String,
    process: Option<Process>,
    directory: tempfile::TempDir,
}

#[derive(Clone)]
pub(crate) struct RedisClient {
    /// `host:port`.
    pub(crate) address: String,
}

impl Redis {
    /// Settings that begin with `sentinel` start a Sentinel.
    pub(crate) fn start_with(settings: &str) -> anyhow::Result<Self> {
        let [port, ..] = ports::free_ports()?;
        let mut redis =
            Self { port, settings: settings.to_owned(), directory: tempfile::tempdir()?, process: None };
        redis.restart()?;
        Ok(redis)
    }

    /// Starts an empty server in place of the old one.
    pub(crate) fn restart(&mut self) -> anyhow::Result<()> {
        self.stop();
        let file = self.directory.path().join("redis.conf");
        std::fs::write(&file, format!("bind 127.0.0.1\nport {}\nsave \"\"\n{}\n", self.port, self.settings))?;
        let mut command = Command::new("redis-server");
        command.arg(file).args(self.settings.starts_with("sentinel").then_some("--sentinel"));
        command.current_dir(self.directory.path());
        self.process = Some(Process::spawn(&mut command, &Log::Inherited)?);
        wait::until("Redis answers", ANSWER_WITHIN, || self.client().run(&["PING"]).ok()).map(drop)
    }

    pub(crate) fn stop(&mut self) {
        self.process = None;
    }

    pub(crate) fn client(&self) -> RedisClient {
        RedisClient { address: format!("127.0.0.1:{}", self.port) }
    }
}

/// The key under which the validator looks for a blueprint.
pub(crate) fn blueprint_key(id: &str) -> String {
    format!("sorcha:validator:blueprint:{id}")
}

impl RedisClient {
    /// Runs a command whose reply is no list; none for a null reply.
    pub(crate) fn run(&self, words: &[&str]) -> anyhow::Result<Option<String>> {
        let mut request = format!("*{}\r\n", words.len());
        for word in words {
            write!(request, "${}\r\n{word}\r\n", word.len())?;
        }
        let mut stream = TcpStream::connect(&self.address)?;
        stream.set_read_timeout(Some(ANSWER_WITHIN))?;
        stream.write_all(request.as_bytes())?;
        let mut reader = BufReader::new(stream);
        let mut line = String::new();
        reader.read_line(&mut line)?;
        match line.trim_end().split_at_checked(1) {
            Some(("+" | ":", reply)) => Ok(Some(reply.to_owned())),
            Some(("$", "-1")) => Ok(None),
            Some(("$", length)) => {
                let mut reply = vec![0; length.parse()?];
                reader.read_exact(&mut reply)?;
                Ok(Some(String::from_utf8(reply)?))
            }
            _ => anyhow::bail!("Redis answers {line:?}"),
        }
    }

    /// None if the blueprint is unknown, or if Redis is down.
    pub(crate) fn blueprint(&self, id: &str) -> Option<String> {
        self.run(&["GET", &blueprint_key(id)]).ok()?
    }
}
