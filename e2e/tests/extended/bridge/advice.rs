//! An administrator who knows nothing but what `status` advises.

use std::collections::BTreeSet;

use anyhow::Context as _;
use serde_json::Value;
use sorcha_e2e::client::{items, text};

use crate::bridge::site::Site;

/// Whether a register's status gives an administrator no reason to look closer.
pub(crate) fn looks_healthy(status: &Value) -> bool {
    status["state"] == "current" && items(&status["problems"]).is_empty()
}

/// The problem with this code in a register's status.
pub(crate) fn find_problem<'a>(status: &'a Value, code: &str) -> Option<&'a Value> {
    items(&status["problems"]).iter().find(|problem| problem["code"] == code)
}

/// The arguments of the first command of the bridge that a register's status advises.
pub(crate) fn find_command(status: &Value) -> Option<&str> {
    items(&status["problems"])
        .iter()
        .find_map(|problem| text(&problem["command"]).strip_prefix("sorcha-bridge "))
}

#[derive(Debug, Default)]
pub(crate) struct Administrator {
    /// The transactions in the dockets that `save` has written.
    pub(crate) saved: BTreeSet<String>,
    /// Each command with its result.
    pub(crate) journal: Vec<String>,
}

impl Administrator {
    /// Runs a command for the register `id`. A refusal is no error, because the advice may be out of date by
    /// now.
    pub(crate) fn run(&mut self, site: &Site, id: &str, command: &str) -> anyhow::Result<()> {
        let args: Vec<&str> = command.split(' ').take_while(|word| *word != ">>").collect();
        let validator = &site.installation.validator;
        let is_recovery = args[0] == "recover";
        if is_recovery {
            validator.server.stop();
        }
        // A person is slower than the validator.
        validator.seal_pool();
        let output = site.bridge.try_cli(&args)?;
        validator.seal_pool();
        self.journal.push(format!("{}: {command}: {:?} {}", site.name, output.code, output.err.trim()));
        if args[0] == "save" {
            for line in output.text().lines() {
                let docket: Value = serde_json::from_str(line)?;
                self.saved
                    .extend(items(&docket["transactions"]).iter().map(|it| text(&it["txId"]).to_owned()));
            }
        }
        if is_recovery && output.code == Some(0) {
            let copy = args.last().context("the command names a copy")?;
            site.bridge.await_register(id, "the home has fetched the dockets", |status| {
                let is_ahead = |it: &Value| text(&it["peer"]).ends_with(*copy) && it["state"] == "ahead";
                !items(&status["copies"]).iter().any(is_ahead)
            })?;
        }
        validator.server.start()
    }
}
