//! Tests of invalid manifests: each error names the field, the value and the fix. An API server refuses the
//! same manifests.

use sorcha_crds::{API_VERSION, KIND, load};
use sorcha_operator_plan::validate;

fn refusal(name: &str, spec: &str) -> String {
    let text =
        format!("apiVersion: {API_VERSION}\nkind: {KIND}\nmetadata: {{name: {name}}}\nspec: {{{spec}}}\n");
    match load(&text) {
        Err(error) => error.to_string(),
        Ok(manifest) => match validate(&manifest) {
            Err(invalid) => invalid.to_string(),
            Ok(_) => panic!("taken, but wrong:\n{text}"),
        },
    }
}

#[track_caller]
fn check(spec: &str, wanted: &str) {
    assert_eq!(refusal("test", spec), wanted, "{spec}");
}

#[track_caller]
fn check_name(name: &str, wanted: &str) {
    assert_eq!(refusal(name, ""), wanted, "{name}");
}

#[test]
fn names_that_cannot_name_pods_are_refused() {
    let rule = "cannot name pods and Services: use lower-case letters, digits and hyphens, begin with a letter and do \
                not end with a hyphen.";
    check_name("Test", &format!("metadata.name: 'Test' {rule}"));
    check_name("1test", &format!("metadata.name: '1test' {rule}"));
    check_name("test-", &format!("metadata.name: 'test-' {rule}"));
    check_name("a.b", &format!("metadata.name: 'a.b' {rule}"));
    check_name("''", &format!("metadata.name: '' {rule}"));
    let long = "a".repeat(41);
    check_name(&long, &format!("metadata.name: '{long}' has more than 40 characters: shorten it."));
    check_name(
        "test, namespace: My_Space",
        "metadata.namespace: 'My_Space' is not a namespace: use 1 to 63 lower-case letters, digits and hyphens, and \
         begin and end with a letter or digit.",
    );
}

#[test]
fn numbers_outside_their_range_are_refused() {
    check("replicas: -1", "spec.replicas: -1 is out of range: give a whole number from 0 to 10000.");
    check("replicas: 10001", "spec.replicas: 10001 is out of range: give a whole number from 0 to 10000.");
    check(
        "limits: {linksMax: 0}",
        "spec.limits.linksMax: 0 is out of range: give a whole number from 1 to 65536.",
    );
    check(
        "limits: {submissionsMax: 1000001}",
        "spec.limits.submissionsMax: 1000001 is out of range: give a whole number from 1 to 1000000.",
    );
    check(
        "links: {climbAfter: 2h}",
        "spec.links.climbAfter: 2h is out of range: give a duration from 1s to 1h.",
    );
    check(
        "links: {rungs: [udp]}",
        "line 4: spec.links.rungs[0]: 'udp' is not one of stream, exchange, rest.",
    );
    check(
        "bans: [10.0.0.0/40]",
        "spec.bans[0]: '10.0.0.0/40' is not an IP address or range: write it as 192.0.2.7, 10.0.0.0/8 or 2001:db8::/32.",
    );
    check(
        "bans: [spiffe://other.example/peer-3]",
        "spec.bans[0]: 'spiffe://other.example/peer-3' is not a peer: write its name, or spiffe://<trust domain>/<network \
         id>/<peer> for one of another network.",
    );
    check(
        "revoked: [{peer: peer-3, issuedBefore: '2026-13-01T00:00:00Z'}]",
        "spec.revoked[0].issuedBefore: '2026-13-01T00:00:00Z' is not a time: write it as 2026-12-17T10:00:00Z.",
    );
    check(
        "proxy: {url: 'http://al:secret@p:1'}",
        "spec.proxy.url: 'http://al:secret@p:1' is not a proxy: write http://host:port, environment or none; names and \
         passwords belong in spec.proxy.credentialsSecret.",
    );
    check(
        "proxy: {url: 'http://p:99999'}",
        "spec.proxy.url: 'p:99999' is not a valid proxy URL: the port must be 1-65535",
    );
    check(
        "proxy: {url: 'http://p', except: [10.0.0.0/99]}",
        "spec.proxy.except: '10.0.0.0/99' is not an IP address or range: write it as 192.0.2.7, 10.0.0.0/8 or \
         2001:db8::/32",
    );
    check("links: {compression: zstd}", "line 4: spec.links.compression: 'zstd' is not one of lz4, none.");
    check(
        "replicas: 2.5",
        "line 4: spec.replicas: 2.5 is a number with decimals, but this must be a whole number.",
    );
}

