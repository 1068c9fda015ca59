//! The options that say which registers a new application may use.

use clap::Args;
use sorcha_cli::Failure;
use sorcha_text::{permitted_register_warning, private_name_warning};

use super::secrets::hash_token;

/// The permissions of a new application.
#[derive(Debug, Default, Args)]
pub(super) struct PermissionArgs {
    /// Registers that the application may read, separated by commas. `*` matches any text
    #[arg(long, value_name = "REGISTERS", value_delimiter = ',')]
    pub(super) read: Vec<String>,
    /// Registers that the application may submit to
    #[arg(long, value_name = "REGISTERS", value_delimiter = ',')]
    pub(super) write: Vec<String>,
    /// Registers that the application may submit to only if they are private
    #[arg(long, value_name = "REGISTERS", value_delimiter = ',')]
    pub(super) write_private: Vec<String>,
}

impl PermissionArgs {
    /// The given permissions, each with its key in the file and its verb in a sentence.
    fn list(&self) -> impl Iterator<Item = (&'static str, &'static str, &[String])> {
        let all = [
            ("read", "read", self.read.as_slice()),
            ("write", "submit to", self.write.as_slice()),
            ("writePrivate", "submit privately to", self.write_private.as_slice()),
        ];
        all.into_iter().filter(|(.., registers)| !registers.is_empty())
    }

    pub(super) fn is_empty(&self) -> bool {
        self.list().next().is_none()
    }

    /// The lines of YAML for the application's entry. Fails if no permission is given.
    pub(super) fn to_fields(&self, application: &str, token: &str) -> Result<Vec<String>, Failure> {
        if self.is_empty() {
            return Err(Failure::Usage(format!(
                "application '{application}' has no permissions: name its registers with --read, --write or --write-private"
            )));
        }
        let permissions =
            self.list().map(|(key, _, registers)| format!("{key}: {}", serde_json::Value::from(registers)));
        Ok([format!("tokenSha256: \"{}\"", hash_token(token))].into_iter().chain(permissions).collect())
    }

    /// Such as `read invoices, and submit to orders`.
    pub(super) fn describe(&self) -> String {
        let actions = self.list().map(|(_, verb, registers)| format!("{verb} {}", registers.join(", ")));
        actions.collect::<Vec<_>>().join(", and ")
    }

    pub(super) fn list_warnings(&self) -> impl Iterator<Item = String> {
        let all = self.read.iter().chain(&self.write).chain(&self.write_private);
        all.map(String::as_str)
            .filter_map(permitted_register_warning)
            .chain(self.write_private.iter().map(String::as_str).filter_map(private_name_warning))
    }
}
