//! Reading manifests: what a person sees when the text is not what was meant.

use sorcha_crds::{API_VERSION, EVERYTHING, KIND, QUICKSTART, Size, SorchaPeerNetworkSpec, load, load_file};

/// A manifest with these lines below `spec:`, which stands on line 4.
fn manifest(spec: &str) -> String {
    let spec: String = spec.lines().flat_map(|line| ["  ", line, "\n"]).collect();
    format!("apiVersion: {API_VERSION}\nkind: {KIND}\nmetadata: {{name: test}}\nspec:\n{spec}")
}

fn check(text: &str, wanted: &str) {
    match load(text) {
        Ok(_) => panic!("taken, but wrong:\n{text}"),
        Err(error) => assert_eq!(error.to_string(), wanted, "{text}"),
    }
}

#[test]
fn the_quickstart_is_five_peers_with_every_default() {
    let network = load(QUICKSTART).expect("the example is right");
    assert_eq!(network.metadata.name.as_deref(), Some("quickstart"));
    assert_eq!(network.spec, SorchaPeerNetworkSpec { replicas: 5, ..SorchaPeerNetworkSpec::default() });
}

#[test]
fn the_full_example_sets_every_field_to_something_else_than_its_default() {
    /// Their other value would leave other fields without effect.
    const SWITCHES: [&str; 3] = ["spec.monitoring.podMonitor", "spec.networkPolicy.enabled", "spec.paused"];
    /// They exclude a field that the example has there, such as its `expose.type`.
    const EXCLUDED: [&str; 7] = [
        "spec.backup.claimName",
        "spec.backup.unencrypted",
        "spec.expose.gateway",
        "spec.pools.expose.gateway",
        "spec.pools.expose.loadBalancerClass",
        "spec.pools.expose.loadBalancerSourceRanges",
        "spec.pools.expose.perPeer",
    ];
    fn walk(path: &str, schema: &serde_json::Value, value: &serde_json::Value, default: &serde_json::Value) {
        for (name, property) in schema["properties"].as_object().into_iter().flatten() {
            let path = format!("{path}.{name}");
            let item = &property["items"];
            if EXCLUDED.contains(&path.as_str()) {
                continue;
            }
            if property["properties"].is_object() {
                walk(&path, property, &value[name], &default[name]);
            } else if item["properties"].is_object() {
                // Some fields exclude each other, so the entries of a list set them together.
                let entries = value[name].as_array().into_iter().flatten().rev();
                let fields = entries.filter_map(serde_json::Value::as_object).flat_map(Clone::clone);
                walk(&path, item, &fields.collect(), &serde_json::Value::Null);
            } else if SWITCHES.contains(&path.as_str()) {
                assert!(value[name].is_boolean(), "{path} is not set");
            } else if property["enum"].as_array().is_none_or(|choices| choices.len() > 1) {
                assert!(value.get(name).is_some() && value[name] != default[name], "{path} is not set");
            }
        }
    }
    let network = load(EVERYTHING).expect("the example is right");
    let json = |spec: &SorchaPeerNetworkSpec| serde_json::to_value(spec).expect("a spec is JSON");
    let default = json(&SorchaPeerNetworkSpec::default());
    walk("spec", &sorcha_crds::spec_schema(), &json(&network.spec), &default);
}

#[test]
fn a_null_field_takes_its_default() {
    let network = load(&manifest("replicas:\nstorage:\n  size:\nsite: ~")).expect("null is left out");
    assert_eq!(network.spec, SorchaPeerNetworkSpec::default());
}

#[test]
fn whole_numbers_may_have_a_decimal_point_or_an_exponent() {
    for (written, replicas) in [("3.0", 3), ("1e1", 10), ("7.00", 7)] {
        let network = load(&manifest(&format!("replicas: {written}"))).expect("a whole number");
        assert_eq!(network.spec.replicas, replicas, "{written}");
    }
    check(
        &manifest("replicas: 3.5"),
        "line 5: spec.replicas: 3.5 is a number with decimals, but this must be a whole number.",
    );
    check(
        &manifest("replicas: 1e12"),
        "line 5: spec.replicas: 1000000000000 is out of range: give a whole number from 0 to 10000.",
    );
}

