//! Wire compatibility of gRPC messages and calls: between peers of two versions, and for applications with
//! released descriptors.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use prost_types::field_descriptor_proto::{Label, Type};
use prost_types::{DescriptorProto, FileDescriptorProto, FileDescriptorSet};
use sorcha_e2e::files::repository;
use sorcha_e2e::released::Release;
use sorcha_e2e::released_sources;

#[test]
fn every_released_call_and_field_keeps_its_number_and_type() -> anyhow::Result<()> {
    let lines =
        |top: &Path| anyhow::Ok(compile(top)?.file.iter().flat_map(listed).collect::<BTreeSet<String>>());
    let now = lines(&repository(""))?;
    let sources = released_sources!(Release::Latest, &["proto/proto"]);
    let before = lines(sources.path())?;
    assert!(before.len() > 250, "the release has only {} calls and fields", before.len());
    assert_eq!(
        crate::released::missing(&before, &now),
        Vec::<String>::new(),
        "these are gone or have changed"
    );
    Ok(())
}

#[test]
fn every_file_names_its_java_package() -> anyhow::Result<()> {
    for file in compile(&repository(""))?.file {
        let java_package = file.options.as_ref().map(prost_types::FileOptions::java_package);
        assert_eq!(java_package, Some("sorcha.peer.v1"), "{}", file.name());
    }
    Ok(())
}

/// Compiles all `.proto` files of the sources at `top`.
pub(crate) fn compile(top: &Path) -> anyhow::Result<FileDescriptorSet> {
    let folder = top.join("proto/proto");
    let files = std::fs::read_dir(folder.join("sorcha/peer/v1"))?;
    let files: Vec<PathBuf> = files.map(|file| Ok(file?.path())).collect::<anyhow::Result<_>>()?;
    Ok(protox::compile(files, [folder])?)
}

/// Lists a file's definitions as lines such as `Message.field = 3 repeated string` and
/// `Service/Call(Request) -> stream Answer`.
fn listed(file: &FileDescriptorProto) -> Vec<String> {
    let mut lines = Vec::new();
    for message in &file.message_type {
        list_message("", message, &mut lines);
    }
    for one in &file.enum_type {
        lines.extend(
            one.value.iter().map(|value| format!("{}.{} = {}", one.name(), value.name(), value.number())),
        );
    }
    for service in &file.service {
        lines.extend(service.method.iter().map(|call| {
            let stream = |is: bool| if is { "stream " } else { "" };
            let sent = stream(call.client_streaming());
            let answered = stream(call.server_streaming());
            format!(
                "{}/{}({sent}{}) -> {answered}{}",
                service.name(),
                call.name(),
                call.input_type(),
                call.output_type()
            )
        }));
    }
    lines
}

fn list_message(outer: &str, message: &DescriptorProto, lines: &mut Vec<String>) {
    let name = format!("{outer}{}", message.name());
    for field in &message.field {
        let label = if field.label() == Label::Repeated { "repeated " } else { "" };
        let kind = match field.r#type() {
            Type::Message | Type::Enum => field.type_name().to_owned(),
            plain => plain.as_str_name().trim_start_matches("TYPE_").to_lowercase(),
        };
        lines.push(format!("{name}.{} = {} {label}{kind}", field.name(), field.number()));
    }
    for inner in &message.nested_type {
        list_message(&format!("{name}."), inner, lines);
    }
}
