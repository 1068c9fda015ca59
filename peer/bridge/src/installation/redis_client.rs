//! Keeps a connection to the primary Redis server, and finds the primary again after a failover.

use std::time::Duration;

use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use redis::aio::MultiplexedConnection;
use redis::{Cmd, ConnectionAddr, ConnectionInfo, FromRedisValue, RedisConnectionInfo, RedisResult};
use tokio::sync::Mutex;

use crate::redis_address::RedisAddress;

/// Redis runs beside the bridge.
const TIMEOUT: Duration = Duration::from_secs(1);
/// A key that is never set. Deleting it shows whether a server takes writes, without the rights that `ROLE`
/// needs.
const PROBE_KEY: &str = "sorcha:bridge:probe";

/// Why a command failed.
#[derive(Debug, thiserror::Error)]
#[error("workflows at copies fail while the bridge cannot use Redis: check services.redis ({0})")]
pub(crate) struct RedisError(String);

/// Sends commands to the primary.
pub(super) struct RedisClient {
    address: RedisAddress,
    connection: Mutex<Option<MultiplexedConnection>>,
}

impl RedisClient {
    pub(super) fn new(address: RedisAddress) -> Self {
        // The library uses the default provider of the process. This fails only if one is installed already.
        drop(sorcha_tls::crypto_provider().install_default());
        Self { address, connection: Mutex::default() }
    }

    /// Tries a new connection if the kept one fails.
    pub(super) async fn query<T: FromRedisValue>(&self, command: &Cmd) -> Result<T, RedisError> {
        let answer = async {
            let mut connection = self.connection.lock().await;
            if let Some(mut kept) = connection.take()
                && let Ok(answer) = command.query_async(&mut kept).await
            {
                *connection = Some(kept);
                return Ok(answer);
            }
            let primary = self.find_primary().await?;
            command.query_async(connection.insert(primary)).await.map_err(|error| explain(&error))
        };
        match tokio::time::timeout(TIMEOUT, answer).await {
            Ok(answer) => answer.map_err(RedisError),
            Err(_) => Err(RedisError(format!("no response within {TIMEOUT:?}"))),
        }
    }

    /// Tries all servers at once, so that one that hangs does not hide the primary.
    async fn find_primary(&self) -> Result<MultiplexedConnection, String> {
        let mut attempts: FuturesUnordered<_> =
            self.address.servers.iter().map(|server| self.try_server(server)).collect();
        let mut reasons = Vec::new();
        while let Some(attempt) = attempts.next().await {
            match attempt {
                Ok(connection) => return Ok(connection),
                Err(reason) => reasons.push(reason),
            }
        }
        reasons.sort();
        Err(reasons.join("; "))
    }

    async fn try_server(&self, server: &ConnectionInfo) -> Result<MultiplexedConnection, String> {
        let primary = match &self.address.service_name {
            Some(name) => ask_sentinel(server, name)
                .await
                .map_err(|error| format!("Sentinel {}: {}", server.addr(), explain(&error)))?
                .ok_or_else(|| {
                    format!("Sentinel {} does not know the serviceName '{name}'", server.addr())
                })?,
            None => server.clone(),
        };
        connect_for_writing(primary.clone())
            .await
            .map_err(|error| format!("{}: {}", primary.addr(), explain(&error)))
    }
}

async fn connect(server: ConnectionInfo) -> RedisResult<MultiplexedConnection> {
    redis::Client::open(server)?.get_multiplexed_async_connection().await
}

async fn connect_for_writing(server: ConnectionInfo) -> RedisResult<MultiplexedConnection> {
    let mut connection = connect(server).await?;
    let probe: RedisResult<u64> = redis::cmd("DEL").arg(PROBE_KEY).query_async(&mut connection).await;
    match probe {
        // An access list may allow the bridge's other commands and keys.
        Err(error) if error.code() != Some("NOPERM") => Err(error),
        _ => Ok(connection),
    }
}

/// The primary that a Sentinel knows under a name, with the same credentials and use of TLS.
async fn ask_sentinel(sentinel: &ConnectionInfo, name: &str) -> RedisResult<Option<ConnectionInfo>> {
    // A Sentinel has no databases. It often has no password either, and then refuses the primary's.
    let credentials = sentinel.redis_settings().clone().set_db(0);
    let mut connection = match connect(sentinel.clone().set_redis_settings(credentials)).await {
        Err(error) if !error.is_io_error() => {
            connect(sentinel.clone().set_redis_settings(RedisConnectionInfo::default())).await?
        }
        connected => connected?,
    };
    let primary: Option<(String, u16)> =
        redis::cmd("SENTINEL").arg("get-master-addr-by-name").arg(name).query_async(&mut connection).await?;
    Ok(primary.map(|(host, port)| {
        sentinel.clone().set_addr(match sentinel.addr() {
            ConnectionAddr::TcpTls { .. } => {
                ConnectionAddr::TcpTls { host, port, insecure: false, tls_params: None }
            }
            _ => ConnectionAddr::Tcp(host, port),
        })
    }))
}

fn explain(error: &redis::RedisError) -> String {
    match error.code() {
        Some("READONLY") => "this server is a read-only replica, so list the primary too".to_owned(),
        Some("MOVED" | "ASK") => "the bridge does not support Redis Cluster".to_owned(),
        _ => error.to_string(),
    }
}