#[test]
fn a_boolean_or_number_in_a_text_field_is_accepted_once_quoted() {
    for (field, word) in [("site", "true"), ("site", "1.10"), ("networkId", "false")] {
        let refusal = load(&manifest(&format!("{field}: {word}"))).expect_err("no text").to_string();
        assert!(refusal.ends_with("this must be text: put it in quotes."), "{refusal}");
        let network = load(&manifest(&format!("{field}: \"{word}\""))).expect("as advised").spec;
        assert!([network.site, network.network_id].contains(&Some(word.to_owned())), "{field}: {word}");
    }
}

#[test]
fn sizes_may_be_whole_numbers() {
    let network = load(&manifest("limits: {bodyBytesMax: 1048576}")).expect("a number is a size");
    assert_eq!(network.spec.limits.body_bytes_max, Size::new("1048576"));
}

#[test]
fn a_manifest_read_back_from_a_cluster_is_taken() {
    let text = format!(
        "{}status: {{replicas: 3, conditions: []}}\n",
        manifest("replicas: 3").replace(
            "{name: test}",
            "{name: test, uid: abc, generation: 2, creationTimestamp: '2026-01-01T00:00:00Z', \
             labels: {a: b}, managedFields: [{manager: kubectl}]}"
        )
    );
    let network = load(&text).expect("what the API server adds is known");
    assert_eq!(network.metadata.uid.as_deref(), Some("abc"));
}

#[test]
fn a_text_that_is_no_manifest_is_refused_with_the_reason() {
    check("", "the manifest is empty; crds/examples/quickstart.yaml shows one.");
    check("# nothing\n", "the manifest is empty; crds/examples/quickstart.yaml shows one.");
    check(
        "5",
        "line 1: manifest: 5 is a whole number, but this must be a manifest, which begins with `apiVersion:`.",
    );
    check("a: [", "line 1: manifest: this is not YAML: unclosed bracket '['.");
    check(
        &format!("{QUICKSTART}---\n{QUICKSTART}"),
        "the manifest holds 2 networks (quickstart, quickstart); this command reads one at a time: put each into a file of \
         its own.",
    );
    check(
        "kind: Deployment\n",
        "apiVersion: is missing; write `apiVersion: sorcha.org/v1alpha1`.\n\
         line 1: kind: 'Deployment' is not supported; write `kind: SorchaPeerNetwork`.",
    );
    check(
        "apiVersion: sorcha.org/v1\nkind: SorchaPeerNetwork\n",
        "line 1: apiVersion: 'sorcha.org/v1' is not supported; write `apiVersion: sorcha.org/v1alpha1`.",
    );
}

#[test]
fn a_namespace_beside_the_manifest_is_passed_over() {
    let namespace = "apiVersion: v1\nkind: Namespace\nmetadata: {name: ledger}\n";
    let network = load(&format!("{namespace}---\n{QUICKSTART}")).expect("one network");
    assert_eq!(network.metadata.name.as_deref(), Some("quickstart"));
    check(namespace, "the manifest is empty; crds/examples/quickstart.yaml shows one.");
}

