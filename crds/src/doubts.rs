//! Finds the values of a manifest that are valid, but probably do not mean what their writer thinks.

use sorcha_text::permitted_register_warning;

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
    let own_domain = &spec.tls.trust_domain;
    if spec.partners.iter().any(|partner| partner.trust_domain != *own_domain && !partner.is_retired()) {
        let warning = "is not set although there are partners, so peers cannot tell near peers from distant ones. This increases \
                     traffic between sites. Set a site name; the peers then restart once";
        add("site", spec.site.is_none().then(|| warning.to_owned()));
    }
    warnings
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
}
