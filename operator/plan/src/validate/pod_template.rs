//! Validates a manifest's `podTemplate`, as documented in docs/reference/manifest.md. Unknown fields are left
//! to the API server.

use serde_json::Value;
use sorcha_crds::Problem;

use crate::names::{CONTAINER, ORDINAL_VARIABLE, PORT_ADMIN, PORT_API, PORT_PEER};

/// Longest `podTemplate` as JSON, in bytes. An annotation holds the merged template, and all annotations of
/// an object may have 256 KiB.
const BYTES_MAX: usize = 64 * 1024;

/// Volumes of the peer.
const VOLUMES: [&str; 4] = ["config", "tls", "state", "proxy"];

/// Folders of the peer.
const FOLDERS: [&str; 3] = ["/etc/sorcha", "/run/sorcha", "/var/lib/sorcha"];

/// Fields of a pod that are not allowed here, with the alternative.
const REFUSED: &[(&str, &str)] = &[
    ("activeDeadlineSeconds", "peers must run without a time limit: remove this field."),
    ("ephemeralContainers", "add ephemeral containers to a running pod with `kubectl debug`."),
    ("hostIPC", "peers must be isolated from their node: remove this field."),
    ("hostNetwork", "peers have addresses of their own: use expose to reach them from outside."),
    ("hostPID", "peers must be isolated from their node: remove this field."),
    ("hostname", "a peer takes its name from its pod: remove this field."),
    ("nodeName", "use placement.nodeSelector."),
    ("nodeSelector", "use placement.nodeSelector."),
    ("priorityClassName", "use placement.priorityClassName."),
    ("restartPolicy", "pods of a StatefulSet are always started again: remove this field."),
    ("subdomain", "a peer is found by its pool's Service: remove this field."),
    ("tolerations", "use placement.tolerations."),
];

/// Prefixes of labels and annotations that belong to the operator and Kubernetes.
const KEYS: [&str; 5] = [
    "app.kubernetes.io/",
    "sorcha.org/",
    "statefulset.kubernetes.io/",
    "apps.kubernetes.io/",
    "controller-revision",
];

/// Problems of a `podTemplate`. `grace_seconds` is the time that the peer needs to stop.
pub(super) fn problems(path: &str, template: &Value, grace_seconds: u64) -> Vec<Problem> {
    let mut check = Check { problems: Vec::new() };
    let bytes = template.to_string().len();
    if bytes > BYTES_MAX {
        check.add(path, format!("has {bytes} bytes as JSON; at most {BYTES_MAX} are allowed."));
        return check.problems;
    }
    for (name, part) in check.fields(path, template) {
        let path = format!("{path}.{name}");
        match name.as_str() {
            "metadata" => check.metadata(&path, part),
            "spec" => check.spec(&path, part, grace_seconds),
            _ => check.add(&path, "there is no such field here; it has metadata and spec, as a pod has."),
        }
    }
    check.problems
}

struct Check {
    problems: Vec<Problem>,
}

impl Check {
    fn add(&mut self, path: &str, message: impl Into<String>) {
        self.problems.push(Problem::new(path, message));
    }

