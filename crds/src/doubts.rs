//! Finds the values of a manifest that are valid, but probably do not mean what their writer thinks.

use sorcha_text::{
    banned_name_warning, excerpt, held_labels_warning, permitted_register_warning, revoked_name_warning,
};

use crate::duration::DurationText;
use crate::problem::Problem;
use crate::spec::SorchaPeerNetworkSpec;

/// A warning for each doubtful value. `spec` must be as it was read: one that was serialised meanwhile has a
/// unit on every duration.
pub fn doubtful_values(spec: &SorchaPeerNetworkSpec) -> Vec<Problem> {
    let mut warnings = Vec::new();
    let mut add = |path: &str, warning: Option<String>| {
        warnings.extend(warning.map(|warning| Problem::new(format!("spec.{path}"), format!("{warning}."))));
    };
    // The other durations are short, and people mean seconds there.
    for (path, duration) in [
        ("backup.erasureDelay", spec.backup.as_ref().map(|backup| &backup.erasure_delay)),
        ("discovery.refreshInterval", Some(&spec.discovery.refresh_interval)),
        ("shutdown.drainDeadline", Some(&spec.shutdown.drain_deadline)),
        ("tls.rotateAuthorityAfter", spec.tls.rotate_authority_after.as_ref()),
    ] {
        add(path, duration.and_then(DurationText::missing_unit_warning));
    }
    for (path, duration) in [
        ("backup.retention", spec.backup.as_ref().and_then(|backup| backup.retention.as_ref())),
        ("retention.age", spec.retention.age.as_ref()),
        ("retention.privateAge", spec.retention.private_age.as_ref()),
        ("retention.idempotencyKeys", spec.retention.idempotency_keys.as_ref()),
    ] {
        add(path, duration.and_then(DurationText::retention_warning));
    }
    for (index, application) in spec.applications.iter().enumerate() {
        for (field, registers) in application.permissions() {
            for register in registers {
                add(&format!("applications[{index}].{field}"), permitted_register_warning(register));
            }
        }
    }
    for (index, register) in spec.registers.iter().enumerate() {
        let warning =
            register.retention.as_ref().and_then(|retention| retention.age.as_ref()?.retention_warning());
        add(&format!("registers[{index}].retention.age"), warning);
        for (at, member) in register.members.iter().enumerate() {
            add(&format!("registers[{index}].members[{at}]"), impossible_name_warning(member));
        }
    }
    add("hold", spec.hold.as_deref().and_then(held_labels_warning));
    for (index, pool) in spec.pools.iter().enumerate() {
        add(&format!("pools[{index}].hold"), pool.hold.as_deref().and_then(held_labels_warning));
        let warning = pool.private_age().and_then(DurationText::retention_warning);
        add(&format!("pools[{index}].retention.privateAge"), warning);
    }
    for (index, target) in spec.bans.iter().enumerate() {
        add(&format!("bans[{index}]"), banned_name_warning(target));
    }
    for (index, revoked) in spec.revoked.iter().enumerate() {
        add(&format!("revoked[{index}].peer"), revoked_name_warning(&revoked.peer));
    }
    let own_domain = &spec.tls.trust_domain;
    if spec.partners.iter().any(|partner| partner.trust_domain != *own_domain && !partner.is_retired()) {
        let warning = "is not set although there are partners, so peers cannot tell near peers from distant ones. This increases \
                     traffic between sites. Set a site name; the peers then restart once";
        add("site", spec.site.is_none().then(|| warning.to_owned()));
    }
    warnings
}

/// The warning for a member's name, pattern or URI that no peer can have.
fn impossible_name_warning(member: &str) -> Option<String> {
    let name = member.trim().rsplit('/').next()?;
    (name.trim_matches(['-', '.']) != name).then(|| {
        format!(
            "no peer can have the name '{}': a name begins and ends with a letter or digit",
            excerpt(name)
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn paths(spec: &str) -> Vec<String> {
        let text = format!(
            "apiVersion: {}\nkind: {}\nmetadata: {{name: doubted}}\nspec: {{{spec}}}\n",
            crate::API_VERSION,
            crate::KIND
        );
        let network = crate::load(&text).expect("a manifest");
        doubtful_values(&network.spec).into_iter().map(|problem| problem.path).collect()
    }

    #[test]
    fn each_doubtful_value_is_named_by_its_field() {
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
    fn a_private_age_without_a_unit_is_named() {
        let spec = "retention: {privateAge: 90}, pools: [{name: edge, retention: {privateAge: 365}}]";
        assert_eq!(paths(spec), ["spec.retention.privateAge", "spec.pools[0].retention.privateAge"]);
    }

    #[test]
    fn a_text_lists_several_permitted_registers_and_an_item_of_a_list_does_not() {
        let spec = "applications: [{name: shop, tokenSecret: shop, write: 'orders, news-*', read: ['orders, news-*']}]";
        assert_eq!(paths(spec), ["spec.applications[0].read"]);
    }

    #[test]
    fn a_member_that_no_peer_can_be_is_named() {
        let spec =
            "registers: [{name: orders, members: ['berlin-*', 'berlin.', 'spiffe://b.test/doubted/-paris']}]";
        assert_eq!(paths(spec), ["spec.registers[0].members[1]", "spec.registers[0].members[2]"]);
    }

    #[test]
    fn values_with_one_meaning_get_no_warning() {
        let spec = "retention: {age: 7200s}, shutdown: {deadline: 30}, bans: [192.0.2.7, 10.0.0.0/8]";
        assert_eq!(paths(spec), Vec::<String>::new());
    }
}
