//! The command `wait --synced`, which lets a script wait until the peer has exchanged everything with its
//! network, for example before a till is switched off.

use clap::Args;
use sorcha_cli::text::count;
use sorcha_cli::{Console, Failure, escape, progress};
use sorcha_proto::v1::{DeliveryWait, GetStatusRequest, ListRegistersRequest, RegisterInfo, Status};
use tokio::time::{Instant, sleep};

use crate::client::{Client, PeerConnector, TIMEOUT_DEFAULT};
use crate::lag::{POLL_INTERVAL, find_lag};
use crate::register_effects::join_names;
use crate::wait_until;

/// Most waits that one line names.
const WAITS_SHOWN_MAX: usize = 3;

/// `wait`.
#[derive(Debug, Clone, Args)]
pub struct WaitArgs {
    /// Wait until the peer is connected, has caught up, and has delivered its own transactions
    #[arg(long, required = true)]
    pub synced: bool,
}

/// `wait --synced`. With `--timeout`, it also waits for a peer that is starting or restarting.
pub async fn wait_until_synced(
    connector: &impl PeerConnector,
    console: &mut Console<'_>,
) -> Result<(), Failure> {
    let timeout = connector.timeout();
    let end = timeout.map(|timeout| Instant::now() + timeout);
    let mut obstacle = "the peer does not answer".to_owned();
    let polling = poll_until_synced(connector, &mut obstacle);
    let Some(synced) = progress::shown("waiting until the peer is in sync", wait_until(end, polling)).await
    else {
        let timeout = timeout.unwrap_or_default();
        return Err(Failure::TimedOut(format!("not in sync after {timeout:?}: {obstacle}")));
    };
    let (status, registers) = synced?;
    Ok(writeln!(console.out, "{}", escape::text(&describe_sync(&status, &registers)))?)
}

/// Claims nothing about the peers that are away, and names the registers that no linked peer has.
fn describe_sync(status: &Status, registers: &[RegisterInfo]) -> String {
    let linked = count(status.peers_linked.into(), "linked peer");
    let sentence = format!("{} is in sync with {linked}", status.name);
    let unlinked: Vec<String> = registers
        .iter()
        .filter(|register| register.is_member && register.members.len() > 1 && register.linked.is_empty())
        .map(|register| register.name.clone())
        .collect();
    if unlinked.is_empty() {
        return sentence;
    }
    format!("{sentence}, but has no link to another member of {}", join_names(&unlinked))
}

/// Returns the first status that is in sync, with the private registers. Until then, `obstacle` says why the
/// last one was not.
async fn poll_until_synced(
    connector: &impl PeerConnector,
    obstacle: &mut String,
) -> Result<(Status, Vec<RegisterInfo>), Failure> {
    let mut client = None;
    // Without a timeout, a mistyped address must not make the command wait for ever.
    let mut may_retry = connector.timeout().is_some();
    loop {
        match read_state(connector, &mut client).await {
            Ok((status, registers)) => match find_obstacle(&status, &registers) {
                None => return Ok((status, registers)),
                Some(found) => {
                    *obstacle = found;
                    may_retry = true;
                }
            },
            Err(Failure::Unreachable(why) | Failure::Failed(why) | Failure::TimedOut(why)) if may_retry => {
                *obstacle = why;
                client = None;
            }
            Err(failure) => return Err(failure),
        }
        sleep(POLL_INTERVAL).await;
    }
}

/// Reads the peer's status and private registers. Connects first if there is no `client`.
async fn read_state(
    connector: &impl PeerConnector,
    client: &mut Option<Client>,
) -> Result<(Status, Vec<RegisterInfo>), Failure> {
    let client = match client {
        Some(client) => client,
        None => client.insert(connector.connect().await?),
    };
    let mut node = client.node();
    let status =
        client.answer_within(TIMEOUT_DEFAULT, node.get_status(GetStatusRequest {})).await?.into_inner();
    if status.restricted {
        return Err(Failure::Refused(
            "the peer shows its outbox only to its administrator: give the token of listen.tokenFile with --token-file".to_owned(),
        ));
    }
    let listing = node.list_registers(ListRegistersRequest::default());
    Ok((status, client.answer_within(TIMEOUT_DEFAULT, listing).await?.into_inner().registers))
}

/// Why the peer is not in sync; `None` if it is.
fn find_obstacle(status: &Status, registers: &[RegisterInfo]) -> Option<String> {
    if status.peers_linked == 0 {
        Some("the peer is not connected to any other peer".to_owned())
    } else if !status.delivery_waits.is_empty() {
        Some(format!("undelivered: {}", escape::text(&describe_deliveries(status))))
    } else if let Some(lag) = find_lag(status, registers) {
        Some(lag.to_string())
    } else if status.outbox > 0 {
        Some(format!("no other peer has confirmed {} in the outbox", count(status.outbox, "transaction")))
    } else {
        None
    }
}

/// The transactions that have a second copy and still wait for another peer; empty if there are none. The
/// text is not escaped.
pub(crate) fn describe_deliveries(status: &Status) -> String {
    let describe = |wait: &DeliveryWait| {
        let transactions = count(wait.transactions, "transaction");
        let register =
            if wait.register.is_empty() { String::new() } else { format!(" in {}", wait.register) };
        let peers = if wait.peers.is_empty() {
            "a peer that is not draining".to_owned()
        } else {
            wait.peers.join(" or ")
        };
        format!("{transactions}{register}, waiting for {peers}")
    };
    let mut parts: Vec<String> = status.delivery_waits.iter().take(WAITS_SHOWN_MAX).map(describe).collect();
    let further = status.delivery_waits.len() - parts.len();
    if further > 0 {
        parts.push(format!("more in {}", count(further as u64, "other register")));
    }
    parts.join("; ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_till_is_not_in_sync_while_only_its_neighbour_has_its_sales() {
        let synced = Status { peers_linked: 2, caught_up: true, ..Status::default() };
        assert_eq!(find_obstacle(&synced, &[]), None);

        let wait = DeliveryWait { transactions: 10, peers: vec!["office".into()], ..DeliveryWait::default() };
        let cut_off = Status { confined_to_lan: true, ..synced.clone() };
        let waiting = Status { undelivered: 10, delivery_waits: vec![wait], ..cut_off.clone() };
        assert_eq!(find_obstacle(&waiting, &[]).unwrap(), "undelivered: 10 transactions, waiting for office");
        assert!(find_obstacle(&cut_off, &[]).unwrap().contains("LAN"));

        let register = RegisterInfo { name: "acme/sales".into(), is_member: true, ..RegisterInfo::default() };
        assert!(find_obstacle(&synced, &[register]).unwrap().contains("acme/sales"));
    }
}