    fn fields<'a>(&mut self, path: &str, value: &'a Value) -> Vec<(&'a String, &'a Value)> {
        let fields = value.as_object();
        if fields.is_none() && !value.is_null() {
            self.add(path, "must be a group of fields.");
        }
        fields.into_iter().flatten().collect()
    }

    fn items<'a>(&mut self, path: &str, value: &'a Value) -> Vec<(String, &'a Value)> {
        let items = value.as_array();
        if items.is_none() && !value.is_null() {
            self.add(path, "must be a list: one `- entry` on each line.");
        }
        let mut named = Vec::new();
        for (index, item) in items.into_iter().flatten().enumerate() {
            let path = format!("{path}[{index}]");
            if item["name"].is_string() {
                named.push((path, item));
            } else {
                self.add(&path, "must be a group of fields with a name.");
            }
        }
        named
    }

    fn metadata(&mut self, path: &str, metadata: &Value) {
        for (kind, entries) in self.fields(path, metadata) {
            let path = format!("{path}.{kind}");
            if kind != "labels" && kind != "annotations" {
                self.add(&path, "is not allowed: set only labels and annotations here.");
                continue;
            }
            for (key, value) in self.fields(&path, entries) {
                if !value.is_string() {
                    self.add(&format!("{path}.{key}"), format!("{value} must be text: write it in quotes."));
                }
                if KEYS.iter().any(|prefix| key.starts_with(prefix)) {
                    self.add(&format!("{path}.{key}"), "is reserved for the operator: choose another key.");
                }
            }
        }
    }

    fn spec(&mut self, path: &str, spec: &Value, grace_seconds: u64) {
        for (name, value) in self.fields(path, spec) {
            let here = format!("{path}.{name}");
            if let Some((_, instead)) = REFUSED.iter().find(|(refused, _)| refused == name) {
                self.add(&here, format!("is not allowed here: {instead}"));
                continue;
            }
            match name.as_str() {
                "containers" | "initContainers" => self.containers(&here, value, name == "containers"),
                "volumes" => {
                    for (path, volume) in self.items(&here, value) {
                        let name = &volume["name"];
                        if VOLUMES.iter().any(|own| name == own) {
                            self.add(&path, format!("{name} is a volume of the peer: choose another name."));
                        }
                    }
                }
                "terminationGracePeriodSeconds" if value.as_u64().is_none_or(|it| it < grace_seconds) => {
                    let message = format!(
                        "{value} is less than the {grace_seconds} seconds that the peer may take to stop \
                         (spec.shutdown.deadline and 5 s): raise it."
                    );
                    self.add(&here, message);
                }
                _ => {}
            }
        }
    }

    fn containers(&mut self, path: &str, containers: &Value, may_name_peer: bool) {
        let mut names = Vec::new();
        for (path, container) in self.items(path, containers) {
            let name = &container["name"];
            if names.contains(&name) {
                self.add(&path, format!("{name} is given twice: choose another name."));
            }
            names.push(name);
            if name != CONTAINER {
                self.ports(&path, &container["ports"]);
            } else if may_name_peer {
                self.peer(&path, container);
            } else {
                self.add(&path, "\"peer\" is the peer's own container: choose another name.");
            }
        }
    }

    fn ports(&mut self, path: &str, ports: &Value) {
        for (index, port) in ports.as_array().into_iter().flatten().enumerate() {
            let path = format!("{path}.ports[{index}]");
            let number = port["containerPort"].as_u64().unwrap_or_default();
            let is_own = [PORT_PEER, PORT_API, PORT_ADMIN].iter().any(|own| u64::from(*own) == number);
            if is_own || port["name"] == "peer" || port["name"] == "admin" {
                let message = "is a port of the peer, which runs in the same pod: choose another port.";
                self.add(&path, format!("{port} {message}"));
            }
        }
    }

    fn peer(&mut self, path: &str, container: &Value) {
        for (name, value) in self.fields(path, container) {
            let here = format!("{path}.{name}");
            match name.as_str() {
                "name" | "envFrom" | "imagePullPolicy" => {}
                "env" => {
                    for (path, variable) in self.items(&here, value) {
                        let name = variable["name"].as_str().unwrap_or_default();
                        if name.starts_with("SORCHA_") || name == ORDINAL_VARIABLE {
                            let message = "is reserved for the operator: use the fields of the manifest.";
                            self.add(&path, format!("{name} {message}"));
                        }
                    }
                }
                "volumeMounts" => {
                    for (path, mount) in self.items(&here, value) {
                        let folder = mount["mountPath"].as_str().unwrap_or_default();
                        if FOLDERS.iter().any(|own| folder.starts_with(own)) {
                            let message = "is inside a directory that the peer uses: choose another path.";
                            self.add(&path, format!("{folder} {message}"));
                        }
                    }
                }
                _ => {
                    let message = "cannot be set on the peer container: set only env, envFrom, volumeMounts and \
                                   imagePullPolicy here, the image in spec.image, and resources in the pool.";
                    self.add(&here, message);
                }
            }
        }
    }
}