#[test]
fn sizes_that_are_none_or_outside_their_range_are_refused() {
    let rule = "is not a size: write a number and a unit, such as 64Mi, 20Gi, 500m or 2.";
    check("limits: {bodyBytesMax: big}", &format!("spec.limits.bodyBytesMax: 'big' {rule}"));
    check("storage: {size: -1}", &format!("spec.storage.size: '-1' {rule}"));
    check(
        "limits: {bodyBytesMax: 512}",
        "spec.limits.bodyBytesMax: 512 is out of range: give a size from 1Ki to 256Mi.",
    );
    check(
        "limits: {bodyBytesMax: 1Gi}",
        "spec.limits.bodyBytesMax: 1Gi is out of range: give a size from 1Ki to 256Mi.",
    );
    check(
        "retention: {age: 30s}",
        "spec.retention.age: 30s is out of range: give a duration from 1m to 87600h.",
    );
    check(
        "pools: [{name: edge, retention: {privateAge: 7s}}]",
        "spec.pools[0].retention.privateAge: 7s is out of range: give a duration from 1m to 87600h.",
    );
    check(
        "retention: {bytes: 1000}",
        "spec.retention.bytes: 1000 is out of range: give a size from 1Mi to 64Ti.",
    );
    check(
        "limits: {submitBytesMax: 5Gi}",
        "spec.limits.submitBytesMax: 5Gi is out of range: give a size from 1Mi to 4Gi.",
    );
    check(
        "limits: {cacheBytesMax: 65Gi}",
        "spec.limits.cacheBytesMax: 65Gi is out of range: give a size from 1Mi to 64Gi.",
    );
    check("storage: {size: 1Mi}", "spec.storage.size: 1Mi is out of range: give a size from 16Mi to 64Ti.");
}

#[test]
fn requests_above_their_limits_are_refused() {
    check(
        "resources: {requests: {cpu: 2, memory: 1Gi}, limits: {cpu: 500m, memory: 512Mi}}",
        "spec.resources.requests.cpu: 2 is above spec.resources.limits.cpu (500m): lower it, or raise the limit.\n\
         spec.resources.requests.memory: 1Gi is above spec.resources.limits.memory (512Mi): lower it, or raise the \
         limit.",
    );
}

#[test]
fn durations_that_are_none_or_outside_their_range_are_refused() {
    let rule = "is not a duration: write numbers with units, such as 500ms, 15s, 1h30m or 90d.";
    check("discovery: {refreshInterval: soon}", &format!("spec.discovery.refreshInterval: 'soon' {rule}"));
    check("retention: {age: 6M}", &format!("spec.retention.age: '6M' {rule}"));
    check(
        "discovery: {refreshInterval: 1.5}",
        "line 4: spec.discovery.refreshInterval: 1.5 is a number with decimals, but this must be a duration such as \
         30s, 15m or 90d.",
    );
    check(
        "discovery: {refreshInterval: 1m1h}",
        "spec.discovery.refreshInterval: '1m1h' is not a duration: write numbers with units, largest first, such as \
         30s, 15m, 1h30m or 90d.",
    );
    check(
        "discovery: {refreshInterval: 999ms}",
        "spec.discovery.refreshInterval: 999ms is out of range: give a duration from 1s to 24h.",
    );
    check(
        "discovery: {refreshInterval: 25h}",
        "spec.discovery.refreshInterval: 25h is out of range: give a duration from 1s to 24h.",
    );
    check(
        "discovery: {heartbeatInterval: 99ms}",
        "spec.discovery.heartbeatInterval: 99ms is out of range: give a duration from 100ms to 10m.",
    );
    check(
        "shutdown: {deadline: 11m}",
        "spec.shutdown.deadline: 11m is out of range: give a duration from 1s to 10m.",
    );
    check(
        "discovery: {heartbeatInterval: 1m, forgetAfter: 119s}",
        "spec.discovery.forgetAfter: 119s is shorter than twice spec.discovery.heartbeatInterval (1m), so peers would \
         be forgotten before they can answer: lengthen it.",
    );
}