#[test]
fn a_network_is_found_among_other_objects() {
    let network = "apiVersion: sorcha.org/v1alpha1\nkind: SorchaPeerNetwork\nmetadata: {name: q}\nspec: {replicas: 4}\n";
    let settings = "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: settings}\ndata: {a: b}\n";
    let namespace = "apiVersion: v1\nkind: Namespace\nmetadata: {name: ledger}\n";
    let item = |text: &str| format!("- {}", text.trim_end().replace('\n', "\n  "));
    let list = |kind: &str, items: &[&str]| {
        let items: Vec<String> = items.iter().map(|text| item(text)).collect();
        format!(
            "apiVersion: v1\nkind: {kind}\nmetadata: {{resourceVersion: ''}}\nitems:\n{}\n",
            items.join("\n")
        )
    };
    for (text, other_objects) in [
        (format!("{namespace}---\n{settings}---\n{network}"), vec!["ConfigMap settings"]),
        (format!("{network}---\n{settings}---\n{settings}"), vec!["ConfigMap settings"; 2]),
        (list("List", &[network]), vec![]),
        (list("List", &[settings, network]), vec!["ConfigMap settings"]),
        (list("SorchaPeerNetworkList", &[network]), vec![]),
    ] {
        let manifest = load_file(&text).unwrap_or_else(|error| panic!("{error}\n{text}"));
        assert_eq!(
            (manifest.network.spec.replicas, manifest.other_objects),
            (4, to_texts(&other_objects)),
            "{text}"
        );
    }
    check(
        settings,
        "line 1: apiVersion: 'v1' is not supported; write `apiVersion: sorcha.org/v1alpha1`.\n\
         line 2: kind: 'ConfigMap' is not supported; write `kind: SorchaPeerNetwork`.",
    );
}

fn to_texts(texts: &[&str]) -> Vec<String> {
    texts.iter().map(|text| (*text).to_owned()).collect()
}

#[test]
fn common_alternative_spellings_are_accepted() {
    let spec = "replicas: 3.0\npaused: yes\nsite: no\nlog: {level: off, format: JSON}\n\
        limits: {bodyBytesMax: 64 MB, cacheBytesMax: 64MiB, submitBytesMax: 1e9, linksMax: '7'}\n\
        discovery: {refreshInterval: 600, heartbeatInterval: 10 sec}";
    let spec = load(&manifest(spec)).expect("it can be read").spec;
    assert_eq!((spec.replicas, spec.paused, spec.site.as_deref()), (3, true, Some("no")));
    assert_eq!((spec.log.level.as_str(), spec.limits.links_max), ("off", 7));
    let limits = [&spec.limits.body_bytes_max, &spec.limits.cache_bytes_max, &spec.limits.submit_bytes_max];
    assert_eq!(limits.map(Size::bytes), [Some(64_000_000), Some(64 << 20), Some(1_000_000_000)]);
    assert_eq!(
        (spec.discovery.refresh_interval.as_str(), spec.discovery.heartbeat_interval.as_str()),
        ("10m", "10s")
    );
    assert_eq!(sorcha_crds::bounds::violations(&spec), []);
}

#[test]
fn a_manifest_is_read_as_it_was_pasted() {
    let meant = manifest(
        "site: berlin\nimage: example.org/peer-1:2\nlog: {level: 'warn,a=info'}\nlimits:\n  linksMax: 7",
    );
    let wanted = load(&meant).expect("it is right");
    for text in [
        meant.replace("berlin", "\u{201c}berlin\u{201d}").replace("peer-1", "peer\u{2011}1\u{200b}"),
        meant.replace("berlin", "\u{ff42}erlin").replace("'warn,a=info'", "'Warning, a=INFO'"),
    ] {
        assert_eq!(load(&text).as_ref(), Ok(&wanted), "{text}");
    }
    let error = load(&meant.replace("  linksMax", "\tlinksMax")).expect_err("a tab").to_string();
    assert!(error.ends_with("indent with spaces."), "{error}");
    let error = load(&meant.replace("  ", "\u{a0}\u{a0}")).expect_err("no spaces").to_string();
    assert!(error.contains("\\u{a0} stands for a space"), "{error}");
}

#[test]
fn every_example_is_read() {
    let examples = concat!(env!("CARGO_MANIFEST_DIR"), "/examples");
    for entry in std::fs::read_dir(examples).expect("the folder is there") {
        let path = entry.expect("its entries can be read").path();
        let text = std::fs::read_to_string(&path).expect("an example is text");
        let network = load(&text).unwrap_or_else(|error| panic!("{}: {error}", path.display()));
        let file = path.file_stem().and_then(|name| name.to_str());
        assert_eq!(network.metadata.name.as_deref(), file, "an example is called by its file");
    }
}

