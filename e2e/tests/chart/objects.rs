//! Checks that the chart's rendered objects are consistent with one another.

use anyhow::{Context as _, ensure};
use serde_json::Value;
use sorcha_e2e::{helm, programs, prometheus, skip};

use crate::{KUBERNETES, matrix, of_kind, rendered, with_every_helm};

/// `--values` of a file in the chart's `ci`.
fn values(name: &str) -> Vec<String> {
    let file = helm::chart().join(format!("ci/{name}-values.yaml"));
    vec!["--values".to_owned(), file.to_string_lossy().into_owned()]
}

/// The only object of a kind.
fn one<'a>(objects: &'a [Value], kind: &str) -> anyhow::Result<&'a Value> {
    let found = of_kind(objects, kind);
    ensure!(found.len() == 1, "{} objects of kind {kind}", found.len());
    Ok(found[0])
}

#[test]
fn the_default_objects_match_the_snapshot() -> anyhow::Result<()> {
    with_every_helm(|helm| {
        let mut objects = rendered(helm, KUBERNETES[0], &[])?;
        // The CRD has a snapshot test in its own crate, and `rollback.rs` tests its policies.
        objects.retain(|object| object["metadata"]["labels"]["app.kubernetes.io/component"] != "definition");
        let key = |object: &Value| format!("{} {}", object["kind"], object["metadata"]["name"]);
        objects.sort_by_key(key);
        let mut text = String::new();
        for object in &objects {
            text.push_str("---\n");
            text.push_str(&serde_saphyr::to_string(object)?);
        }
        insta::assert_snapshot!("default", text);
        Ok(())
    })
}

#[test]
fn both_majors_of_helm_render_the_same() -> anyhow::Result<()> {
    let helms = match helm::helms()? {
        Ok(helms) if helms.len() > 1 => helms,
        _ => skip!("there is only one Helm: run `cargo xtask chart --prepare`"),
    };
    for (name, more) in matrix()? {
        let first = rendered(&helms[0], KUBERNETES[1], &more)?;
        for helm in &helms[1..] {
            ensure!(rendered(helm, KUBERNETES[1], &more)? == first, "{name}: {} differs", helm.version());
        }
    }
    Ok(())
}

#[test]
fn every_selector_matches_the_pods() -> anyhow::Result<()> {
    with_every_helm(|helm| {
        for (name, more) in matrix()? {
            let objects = rendered(helm, KUBERNETES[0], &more)?;
            let deployment = one(&objects, "Deployment")?;
            let template = &deployment["spec"]["template"];
            let labels = template["metadata"]["labels"].as_object().context("pods have labels")?;
            let mut selectors = vec![&deployment["spec"]["selector"]["matchLabels"]];
            for kind in ["PodDisruptionBudget", "PodMonitor"] {
                selectors
                    .extend(of_kind(&objects, kind).iter().map(|o| &o["spec"]["selector"]["matchLabels"]));
            }
            selectors.extend(of_kind(&objects, "Service").iter().map(|o| &o["spec"]["selector"]));
            let policies = of_kind(&objects, "NetworkPolicy");
            selectors.extend(policies.iter().map(|o| &o["spec"]["podSelector"]["matchLabels"]));
            for selector in selectors {
                let wanted = selector.as_object().context("a selector has labels")?;
                let finds =
                    !wanted.is_empty() && wanted.iter().all(|(key, value)| labels.get(key) == Some(value));
                ensure!(finds, "{name}: {selector} does not find {labels:?}");
                let smoke = of_kind(&objects, "Pod");
                let found = smoke.iter().any(|pod| {
                    wanted.iter().all(|(key, value)| pod["metadata"]["labels"].get(key) == Some(value))
                });
                ensure!(!found, "{name}: {selector} finds the pod of `helm test`");
            }
            for monitor in of_kind(&objects, "ServiceMonitor") {
                let wanted = &monitor["spec"]["selector"]["matchLabels"];
                for service in of_kind(&objects, "Service") {
                    let has = |(key, value)| service["metadata"]["labels"].get(key) == Some(value);
                    let is_chosen = wanted.as_object().is_some_and(|wanted| wanted.iter().all(has));
                    let has_metrics = service["spec"]["ports"][0]["name"] == "metrics";
                    ensure!(is_chosen == has_metrics, "{name}: {wanted} and {}", service["metadata"]["name"]);
                }
            }
        }
        Ok(())
    })
}

