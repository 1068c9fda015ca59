//! The commands `register leave` and `register rejoin`.

use clap::Subcommand;
use sorcha_cli::confirm::{ConfirmArgs, Effect};
use sorcha_cli::{Console, Failure, Format, escape};
use sorcha_problems::wording::count;
use sorcha_proto::v1::{GetRegisterRequest, LeaveRegisterRequest, RejoinRegisterRequest};

use crate::client::PeerConnector;
use crate::count_transactions;
use crate::register_effects::shows_effect;

/// The subcommands of `register` by which a member decides for itself.
#[derive(Debug, Subcommand)]
pub enum ParticipationVerb {
    /// Delete this peer's copy of a private register, and stop receiving the register
    Leave {
        /// Name of the register, such as example.org/orders. You can omit the trust domain if it is the same
        /// as the peer's
        name: String,
        /// Skip the safety checks. Normally, a peer cannot leave if it is the only owner or may have the only
        /// copy of a transaction. It also cannot leave while the manifest lists it as a member
        #[arg(long)]
        force: bool,
        #[command(flatten)]
        confirm: ConfirmArgs,
    },
    /// Resume receiving a private register that this peer has left. Also resumes a register that the peer
    /// suspended because of too many erasures
    Rejoin {
        /// Name of the register, such as example.org/orders. You can omit the trust domain if it is the same
        /// as the peer's
        name: String,
    },
}

impl ParticipationVerb {
    /// The register's name, as it was typed.
    pub fn register(&self) -> &str {
        let (Self::Leave { name, .. } | Self::Rejoin { name }) = self;
        name
    }
}

/// `register leave` and `register rejoin`.
pub async fn run(
    connector: &impl PeerConnector,
    verb: &ParticipationVerb,
    console: &mut Console<'_>,
) -> Result<(), Failure> {
    match verb {
        ParticipationVerb::Leave { name, force, confirm } => {
            leave(connector, name, *force, *confirm, console).await
        }
        ParticipationVerb::Rejoin { name } => rejoin(connector, name.clone(), console).await,
    }
}

async fn leave(
    connector: &impl PeerConnector,
    name: &str,
    force: bool,
    flags: ConfirmArgs,
    console: &mut Console<'_>,
) -> Result<(), Failure> {
    let client = connector.connect().await?;

    // The peer carries out a dry run, whose output scripts read.
    if !flags.dry_run && shows_effect(flags, console) {
        let lookup = GetRegisterRequest { name: name.to_owned() };
        let register = client.answer(client.node().get_register(lookup)).await?;
        let transactions = count(register.transactions, "transaction");
        let effect = Effect::new(format!("delete {transactions} of register {} at this peer", register.name));
        let _proceeds = flags.confirm(console, &effect)?;
    }
    let request = LeaveRegisterRequest { name: name.to_owned(), force, dry_run: flags.dry_run };
    let left = client.answer(client.node().leave_register(request)).await?;
    if connector.output() != Format::Table {
        return console.value(connector.output(), &left);
    }
    let name = escape::text(&left.name);
    let transactions = count_transactions(left.transactions);
    if flags.dry_run {
        writeln!(console.out, "This peer would discard {transactions} of register {name}.")?;
        for risk in &left.risks {
            writeln!(console.out, "It needs --force, because {}.", escape::text(risk))?;
        }
        return Ok(());
    }
    writeln!(console.out, "This peer has left register {name}, and has discarded {transactions}.")?;
    let rejoin = console.verb(&connector.options(), &format!("register rejoin {name}"));
    Ok(writeln!(console.out, "To take part again: {rejoin}")?)
}

async fn rejoin(
    connector: &impl PeerConnector,
    name: String,
    console: &mut Console<'_>,
) -> Result<(), Failure> {
    let client = connector.connect().await?;
    let register = client.answer(client.node().rejoin_register(RejoinRegisterRequest { name })).await?;
    if connector.output() != Format::Table {
        return console.value(connector.output(), &register);
    }
    let name = escape::text(&register.name);
    writeln!(
        console.out,
        "This peer accepts register {name}, and fetches it from the members if they list this peer."
    )?;
    let show = console.verb(&connector.options(), &format!("register show {name}"));
    Ok(writeln!(console.out, "See how far it is: {show}")?)
}