#[test]
fn addresses_that_cannot_be_dialled_are_refused() {
    let rule = "is not an address: write host:port with a port from 1 to 65535, such as peers.example.org:7450, \
                192.0.2.1:7450 or [2001:db8::1]:7450.";
    for address in
        ["peers.example", "peers.example:0", "peers.example:65536", "https://a:1", "2001:db8::1:7450"]
    {
        check(
            &format!("bootstrap: {{addresses: ['{address}']}}"),
            &format!("spec.bootstrap.addresses[0]: '{address}' {rule}"),
        );
    }
    check(
        "bootstrap: {addresses: ['a:1', 'b:1', 'a:1']}",
        "spec.bootstrap.addresses[2]: 'a:1' is given twice: remove one.",
    );
    let many: Vec<String> = (1..=65).map(|port| format!("'a:{port}'")).collect();
    check(
        &format!("bootstrap: {{addresses: [{}]}}", many.join(", ")),
        "spec.bootstrap.addresses: has 65 entries; at most 64 are accepted.",
    );
}

#[test]
fn malformed_text_values_are_refused() {
    check(
        "networkId: Main_Ledger",
        "spec.networkId: 'Main_Ledger' is not a DNS label: use lower-case letters, digits and hyphens, and begin and \
         end with a letter or digit.",
    );
    check("networkId: ''", "spec.networkId: '' is empty: give a value, or remove the field.");
    check(
        "site: 'New York'",
        "spec.site: 'New York' is not one word: use letters, digits, hyphens, underscores and dots, and begin and \
         end with a letter or digit.",
    );
    check(
        "tls: {trustDomain: 'spiffe://a'}",
        "spec.tls.trustDomain: 'spiffe://a' is not a DNS name: use lower-case letters, digits, hyphens and dots, \
         such as ledger.example.",
    );
    check(
        "image: 'my image'",
        "spec.image: 'my image' is not a container image: write it as example.org/sorcha-peer:1.0.",
    );
    check(
        "log: {level: 'LOUD!'}",
        "spec.log.level: 'LOUD!' is not a log level: write error, warn, info, debug, trace or a filter such as \
         info,sorcha_peer=debug.",
    );
    check(
        "log: {level: 'loud'}",
        "spec.log.level: 'loud' is not a log level: use error, warn, info, debug, trace or off, or a filter such as \
         info,sorcha_peer::store=debug",
    );
    check(
        "storage: {className: Fast Disks}",
        "spec.storage.className: 'Fast Disks' is not an object's name: use lower-case letters, digits, hyphens and \
         dots, and begin and end with a letter or digit.",
    );
    let long = "a".repeat(64);
    check(
        &format!("networkId: {long}"),
        &format!("spec.networkId: '{long}' has more than 63 characters: shorten it."),
    );
}

#[test]
fn pools_that_do_not_fit_together_are_refused() {
    check(
        "pools: [{name: peers}]",
        "spec.pools[0].name: 'peers' is taken: the names peers and trust are reserved. Choose another name.",
    );
    check("pools: [{name: a}, {name: a}]", "spec.pools[1].name: 'a' is given twice: remove one.");
    check(
        "pools: [{name: zone-1}]",
        "spec.pools[0].name: 'zone-1' is not a pool's name: use lower-case letters, digits and hyphens, and begin and \
         end with a letter.",
    );
    check(
        "replicas: 6000, pools: [{name: a, replicas: 4001}]",
        "spec.replicas: with those of spec.pools makes 10001 peers; a network has 10000 at most.",
    );
    check(
        "pools: [{name: a, storage: {size: 1Mi}, resources: {requests: {cpu: 2}, limits: {cpu: 1}}}]",
        "spec.pools[0].storage.size: 1Mi is out of range: give a size from 16Mi to 64Ti.\n\
         spec.pools[0].resources.requests.cpu: 2 is above spec.pools[0].resources.limits.cpu (1): lower it, or raise the \
         limit.",
    );
    check(
        "pools: [{name: a, expose: {type: LoadBalancer}}]",
        "spec.pools[0].expose: needs an address, or perPeer: the network's own Service is exposed by spec.expose.",
    );
}

