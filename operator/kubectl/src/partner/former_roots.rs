//! Keeps the roots that a site has signed under before. A site that was lost knows none of them, so its
//! partners hold the only copies, and a new peer accepts the site's earlier transactions only with them.

use sorcha_cli::Failure;
use sorcha_crds::Partner;

use crate::PROGRAM;

/// Those of `roots` that an entry has neither as a current nor as a retired root.
pub(super) fn find_unlisted<'a>(roots: impl IntoIterator<Item = &'a String>, entry: &Partner) -> Vec<String> {
    let compact = |pem: &String| pem.split_whitespace().collect::<String>();
    let listed: Vec<String> = all_roots(entry).map(compact).collect();
    roots.into_iter().filter(|root| !listed.contains(&compact(root))).cloned().collect()
}

fn all_roots(entry: &Partner) -> impl Iterator<Item = &String> {
    entry.roots.iter().chain(&entry.retired_roots)
}

/// Retires the roots of a partner's `known` entry that its `new` one lacks, unless they shall be dropped.
/// Returns a note for the user.
pub(super) fn carry_over(known: &Partner, new: &mut Partner, drops_old_roots: bool) -> Option<String> {
    let domain = &known.trust_domain;
    let missing = find_unlisted(all_roots(known), new);
    if missing.is_empty() {
        return None;
    }
    if drops_old_roots {
        return Some(format!(
            "the roots of {domain} that the file lacks are dropped: peers no longer accept transactions that were signed under those roots"
        ));
    }
    new.retired_roots.extend(missing);
    Some(format!(
        "the roots of {domain} that the file lacks are kept as retired roots, so its earlier transactions stay valid; --drop-old-roots \
         drops them. If that site was rebuilt, it needs them too: pass what `{PROGRAM} partner show --of {domain}` prints here to \
         `{PROGRAM} partner add --own-old-roots -f -` there"
    ))
}

/// Adds the roots that `offered` has for this network to the retired roots of its own entry in `partners`.
/// `own` has its present roots. Returns how many are new.
pub(super) fn adopt_own(
    partners: &mut Vec<Partner>,
    own: &Partner,
    offered: &[Partner],
) -> Result<usize, Failure> {
    let domain = &own.trust_domain;
    let Some(offered) = offered.iter().find(|entry| entry.trust_domain == *domain) else {
        return Err(Failure::Usage(format!(
            "the file has no entry for {domain}: use what `{PROGRAM} partner show --of {domain}` prints at a partner"
        )));
    };
    if own.roots.is_empty() {
        return Err(Failure::Refused(format!(
            "this network has no certificate authority yet: `{PROGRAM} status` says why"
        )));
    }
    let former = find_unlisted(all_roots(offered), own);
    let count = former.len();
    let mut entry = own.clone();
    entry.retired_roots.extend(former);
    if let Some(known) = partners.iter_mut().find(|known| known.trust_domain == *domain) {
        entry.retired_roots.extend(find_unlisted(all_roots(known), &entry));
        known.roots = entry.roots;
        known.retired_roots = entry.retired_roots;
    } else if count > 0 {
        partners.push(entry);
    }
    Ok(count)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn entry(roots: &[&str], retired: &[&str]) -> Partner {
        let list = |roots: &[&str]| roots.iter().map(ToString::to_string).collect();
        Partner {
            trust_domain: "us.example".to_owned(),
            roots: list(roots),
            retired_roots: list(retired),
            ..Partner::default()
        }
    }

    #[test]
    fn a_partners_earlier_roots_are_retired_unless_they_shall_be_dropped() {
        for (known, mut new, drops, expected) in [
            (entry(&["b", "c"], &["a"]), entry(&["d"], &[]), false, entry(&["d"], &["b", "c", "a"])),
            (entry(&["b"], &["a"]), entry(&["b"], &[]), false, entry(&["b"], &["a"])),
            (entry(&["a\n", "b"], &[]), entry(&["b"], &["a"]), false, entry(&["b"], &["a"])),
            (entry(&[], &["a"]), entry(&["a"], &[]), false, entry(&["a"], &[])),
            (entry(&["b"], &["a"]), entry(&["c"], &[]), true, entry(&["c"], &[])),
        ] {
            carry_over(&known, &mut new, drops);
            assert_eq!(new, expected);
        }
    }

    #[test]
    fn a_rebuilt_site_retires_its_former_roots_whether_or_not_the_partner_has_the_new_one() {
        for offered in [entry(&["old"], &[]), entry(&["new"], &["old"])] {
            for mut partners in [Vec::new(), vec![entry(&["old"], &[])]] {
                adopt_own(&mut partners, &entry(&["new"], &[]), std::slice::from_ref(&offered)).unwrap();
                assert_eq!(partners, [entry(&["new"], &["old"])]);
            }
        }
    }
}
