//! Reads a manifest from YAML text. Errors name the line and the field, and say what to do.
//!
//! This checks fields and their types. [`crate::bounds`] checks ranges, lengths and patterns, and
//! `sorcha-operator-plan` the rules between fields.

mod shape;
mod spellings;

use serde_json::Value as Json;
use sorcha_text::{YamlNode, YamlValue, read_yaml};

use crate::crd::Resource;
use crate::problem::Problem;
use crate::{API_VERSION, APPLICATION_KIND, GROUP, KIND, SorchaApplication, SorchaPeerNetwork};

/// Longest manifest in bytes: the default limit of etcd.
const MANIFEST_BYTES_MAX: usize = 1_572_864;

/// Why a text is not a manifest.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ManifestError {
    /// The text is longer than an API server accepts.
    #[error("the manifest has {0} bytes; the limit is {MANIFEST_BYTES_MAX}.")]
    TooLong(usize),
    /// The text has no document.
    #[error("the manifest is empty; crds/examples/quickstart.yaml shows one.")]
    Empty,
    /// The text has more than one network; their names.
    #[error(
        "the manifest holds {} networks ({}); this command reads one at a time: put each into a file of its own.",
        .0.len(),
        .0.join(", ")
    )]
    SeveralNetworks(Vec<String>),
    /// The text has a declared application of this name, but no network.
    #[error(
        "SorchaApplication {0} comes without a network: put the SorchaPeerNetwork into the same file, or check the \
         application with `kubectl apply --dry-run=server`."
    )]
    OnlyApplication(String),
    /// Some fields are wrong.
    #[error("{}", Problem::list(.0))]
    Fields(Vec<Problem>),
}

/// The objects of a YAML file.
#[derive(Debug, Clone, PartialEq)]
pub struct Manifest {
    /// The one network in it.
    pub network: SorchaPeerNetwork,
    /// The declared applications beside it.
    pub applications: Vec<SorchaApplication>,
    /// Objects of other kinds, such as `ConfigMap settings`; a Namespace is not mentioned.
    pub other_objects: Vec<String>,
}

/// Reads the network of a text, as [`load_file`] does, and ignores other objects.
pub fn load(text: &str) -> Result<SorchaPeerNetwork, ManifestError> {
    load_file(text).map(|manifest| manifest.network)
}

/// Reads a text with one network, alone, beside other objects or in a `List`. What is left out (or null)
/// takes its default. Fields, types, `apiVersion` and `kind` are right afterwards; ranges and rules are not
/// checked yet.
pub fn load_file(text: &str) -> Result<Manifest, ManifestError> {
    if text.len() > MANIFEST_BYTES_MAX {
        return Err(ManifestError::TooLong(text.len()));
    }
    let documents = read_yaml(text).map_err(|error| {
        let message = format!("{error}.");
        ManifestError::Fields(vec![Problem::at(error.line.unwrap_or_default(), "manifest", message)])
    })?;
    let documents = documents.into_iter().flat_map(items);
    let (applications, documents): (Vec<YamlNode>, Vec<YamlNode>) =
        documents.partition(|document| text_of(document, "kind") == Some(APPLICATION_KIND));
    let (mut networks, mut others): (Vec<YamlNode>, Vec<YamlNode>) =
        documents.into_iter().partition(may_be_network);
    if let Some(application) = applications.first().filter(|_| networks.is_empty()) {
        return Err(ManifestError::OnlyApplication(name_of(application)));
    }
    others.retain(|other| text_of(other, "kind") != Some("Namespace"));
    if networks.is_empty() && !others.is_empty() {
        // No document is a network: take the first object, so that the check of `apiVersion` and `kind`
        // reports the problem.
        networks.push(others.remove(0));
    }
    let mut document = match networks.len() {
        0 => return Err(ManifestError::Empty),
        1 => networks.remove(0),
        _ => return Err(ManifestError::SeveralNetworks(networks.iter().map(name_of).collect())),
    };
    let schema = shape::schema(Resource::Network);
    spellings::normalize(&mut document, &schema);
    let problems = shape::problems(&document, &schema);
    if !problems.is_empty() {
        return Err(ManifestError::Fields(problems));
    }
    let network = serde_json::from_value(into_json(document.value, false))
        .map_err(|error| ManifestError::Fields(vec![Problem::new("manifest", format!("{error}."))]))?;
    let kind =
        |other: &YamlNode| format!("{} {}", text_of(other, "kind").unwrap_or("object"), name_of(other));
    let applications = applications.into_iter().map(read_application).collect::<Result<_, _>>()?;
    Ok(Manifest { network, applications, other_objects: others.iter().map(kind).collect() })
}

