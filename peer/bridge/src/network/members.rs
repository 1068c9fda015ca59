//! Controls which peers receive a privately shared Sorcha register. Its messages travel in private registers
//! of the peer network. This file creates those registers and updates their members.

use std::collections::BTreeSet;

use sorcha_client::Client;
use sorcha_proto::v1::{
    AddToRegisterRequest, CreateRegisterRequest, ListRegistersRequest, RemoveFromRegisterRequest,
};

use super::channel::{Channel, Topic};
use super::error::PeerError;
use super::view::is_controlled_by;

/// Makes exactly these peers (SPIFFE URIs) the members beside the home, `own_uri`.
pub(crate) async fn set_members(
    client: &Client,
    register: &str,
    own_uri: &str,
    writers: &BTreeSet<String>,
    readers: &BTreeSet<String>,
) -> Result<(), PeerError> {
    let channel = Channel::private(register, own_uri);
    let all = writers | readers;
    // The dockets come last, because a member takes their register for the offer.
    let registers =
        [(Topic::Submissions, writers, true), (Topic::Notes, &all, true), (Topic::Dockets, &all, false)];
    for (topic, members, may_write) in registers {
        set_members_of(client, channel.label(topic), own_uri, members, may_write).await?;
    }
    Ok(())
}

async fn set_members_of(
    client: &Client,
    name: String,
    own_uri: &str,
    members: &BTreeSet<String>,
    may_write: bool,
) -> Result<(), PeerError> {
    let mut node = client.node();
    let short_name = name.rsplit('/').next().unwrap_or_default().to_owned();
    let listed = node.list_registers(ListRegistersRequest { short_name }).await?.into_inner().registers;
    let Some(register) = listed.into_iter().find(|register| register.name == name) else {
        let writers = members.iter().filter(|_| may_write).cloned().chain([own_uri.to_owned()]).collect();
        let members = members.iter().cloned().collect();
        let request =
            CreateRegisterRequest { name, members, writers, only_listed_writers: true, ..Default::default() };
        node.create_register(request).await?;
        return Ok(());
    };
    if !is_controlled_by(&register, own_uri) {
        return Err(PeerError::Refused(format!(
            "the private register {name} has another owner, who could read what is shared through it"
        )));
    }
    let present: BTreeSet<String> = register.members.into_iter().filter(|member| member != own_uri).collect();
    let added = Vec::from_iter(members - &present);
    let removed = Vec::from_iter(&present - members);
    if !removed.is_empty() {
        // Forced, because a member that is away must be removable. What it has submitted since is void.
        let request = RemoveFromRegisterRequest {
            name: name.clone(),
            peers: removed,
            force: true,
            ..Default::default()
        };
        node.remove_from_register(request).await?;
    }
    if !added.is_empty() {
        node.add_to_register(AddToRegisterRequest { name, peers: added, writer: may_write, owner: false })
            .await?;
    }
    Ok(())
}
