//! Reads the files that `recover` is given: the manifest, exported Secrets and old roots.

use std::collections::BTreeMap;
use std::path::Path;

use serde_json::Value;
use sorcha_cli::Failure;
use sorcha_operator_services::manifest::validate;
use sorcha_pki::TrustBundle;

use super::args::RecoverArgs;
use super::objects::name_of;

/// The metadata that an export passes on. With its old `ownerReferences`, Kubernetes would delete the
/// restored object at once.
const RESTORED_METADATA: [&str; 4] = ["name", "namespace", "labels", "annotations"];

#[derive(Default)]
pub(super) struct RecoveryFiles {
    pub(super) network: Option<Value>,
    pub(super) namespace: Option<Value>,
    pub(super) secrets: BTreeMap<String, Value>,
    /// Kind and name of each object that `recover` does not create.
    pub(super) other_objects: Vec<String>,
    pub(super) roots: TrustBundle,
}

impl RecoveryFiles {
    pub(super) fn read(args: &RecoverArgs) -> Result<Self, Failure> {
        let refuse = |path: &Path, why: String| Failure::Usage(format!("{}: {why}", path.display()));
        let mut files = Self::default();
        for path in &args.files {
            let text = sorcha_text::read_text_input(path).map_err(Failure::usage)?;
            files.add_text(&text).map_err(|why| refuse(path, why))?;
        }
        if let Some(path) = &args.roots_file {
            let pem = sorcha_text::file::read_input(path).map_err(Failure::usage)?;
            files.roots = TrustBundle::from_pem(&pem).map_err(|error| refuse(path, error.to_string()))?;
        }
        Ok(files)
    }

    fn add_text(&mut self, text: &str) -> Result<(), String> {
        let options = serde_saphyr::options! { strict_booleans: true };
        // The further lines of the error quote the file, which may hold a key.
        let mut documents: Vec<Value> = serde_saphyr::from_multiple_with_options(text, options)
            .map_err(|error| error.to_string().lines().next().unwrap_or_default().to_owned())?;
        documents.retain(|document| !document.is_null());
        if documents.is_empty() {
            return Err("the file is empty".to_owned());
        }
        documents.into_iter().try_for_each(|document| self.add_object(document))
    }

    fn add_object(&mut self, mut object: Value) -> Result<(), String> {
        if let Some(items) = object["items"].as_array() {
            return items.iter().try_for_each(|item| self.add_object(item.clone()));
        }
        let name = name_of(&object).to_owned();
        let kind = object["kind"].as_str().unwrap_or_default().to_owned();
        let Some(fields) = object.as_object_mut().filter(|_| !kind.is_empty() && !name.is_empty()) else {
            return Err(
                "this is no Kubernetes object with a kind and a name. For certificates, use --roots-file"
                    .to_owned(),
            );
        };
        fields.remove("status");
        if let Some(metadata) = object["metadata"].as_object_mut() {
            metadata.retain(|field, _| RESTORED_METADATA.contains(&field.as_str()));
        }
        let earlier = match kind.as_str() {
            sorcha_crds::KIND => {
                let manifest = sorcha_crds::load(&object.to_string()).map_err(|error| error.to_string())?;
                validate(&manifest).map_err(|error| error.to_string())?;
                self.network.replace(object)
            }
            "Namespace" => self.namespace.replace(object),
            "Secret" => self.secrets.insert(name.clone(), object),
            _ => {
                self.other_objects.push(format!("{kind} {name}"));
                None
            }
        };
        earlier.map_or(Ok(()), |earlier| {
            Err(format!("{kind} {name} follows {kind} {}: give only one of them", name_of(&earlier)))
        })
    }

    /// The namespace that `--namespace` or the files name. All of them must agree.
    pub(super) fn choose_namespace(&self, flag: Option<&str>) -> Result<Option<String>, Failure> {
        let objects = self.network.iter().chain(self.secrets.values());
        let of_objects = objects.filter_map(|object| object["metadata"]["namespace"].as_str());
        let mut named: Vec<&str> = of_objects.chain(self.namespace.iter().map(name_of)).collect();
        named.extend(flag);
        named.dedup();
        match named.as_slice() {
            [one, other, ..] => Err(Failure::Usage(format!(
                "the files and --namespace name both {one} and {other}: use only the namespace that the network had"
            ))),
            named => Ok(named.first().map(ToString::to_string)),
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn an_export_loses_its_owner_and_must_be_of_the_same_namespace() {
        let metadata = json!({"name": "a-ca", "namespace": "shop", "uid": "1", "ownerReferences": [{}]});
        let list = json!({"kind": "List", "items": [{"kind": "Secret", "metadata": metadata}]});
        let mut files = RecoveryFiles::default();
        files.add_text(&list.to_string()).unwrap();
        assert_eq!(files.secrets["a-ca"]["metadata"], json!({"name": "a-ca", "namespace": "shop"}));
        assert_eq!(files.choose_namespace(None).unwrap().as_deref(), Some("shop"));
        assert!(files.choose_namespace(Some("other")).is_err());
    }

    #[test]
    fn a_wrong_file_is_refused() {
        let mistyped = sorcha_crds::QUICKSTART.replace("replicas:", "replica:");
        let twice = [sorcha_crds::QUICKSTART; 2].join("\n---\n");
        for text in ["", "[1]", "-----BEGIN CERTIFICATE-----", "{kind: Secret}", "{", &mistyped, &twice] {
            assert!(RecoveryFiles::default().add_text(text).is_err(), "{text}");
        }
        RecoveryFiles::default().add_text(sorcha_crds::QUICKSTART).unwrap();
    }
}