#[test]
fn settings_that_have_no_effect_or_cannot_work_are_refused() {
    check(
        "expose: {type: NodePort, address: 'peer-{ordinal}.example:7450'}",
        "spec.expose.address: 'peer-{ordinal}.example:7450' becomes peer-0.example:7450 for peer 0, whose port is not \
         from 30000 to 32767: choose another port, such as 3045{ordinal}.",
    );
    check(
        "replicas: 11, expose: {type: NodePort, address: 'a.example:3045{ordinal}'}",
        "spec.expose.address: gives each of 11 peers a Service of its own; the limit is 10. Divide them into pools.",
    );
    check(
        "replicas: 12, expose: {address: 'a.example:6553{ordinal}'}",
        "spec.expose.address: 'a.example:6553{ordinal}' becomes a.example:65536 for peer 6, whose port is not from 1 to \
         65535: choose another port.",
    );
    check(
        "expose: {address: 'a.example:7450'}",
        "spec.expose.address: 'a.example:7450' is not an address of peers: write host:port with {ordinal} once in the \
         host or at the end of the port, such as peer-{ordinal}.ledger.example:7450 or node.example:3045{ordinal}.",
    );
    check(
        "expose: {address: '10.0.0.{ordinal}:443', gateway: {name: edge}}",
        "spec.expose.gateway: needs an address with a name for each peer and one port, such as peer-{ordinal}.ledger.example:443.",
    );
    check(
        "expose: {address: 'p{ordinal}.a.example:443', gateway: {name: a}}, \
         pools: [{name: b, expose: {address: 'P{ordinal}.a.example:443', gateway: {name: a}}}]",
        "spec.pools[0].expose.address: p0.a.example is also the name of a peer of pool peers: give each pool names of its own.",
    );
    check(
        "expose: {type: LoadBalancer, loadBalancerSourceRanges: [192.0.2.7]}",
        "spec.expose.loadBalancerSourceRanges[0]: '192.0.2.7' is not a network: write it as 192.0.2.7/32, 10.0.0.0/8 or 2001:db8::/32.",
    );
    check(
        "expose: {loadBalancerClass: a}",
        "spec.expose.loadBalancerClass: needs type LoadBalancer: set that type, or remove this field.",
    );
    check(
        "replicas: 257, expose: {type: LoadBalancer, perPeer: true}",
        "spec.expose.perPeer: gives each of 257 peers a Service of its own; the limit is 256. Divide them into pools.",
    );
    check(
        "expose: {annotations: {a: b}}",
        "spec.expose.annotations: have no effect for type ClusterIP without an address.",
    );
    check(
        "placement: {tolerations: [{key: a, operator: Exists, value: b}]}",
        "spec.placement.tolerations[0]: has a value, which has no effect with operator Exists: remove it, or write \
         operator Equal.",
    );
    check(
        "networkPolicy: {enabled: false, metricsFrom: [{podLabels: {a: b}}]}",
        "spec.networkPolicy.metricsFrom: has no effect without spec.networkPolicy.enabled: set that, or remove this field.",
    );
    check(
        "networkPolicy: {metricsFrom: [{}]}",
        "spec.networkPolicy.metricsFrom[0]: selects no pods: set namespaceLabels or podLabels.",
    );
    check(
        "shutdown: {drainDeadline: 9s}, monitoring: {interval: 2h}",
        "spec.monitoring.interval: 2h is out of range: give a duration from 5s to 1h.\n\
         spec.shutdown.drainDeadline: 9s is out of range: give a duration from 10s to 24h.",
    );
}

