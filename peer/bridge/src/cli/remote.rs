//! The HTTP client with which commands such as `sorcha-bridge status` call a running bridge.

use std::path::{Path, PathBuf};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use clap::Args;
use http::{HeaderValue, Method, StatusCode};
use serde::Serialize;
use serde::de::DeserializeOwned;
use sorcha_cli::confirm::{ConfirmArgs, Effect};
use sorcha_cli::{Console, Failure};
use sorcha_config::Mode;
use sorcha_problems::{Command, Program, adapt_quoted_commands};

use crate::commands::preview::Preview;
use crate::commands::repair::{SaveRequest, SavedPage};
use crate::config::{self, Config};
use crate::installation::http_client::{HttpClient, HttpError, JSON};
use crate::network::peer_api::to_json;
use crate::serve::{CommandResult, REGISTERS_PATH};

const ADDRESS_DEFAULT: &str = "127.0.0.1:8080";
const ADDRESS_VARIABLE: &str = "SORCHA_BRIDGE_ADDRESS";
const SECRET_VARIABLE: &str = "SORCHA_BRIDGE_SERVICES_CLIENT_SECRET";

#[derive(Debug, Args)]
pub(super) struct BridgeAddress {
    /// HTTP address of the bridge
    #[arg(long, value_name = "HOST:PORT", default_value = ADDRESS_DEFAULT, env = ADDRESS_VARIABLE)]
    address: String,
    /// Configuration file from which to read the bridge's port and its client secret
    /// (`services.clientSecret`)
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,
    /// File with the token of a Sorcha administrator [default: the bridge's client secret, from --config or
    /// the environment]
    #[arg(long, value_name = "FILE")]
    token_file: Option<PathBuf>,
}

/// The register that a command is for.
#[derive(Debug, Args)]
pub(super) struct Target {
    /// Id of the register, or a unique prefix of the id
    #[arg(value_name = "ID")]
    id: String,
    #[command(flatten)]
    bridge: BridgeAddress,
}

impl BridgeAddress {
    pub(super) async fn get<T: DeserializeOwned>(&self, path: &str) -> Result<T, Failure> {
        self.request(Method::GET, path, None).await
    }

    /// Adds the caller's options to a suggested command, so that it reaches the same bridge.
    pub(super) fn adapt_command(&self, command: Command) -> Command {
        if command.program() != Program::Bridge {
            return command;
        }
        let implied = std::env::var(ADDRESS_VARIABLE).unwrap_or_else(|_| ADDRESS_DEFAULT.to_owned());
        let address = (self.address != implied).then(|| ("--address", self.address.clone()));
        let config = self.config.as_ref().map(|file| ("--config", file.display().to_string()));
        let options: Vec<_> = address.into_iter().chain(config).collect();
        command.with_options(&options)
    }

    /// Adapts the commands in a message of the bridge. A message names a command for another installation by
    /// its subcommand alone, so that the command does not get this bridge's address.
    pub(super) fn adapt_text(&self, text: &str) -> String {
        adapt_quoted_commands(text, |command| self.adapt_command(command))
    }

    fn load_config(&self) -> Result<Config, Failure> {
        Ok(config::load(self.config.as_deref(), Mode::Lenient)?.config)
    }

    fn resolve(&self) -> Result<String, Failure> {
        if self.config.is_none() || self.address != ADDRESS_DEFAULT {
            return Ok(sorcha_text::parse_host_port(&self.address, Some(8080))
                .map_err(Failure::usage)?
                .to_string());
        }
        let listen = self.load_config()?.listen.http;
        Ok(if listen.ip().is_unspecified() {
            format!("127.0.0.1:{}", listen.port())
        } else {
            listen.to_string()
        })
    }

    fn authorization(&self) -> Result<HeaderValue, Failure> {
        let header = if let Some(file) = &self.token_file {
            format!("Bearer {}", read_token(file).map_err(Failure::Usage)?)
        } else if self.config.is_some() || std::env::var_os(SECRET_VARIABLE).is_some_and(|it| !it.is_empty())
        {
            let secret = self.load_config()?.services.client_secret;
            format!("Basic {}", STANDARD.encode(format!(":{secret}")))
        } else {
            let advice = format!(
                "give --token-file, pass the bridge's configuration file with --config, or set {SECRET_VARIABLE}"
            );
            return Err(Failure::Refused(format!("this needs an administrator: {advice}")));
        };
        HeaderValue::try_from(header).map_err(|_| Failure::usage("the token must be one line of ASCII text"))
    }

