//! The cases of the gRPC API.

use anyhow::{Context as _, Result, ensure};
use bytes::Bytes;
use futures::{StreamExt as _, TryStreamExt as _, stream};
use sorcha_proto::v1::submit_part::Part;
use sorcha_proto::v1::subscribe_event::Event;
use sorcha_proto::v1::subscribe_request::Request;
use sorcha_proto::v1::{self, SubscribeRequest};
use tokio_stream::wrappers::WatchStream;

use super::case::{Case, Feature};
use super::trial::{ABSENT, Input, OPEN, PRIVATE, Target, Trial};
use crate::client::Client;

pub(super) fn list_cases() -> Vec<Case> {
    vec![
        define(Feature::Read, async |trial, client| subscribe(trial, client, "").await),
        define(Feature::Consume, async |trial, client| subscribe(trial, client, &trial.name).await),
        define(Feature::Search, search),
        define(Feature::Get, async |trial, client| {
            for id in &trial.input.ids {
                client
                    .get_transaction(v1::GetTransactionRequest { id: id.clone(), header_only: false })
                    .await?;
            }
            Ok(())
        }),
        repeat(Feature::Status, async |client| client.get_status(v1::GetStatusRequest::default()).await),
        repeat(Feature::Members, async |client| client.list_members(v1::ListMembersRequest::default()).await),
        repeat(Feature::Registers, async |client| {
            client.list_registers(v1::ListRegistersRequest::default()).await
        }),
        repeat(Feature::Cursors, async |client| client.list_cursors(v1::ListCursorsRequest::default()).await),
        submit_each(Feature::Submit, OPEN, 0),
        submit_each(Feature::SubmitHeld, OPEN, 1),
        submit_each(Feature::SubmitPrivate, PRIVATE, 0),
        define(Feature::SubmitMany, async |trial, client| {
            trial.check_count(submit_stream(client, OPEN, trial.input.bodies.clone()).await?.len())
        }),
    ]
}

/// Submits the bodies to the input's own register, for the cases that read.
pub(super) fn store(target: &Target, input: Input) -> Result<Input> {
    target.create_open(&input.register)?;
    let storing =
        async { submit_stream(&mut connect(target).await?, &input.register, input.bodies.clone()).await };
    Ok(Input { ids: target.runtime.block_on(storing)?, ..input })
}

async fn connect(target: &Target) -> Result<Client> {
    let endpoint = tonic::transport::Endpoint::from_shared(format!("http://{}", target.api))?;
    Ok(Client::new(endpoint.connect().await?))
}

fn define(feature: Feature, run: impl AsyncFn(&Trial<'_>, &mut Client) -> Result<()> + 'static) -> Case {
    Case::new(feature, "gRPC", move |trial| {
        trial.target.runtime.block_on(async { run(trial, &mut connect(trial.target).await?).await })
    })
}

fn repeat<T>(feature: Feature, call: impl AsyncFn(&mut Client) -> tonic::Result<T> + 'static) -> Case {
    define(feature, async move |trial, client| {
        for _ in &trial.input.bodies {
            call(client).await?;
        }
        Ok(())
    })
}

fn submit_each(feature: Feature, register: &'static str, holders: u32) -> Case {
    define(feature, async move |trial, client| {
        for body in &trial.input.bodies {
            let request = v1::SubmitRequest {
                register: register.to_owned(),
                body: body.clone(),
                holders: Some(holders),
                ..v1::SubmitRequest::default()
            };
            ensure!(!client.submit(request).await?.into_inner().pending, "a transaction has no holder");
        }
        Ok(())
    })
}

/// Returns the ids.
async fn submit_stream(client: &mut Client, register: &str, bodies: Vec<Bytes>) -> Result<Vec<Bytes>> {
    let start = v1::SubmitStart { register: register.to_owned(), ..v1::SubmitStart::default() };
    let parts = bodies
        .into_iter()
        .flat_map(move |body| [Part::Start(start.clone()), Part::Body(body), Part::End(v1::SubmitEnd {})]);
    let mut request =
        tonic::Request::new(stream::iter(parts.map(|part| v1::SubmitPart { part: Some(part) })));
    request.metadata_mut().insert("sorcha-window", 1024_u32.into());
    Ok(client.submit_stream(request).await?.into_inner().map_ok(|answer| answer.id).try_collect().await?)
}

/// With a cursor, it acknowledges as it reads, and ends when the last acknowledgement is durable.
async fn subscribe(trial: &Trial<'_>, client: &mut Client, cursor: &str) -> Result<()> {
    let registers = vec![trial.input.register.clone()];
    let open = v1::SubscribeOpen { cursor: cursor.to_owned(), registers, ..v1::SubscribeOpen::default() };
    let (processed, positions) = tokio::sync::watch::channel(0);
    let acks =
        WatchStream::from_changes(positions).map(|position| Request::Ack(v1::SubscribeAck { position }));
    let requests = stream::iter([Request::Open(open)]).chain(acks);
    let requests = requests.map(|request| SubscribeRequest { request: Some(request) });
    let mut events = client.subscribe(requests).await?.into_inner();
    let mut left = trial.input.bodies.len();
    let mut durable = 0;
    while left > 0 || durable != *processed.borrow() {
        match events.message().await?.context("the subscription has ended")?.event {
            Some(
                Event::Delivery(v1::Delivery { position, more: false, .. })
                | Event::BodyPart(v1::BodyPart { position, more: false, .. }),
            ) => {
                left -= 1;
                if !cursor.is_empty() {
                    processed.send_replace(position);
                }
            }
            Some(Event::AckDurable(ack)) => durable = ack.position,
            _ => {}
        }
    }
    Ok(())
}

async fn search(trial: &Trial<'_>, client: &mut Client) -> Result<()> {
    let mut request = v1::SearchRequest {
        texts: vec![ABSENT.to_owned()],
        registers: vec![trial.input.register.clone()],
        ..v1::SearchRequest::default()
    };
    let mut searched = 0;
    loop {
        let step = client.search_transactions(request.clone()).await?.into_inner();
        searched += step.searched as usize;
        if step.next == 0 {
            return trial.check_count(searched);
        }
        request.start = step.next;
    }
}