#[test]
fn a_namespaced_installation_has_no_rights_elsewhere() -> anyhow::Result<()> {
    with_every_helm(|helm| {
        let everywhere = rendered(helm, KUBERNETES[0], &[])?;
        let namespaced = rendered(helm, KUBERNETES[0], &values("namespaced"))?;
        let role = one(&namespaced, "ClusterRole")?;
        let cluster_scoped = ["nodes", "persistentvolumes", "storageclasses"];
        let resources = role["rules"].as_array().into_iter().flatten().map(|rule| &rule["resources"][0]);
        ensure!(resources.eq(&cluster_scoped), "{}", role["rules"]);

        let rules = |objects: &[Value], kind: &str, namespace: Option<&str>| -> Option<Value> {
            let fits = |object: &&&Value| {
                let metadata = &object["metadata"];
                metadata["namespace"].as_str() == namespace
                    && metadata["name"] == "sorcha-system-sorcha-operator"
            };
            of_kind(objects, kind).iter().find(fits).map(|object| object["rules"].clone())
        };
        let mut wanted = rules(&everywhere, "ClusterRole", None).context("a ClusterRole has the rights")?;
        let wanted = wanted.as_array_mut().context("rules are a list")?;
        // Leave out the cluster-scoped resources.
        wanted.retain(|rule| {
            cluster_scoped.iter().chain(&["tokenreviews"]).all(|it| rule["resources"][0] != *it)
        });
        ensure!(wanted.len() > 5, "{wanted:?}");
        for namespace in ["ledger", "trade"] {
            let has = rules(&namespaced, "Role", Some(namespace)).context("a Role per namespace")?;
            ensure!(has.as_array() == Some(wanted), "{namespace}: {has}");
        }
        let watched = environment(one(&namespaced, "Deployment")?, "SORCHA_WATCH_NAMESPACES");
        ensure!(watched.as_deref() == Some("ledger,trade"), "{watched:?}");
        ensure!(environment(one(&everywhere, "Deployment")?, "SORCHA_WATCH_NAMESPACES").is_none());
        Ok(())
    })
}

/// The value of a variable of the operator's container.
fn environment(deployment: &Value, name: &str) -> Option<String> {
    let all = deployment["spec"]["template"]["spec"]["containers"][0]["env"].as_array()?;
    let found = all.iter().find(|variable| variable["name"] == name)?;
    found["value"].as_str().map(str::to_owned)
}

#[test]
fn openshift_gives_the_pods_their_ids() -> anyhow::Result<()> {
    with_every_helm(|helm| {
        let context = |kind: &str, more: &[&str]| {
            let objects = helm.template(KUBERNETES[0], more)?;
            let object = one(&objects, kind)?;
            let pod = if kind == "Pod" { &object["spec"] } else { &object["spec"]["template"]["spec"] };
            anyhow::Ok(pod["securityContext"].clone())
        };
        let openshift = ["--api-versions", "security.openshift.io/v1"];
        for kind in ["Deployment", "Pod"] {
            ensure!(context(kind, &[])?["runAsUser"] == 65532, "{kind}");
            let given = context(kind, &openshift)?;
            ensure!(given["runAsUser"].is_null() && given["runAsGroup"].is_null(), "{kind}: {given}");
            ensure!(
                given["runAsNonRoot"] == true && given["seccompProfile"]["type"] == "RuntimeDefault",
                "{given}"
            );
            let own = [&openshift[..], &["--set", "podSecurityContext.runAsUser=1000730000"]].concat();
            ensure!(context(kind, &own)?["runAsUser"] == 1_000_730_000, "an explicit user id is kept");
        }
        Ok(())
    })
}

