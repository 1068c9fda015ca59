//! What simulated peers can find: the addresses in the ConfigMaps that the operator has applied, resolved
//! through its headless Services.

use std::collections::BTreeMap;

use serde_json::Value;
use sorcha_operator_plan::names::{LABEL_POOL, PORT_PEER};

/// The last applied form of each ConfigMap and headless Service.
#[derive(Debug, Default)]
pub(crate) struct AddressBook {
    /// By pool: the pod and the Service of each address in its files.
    seeds: BTreeMap<String, Vec<(String, String)>>,
    /// By Service: the pool whose pods it gives names.
    services: BTreeMap<String, String>,
}

impl AddressBook {
    /// Notes an object that the operator has applied.
    pub(crate) fn record(&mut self, object: &Value) {
        let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
        let metadata = &object["metadata"];
        if let Some(files) = object["data"].as_object() {
            let suffix = format!(".{}.svc:{PORT_PEER}", text(&metadata["namespace"]));
            let words = files.values().filter_map(Value::as_str).flat_map(str::split_whitespace);
            let hosts =
                words.filter_map(|word| word.trim_matches('"').strip_suffix(&suffix)?.split_once('.'));
            let seeds = hosts.map(|(pod, service)| (pod.to_owned(), service.to_owned()));
            self.seeds.insert(text(&metadata["labels"][LABEL_POOL]), seeds.collect());
        } else if object["spec"]["clusterIP"] == "None" && object["spec"]["publishNotReadyAddresses"] == true
        {
            self.services.insert(text(&metadata["name"]), text(&object["spec"]["selector"][LABEL_POOL]));
        }
    }

    /// The name and the pool of each pod that the peers of `pool` dial.
    pub(crate) fn resolve_seeds(&self, pool: &str) -> impl Iterator<Item = (&String, &String)> {
        let seeds = self.seeds.get(pool).into_iter().flatten();
        seeds.filter_map(|(pod, service)| Some((pod, self.services.get(service)?)))
    }
}
