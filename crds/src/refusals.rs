//! Finds the values of a manifest that could lose or expose data. The schema accepts them, because an API
//! server may have stored them, and the operator must still be able to run such a network.

use sorcha_text::{banned_name_refusal, held_labels_refusal, revoked_name_refusal};

use crate::backup::Backup;
use crate::duration::DurationText;
use crate::problem::Problem;
use crate::spec::SorchaPeerNetworkSpec;

/// Each refused value, with the step that cures it. `spec` must be as it was read: one that was serialised
/// meanwhile has a unit on every duration.
pub fn refused_values(spec: &SorchaPeerNetworkSpec) -> Vec<Problem> {
    let mut refusals = Vec::new();
    let mut add = |path: &str, refusal: Option<String>| {
        refusals.extend(refusal.map(|refusal| Problem::new(format!("spec.{path}"), format!("{refusal}."))));
    };
    // The other durations are short, and people mean seconds there.
    for (path, duration) in [
        ("backup.erasureDelay", spec.backup.as_ref().map(|backup| &backup.erasure_delay)),
        ("discovery.refreshInterval", Some(&spec.discovery.refresh_interval)),
        ("shutdown.drainDeadline", Some(&spec.shutdown.drain_deadline)),
        ("tls.rotateAuthorityAfter", spec.tls.rotate_authority_after.as_ref()),
    ] {
        add(path, duration.and_then(DurationText::missing_unit_refusal));
    }
    for (path, duration) in [
        ("backup.retention", spec.backup.as_ref().and_then(|backup| backup.retention.as_ref())),
        ("retention.age", spec.retention.age.as_ref()),
        ("retention.privateAge", spec.retention.private_age.as_ref()),
        ("retention.idempotencyKeys", spec.retention.idempotency_keys.as_ref()),
    ] {
        add(path, duration.and_then(DurationText::retention_refusal));
    }
    for (index, register) in spec.registers.iter().enumerate() {
        let age = register.retention.as_ref().and_then(|retention| retention.age.as_ref());
        add(&format!("registers[{index}].retention.age"), age.and_then(DurationText::retention_refusal));
    }
    add("hold", spec.hold.as_deref().and_then(held_labels_refusal));
    for (index, pool) in spec.pools.iter().enumerate() {
        add(&format!("pools[{index}].hold"), pool.hold.as_deref().and_then(held_labels_refusal));
        let refusal = pool.private_age().and_then(DurationText::retention_refusal);
        add(&format!("pools[{index}].retention.privateAge"), refusal);
    }
    for (index, target) in spec.bans.iter().enumerate() {
        add(&format!("bans[{index}]"), banned_name_refusal(target));
    }
    for (index, revoked) in spec.revoked.iter().enumerate() {
        add(&format!("revoked[{index}].peer"), revoked_name_refusal(&revoked.peer));
    }
    add("backup.keySecret", spec.backup.as_ref().and_then(missing_key));
    for (index, partner) in spec.partners.iter().enumerate() {
        let refusal = partner.lacks_consent(&spec.tls.trust_domain).then(|| {
            format!(
                "is not set: write true if {} may read and write all open registers, including their history, or false to share only \
                 private registers",
                partner.trust_domain
            )
        });
        add(&format!("partners[{index}].shareOpenRegisters"), refusal);
    }
    refusals
}

fn missing_key(backup: &Backup) -> Option<String> {
    let writes = backup.to.is_some() || backup.claim_name.is_some();
    let refusal = "is not set, so anyone who can read the backup could read all transactions: name a Secret with the output of \
                   `sorcha-peer backup key`, or set spec.backup.unencrypted to true";
    (writes && backup.key_secret.is_none() && !backup.unencrypted).then(|| refusal.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn paths(spec: &str) -> Vec<String> {
        let text = format!(
            "apiVersion: {}\nkind: {}\nmetadata: {{name: refused}}\nspec: {{{spec}}}\n",
            crate::API_VERSION,
            crate::KIND
        );
        let network = crate::load(&text).expect("a manifest");
        refused_values(&network.spec).into_iter().map(|problem| problem.path).collect()
    }

    #[test]
    fn each_refused_value_is_named_by_its_field() {
        assert_eq!(
            paths(
                "retention: {age: 90, idempotencyKeys: '72'}, registers: [{name: orders, members: ['*'], retention: {age: 365}}], \
                 pools: [{name: edge, hold: [all]}], bans: [laptop, '198.51.100'], revoked: [{peer: 192.0.2.7}]"
            ),
            [
                "spec.retention.age",
                "spec.retention.idempotencyKeys",
                "spec.registers[0].retention.age",
                "spec.pools[0].hold",
                "spec.bans[1]",
                "spec.revoked[0].peer",
            ]
        );
    }

    #[test]
    fn a_retention_of_minutes_is_named() {
        let spec = "retention: {age: 6m}, registers: [{name: orders, members: ['*'], retention: {age: 6m}}]";
        assert_eq!(paths(spec), ["spec.retention.age", "spec.registers[0].retention.age"]);
    }

    #[test]
    fn minutes_that_are_spelt_out_are_accepted_and_reach_peers_as_seconds() {
        for age in ["6min", "6 minutes", "PT6M", "360s"] {
            assert_eq!(paths(&format!("retention: {{age: {age}}}")), Vec::<String>::new(), "{age}");
            assert_eq!(DurationText::new(age).to_retention_text(), "360s", "{age}");
        }
    }

    #[test]
    fn a_private_age_without_a_unit_is_named() {
        let spec = "retention: {privateAge: 90}, pools: [{name: edge, retention: {privateAge: 365}}]";
        assert_eq!(paths(spec), ["spec.retention.privateAge", "spec.pools[0].retention.privateAge"]);
    }

    #[test]
    fn a_backup_that_writes_needs_a_key_or_says_that_it_has_none() {
        assert_eq!(paths("backup: {claimName: a}"), ["spec.backup.keySecret"]);
        for backup in
            ["claimName: a, keySecret: b", "to: s3://a, unencrypted: true", "restore: {from: s3://a}"]
        {
            assert_eq!(paths(&format!("backup: {{{backup}}}")), Vec::<String>::new(), "{backup}");
        }
    }

    #[test]
    fn only_a_partner_that_may_link_needs_consent() {
        let spec = "partners: [{trustDomain: sorcha.local, roots: [a]}, {trustDomain: b, retiredRoots: [b]}, \
                    {trustDomain: c, roots: [c], shareOpenRegisters: true}, {trustDomain: d, roots: [d]}, \
                    {trustDomain: e, roots: [e], shareOpenRegisters: false}]";
        assert_eq!(paths(spec), ["spec.partners[3].shareOpenRegisters"]);
    }

    #[test]
    fn values_with_one_meaning_are_accepted() {
        let spec = "retention: {age: 7200s}, shutdown: {deadline: 30}, bans: [192.0.2.7, 10.0.0.0/8]";
        assert_eq!(paths(spec), Vec::<String>::new());
    }
}