#[test]
fn nothing_is_allowed_by_a_star() -> anyhow::Result<()> {
    with_every_helm(|helm| {
        for (name, more) in matrix()? {
            let objects = rendered(helm, KUBERNETES[0], &more)?;
            for kind in ["ClusterRole", "Role"] {
                for role in of_kind(&objects, kind) {
                    ensure!(!role["rules"].to_string().contains('*'), "{name}: {}", role["rules"]);
                }
            }
        }
        Ok(())
    })
}

#[test]
fn every_variable_is_one_that_the_operator_reads() -> anyhow::Result<()> {
    let help = programs::operator(&["run", "--help"])?.ok()?.text();
    with_every_helm(|helm| {
        for (name, more) in matrix()? {
            let objects = rendered(helm, KUBERNETES[0], &more)?;
            let variables = &one(&objects, "Deployment")?["spec"]["template"]["spec"]["containers"][0]["env"];
            let names = variables.as_array().context("it has variables")?.iter();
            for variable in names.filter_map(|variable| variable["name"].as_str()) {
                let read = help.contains(&format!("[env: {variable}="));
                ensure!(read || !variable.starts_with("SORCHA_"), "{name}: {variable} is unused");
            }
        }
        Ok(())
    })
}

#[test]
fn the_test_of_helm_is_one_that_the_program_knows() -> anyhow::Result<()> {
    let help = programs::operator(&["smoke", "--help"])?.ok()?.text();
    with_every_helm(|helm| {
        for (name, more) in matrix()? {
            let objects = rendered(helm, KUBERNETES[0], &more)?;
            let args = &one(&objects, "Pod")?["spec"]["containers"][0]["args"];
            let args: Vec<&str> = args.as_array().into_iter().flatten().filter_map(Value::as_str).collect();
            ensure!(args.first() == Some(&"smoke"), "{name}: {args:?}");
            for arg in &args[1..] {
                let flag = arg.split('=').next().unwrap_or_default();
                ensure!(help.contains(&format!("{flag} <")), "{name}: smoke knows no {flag}");
            }
        }
        Ok(())
    })
}

#[test]
fn alerts_and_dashboards_arrive_as_they_are_in_the_files() -> anyhow::Result<()> {
    let file = helm::documents(&std::fs::read_to_string(prometheus::alerts_file())?)?.remove(0);
    with_every_helm(|helm| {
        let objects = rendered(helm, KUBERNETES[0], &values("everything"))?;
        let rule = one(&objects, "PrometheusRule")?;
        let runbooks = "https://wiki.example/sorcha/runbooks";
        let wanted = file["groups"].to_string().replace("docs/runbooks.md", runbooks);
        let wanted: Value = serde_json::from_str(&wanted)?;
        ensure!(rule["spec"]["groups"] == wanted, "the alerts are not those of the file");
        let held = of_kind(&objects, "ConfigMap");
        for name in ["applications", "machines", "network", "operator", "peer"] {
            let key = format!("sorcha-{name}.json");
            let text = held.iter().find_map(|map| map["data"][&key].as_str());
            let page: Value = serde_json::from_str(text.with_context(|| format!("no {key}"))?)?;
            ensure!(page == prometheus::dashboard(name)?, "{key} is not the file");
        }
        let found = held.iter().filter(|map| map["metadata"]["labels"]["grafana_dashboard"] == "1").count();
        ensure!(found == 5, "Grafana's sidecar finds {found} dashboards");
        Ok(())
    })
}

#[test]
fn an_installer_without_cluster_wide_permissions_needs_none_for_gateways() -> anyhow::Result<()> {
    with_every_helm(|helm| {
        let values = ["--set", "watchNamespaces={ledger},crds.install=false,rbac.storageClasses=false"];
        let text = Value::from(helm.template(KUBERNETES[0], &values)?).to_string();
        assert!(text.contains("tlsroutes") && !text.contains("gateways"), "{text}");
        Ok(())
    })
}