#[test]
fn a_mistyped_address_that_is_no_name_of_a_peer_is_refused() {
    let way = "is not an IP address or range: write it as 192.0.2.7, 10.0.0.0/8 or 2001:db8::/32.";
    check("bans: [peer-3, 10.0.0/8]", &format!("spec.bans[1]: '10.0.0/8' {way}"));
    check("bans: ['2001:db8:::1']", &format!("spec.bans[0]: '2001:db8:::1' {way}"));
    check(
        "revoked: [{peer: 192.0.2.0/24}]",
        "spec.revoked[0].peer: '192.0.2.0/24' is not a peer: write its name, or spiffe://<trust domain>/<network \
         id>/<peer> for one of another network.",
    );
}

#[test]
fn all_problems_are_reported_at_once() {
    let message = refusal("Test", "replicas: -1, site: a b, shutdown: {deadline: 1ms}");
    let fields: Vec<&str> = message.lines().filter_map(|line| line.split(": ").next()).collect();
    assert_eq!(fields, ["metadata.name", "spec.replicas", "spec.shutdown.deadline", "spec.site"]);
}

#[test]
fn an_empty_value_beside_operator_exists_is_accepted_as_in_a_pod() {
    let spec = "{placement: {tolerations: [{key: a, operator: Exists, value: ''}]}}";
    let text = format!("apiVersion: {API_VERSION}\nkind: {KIND}\nmetadata: {{name: test}}\nspec: {spec}\n");
    validate(&load(&text).expect("it loads")).expect("it is valid");
}

#[test]
fn applications_that_peers_could_not_serve_are_refused() {
    let either = "spec.applications[0]: give either serviceAccount, for pods of this cluster, or tokenSecret, for other callers.";
    check("applications: [{name: a}]", either);
    check("applications: [{name: a, tokenSecret: a, serviceAccount: {name: a}}]", either);
    check(
        "applications: [{name: a, serviceAccount: {name: web}}, {name: b, serviceAccount: {namespace: default, name: web}}]",
        "spec.applications[1].serviceAccount: 'default/web' is also used by application a: give each application its own.",
    );
    check(
        "applications: [{name: a, tokenSecret: t}, {name: a, tokenSecret: u}]",
        "spec.applications[1].name: 'a' is given twice: remove one.",
    );
    check(
        "applications: [{name: a, tokenSecret: t, pool: edge}]",
        "spec.applications[0].pool: 'edge' is not a pool of this network: write one of peers.",
    );
    check(
        "exposeApplications: {hosts: ['api.example:7453']}",
        "spec.exposeApplications.hosts[0]: 'api.example:7453' is neither a DNS name in lower case nor an IP address: write the host \
         alone, such as ledger.example.org.",
    );
    check(
        "pools: [{name: peers-api}], applications: [{name: a, tokenSecret: t}]",
        "spec.pools[0].name: 'peers-api' gives this pool the name of the Service for the applications of pool peers: move those applications to another pool.",
    );
    check(
        "podTemplate: {spec: {containers: [{name: c, ports: [{containerPort: 7453}]}]}}, applications: [{name: a, tokenSecret: t}]",
        "spec.podTemplate: has a container on port 7453, on which the peer serves applications: choose another.",
    );
}

#[test]
fn more_roots_of_partners_than_a_peer_accepts_are_refused() {
    let validate_with = |retired_counts: [usize; 3]| {
        let mut manifest = load(sorcha_crds::EVERYTHING).expect("the example is right");
        let example = manifest.spec.partners.remove(0);
        manifest.spec.tls.federated.clone_from(&example.roots);
        manifest.spec.partners.clear();
        for (country, count) in ["us", "de", "fr"].into_iter().zip(retired_counts) {
            let mut partner = example.clone();
            partner.trust_domain = format!("{country}.acme.example");
            partner.retired_roots = vec![example.retired_roots[0].clone(); count];
            manifest.spec.partners.push(partner);
        }
        validate(&manifest).map(drop).map_err(|invalid| invalid.to_string())
    };
    assert_eq!(validate_with([20, 20, 2]), Ok(()));
    let refusal = validate_with([20, 20, 3]).expect_err("one too many");
    assert!(refusal.starts_with("spec.partners: has 47 roots"), "{refusal}");
}

