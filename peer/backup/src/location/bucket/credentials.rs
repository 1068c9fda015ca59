//! The settings of a bucket: the variables that Amazon's tools read, from the environment or from files of
//! those names.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use object_store::aws::{AmazonS3Builder, AmazonS3ConfigKey, Checksum};
use sorcha_cli::Failure;
use sorcha_text::environment::clean_value;
use sorcha_text::read_text_file;

/// In a directory of credentials: further roots for the server's certificate.
const ROOTS_FILE: &str = "ca.crt";
/// Variables that name a source of temporary keys. Without one, `object_store` would ask the metadata address
/// of EC2.
const KEY_SOURCES: [&str; 4] = [
    "AWS_WEB_IDENTITY_TOKEN_FILE",
    "AWS_CONTAINER_CREDENTIALS_RELATIVE_URI",
    "AWS_CONTAINER_CREDENTIALS_FULL_URI",
    "AWS_METADATA_ENDPOINT",
];
/// Pairs of variables that select a role. `object_store` ignores half a pair.
const ROLE_PAIRS: [[&str; 2]; 2] = [
    ["AWS_WEB_IDENTITY_TOKEN_FILE", "AWS_ROLE_ARN"],
    ["AWS_CONTAINER_CREDENTIALS_FULL_URI", "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE"],
];
/// Domains in which an S3 endpoint belongs to Amazon's token service (STS).
const AMAZON_DOMAINS: [&str; 2] = [".amazonaws.com", ".amazonaws.com.cn"];
/// Of the variables for one setting the later wins, as in Amazon's tools.
const PRECEDENCE: [&str; 5] =
    ["AWS_DEFAULT_REGION", "AWS_REGION", "AWS_ENDPOINT", "AWS_ENDPOINT_URL", "AWS_ENDPOINT_URL_S3"];

/// The variables that begin with `AWS_` and are not empty.
pub(crate) struct Credentials {
    values: BTreeMap<String, String>,
    directory: Option<PathBuf>,
}

impl Credentials {
    /// Files in `directory` replace variables of the environment.
    pub(crate) fn read(directory: Option<&Path>) -> Result<Self, Failure> {
        let mut values: BTreeMap<String, String> = std::env::vars_os()
            .filter_map(|(name, value)| Some((name.into_string().ok()?, value.into_string().ok()?)))
            .collect();
        if let Some(directory) = directory {
            let failed = |error: std::io::Error| {
                Failure::Usage(format!("the credentials in {} cannot be read: {error}", directory.display()))
            };
            for entry in std::fs::read_dir(directory).map_err(failed)? {
                let entry = entry.map_err(failed)?;
                let name = entry.file_name().to_string_lossy().to_ascii_uppercase().replace('-', "_");
                if name.starts_with("AWS_") {
                    values.insert(name, read_text_file(&entry.path()).map_err(Failure::usage)?);
                }
            }
        }
        let cleaned = values.into_iter().map(|(name, value)| (name, clean_value(&value).to_owned()));
        let values = cleaned.filter(|(name, value)| name.starts_with("AWS_") && !value.is_empty()).collect();
        Ok(Self { values, directory: directory.map(Path::to_owned) })
    }

    /// Exactly these settings, whatever the environment has.
    #[cfg(test)]
    pub(crate) fn from_pairs(pairs: &[(&str, &str)]) -> Self {
        let values = pairs.iter().map(|&(name, value)| (name.to_owned(), value.to_owned())).collect();
        Self { values, directory: None }
    }

    /// A builder with these settings. Fails if they name no keys.
    pub(super) fn to_builder(&self) -> Result<AmazonS3Builder, Failure> {
        let keys = ["AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY"];
        let missing: Vec<&str> = keys.into_iter().filter(|name| !self.values.contains_key(*name)).collect();
        if !missing.is_empty() && !KEY_SOURCES.iter().any(|name| self.values.contains_key(*name)) {
            let place = if self.directory.is_some() {
                "the Secret or directory with the credentials"
            } else {
                "the environment"
            };
            return Err(Failure::Usage(format!(
                "the bucket needs credentials: set {} in {place}",
                missing.join(" and ")
            )));
        }
        let mut values: Vec<(&String, &String)> = self.values.iter().collect();
        values.sort_by_key(|(name, _)| PRECEDENCE.iter().position(|known| known == name));
        let mut builder = AmazonS3Builder::new();
        for (name, value) in values {
            if !value.chars().all(|letter| letter.is_ascii_graphic() || letter == ' ')
                && (keys.contains(&name.as_str()) || PRECEDENCE.contains(&name.as_str()))
            {
                return Err(Failure::Usage(format!(
                    "{name} contains a line break or another invalid character"
                )));
            }
            if name.starts_with("AWS_ENDPOINT") && PRECEDENCE.contains(&name.as_str()) {
                builder = builder.with_endpoint(check_endpoint(name, value)?);
            } else if let Ok(key) = name.to_ascii_lowercase().parse::<AmazonS3ConfigKey>()
                && key != AmazonS3ConfigKey::Checksum
            {
                builder = builder.with_config(key, value);
            }
        }
        // Buckets with object lock refuse an upload without a checksum, and some other servers refuse one
        // with it.
        if self.values.get("AWS_CHECKSUM_ALGORITHM").is_none_or(|value| !value.eq_ignore_ascii_case("none")) {
            builder = builder.with_checksum_algorithm(Checksum::SHA256);
        }
        if let Some(endpoint) = self.default_token_service() {
            builder = builder.with_config(AmazonS3ConfigKey::StsEndpoint, endpoint);
        }
        Ok(builder)
    }

