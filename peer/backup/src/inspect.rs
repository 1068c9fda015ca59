//! The commands `backup roots` and `backup extract-erased`, which need no peer.

use std::collections::BTreeSet;
use std::io::Write as _;
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::Path;

use serde::Serialize;
use sorcha_cli::{Cell, Console, Failure, Format, text};
use sorcha_peer_core::sha256::sha256;
use sorcha_pki::authority::certificate_to_pem;
use sorcha_text::parse_fingerprint;

use crate::objects::Repository;
use crate::pack::Pack;
use crate::verdict::{BodySearch, Evidence};

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Root {
    fingerprint: String,
    uri: String,
    not_before_unix_ms: i64,
}

/// The SHA-256 of a certificate (DER), in hexadecimal digits.
pub(crate) fn fingerprint_of(root: &[u8]) -> String {
    hex::encode(sha256(&[root]))
}

/// `backup roots`.
pub(crate) async fn roots(
    repository: &Repository,
    confirmed: &[String],
    format: Format,
    console: &mut Console<'_>,
) -> Result<(), Failure> {
    let confirmed: Vec<String> = confirmed
        .iter()
        .map(|text| parse_fingerprint(text))
        .collect::<Result<_, _>>()
        .map_err(|error| Failure::Usage(error.to_string()))?;
    let roots = Evidence::read_existing(repository).await?.roots();
    if !confirmed.is_empty() {
        let find = |fingerprint: &String| {
            let root = roots.iter().find(|root| fingerprint_of(root) == *fingerprint);
            root.map(|root| certificate_to_pem(root)).ok_or_else(|| {
                Failure::Refused(format!("{repository} has no root with the fingerprint {fingerprint}"))
            })
        };
        return console.print(&confirmed.iter().map(find).collect::<Result<String, _>>()?);
    }
    let described = roots.iter().filter_map(|root| {
        let info = sorcha_pki::describe(root).ok()?;
        let not_before_unix_ms = info.not_before.as_millisecond();
        Some(Root { fingerprint: fingerprint_of(root), uri: info.uris.join(" "), not_before_unix_ms })
    });
    let listed: Vec<Root> = described.collect();
    if format != Format::Table {
        return console.value(format, &listed);
    }
    let row = |root: &Root| {
        let since = text::second(root.not_before_unix_ms.max(0) as u64);
        vec![Cell::new(&root.fingerprint), Cell::new(&root.uri), Cell::new(since)]
    };
    console.table(&["FINGERPRINT", "TRUST DOMAIN", "SINCE"], listed.iter().map(row))
}

/// `backup extract-erased`.
pub(crate) async fn extract_erased(
    repository: &Repository,
    directory: &Path,
    console: &mut Console<'_>,
) -> Result<(), Failure> {
    let evidence = Evidence::read_existing(repository).await?;
    let erased = evidence.erased_ids();
    let search = BodySearch::new(erased.clone());
    let failed = |error: std::io::Error| {
        Failure::Failed(format!("{} cannot be written: {error}", directory.display()))
    };
    std::fs::create_dir_all(directory).map_err(failed)?;
    let mut written = BTreeSet::new();
    for series in evidence.series.iter().map(|loaded| &loaded.series) {
        for &name in &series.packs {
            if search.find_candidates(repository, series, name).await?.is_some_and(|ids| ids.is_empty()) {
                continue;
            }
            let Ok(pack) = Pack::read(repository, &series.name, name).await? else { continue };
            for (envelope, transaction) in pack.transactions().filter(|(envelope, _)| erased.covers(envelope))
            {
                if let Some(body) = transaction.body.as_ref().filter(|_| written.insert(envelope.id())) {
                    let path = directory.join(hex::encode(envelope.id().as_bytes()));
                    let file = std::fs::File::options()
                        .write(true)
                        .create(true)
                        .truncate(true)
                        .mode(0o600)
                        .open(path);
                    file.and_then(|mut file| file.write_all(body)).map_err(failed)?;
                }
            }
        }
    }
    Ok(writeln!(
        console.out,
        "Wrote {} of {} erased bodies to {}, each under its id.",
        written.len(),
        erased.ids().count(),
        directory.display()
    )?)
}