/// Each case has a spec, a value for its `@` that is accepted, and a value that is refused.
#[test]
fn the_nearest_right_value_is_accepted() {
    for (spec, right, wrong) in [
        ("replicas: 6000, pools: [{name: a, replicas: @}]", "4000", "4001"),
        ("replicas: @, expose: {type: LoadBalancer, perPeer: true}", "256", "257"),
        ("replicas: @, expose: {type: NodePort, address: 'a.example:3045{ordinal}'}", "10", "11"),
        ("expose: {type: NodePort, address: '@'}", "a:3045{ordinal}", "a{ordinal}:30450"),
        ("expose: {type: @, annotations: {a: b}}", "LoadBalancer", "ClusterIP"),
        ("expose: {annotations: {@}}", "", "a: b"),
        ("expose: {address: '@', gateway: {name: a}}", "a{ordinal}:443", "a:44{ordinal}"),
        ("pools: [{name: a, expose: {type: LoadBalancer, perPeer: @}}]", "true", "false"),
        ("discovery: {heartbeatInterval: 1m, forgetAfter: @}", "120s", "119s"),
        ("resources: {requests: {cpu: @}, limits: {cpu: 1}}", "1000m", "1001m"),
        ("placement: {tolerations: [{operator: @}]}", "Exists", "Equal"),
        ("placement: {tolerations: [{key: a, tolerationSeconds: 1, effect: @}]}", "NoExecute", "NoSchedule"),
        ("networkPolicy: {enabled: @, openPorts: [80]}", "true", "false"),
        ("networkPolicy: {metricsFrom: [{@}]}", "podLabels: {a: b}", ""),
        ("podTemplate: {spec: {terminationGracePeriodSeconds: @}}", "15", "14"),
        ("podTemplate: {metadata: @}", "{}", "5"),
        ("podTemplate: {spec: {containers: [{name: a, ports: [{name: @}]}]}}", "web", "admin"),
        ("registers: [{name: a, members: [test-*], retention: {age: @}}]", "36500d", "36501d"),
        ("registers: [{name: a, members: [test-*, @]}]", "laptop", "test-*"),
        ("registers: [{name: a, members: [test-*, laptop], writers: [@]}]", "laptop", "other"),
        ("replicas: @, registers: [{name: a, members: [laptop]}]", "0", "1"),
        ("replicas: @, registers: [{name: a, members: [test-peers-0], writers: [test-*]}]", "1", "2"),
        ("replicas: @, hold: [a]", "0", "1"),
        ("hold: [a], pools: [{name: a, replicas: @}]", "1", "0"),
        ("hold: [a], bootstrap: {addresses: [@]}", "'a:1'", ""),
        ("bans: ['spiffe://a.example/@/b']", "net", "n.t"),
        ("bans: ['spiffe://@/net/b']", "a.example", ""),
        ("backup: {to: 's3://a/@', serviceAccountName: a, keySecret: a}", "b", ".."),
        ("exposeApplications: {hosts: ['@.example']}", "*", "a.*"),
        (
            "applications: [{name: a, tokenSecret: a}], podTemplate: {spec: {volumes: [{name: @}]}}",
            "a",
            "sorcha-applications",
        ),
    ] {
        let is_valid = |value: &str| {
            let spec = spec.replace('@', value);
            let text = format!(
                "apiVersion: {API_VERSION}\nkind: {KIND}\nmetadata: {{name: test}}\nspec: {{{spec}}}\n"
            );
            load(&text).is_ok_and(|manifest| validate(&manifest).is_ok())
        };
        assert_eq!([right, wrong].map(is_valid), [true, false], "{spec}");
    }
}
