//! How settings are declared and read. The macro `section!` makes a struct from a list of declarations, and a
//! function that fills the struct from a [`Source`] of unchecked values. The tests below show an example.

use sorcha_text::YamlValue;

use crate::definition::{HOST_NAME, NONE, REQUIRED, SettingDefinition};
use crate::parser::Parser;

/// Declares a struct whose fields are settings. A field is written `name: Type = declaration`.
///
/// The declaration is a call of [`with_default`], [`optional`], [`required`] or [`host_name_by_default`],
/// and the field's doc comment is the description that users read. A field that is no setting is [`Nested`]
/// or [`Derived`]. The compiler checks that the declaration yields the field's type.
macro_rules! section {
    (
        $(#[$attribute:meta])*
        $visibility:vis struct $name:ident {
            $($(#[doc = $line:literal])* $field:ident: $type:ty = $declaration:expr,)*
        }
    ) => {
        $(#[$attribute])*
        #[derive(Debug, Clone, PartialEq, Eq)]
        $visibility struct $name {
            $($(#[doc = $line])* pub $field: $type,)*
        }

        impl $crate::section::Section for $name {
            fn read(source: &mut dyn $crate::section::Source) -> Self {
                Self { $($field: $declaration.read(concat!($($line),*), source),)* }
            }
        }

        impl Default for $name {
            fn default() -> Self {
                $crate::section::read_defaults()
            }
        }
    };
}
pub(crate) use section;

/// A struct of settings. Its `Default` has the settings' defaults, and empty texts for required settings.
pub trait Section {
    /// Asks `source` for each setting, in the order of the declarations. A setting whose value is missing or
    /// refused gets its default, so that the caller can report all problems at once.
    fn read(source: &mut dyn Source) -> Self;
}

/// The unchecked values of a configuration.
pub trait Source {
    /// The value that is given for a setting, if any.
    fn find(&mut self, setting: &SettingDefinition) -> Option<YamlValue>;

    /// Takes note that the value from `find` is invalid. `reason` is a sentence without the key.
    fn refuse(&mut self, setting: &SettingDefinition, reason: String);
}

/// A source without values, which records the settings that it is asked for.
struct EmptySource {
    asked_for: Vec<SettingDefinition>,
}

impl Source for EmptySource {
    fn find(&mut self, setting: &SettingDefinition) -> Option<YamlValue> {
        self.asked_for.push(*setting);
        None
    }

    fn refuse(&mut self, _setting: &SettingDefinition, _reason: String) {}
}

/// The settings of a section and of its nested sections, in the order of their declarations.
pub(crate) fn list_definitions<S: Section>() -> Vec<SettingDefinition> {
    let mut source = EmptySource { asked_for: Vec::new() };
    S::read(&mut source);
    source.asked_for
}

pub(crate) fn read_defaults<S: Section>() -> S {
    S::read(&mut EmptySource { asked_for: Vec::new() })
}

/// The declaration of a setting whose value has the type `T`.
pub(crate) struct Declaration<T> {
    definition: SettingDefinition,
    parser: Parser<T>,
    default: T,
}

/// Declares a setting with a default, which is written as in an environment variable. Panics if the parser
/// refuses the default, so every test that loads a configuration finds such a mistake.
pub(crate) fn with_default<T>(key: &'static str, parser: Parser<T>, written: &'static str) -> Declaration<T> {
    let value = parser.kind.clean(&YamlValue::Text(written.to_owned()));
    let default = parser.parse(&value).unwrap_or_else(|reason| panic!("the default of {key}: {reason}"));
    Declaration::new(key, parser, written, default)
}

/// Declares a setting that is off by default, and that the value `none` turns off.
pub(crate) fn optional<T: 'static>(key: &'static str, parser: Parser<T>) -> Declaration<Option<T>> {
    Declaration::new(key, parser.or_none(), NONE, None)
}

/// Declares a setting that must be given. The source reports it if it is missing.
pub(crate) fn required(key: &'static str, parser: Parser<String>) -> Declaration<String> {
    Declaration::new(key, parser, REQUIRED, String::new())
}

/// Declares a setting for which the source supplies the host name if it is missing.
pub(crate) fn host_name_by_default(key: &'static str, parser: Parser<String>) -> Declaration<String> {
    Declaration::new(key, parser, HOST_NAME, String::new())
}

impl<T> Declaration<T> {
    fn new(key: &'static str, parser: Parser<T>, written_default: &'static str, default: T) -> Self {
        let definition = SettingDefinition {
            key,
            manifest_field: None,
            kind: parser.kind,
            default: written_default,
            pod_default: None,
            // `read` gets the doc comment.
            meaning: "",
        };
        Self { definition, parser, default }
    }

    /// The operator copies the manifest's field `spec.<key>` into the file. That field, in
    /// `crds/src/spec.rs`, gets its description and its validation from this declaration.
    pub(crate) fn in_manifest(self) -> Self {
        let key = self.definition.key;
        self.in_manifest_as(key)
    }

    /// Like [`Self::in_manifest`], for a field below `spec` whose path differs from the key.
    pub(crate) fn in_manifest_as(mut self, field: &'static str) -> Self {
        self.definition.manifest_field = Some(field);
        self
    }

    /// Sets another default for a peer that runs in a Kubernetes pod.
    pub(crate) fn with_pod_default(mut self, written: &'static str) -> Self {
        self.definition.pod_default = Some(written);
        self
    }

    pub(crate) fn read(self, doc_comment: &'static str, source: &mut dyn Source) -> T {
        // Each line of a doc comment begins with a space, which separates it from the line before.
        let definition = SettingDefinition { meaning: doc_comment.trim_start(), ..self.definition };
        let Some(value) = source.find(&definition) else { return self.default };
        self.parser.parse(&value).unwrap_or_else(|reason| {
            source.refuse(&definition, reason);
            self.default
        })
    }
}

/// Declares a field that is a section itself.
pub(crate) struct Nested;

impl Nested {
    #[expect(clippy::unused_self, reason = "`section!` calls `read` on every declaration")]
    pub(crate) fn read<S: Section>(self, _doc_comment: &str, source: &mut dyn Source) -> S {
        S::read(source)
    }
}

/// Declares a field that the caller computes after reading. Until then it has its default.
pub(crate) struct Derived;

impl Derived {
    #[expect(clippy::unused_self, reason = "`section!` calls `read` on every declaration")]
    pub(crate) fn read<T: Default>(self, _doc_comment: &str, _source: &mut dyn Source) -> T {
        T::default()
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::parser::{boolean, duration};

    section! {
        struct Example {
            /// Whether to greet.
            greets: bool = with_default("greets", boolean(), "true"),
            retry: RetrySection = Nested,
        }
    }

    section! {
        struct RetrySection {
            /// How long to wait
            /// before a retry.
            pause: Duration = with_default("retry.pause", duration("1s", "1h"), "5s").in_manifest(),
            /// When to give up.
            deadline: Option<Duration> = optional("retry.deadline", duration("1m", "1h")),
        }
    }

    struct GivenValues {
        values: &'static [(&'static str, &'static str)],
        refusals: Vec<String>,
    }

    impl Source for GivenValues {
        fn find(&mut self, setting: &SettingDefinition) -> Option<YamlValue> {
            let (_, text) = self.values.iter().find(|(key, _)| *key == setting.key)?;
            Some(YamlValue::Text((*text).to_owned()))
        }

        fn refuse(&mut self, setting: &SettingDefinition, reason: String) {
            self.refusals.push(format!("{}: {reason}", setting.key));
        }
    }

    fn read(values: &'static [(&'static str, &'static str)]) -> (Example, Vec<String>) {
        let mut source = GivenValues { values, refusals: Vec::new() };
        (Example::read(&mut source), source.refusals)
    }

    #[test]
    fn one_declaration_gives_the_definition_the_default_and_the_typed_value() {
        let definitions = list_definitions::<Example>();
        let keys: Vec<_> = definitions.iter().map(|setting| setting.key).collect();
        assert_eq!(keys, ["greets", "retry.pause", "retry.deadline"]);
        assert_eq!(definitions[1].meaning, "How long to wait before a retry.");
        assert_eq!(definitions[1].manifest_field, Some("retry.pause"));
        assert_eq!(Example::default().retry, RetrySection { pause: Duration::from_secs(5), deadline: None });

        let (example, refusals) = read(&[("greets", "no"), ("retry.deadline", "2m")]);
        assert!(!example.greets && refusals.is_empty(), "{refusals:?}");
        assert_eq!(example.retry.deadline, Some(Duration::from_secs(120)));
    }

    #[test]
    fn every_invalid_value_is_refused_and_only_an_optional_setting_offers_none() {
        let (_, refusals) = read(&[("retry.pause", "2h"), ("retry.deadline", "2h")]);
        let expected = [
            "retry.pause: '2h' is out of range; write 1s to 1h",
            "retry.deadline: '2h' is out of range; write 1m to 1h, or none",
        ];
        assert_eq!(refusals, expected);
        assert_eq!(read(&[("retry.deadline", "None")]), (Example::default(), Vec::new()));
    }
}
