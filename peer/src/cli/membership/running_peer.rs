//! Asks the running peer of this machine for what the files of the membership do not say. The commands work
//! without its answers too.

use std::time::Duration;

use sorcha_cli::Failure;
use sorcha_client::Client;
use sorcha_client::client::{LIST_BYTES_MAX, TIMEOUT_DEFAULT};
use sorcha_config::Config;
use sorcha_proto::v1::{GetRegisterRequest, ListMembersRequest, RegisterInfo};

use crate::cli::config_file::readable_token_file;

/// Fails unless the peer of this configuration answers.
pub(super) async fn connect(config: &Config) -> Result<Client, Failure> {
    let api = config.listen.api.to_string().parse().map_err(Failure::usage)?;
    let client = Client::connect(&api, readable_token_file(config).as_deref(), TIMEOUT_DEFAULT).await?;
    if client.status().await?.uri == config.uri() {
        Ok(client)
    } else {
        Err(Failure::Unreachable(format!("the peer at {api} is not {0}: start {0}", config.name)))
    }
}

/// Connects and asks, for at most `limit` in all.
pub(super) async fn ask_within<T>(
    config: &Config,
    limit: Duration,
    ask: impl AsyncFnOnce(&Client) -> Result<T, Failure>,
) -> Result<T, Failure> {
    let asking = Box::pin(async { ask(&connect(config).await?).await });
    let late = |_| Failure::TimedOut(format!("the peer did not answer within {limit:?}"));
    tokio::time::timeout(limit, asking).await.map_err(late)?
}

/// Whether `members` shows a member as connected.
pub(super) async fn is_connected(client: &Client, name: &str) -> Result<bool, Failure> {
    let members = client.answer(client.node().list_members(ListMembersRequest {})).await?.members;
    Ok(members.iter().any(|member| member.name == name && member.state == "connected"))
}

/// The private registers that the peer is a member of, with their histories.
pub(super) async fn read_registers(client: &Client) -> Result<Vec<RegisterInfo>, Failure> {
    let mut node = client.node().max_decoding_message_size(LIST_BYTES_MAX);
    let listed = client.list_registers().await?;
    let mut registers = Vec::new();
    for RegisterInfo { name, .. } in listed.into_iter().filter(|register| register.is_member) {
        registers.push(client.answer(node.get_register(GetRegisterRequest { name })).await?);
    }
    Ok(registers)
}