#[test]
fn a_manifest_without_its_main_parts_is_refused() {
    check(
        "apiVersion: sorcha.org/v1alpha1\nkind: SorchaPeerNetwork\n",
        "metadata.name: is missing; the network and its peers are named after it.\n\
         spec: is missing; write `spec: {}` for a network with every default.",
    );
}

#[test]
fn a_text_beyond_the_bound_is_refused_unread() {
    check(&" ".repeat(2_000_000), "the manifest has 2000000 bytes; the limit is 1572864.");
}

#[test]
fn unknown_fields_are_refused_with_a_suggestion() {
    check(&manifest("replica: 5"), "line 5: spec.replica: there is no such field; did you mean `replicas`?");
    check(
        &manifest("network_id: a"),
        "line 5: spec.network_id: there is no such field; did you mean `networkId`?",
    );
    check(
        &manifest("discovery:\n  refresh: 5m"),
        "line 6: spec.discovery.refresh: there is no such field; did you mean `refreshInterval`?",
    );
    check(
        &manifest("discovery:\n  quorum: 5"),
        "line 6: spec.discovery.quorum: there is no such field. spec.discovery has: forgetAfter, \
         heartbeatInterval, refreshInterval.",
    );
    check(
        &manifest("trustDomain: a.example"),
        "line 5: spec.trustDomain: there is no such field here; it belongs to `spec.tls`.",
    );
    check(
        &manifest("").replace("name: test", "nmae: test"),
        "line 3: metadata.nmae: there is no such field; did you mean `name`?\n\
         metadata.name: is missing; the network and its peers are named after it.\n\
         spec: is missing; write `spec: {}` for a network with every default.",
    );
}

#[test]
fn a_field_given_twice_is_refused() {
    let twice = "is given twice: remove one of them.";
    check(&manifest("replicas: 3\nreplicas: 4"), &format!("line 6: manifest: 'replicas' {twice}"));
    check(
        &manifest("limits:\n  linksMax: 3\n  linksMax: 4"),
        &format!("line 7: manifest: 'linksMax' {twice}"),
    );
}

#[test]
fn wrong_types_are_refused_all_at_once_with_lines() {
    check(
        &manifest("replicas: five\nsite: 5\nlimits: 3\nbootstrap: {addresses: a}\nlog: {format: xml}"),
        "line 5: spec.replicas: 'five' is text, but this must be a whole number.\n\
         line 6: spec.site: 5 is a whole number, but this must be text: put it in quotes.\n\
         line 7: spec.limits: 3 is a whole number, but this must be a group of fields, each on a line of its own and \
         indented.\n\
         line 8: spec.bootstrap.addresses: 'a' is text, but this must be a list: one `- entry` on each line.\n\
         line 9: spec.log.format: 'xml' is not one of text, json.",
    );
    check(
        &manifest("resources: {limits: {cpu: 0.5}}"),
        "line 5: spec.resources.limits.cpu: 0.5 is a number with decimals, but this must be a size such as 64Mi, \
         500m or 2.",
    );
    check(
        &manifest("replicas: 99999999999"),
        "line 5: spec.replicas: 99999999999 is out of range: give a whole number from 0 to 10000.",
    );
}

#[test]
fn a_declared_application_is_read_beside_its_network_and_not_alone() {
    let text = include_str!("../examples/teams.yaml");
    let manifest = load_file(text).expect("the example is right");
    assert_eq!((manifest.applications.len(), manifest.other_objects.len()), (1, 0));
    check(
        &text.replace("serviceAccountName", "serviceAcountName"),
        "line 24: spec.serviceAcountName: there is no such field; did you mean `serviceAccountName`?",
    );
    let (_, application) = text.split_once("---\n").expect("it has two documents");
    let error = load(application).expect_err("there is no network").to_string();
    assert!(error.starts_with("SorchaApplication web comes without a network"), "{error}");
}
