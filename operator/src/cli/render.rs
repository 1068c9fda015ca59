//! `sorcha-operator render`: prints the objects that the operator would apply for a manifest.

use std::io::Write as _;
use std::path::{Path, PathBuf};

use sorcha_operator_plan::check::check_network;
use sorcha_operator_plan::plan;
use sorcha_operator_plan::{ObservedNetwork, declared, render, warnings};
use sorcha_operator_services::manifest::{check_namespace, validate};

use super::Failure;

/// Arguments of `sorcha-operator render`.
#[derive(Debug, clap::Args)]
pub(super) struct RenderArgs {
    /// The manifest file, or `-` for standard input.
    #[arg(short = 'f', long = "file", value_name = "FILE")]
    pub file: PathBuf,
    /// Namespace to use if the manifest does not set one [default: the `default` namespace].
    #[arg(short = 'n', long, value_name = "NS")]
    pub namespace: Option<String>,
    /// Peer image to use if the manifest does not set one [default: the peer image with the same version as
    /// this program].
    #[arg(long, value_name = "IMAGE")]
    pub image: Option<String>,
    /// Output format.
    #[arg(short = 'o', long = "output", value_name = "FORM", default_value = "yaml")]
    pub output: Form,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub(super) enum Form {
    /// YAML documents separated by `---`.
    Yaml,
    /// One Kubernetes `List` object.
    Json,
}

pub(super) fn run(args: &RenderArgs) -> Result<(), Failure> {
    let Rendered { objects, note } = rendered(&read(&args.file)?, args)?;
    super::print(&objects, "the objects")?;
    if let Some(note) = note {
        // A closed pipe does not matter: the objects are printed already.
        let _ = writeln!(sorcha_cli::terminal::stderr(), "{note}");
    }
    Ok(())
}

fn read(file: &Path) -> Result<String, Failure> {
    let way_out = "Give a readable file with -f, or `-f -` for standard input.";
    sorcha_text::read_text_input(file).map_err(|error| Failure::Usage(format!("{error}. {way_out}")))
}

/// The output, and a note for standard error.
#[derive(Debug)]
struct Rendered {
    objects: String,
    note: Option<&'static str>,
}

const PAUSED: &str =
    "note: spec.paused is true: the operator applies none of these objects until it is false";

fn rendered(manifest: &str, args: &RenderArgs) -> Result<Rendered, Failure> {
    let name = if args.file.as_os_str() == "-" {
        "standard input".to_owned()
    } else {
        args.file.display().to_string()
    };
    let input =
        |error: &dyn std::fmt::Display| Failure::Usage(format!("{name} is not a usable manifest.\n{error}"));
    let sorcha_crds::Manifest { network: mut manifest, applications, other_objects } =
        sorcha_crds::load_file(manifest).map_err(|error| input(&error))?;
    for object in other_objects {
        let _ = writeln!(
            sorcha_cli::terminal::stderr(),
            "{name}: {object} is not a SorchaPeerNetwork and is ignored"
        );
    }
    check_namespace(args.namespace.as_deref(), manifest.metadata.namespace.as_deref())
        .map_err(Failure::Usage)?;
    if manifest.metadata.namespace.is_none() {
        manifest.metadata.namespace.clone_from(&args.namespace);
    }
    if let (None, Some(image)) = (&manifest.spec.image, &args.image) {
        manifest.spec.image = Some(image.clone());
    }
    // A paused network has no planned objects, so plan it as if it were resumed.
    let is_paused = std::mem::take(&mut manifest.spec.paused);
    let network = validate(&manifest).map_err(|error| input(&error))?;
    let plan = plan(&network, &ObservedNetwork::empty(&network)).map_err(|error| input(&error))?;
    if let Some(broken) = check_network(&plan, &network).first() {
        return Err(Failure::Failed(format!(
            "the plan contradicts itself, which is a bug in sorcha-operator: {broken}"
        )));
    }
    for warning in [warnings::find(&network), declared::check_offline(&network, applications)].concat() {
        let _ = writeln!(sorcha_cli::terminal::stderr(), "warning: {warning}");
    }
    let objects = match args.output {
        Form::Yaml => render::to_yaml(&plan),
        Form::Json => render::to_json(&plan),
    };
    let note = is_paused.then_some(PAUSED);
    Ok(Rendered { objects, note })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn args(namespace: Option<&str>, image: Option<&str>) -> RenderArgs {
        RenderArgs {
            file: PathBuf::from("network.yaml"),
            namespace: namespace.map(str::to_owned),
            image: image.map(str::to_owned),
            output: Form::Yaml,
        }
    }

    fn refusal(manifest: &str, args: &RenderArgs) -> String {
        let failure = rendered(manifest, args).expect_err("the input is wrong");
        assert_eq!(failure.code(), 2);
        failure.to_string()
    }

    #[test]
    fn the_examples_of_the_field_reference_are_valid() {
        for manifest in sorcha_crds::REFERENCE_EXAMPLES {
            rendered(manifest, &args(None, None)).expect("the example is valid");
        }
    }

    #[test]
    fn arguments_fill_the_fields_that_the_manifest_omits() {
        let rendered = |manifest: &str, args: &RenderArgs| rendered(manifest, args).map(|it| it.objects);
        let text =
            rendered(sorcha_crds::QUICKSTART, &args(Some("ledger"), Some("a/b:1"))).expect("all is well");
        assert!(text.contains("namespace: ledger") && !text.contains("namespace: default"));
        assert!(text.contains("image: a/b:1"));
        let text = rendered(sorcha_crds::EVERYTHING, &args(None, Some("a/b:1"))).expect("all is well");
        assert!(!text.contains("a/b:1"), "the manifest's image comes first");
    }

    #[test]
    fn a_paused_network_has_the_objects_that_it_will_get_and_a_note() {
        let plain = rendered(sorcha_crds::QUICKSTART, &args(None, None)).expect("all is well");
        assert!(plain.note.is_none() && plain.objects.contains("kind: StatefulSet"), "{plain:?}");
        for form in [Form::Yaml, Form::Json] {
            let args = RenderArgs { output: form, ..args(None, None) };
            let plain = rendered(sorcha_crds::QUICKSTART, &args).expect("all is well");
            let manifest = sorcha_crds::QUICKSTART.trim_end().to_owned() + "\n  paused: true\n";
            let paused = rendered(&manifest, &args).expect("all is well");
            assert_eq!(paused.objects, plain.objects);
            assert!(paused.note.is_some_and(|note| note.contains("spec.paused")), "{paused:?}");
        }
    }

    #[test]
    fn wrong_input_is_refused_with_the_reason() {
        assert_eq!(
            refusal(&sorcha_crds::QUICKSTART.replace("replicas: 5", "replicas: -1"), &args(None, None)),
            "network.yaml is not a usable manifest.\n\
             spec.replicas: -1 is out of range: give a whole number from 0 to 10000."
        );
        assert_eq!(
            refusal(sorcha_crds::EVERYTHING, &args(Some("other"), None)),
            "--namespace other contradicts metadata.namespace of the manifest, ledger: remove one of them."
        );
        let piped = RenderArgs { file: PathBuf::from("-"), ..args(None, None) };
        assert!(refusal("", &piped).starts_with("standard input is not a usable manifest."));
        let missing = read(Path::new("/nowhere/network.yaml")).expect_err("there is no such file");
        assert!(missing.to_string().starts_with("/nowhere/network.yaml cannot be read: "), "{missing}");
    }
}
