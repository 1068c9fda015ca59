//! The command `connect`: gives this peer another address of a member, such as the new one of an office that
//! has moved. The running peer dials it at once, and after each start.

use clap::Args;
use sorcha_cli::{Console, Failure, progress};
use sorcha_peer_node::members::{self, UpdateError};

use super::{ConfigArgs, addresses};

#[derive(Debug, Clone, Args)]
pub(in crate::cli) struct ConnectArgs {
    /// Address of the other peer. Use a host name if its IP address may change
    #[arg(value_name = "HOST:PORT", value_parser = addresses::parse)]
    address: String,
    #[command(flatten)]
    pub(in crate::cli) config: ConfigArgs,
}

pub(in crate::cli) async fn connect(args: &ConnectArgs, console: &mut Console<'_>) -> Result<(), Failure> {
    let membership = args.config.membership()?;
    let files = &membership.files;
    let address = &args.address;
    if addresses::without_undialable(std::slice::from_ref(address), console)?.is_empty() {
        return Err(Failure::Usage(format!(
            "{address} does not identify a machine: give the address of a member"
        )));
    }
    files.add_address(address)?;
    let calling = members::call_member(files, membership.config.proxy.as_ref(), address);
    match Box::pin(progress::shown("calling", calling)).await {
        Ok(name) => {
            Ok(writeln!(console.out, "{name} answers at {address}. This peer dials it there from now on.")?)
        }
        Err(UpdateError::Refused(reason)) => Err(Failure::Refused(reason)),
        // The member may be off, or about to join.
        Err(UpdateError::Failed(reason)) => {
            writeln!(console.out, "This peer dials {address} from now on.")?;
            Ok(writeln!(console.err, "Warning: no member answers there yet: {reason}")?)
        }
    }
}
