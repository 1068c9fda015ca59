//! `partner add`, `retire` and `remove`: change `spec.partners`, after the checks that the operator would
//! make.

use std::path::Path;

use kube::ResourceExt as _;
use kube::api::{Patch, PatchParams};
use serde_json::json;
use sorcha_cli::confirm::{ConfirmArgs, Effect};
use sorcha_cli::{Console, Failure, escape};
use sorcha_crds::{Partner, PartnerFile, SorchaPeerNetwork};
use sorcha_operator_services::manifest::{clean_partner_roots, validate_stored};

use super::former_roots;
use super::show::{network_id, read_own_roots};
use crate::cluster::Cluster;
use crate::{MANAGER, PROGRAM};

/// A change of the list. Partners are named by their trust domain.
pub(super) enum Change<'a> {
    Add { file: PartnerFile, shares_open_registers: Option<bool>, drops_old_roots: bool },
    AddOwnRoots(PartnerFile),
    Retire(&'a str),
    Remove(&'a str),
}

/// `is_list_wanted`: the file may have several entries. One that comes from a partner must not speak for the
/// others.
pub(super) fn read_file(path: &Path, is_list_wanted: bool) -> Result<PartnerFile, Failure> {
    let text = sorcha_text::read_text_input(path).map_err(Failure::usage)?;
    let refuse = |why: &str| {
        let path = path.display();
        Failure::Usage(format!("{path} is not what `{PROGRAM} partner show` prints: {why}"))
    };
    // For its plain messages about the syntax, such as a key that is given twice.
    sorcha_text::read_yaml(&text).map_err(|error| refuse(&error.message))?;
    let mut file: PartnerFile = serde_saphyr::from_str(&text)
        .map_err(|error| refuse(error.to_string().lines().next().unwrap_or_default()))?;
    if let Some(problem) = clean_partner_roots(&mut file.partners).first() {
        return Err(refuse(&problem.to_string()));
    }
    match file.partners.len() {
        0 => Err(refuse("it lists no partner")),
        count if count > 1 && !is_list_wanted => Err(refuse(&format!(
            "it lists {count} partners. If you trust its source to supply the root certificates of all of them, add --all"
        ))),
        _ => Ok(file),
    }
}

pub(super) async fn apply(
    cluster: &Cluster,
    mut network: SorchaPeerNetwork,
    change: Change<'_>,
    is_print: bool,
    confirm: ConfirmArgs,
    console: &mut Console<'_>,
) -> Result<(), Failure> {
    let name = network.name_any();
    let before = network.spec.partners.clone();
    let mut notes = Vec::new();
    let outcomes = match change {
        Change::Add { mut file, shares_open_registers, drops_old_roots } => {
            check_network_id(&network, &file)?;
            let own = read_own_roots(cluster, &network).await?;
            for new in file.partners.iter_mut().filter(|new| new.trust_domain != own.trust_domain) {
                let known = network.spec.partners.iter().find(|known| known.trust_domain == new.trust_domain);
                set_consent(new, known, shares_open_registers)?;
                notes.extend(known.and_then(|known| former_roots::carry_over(known, new, drops_old_roots)));
            }
            add(&mut network, &own, file)?
        }
        Change::AddOwnRoots(file) => {
            check_network_id(&network, &file)?;
            let own = read_own_roots(cluster, &network).await?;
            let count = former_roots::adopt_own(&mut network.spec.partners, &own, &file.partners)?;
            check_partners(&network)?;
            vec![if count == 0 {
                format!("{name} has all these roots already")
            } else {
                format!(
                    "{name} has its former roots as retired roots now, so its peers accept its earlier transactions"
                )
            }]
        }
        Change::Retire(domain) => {
            let index = find(&network, domain)?;
            let partner = &mut network.spec.partners[index];
            partner.retired_roots.splice(..0, std::mem::take(&mut partner.roots));
            partner.addresses.clear();
            partner.share_open_registers = None;
            vec![format!(
                "{domain} is retired from {name}: its transactions stay valid, and its peers cannot link"
            )]
        }
        Change::Remove(domain) => {
            let index = find(&network, domain)?;
            network.spec.partners.remove(index);
            vec![format!(
                "{domain} is removed from {name}: peers that lack its transactions no longer accept them"
            )]
        }
    };
    for note in notes {
        writeln!(console.err, "{PROGRAM}: {}", escape::text(&note))?;
    }
    if is_print {
        let list = PartnerFile { network_id: None, partners: network.spec.partners }.to_yaml();
        let indented: String = list.lines().flat_map(|line| ["  ", line, "\n"]).collect();
        return console.print(&format!("spec:\n{indented}"));
    }
    if confirm.confirm(console, &describe_change(&name, &before, &network.spec.partners))?.is_dry_run() {
        return Ok(());
    }
    // The API server refuses the patch if another client has changed the spec meanwhile. Writes of the status
    // do not count.
    let partners = &network.spec.partners;
    let patch = json!([
        {"op": "test", "path": "/metadata/generation", "value": network.metadata.generation},
        {"op": "add", "path": "/spec/partners", "value": partners},
    ]);
    let patch = serde_json::from_value(patch).map_err(Failure::failed)?;
    let params = PatchParams { field_manager: Some(MANAGER.to_owned()), ..PatchParams::default() };
    let networks = cluster.networks();
    let patch = Patch::<()>::Json(patch);
    let stored = cluster.call("changing spec.partners", networks.patch(&name, &params, &patch)).await?;
    if !partners.is_empty() && !stored.data["spec"]["partners"].is_array() {
        return Err(Failure::Refused("this cluster's definition of SorchaPeerNetwork has no spec.partners: upgrade the operator's chart".to_owned()));
    }
    for outcome in outcomes {
        writeln!(console.out, "{}", escape::text(&outcome))?;
    }
    for warning in sorcha_crds::doubtful_values(&network.spec).iter().filter(|it| it.path == "spec.site") {
        writeln!(console.err, "{PROGRAM}: warning: {warning}")?;
    }
    Ok(())
}

/// Takes `shareOpenRegisters` from the flag or from the `known` entry, never from the file, which the partner
/// has written.
fn set_consent(new: &mut Partner, known: Option<&Partner>, flag: Option<bool>) -> Result<(), Failure> {
    let active = known.filter(|known| !known.is_retired());
    new.share_open_registers = flag.or(active.and_then(|known| known.share_open_registers));
    if flag.is_some() || active.is_some() || new.is_retired() {
        return Ok(());
    }
    Err(Failure::Refused(format!(
        "say what {} gets: --share-open-registers=false for private registers only, or --share-open-registers for all open registers too, including their history",
        new.trust_domain
    )))
}

/// The effect of replacing the partners of the network `name`.
fn describe_change(name: &str, before: &[Partner], after: &[Partner]) -> Effect {
    let mut actions = Vec::new();
    let mut doubts = Vec::new();
    for new in after {
        let domain = &new.trust_domain;
        let old = before.iter().find(|old| old.trust_domain == *domain);
        let was_active = old.is_some_and(|old| !old.is_retired());
        actions.push(match old {
            Some(old) if old == new => continue,
            _ if new.is_retired() && was_active => format!("disconnect the peers of {domain} from {name}"),
            _ if new.is_retired() => {
                format!("change which earlier transactions of {domain} the peers of {name} accept")
            }
            Some(old) if was_active && old.is_private_only() == new.is_private_only() => {
                format!("replace the roots and addresses that {name} has for {domain}")
            }
            _ if new.is_private_only() => {
                format!("let the peers of {domain} link to {name}, for private registers only")
            }
            _ => format!(
                "let every peer with a certificate of {domain} read and write all open registers of {name}"
            ),
        });
    }
    for old in before.iter().filter(|old| after.iter().all(|new| new.trust_domain != old.trust_domain)) {
        let domain = &old.trust_domain;
        actions.push(format!(
            "delete the roots of {domain} from {name}, whose peers then refuse its transactions"
        ));
        if !old.is_retired() {
            doubts.push(format!(
                "a new or rebuilt peer will not get the earlier transactions of {domain}: to keep them valid, use `{PROGRAM} partner retire {domain}`"
            ));
        }
    }
    if actions.is_empty() {
        actions.push(format!("leave the partners of {name} as they are"));
    }
    Effect::new(actions.join(", and ")).with_doubts(doubts)
}

/// Adds or replaces the entries of a file, and returns a line for each. `own` has the network's own roots.
fn add(network: &mut SorchaPeerNetwork, own: &Partner, file: PartnerFile) -> Result<Vec<String>, Failure> {
    let name = network.name_any();
    let has_others = file.partners.iter().any(|partner| partner.trust_domain != own.trust_domain);
    let mut outcomes = Vec::new();
    for mut partner in file.partners {
        let domain = partner.trust_domain.clone();
        if domain == own.trust_domain {
            check_own_entry(&name, own, &partner, has_others)?;
            continue;
        }
        let partners = &mut network.spec.partners;
        let known = partners.iter_mut().find(|known| known.trust_domain == domain);
        // `partner show` does not repeat the addresses that an earlier `--address` has named.
        if let Some(known) = known.as_ref().filter(|_| partner.addresses.is_empty() && !partner.is_retired())
        {
            partner.addresses.clone_from(&known.addresses);
        }
        outcomes.push(match known {
            Some(known) if *known == partner => format!("partner {domain} of {name} is unchanged"),
            Some(known) => {
                let effect = if known.is_retired() && !partner.is_retired() {
                    ", and no longer retired".to_owned()
                } else if known.is_private_only() != partner.is_private_only() {
                    let verb = if partner.is_private_only() { "no longer shares" } else { "now shares" };
                    format!(", and {verb} the open registers")
                } else if known.addresses == partner.addresses {
                    String::new()
                } else {
                    format!("; its addresses are now [{}]", partner.addresses.join(", "))
                };
                *known = partner;
                format!("partner {domain} of {name} is updated{effect}")
            }
            None => {
                partners.push(partner);
                format!(
                    "{domain} is a partner of {name} now; it links once it has added {} too",
                    own.trust_domain
                )
            }
        });
    }
    check_partners(network)?;
    Ok(outcomes)
}

fn check_network_id(network: &SorchaPeerNetwork, file: &PartnerFile) -> Result<(), Failure> {
    let name = network.name_any();
    let own_id = network_id(network);
    if let Some(id) = file.network_id.as_ref().filter(|id| **id != own_id) {
        return Err(Failure::Refused(format!(
            "the file is for the network id '{id}', and {name} has '{own_id}': peers link only within one id, which cannot \
             be changed. Recreate one of the two networks with the other's spec.networkId (docs/operating/partners.md)"
        )));
    }
    Ok(())
}

fn check_partners(network: &SorchaPeerNetwork) -> Result<(), Failure> {
    let problems = validate_stored(network).err().map_or_default(|invalid| invalid.problems);
    match problems.iter().find(|problem| problem.path.starts_with("spec.partners")) {
        Some(problem) => Err(Failure::Usage(problem.to_string())),
        None => Ok(()),
    }
}

/// An entry with the network's own trust domain is skipped, if it is its own and one of several.
fn check_own_entry(name: &str, own: &Partner, entry: &Partner, has_others: bool) -> Result<(), Failure> {
    let is_own = |root: &String| {
        own.roots
            .iter()
            .chain(&own.retired_roots)
            .any(|known| known.split_whitespace().eq(root.split_whitespace()))
    };
    if !own.roots.is_empty() && !entry.roots.iter().any(is_own) {
        return Err(Failure::Refused(format!(
            "the file describes another network with the trust domain of {name}, {}, so peers of both would have the same \
             identities. Recreate one of the two networks with another spec.tls.trustDomain (docs/operating/partners.md). \
             If the file describes {name} before it was rebuilt, use --own-old-roots",
            own.trust_domain
        )));
    }
    if has_others {
        return Ok(());
    }
    Err(Failure::Usage(format!(
        "the file describes {name} itself: add it in the partner's cluster, with --context. To take former roots from it, use --own-old-roots"
    )))
}

/// The index of an entry of `spec.partners`.
pub(super) fn find(network: &SorchaPeerNetwork, domain: &str) -> Result<usize, Failure> {
    let partners = &network.spec.partners;
    partners.iter().position(|partner| partner.trust_domain == domain).ok_or_else(|| {
        let known: Vec<&str> = partners.iter().map(|partner| partner.trust_domain.as_str()).collect();
        let known = if known.is_empty() { "none".to_owned() } else { known.join(", ") };
        Failure::Usage(format!("{} has no partner '{domain}'; it has {known}", network.name_any()))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_file_of_a_partner_cannot_give_consent() {
        let shared = Partner {
            share_open_registers: Some(true),
            roots: vec!["root".to_owned()],
            ..Partner::default()
        };
        let restricted = Partner { share_open_registers: Some(false), ..shared.clone() };
        let silent = Partner { share_open_registers: None, ..shared.clone() };
        let retired = Partner { roots: Vec::new(), ..shared.clone() };
        for (known, flag, expected) in [
            (None, None, None),
            (Some(&retired), None, None),
            (None, Some(true), Some(Some(true))),
            (Some(&shared), None, Some(Some(true))),
            (Some(&shared), Some(false), Some(Some(false))),
            (Some(&restricted), None, Some(Some(false))),
            (Some(&silent), None, Some(None)),
        ] {
            let mut new = shared.clone();
            let outcome = set_consent(&mut new, known, flag).ok().map(|()| new.share_open_registers);
            assert_eq!(outcome, expected, "{known:?} {flag:?}");
        }
    }

    #[test]
    fn a_preview_says_who_gets_access_and_warns_before_history_is_refused() {
        let preview = |before: &[Partner], after: &[Partner]| {
            let mut out = Vec::new();
            let mut err = Vec::new();
            let console = &mut Console::plain(PROGRAM, &mut out, &mut err);
            let flags = ConfirmArgs { dry_run: true, yes: false };
            assert!(flags.confirm(console, &describe_change("ledger", before, after)).unwrap().is_dry_run());
            String::from_utf8([err, out].concat()).unwrap()
        };
        let partners = [Partner {
            trust_domain: "us.example".to_owned(),
            roots: vec!["root".to_owned()],
            ..Partner::default()
        }];
        assert!(
            preview(&[], &partners)
                .starts_with("This would let every peer with a certificate of us.example read")
        );
        assert!(preview(&partners, &partners).starts_with("This would leave the partners"));
        assert!(preview(&partners, &[]).contains("partner retire us.example"));
    }
}