    async fn request<T: DeserializeOwned>(
        &self,
        method: Method,
        path: &str,
        body: Option<bytes::Bytes>,
    ) -> Result<T, Failure> {
        let address = self.resolve()?;
        let authorization = self.authorization()?;
        let url = format!("http://{address}{path}");
        let body = body.map(|body| (JSON, body));
        let answer = HttpClient::new().send(method, &url, Some(&authorization), body).await;
        let answer = answer.map_err(|error| match error {
            HttpError::NotSent(..) => {
                Failure::Unreachable(format!("no bridge answers at {address}: {error}"))
            }
            HttpError::Uncertain(..) => Failure::TimedOut(error.to_string()),
        })?;
        let is_refusal =
            serde_json::from_slice::<serde_json::Value>(&answer.body).is_ok_and(|it| it["error"].is_string());
        match answer.status {
            StatusCode::BAD_REQUEST if is_refusal => Err(Failure::Usage(answer.reason())),
            StatusCode::SERVICE_UNAVAILABLE if is_refusal => Err(Failure::Unreachable(answer.reason())),
            _ if is_refusal => Err(Failure::Refused(self.adapt_text(&answer.reason()))),
            _ => serde_json::from_slice(&answer.body).map_err(|_| {
                Failure::Failed(format!(
                    "the server at {address} is not a bridge, or runs another version: {}",
                    answer.excerpt()
                ))
            }),
        }
    }
}

impl Target {
    pub(super) async fn run(
        &self,
        command: &str,
        request: &impl Serialize,
    ) -> Result<CommandResult, Failure> {
        let mut result: CommandResult = self.post(command, request).await?;
        result.message = self.bridge.adapt_text(&result.message);
        Ok(result)
    }

    /// As [`Self::run`], after showing the command's effect. Returns `None` for a dry run.
    pub(super) async fn confirm_and_run(
        &self,
        command: &str,
        request: &impl Serialize,
        confirm: ConfirmArgs,
        console: &mut Console<'_>,
    ) -> Result<Option<CommandResult>, Failure> {
        let preview = self.post::<Preview>(&format!("{command}/preview"), request).await;
        let effect = preview.map(|preview| Effect::new(preview.action).with_doubts(preview.doubts));
        if confirm.confirm_if_known(console, effect)?.is_dry_run() {
            return Ok(None);
        }
        self.run(command, request).await.map(Some)
    }

    pub(super) async fn save(&self, console: &mut Console<'_>) -> Result<(), Failure> {
        let mut request = SaveRequest::default();
        let mut count = 0;
        loop {
            let SavedPage { dockets, next } = self.post("save", &request).await?;
            // Line breaks can stand only between the tokens of JSON.
            for docket in &dockets {
                let line = docket.get().replace(['\r', '\n'], "") + "\n";
                sorcha_cli::body::print(console, line.as_bytes())?;
            }
            request.next = next;
            count += dockets.len();
            if next.is_none() {
                console.out.flush()?;
                self.post::<SavedPage>("save", &SaveRequest { next: None, written: true }).await?;
                return Ok(writeln!(console.err, "dockets saved: {count}")?);
            }
        }
    }

    async fn post<T: DeserializeOwned>(&self, command: &str, request: &impl Serialize) -> Result<T, Failure> {
        let id = self.id.trim().trim_end_matches(['.', '…']);
        if id.is_empty() || !id.bytes().all(|byte| byte.is_ascii_hexdigit() || byte == b'-') {
            let shown = sorcha_text::excerpt(&self.id);
            return Err(Failure::Usage(format!(
                "'{shown}' is not the id of a register: write its hexadecimal digits, not its name"
            )));
        }
        let path = format!("{REGISTERS_PATH}/{id}/{command}");
        self.bridge.request(Method::POST, &path, Some(to_json(request))).await
    }
}

pub(super) fn read_token(file: &Path) -> Result<String, String> {
    let text = sorcha_text::read_text_file(file).map_err(|error| error.to_string())?;
    let token = sorcha_text::clean_token(&text);
    if token.is_empty() || token.contains(char::is_control) {
        return Err(format!("{} must hold a token as one line of text", file.display()));
    }
    Ok(token.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_commands_for_this_bridge_get_its_address() {
        let bridge = BridgeAddress { address: "berlin:81".to_owned(), config: None, token_file: None };
        assert_eq!(
            bridge.adapt_text("run `sorcha-bridge save 1 >> a`"),
            "run `sorcha-bridge save 1 --address berlin:81 >> a`"
        );
        for text in ["", "run the bridge's `status` at paris", "run `sorcha-peer status`"] {
            assert_eq!(bridge.adapt_text(text), text);
        }
    }
}