fn read_application(document: YamlNode) -> Result<SorchaApplication, ManifestError> {
    let problems = shape::field_problems(&document, &shape::schema(Resource::Application));
    if !problems.is_empty() {
        return Err(ManifestError::Fields(problems));
    }
    let object = format!("{APPLICATION_KIND} {}", name_of(&document));
    let line = document.line;
    serde_json::from_value(into_json(document.value, false))
        .map_err(|error| ManifestError::Fields(vec![Problem::at(line, object, format!("{error}."))]))
}

/// The objects of a `List`, as `kubectl get` prints them; any other document itself.
fn items(document: YamlNode) -> Vec<YamlNode> {
    let is_list = text_of(&document, "kind").is_some_and(|kind| kind.ends_with("List"));
    match document.value {
        YamlValue::Map(fields) if is_list => {
            match fields.into_iter().find(|(key, _)| key.name == "items").map(|(_, items)| items.value) {
                Some(YamlValue::List(items)) => items,
                _ => Vec::new(),
            }
        }
        value => vec![YamlNode { line: document.line, value }],
    }
}

/// Whether a document is a network, or could be meant as one.
fn may_be_network(document: &YamlNode) -> bool {
    match (text_of(document, "apiVersion"), text_of(document, "kind")) {
        (Some(version), Some(kind)) => kind == KIND || version.starts_with(GROUP),
        _ => true,
    }
}

fn field<'a>(node: &'a YamlNode, name: &str) -> Option<&'a YamlNode> {
    let YamlValue::Map(fields) = &node.value else { return None };
    fields.iter().find(|(key, _)| key.name == name).map(|(_, field)| field)
}

fn text_of<'a>(node: &'a YamlNode, name: &str) -> Option<&'a str> {
    match &field(node, name)?.value {
        YamlValue::Text(text) => Some(text),
        _ => None,
    }
}

/// `metadata.name`, for messages.
fn name_of(document: &YamlNode) -> String {
    let name = field(document, "metadata").and_then(|metadata| text_of(metadata, "name"));
    name.unwrap_or("without a name").to_owned()
}

/// The field that holds a partial pod template.
const POD_TEMPLATE_FIELD: &str = "podTemplate";

/// A value as JSON. A null field is a field left out, except in a pod template, where it removes what the
/// operator would set.
fn into_json(value: YamlValue, keeps_null: bool) -> Json {
    match value {
        YamlValue::Null => Json::Null,
        YamlValue::Bool(value) => value.into(),
        YamlValue::Integer(value) => {
            i64::try_from(value).map_or_else(|_| value.to_string().into(), Json::from)
        }
        YamlValue::Float(value) => value.into(),
        YamlValue::Text(value) => value.into(),
        YamlValue::List(items) => items.into_iter().map(|item| into_json(item.value, keeps_null)).collect(),
        YamlValue::Map(fields) => {
            let fields = fields.into_iter().filter(|(_, node)| keeps_null || node.value != YamlValue::Null);
            let json = fields.map(|(key, node)| {
                let keeps_null = keeps_null || key.name == POD_TEMPLATE_FIELD;
                (key.name, into_json(node.value, keeps_null))
            });
            Json::Object(json.collect())
        }
    }
}

/// What is wrong with `apiVersion` and `kind`.
fn header_problems(document: &YamlNode) -> Vec<Problem> {
    let problem = |(name, wanted)| match field(document, name) {
        None => Some(Problem::new(name, format!("is missing; write `{name}: {wanted}`."))),
        Some(_) if text_of(document, name) == Some(wanted) => None,
        Some(YamlNode { line, value }) => {
            let message = format!("{value} is not supported; write `{name}: {wanted}`.");
            Some(Problem::at(*line, name, message))
        }
    };
    [("apiVersion", API_VERSION), ("kind", KIND)].into_iter().filter_map(problem).collect()
}
