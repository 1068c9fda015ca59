//! Finds the values of a manifest that are valid, but probably do not mean what their writer thinks.

use sorcha_text::{excerpt, permitted_register_warning};

use crate::problem::Problem;
use crate::spec::SorchaPeerNetworkSpec;

/// A warning for each doubtful value.
pub fn doubtful_values(spec: &SorchaPeerNetworkSpec) -> Vec<Problem> {
    let mut warnings = Vec::new();
    let mut add = |path: &str, warning: Option<String>| {
        warnings.extend(warning.map(|warning| Problem::new(format!("spec.{path}"), format!("{warning}."))));
    };
    for (index, application) in spec.applications.iter().enumerate() {
        for (field, registers) in application.permissions() {
            for register in registers {
                add(&format!("applications[{index}].{field}"), permitted_register_warning(register));
            }
        }
    }
    for (index, register) in spec.registers.iter().enumerate() {
        for (at, member) in register.members.iter().enumerate() {
            add(&format!("registers[{index}].members[{at}]"), impossible_name_warning(member));
        }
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
}
