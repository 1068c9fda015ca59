//! The defaults that differ in a Kubernetes pod.

use sorcha_config::{Mode, load};

use crate::loading::{LEAST, surroundings};

#[test]
fn lan_discovery_is_off_in_a_pod_unless_it_is_turned_on() {
    let is_on = |more: &str, variables: &[(&str, &str)]| {
        let loaded = load(&format!("{LEAST}{more}"), &surroundings(variables), Mode::Strict).unwrap();
        assert!(loaded.warnings.is_empty(), "{:?}", loaded.warnings);
        loaded.config.discovery.lan
    };
    let pod = ("KUBERNETES_SERVICE_HOST", "10.96.0.1");
    assert!(is_on("", &[]));
    assert!(!is_on("discovery: {lan: false}", &[]));
    assert!(!is_on("", &[pod]));
    assert!(is_on("discovery: {lan: true}", &[pod]));
    assert!(is_on("", &[pod, ("SORCHA_DISCOVERY_LAN", "true")]));
}

#[test]
fn a_token_is_required_except_in_a_pod_or_with_none() {
    let token_file = |more: &str, variables: &[(&str, &str)]| {
        let loaded = load(&format!("{LEAST}{more}"), &surroundings(variables), Mode::Strict).unwrap();
        let shown =
            loaded.settings.into_iter().find(|setting| setting.key == "listen.tokenFile").unwrap().value;
        assert_eq!(loaded.config.listen.token_file, (shown != "none").then(|| shown.clone().into()));
        shown
    };
    let pod = ("KUBERNETES_SERVICE_HOST", "10.96.0.1");
    assert_eq!(token_file("", &[]), "/var/lib/sorcha/admin.token");
    assert_eq!(token_file("state: {directory: /srv/a}", &[]), "/srv/a/admin.token");
    assert_eq!(token_file("listen: {tokenFile: none}", &[]), "none");
    assert_eq!(token_file("", &[pod]), "none");
    assert_eq!(token_file("listen: {tokenFile: /run/token}", &[pod]), "/run/token");
}
