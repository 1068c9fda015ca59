//! The command `register create-open`.

use clap::Args;
use sorcha_cli::{Console, Failure, Format};
use sorcha_proto::v1::CreateOpenRegisterRequest;

use crate::client::PeerConnector;
use crate::register_list::quote_name;

/// `register create-open`.
#[derive(Debug, Clone, Args)]
pub struct CreateOpenArgs {
    /// Name of the register, or a pattern such as 'sensors/*'
    pub name: String,
}

/// Creates the open register at one peer.
pub async fn create(connector: &impl PeerConnector, args: &CreateOpenArgs) -> Result<(), Failure> {
    let client = connector.connect().await?;
    let request = CreateOpenRegisterRequest { name: args.name.clone() };
    client.answer(client.node().create_open_register(request)).await.map(drop)
}

/// Says that the register is created.
pub fn print_created(
    args: &CreateOpenArgs,
    format: Format,
    console: &mut Console<'_>,
) -> Result<(), Failure> {
    if format != Format::Table {
        return console.value(format, &serde_json::json!({ "name": args.name }));
    }
    let name = quote_name(&args.name);
    Ok(writeln!(console.out, "created the open register {name}: every peer can read what you submit to it")?)
}
