//! Validates `spec.backup` beyond the bounds of single fields. The writer would refuse a wrong argument at
//! each start, so its arguments are checked here first.

use sorcha_crds::{Backup, Problem, Restore};
use sorcha_text::{excerpt, parse_fingerprint, parse_zoned_time};

use super::rules::resources;
use crate::model::backup::parse_bucket;
use crate::model::backup_source::SourcePeer;
use crate::model::network::Validated;
use crate::names;

const PATH: &str = "spec.backup";

pub(super) fn problems(network: &Validated) -> Vec<Problem> {
    let Some(backup) = &network.spec.backup else { return Vec::new() };
    let mut problems: Vec<Problem> = location_problem(network, backup).into_iter().collect();
    if let Some(peer) = backup.peer.as_ref().filter(|peer| SourcePeer::named(network, peer).is_none()) {
        let first = names::peer(&network.name, names::POOL, 0);
        let message =
            format!("'{peer}' is not a peer of this manifest's pools: write a name such as {first}.");
        problems.push(Problem::new(format!("{PATH}.peer"), message));
    }
    problems.extend(resources(PATH, backup.resources.as_ref()));
    problems.extend(backup.restore.iter().flat_map(|restore| restore_problems(backup, restore)));
    problems
}

fn location_problem(network: &Validated, backup: &Backup) -> Option<Problem> {
    let is_of_peer = |claim: &str| {
        let is_of =
            |pool: &str| names::ordinal(claim, &format!("state-{}", names::pool(&network.name, pool)));
        network.pools.iter().any(|pool| is_of(&pool.name).is_some())
    };
    let has_restore_from = backup.restore.as_ref().is_some_and(|restore| restore.from.is_some());
    let (field, message) = match (&backup.to, &backup.claim_name) {
        (Some(to), None) => return bucket_problem(PATH, "to", to, has_credentials(backup)),
        (None, Some(claim)) if is_of_peer(claim) => {
            (".claimName", format!("'{claim}' is the volume of a peer: use a separate claim for the backup."))
        }
        (None, Some(_)) if backup.credentials_secret.is_some() && !has_restore_from => {
            (".credentialsSecret", "has no effect with claimName: remove it.".to_owned())
        }
        (None, Some(_)) => return None,
        (None, None) if has_restore_from => return None,
        _ => {
            let message = "give either to, for a bucket, or claimName, for a volume. To restore without backing up, give only restore.from.";
            ("", message.to_owned())
        }
    };
    Some(Problem::new(format!("{PATH}{field}"), message))
}

fn has_credentials(backup: &Backup) -> bool {
    backup.credentials_secret.is_some() || backup.service_account_name.is_some()
}

/// What is wrong with the bucket in the field `field` below `path`.
fn bucket_problem(path: &str, field: &str, bucket: &str, has_credentials: bool) -> Option<Problem> {
    if let Err(advice) = parse_bucket(bucket) {
        // The text is not repeated, because it may contain a key.
        return Some(Problem::new(
            format!("{path}.{field}"),
            format!("is not a valid bucket URL: {advice}."),
        ));
    }
    let message = "is missing: name a Secret with AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or set serviceAccountName.";
    (!has_credentials).then(|| Problem::new(format!("{path}.credentialsSecret"), message))
}

fn restore_problems(backup: &Backup, restore: &Restore) -> Vec<Problem> {
    let path = format!("{PATH}.restore");
    let has_credentials = restore.credentials_secret.is_some() || has_credentials(backup);
    let mut problems = Vec::from_iter(
        restore.from.as_ref().and_then(|from| bucket_problem(&path, "from", from, has_credentials)),
    );
    let mut wrong = |field: &str, message: String| {
        problems.push(Problem::new(format!("{path}.{field}"), message));
    };
    for (field, secret) in
        [("credentialsSecret", &restore.credentials_secret), ("keySecret", &restore.key_secret)]
    {
        if secret.is_some() && restore.from.is_none() {
            wrong(
                field,
                format!("applies only to restore.from: set that field, or move this one to {PATH}.{field}."),
            );
        }
    }
    for (index, text) in restore.trust_roots.iter().enumerate() {
        if let Err(error) = parse_fingerprint(text) {
            wrong(&format!("trustRoots[{index}]"), format!("{error}."));
        }
    }
    if let Some(Err(error)) = restore.until.as_deref().map(parse_zoned_time) {
        wrong("until", format!("{error}."));
    }
    for (index, name) in restore.registers.iter().enumerate() {
        if name.contains(|letter: char| letter == '*' || letter.is_control()) {
            let advice = "list each register by name, or omit the list to restore all registers";
            wrong(
                &format!("registers[{index}]"),
                format!("'{}' is not a register: {advice}.", excerpt(name)),
            );
        }
    }
    problems
}
