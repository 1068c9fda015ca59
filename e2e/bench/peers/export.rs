//! Exports the transactions of one peer, imports them into another, and searches them there, all with the
//! real commands. The memory of the commands is also measured with a tenth of the transactions.
//!
//! The bench fills the first peer and reads the second one through gRPC, so that the comparison does not rely
//! on the commands that it checks.

use std::collections::BTreeMap;
use std::fs::File;
use std::path::Path;
use std::process::Command;

use anyhow::{Context as _, Result, ensure};
use futures::{StreamExt as _, stream};
use serde_json::{Value, json};
use sorcha_proto::v1::submit_part::Part;
use sorcha_proto::v1::subscribe_event::Event;
use sorcha_proto::v1::{
    SubmitEnd, SubmitPart, SubmitStart, SubscribeOpen, SubscribeRequest, subscribe_request,
};

use crate::client::{self, Client};
use crate::cost::{Cost, ratio};
use crate::crowd::{Crowd, Place, socket, state_of};
use crate::figures::{memory, mib};
use crate::growth::print_progress;

/// The two peers, which have no link.
const SOURCE: usize = 0;
const TARGET: usize = 1;
const REGISTER: &str = "orders";
/// One body in so many is binary.
const BINARY_INTERVAL: u64 = 100;
/// The transaction with this number has a body that a subscription delivers in parts.
const LARGE_NUMBER: u64 = 0;
const LARGE_BYTES: usize = 1_000_000;

#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// Transactions to export. Memory is also measured at a tenth of them
    #[arg(long, default_value_t = 1_000_000, value_parser = clap::value_parser!(u64).range(20..))]
    transactions: u64,
}

pub(crate) async fn run(place: &Place, args: &Args) -> Result<Value> {
    let crowd = Crowd::prepare_with(place, 2, |_| Vec::new(), &json!({}))?;
    let tenth = measure_round_trip(place, &crowd, args.transactions / 10).await?;
    let all = measure_round_trip(place, &crowd, args.transactions).await?;
    Ok(json!({
        "exportMemoryRatio": ratio("memoryPeakMiB", &all["export"], &tenth["export"]),
        "importMemoryRatio": ratio("memoryPeakMiB", &all["import"], &tenth["import"]),
        "all": all, "tenth": tenth,
    }))
}

/// Starts with two empty peers, and leaves them empty.
async fn measure_round_trip(place: &Place, crowd: &Crowd, count: u64) -> Result<Value> {
    let file = place.directory.join("orders.jsonl");
    let printed = place.directory.join("printed");
    let run_at = async |peer: usize, arguments: &[&str], output: &Path| -> Result<Value> {
        let mut command = Command::new(&place.program);
        command.arg("--api").arg(format!("unix:{}", socket(&crowd.directory(peer)).display()));
        let (status, cost) = Cost::measure(command.args(arguments).stdout(File::create(output)?)).await?;
        ensure!(status.success(), "`{}` fails: {status}", arguments.join(" "));
        let figures = cost.describe(count);
        print_progress(&format!("{}: {figures}", arguments[0]));
        Ok(figures)
    };

    let source = crowd.start(SOURCE)?;
    fill(source.client().await?, count).await?;
    let mut export = run_at(SOURCE, &["export", "--register", REGISTER, "--allow-incomplete"], &file).await?;
    export["peerMemoryPeakMiB"] = json!(mib(memory(source.pid())?.1));
    export["fileMiB"] = json!(mib(file.metadata()?.len()));
    drop(source);
    std::fs::remove_dir_all(state_of(&crowd.directory(SOURCE)))?;

    let target = crowd.start(TARGET)?;
    let client = target.client().await?;
    let path = file.to_str().context("the directory's name is not UTF-8")?;
    let mut import = run_at(TARGET, &["submit", "--import", path], &printed).await?;
    import["peerMemoryPeakMiB"] = json!(mib(memory(target.pid())?.1));
    let differences = count_differences(client, count).await?;

    // Without `--count`, the search reads the whole register.
    let wanted = name_order(LARGE_NUMBER + 1);
    let search =
        run_at(TARGET, &["search", &wanted, "--register", REGISTER, "--output=json"], &printed).await?;
    let found = std::fs::read_to_string(&printed)?;
    ensure!(found.lines().count() == 1, "the search for {wanted} finds: {found}");
    drop(target);
    std::fs::remove_dir_all(state_of(&crowd.directory(TARGET)))?;
    Ok(json!({ "export": export, "import": import, "differences": differences, "search": search }))
}

fn name_order(number: u64) -> String {
    format!("order-{number:09}")
}

/// An order of about 200 bytes in JSON, or a binary body.
fn make_body(number: u64) -> Vec<u8> {
    if number.is_multiple_of(BINARY_INTERVAL) {
        return client::body(number, if number == LARGE_NUMBER { LARGE_BYTES } else { 200 });
    }
    let order = name_order(number);
    let cents = number * 7919 % 100_000;
    format!(
        r#"{{"order":"{order}","customer":"Zoë Müller","street":"Hauptstraße {}","lines":[{{"item":"coffee","count":2}},{{"item":"cake","count":1}}],"note":"Ring twice, and leave it at the door.","cents":{cents}}}"#,
        number % 200
    )
    .into_bytes()
}

fn make_headers(number: u64) -> BTreeMap<String, String> {
    BTreeMap::from([
        ("content-type".to_owned(), "application/json".to_owned()),
        ("till".to_owned(), (number % 50).to_string()),
    ])
}

async fn fill(mut client: Client, count: u64) -> Result<()> {
    let parts = (0..count).flat_map(|number| {
        let start = SubmitStart {
            register: REGISTER.to_owned(),
            headers: make_headers(number),
            ..SubmitStart::default()
        };
        [Part::Start(start), Part::Body(make_body(number).into()), Part::End(SubmitEnd {})]
    });
    let mut request = tonic::Request::new(stream::iter(parts.map(|part| SubmitPart { part: Some(part) })));
    request.metadata_mut().insert("sorcha-window", 1024_u32.into());
    let mut answers = client.submit_stream(request).await?.into_inner();
    for number in 0..count {
        answers.message().await?.with_context(|| format!("transaction {number} has no answer"))?;
    }
    Ok(())
}

/// The transactions that differ from those of [`fill`] in body, headers or place, or are missing or extra.
async fn count_differences(mut client: Client, count: u64) -> Result<u64> {
    let open = subscribe_request::Request::Open(SubscribeOpen::default());
    let requests = stream::iter([SubscribeRequest { request: Some(open) }]).chain(stream::pending());
    let mut events = client.subscribe(requests).await?.into_inner();
    let mut number = 0;
    let mut differences = 0;
    let mut body = Vec::new();
    let mut has_equal_headers = false;
    loop {
        let has_more = match events.message().await?.context("the subscription has ended")?.event {
            Some(Event::Delivery(delivery)) => {
                let transaction = delivery.transaction.unwrap_or_default();
                has_equal_headers =
                    transaction.register == REGISTER && transaction.headers == make_headers(number);
                body = transaction.body.to_vec();
                delivery.more
            }
            Some(Event::BodyPart(part)) => {
                body.extend_from_slice(&part.body);
                part.more
            }
            Some(Event::CaughtUp(_)) => return Ok(differences + count.abs_diff(number)),
            _ => continue,
        };
        if !has_more {
            differences += u64::from(!has_equal_headers || body != make_body(number));
            number += 1;
        }
    }
}
