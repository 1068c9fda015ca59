//! `partner`: joins a network with its installations in other clusters. `show` prints what they need, and
//! `edit` changes `spec.partners`.

mod edit;
mod former_roots;
mod show;

use std::path::PathBuf;

use clap::{Args, Subcommand};
use kube::ResourceExt as _;
use sorcha_cli::confirm::ConfirmArgs;
use sorcha_cli::{Cell, Console, Failure, Format, Tone, escape};
use sorcha_crds::{PartnerStatus, SorchaPeerNetwork};
use sorcha_operator_kube::StoredManifest;

use crate::PROGRAM;
use crate::cluster::{Cluster, Network, status_of};

#[derive(Debug, Subcommand)]
pub(super) enum PartnerVerb {
    /// Print the trust domain, addresses and root certificates that partners need to link to this network.
    /// The output contains no secrets
    Show {
        #[command(flatten)]
        network: NetworkName,
        /// Address to print instead of the network's exposed addresses. Repeat the flag for several addresses
        #[arg(long = "address", value_name = "HOST:PORT")]
        addresses: Vec<String>,
        /// Print this partner's entry from your manifest, instead of your own details. A partner that has
        /// rebuilt its cluster can use the output to recover its former root certificates
        #[arg(long, value_name = "TRUST_DOMAIN", conflicts_with = "addresses")]
        of: Option<String>,
    },
    /// Add or update a partner, using a file that the partner created with `partner show`. Your peers keep
    /// the partner's former root certificates to verify older transactions. This command does not restart any
    /// peer
    Add {
        #[command(flatten)]
        network: NetworkName,
        /// File with the output of `partner show`, or - for standard input
        #[arg(short, long = "file", value_name = "FILE")]
        file: PathBuf,
        /// Let the partner read and write all open registers, including their history. With `=false`, it gets
        /// only the private registers of which it is a member. A new partner needs this option
        #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
        share_open_registers: Option<bool>,
        /// Accept a file that lists several partners. Use this only if you trust the sender to supply the
        /// root certificates of all of them
        #[arg(long)]
        all: bool,
        /// Delete the partner's root certificates that are not in the file. Your peers then refuse
        /// transactions that they could verify only with the deleted certificates
        #[arg(long)]
        drop_old_roots: bool,
        /// Recover your own former root certificates after rebuilding your cluster. Ask a partner to run
        /// `partner show --of YOUR_TRUST_DOMAIN`, and pass the output to --file
        #[arg(long, conflicts_with_all = ["all", "drop_old_roots", "share_open_registers"])]
        own_old_roots: bool,
        #[command(flatten)]
        options: EditOptions,
    },
    /// List the partners with their link state, last contact and replication lag
    List {
        #[command(flatten)]
        network: NetworkName,
    },
    /// Retire a partner that has left the network. Its peers can no longer link, but its transactions stay
    /// valid
    Retire {
        /// Trust domain of the partner
        partner: String,
        #[command(flatten)]
        options: EditOptions,
    },
    /// Remove a partner and its root certificates. Your peers stop accepting the partner's transactions, but
    /// keep those that they have already stored
    Remove {
        /// Trust domain of the partner
        partner: String,
        #[command(flatten)]
        options: EditOptions,
    },
}

#[derive(Debug, Args)]
pub(super) struct NetworkName {
    /// Name of the network. Needed only if the namespace has more than one
    name: Option<String>,
}

#[derive(Debug, Args)]
pub(super) struct EditOptions {
    /// Print the new `spec.partners` list, without changing anything. Use this if you keep the manifest in
    /// Git
    #[arg(long)]
    print: bool,
    #[command(flatten)]
    confirm: ConfirmArgs,
}

pub(super) async fn run(
    cluster: &Cluster,
    verb: &PartnerVerb,
    console: &mut Console<'_>,
) -> Result<(), Failure> {
    let name = match verb {
        PartnerVerb::Show { network, .. }
        | PartnerVerb::Add { network, .. }
        | PartnerVerb::List { network } => network.name.as_deref(),
        PartnerVerb::Retire { .. } | PartnerVerb::Remove { .. } => None,
    };
    let network = cluster.pick(name.or(cluster.global.network.as_deref()), cluster.list_networks().await?)?;
    let (change, options) = match verb {
        PartnerVerb::List { .. } => return list(cluster, &network, console),
        PartnerVerb::Show { of: Some(domain), .. } => {
            let network = decode(&network)?;
            let mut entry = network.spec.partners[edit::find(&network, domain)?].clone();
            entry.share_open_registers = None;
            return show::print(cluster, &network, vec![entry], console);
        }
        PartnerVerb::Show { addresses, .. } => {
            return show::show(cluster, &decode(&network)?, addresses, console).await;
        }
        PartnerVerb::Add { file, own_old_roots: true, options, .. } => {
            (edit::Change::AddOwnRoots(edit::read_file(file, true)?), options)
        }
        PartnerVerb::Add { file, share_open_registers, all, drop_old_roots, options, .. } => (
            edit::Change::Add {
                file: edit::read_file(file, *all)?,
                shares_open_registers: *share_open_registers,
                drops_old_roots: *drop_old_roots,
            },
            options,
        ),
        PartnerVerb::Retire { partner, options } => (edit::Change::Retire(partner), options),
        PartnerVerb::Remove { partner, options } => (edit::Change::Remove(partner), options),
    };
    Box::pin(edit::apply(cluster, decode(&network)?, change, options.print, options.confirm, console)).await
}

/// The typed manifest. It need not be valid, so that a wrong partner can be removed.
fn decode(network: &Network) -> Result<SorchaPeerNetwork, Failure> {
    serde_json::from_value::<sorcha_crds::SorchaPeerNetworkSpec>(network.data["spec"].clone()).map_err(
        |error| {
            Failure::Failed(format!(
                "this version of the plugin cannot read the manifest of {}: {error}",
                network.name_any()
            ))
        },
    )?;
    Ok(StoredManifest::read(network.clone()).object)
}

fn list(cluster: &Cluster, network: &Network, console: &mut Console<'_>) -> Result<(), Failure> {
    let status = status_of(network);
    if cluster.global.output != Format::Table {
        return console.value(cluster.global.output, &status.partners);
    }
    if status.partners.is_empty() {
        let name = escape::text(&network.name_any());
        return Ok(writeln!(
            console.out,
            "the status of {name} lists no partner; `{PROGRAM} partner add` adds one"
        )?);
    }
    table(console, &status.partners)?;
    if let Some(condition) = status.condition("PartnersLinked").filter(|it| it.status != "True") {
        writeln!(console.out, "\n{}", escape::text(&condition.message))?;
    }
    Ok(())
}

/// Prints a row for each partner.
pub(super) fn table(console: &mut Console<'_>, partners: &[PartnerStatus]) -> Result<(), Failure> {
    let row = |partner: &PartnerStatus| {
        let state = match partner.known_link() {
            Some(is_linked) => Cell::toned(&partner.state, if is_linked { Tone::Good } else { Tone::Bad }),
            None => Cell::new(&partner.state),
        };
        let contact = partner.last_contact.as_deref().unwrap_or(if partner.linked { "now" } else { "-" });
        let behind = partner.behind.map_or_else(|| "-".to_owned(), |count| count.to_string());
        let behind = if partner.private_only { "private registers only".to_owned() } else { behind };
        vec![Cell::new(&partner.trust_domain), state, Cell::new(contact), Cell::new(behind)]
    };
    console.table(&["PARTNER", "STATE", "LAST CONTACT", "BEHIND"], partners.iter().map(row))
}