    /// As in Amazon's tools, the general endpoint is also that of STS. A token for another server must not be
    /// sent to Amazon.
    fn default_token_service(&self) -> Option<String> {
        let (name, value) = ["AWS_ENDPOINT_URL", "AWS_ENDPOINT"]
            .into_iter()
            .find_map(|name| self.values.get_key_value(name))?;
        let endpoint = check_endpoint(name, value).ok()?;
        let host = endpoint.parse::<http::Uri>().ok()?.host()?.to_ascii_lowercase();
        let is_amazon = AMAZON_DOMAINS.into_iter().any(|domain| host.ends_with(domain));
        (!is_amazon && !self.values.contains_key("AWS_ENDPOINT_URL_STS")).then_some(endpoint)
    }

    /// A warning if half of a role's settings are missing, so that the machine's role is used in its place.
    pub(super) fn describe_incomplete_role(&self) -> Option<String> {
        let is_set = |name: &str| self.values.contains_key(name);
        if is_set("AWS_ACCESS_KEY_ID") || ROLE_PAIRS.into_iter().any(|pair| pair.into_iter().all(is_set)) {
            return None;
        }
        let mut both_ways = ROLE_PAIRS.into_iter().flat_map(|[one, other]| [(one, other), (other, one)]);
        let (present, missing) = both_ways.find(|&(name, _)| is_set(name))?;
        Some(format!("{present} is ignored and the role of this machine is used: set {missing} too"))
    }

    /// A PEM file with further roots for the server's certificate.
    pub(super) fn roots_file(&self) -> Option<PathBuf> {
        let in_directory =
            self.directory.as_ref().map(|directory| directory.join(ROOTS_FILE)).filter(|file| file.exists());
        in_directory.or_else(|| self.values.get("AWS_CA_BUNDLE").map(PathBuf::from))
    }
}

/// The URL of a server. One without a scheme is taken as HTTPS.
fn check_endpoint(name: &str, value: &str) -> Result<String, Failure> {
    let url = if value.contains("://") { value.to_owned() } else { format!("https://{value}") };
    let is_valid = |uri: http::Uri| {
        matches!(uri.scheme_str(), Some("http" | "https")) && uri.host().is_some_and(|host| !host.is_empty())
    };
    if !url.contains('@') && url.parse().is_ok_and(is_valid) {
        Ok(url.trim_end_matches('/').to_owned())
    } else {
        Err(Failure::Usage(format!("{name} is not a server URL: write https://HOST:PORT, without a user")))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ROLE: [(&str, &str); 2] = [("AWS_WEB_IDENTITY_TOKEN_FILE", "token"), ("AWS_ROLE_ARN", "role")];

    #[test]
    fn half_of_the_settings_of_a_role_give_a_warning() {
        let warning = Credentials::from_pairs(&ROLE[..1]).describe_incomplete_role().unwrap();
        assert!(warning.contains("set AWS_ROLE_ARN"), "{warning}");
        assert_eq!(Credentials::from_pairs(&ROLE).describe_incomplete_role(), None);
    }

    #[test]
    fn the_token_for_another_server_does_not_go_to_amazon() {
        let token_service = |more: &[(&'static str, &'static str)]| {
            let builder = Credentials::from_pairs(&[&ROLE[..], more].concat()).to_builder().unwrap();
            builder.get_config_value(&AmazonS3ConfigKey::StsEndpoint)
        };
        let own = ("AWS_ENDPOINT_URL", "s3.test");
        let named = ("AWS_ENDPOINT_URL_STS", "https://sts.test");
        assert_eq!(token_service(&[own]).as_deref(), Some("https://s3.test"));
        assert_eq!(token_service(&[own, named]).as_deref(), Some("https://sts.test"));
        assert_eq!(token_service(&[("AWS_ENDPOINT_URL", "https://s3.eu-west-2.amazonaws.com")]), None);
    }
}
