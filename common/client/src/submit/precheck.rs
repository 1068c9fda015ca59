//! Asks the peer whether it would refuse any line of a file, before the first line is submitted.

use std::mem::take;

use sorcha_cli::{Failure, escape};
use sorcha_proto::v1::{CheckLabelsRequest, SubmitStart};

use super::records::Record;
use crate::client::Client;

/// The most submissions that the peer checks in one call.
const PLANNED_MAX: usize = 1_000;
/// The text of registers and headers in one call: far below the size of a gRPC message.
const PLANNED_BYTES_MAX: usize = 1 << 20;

/// Collects the records that the peer has yet to check.
#[derive(Default)]
pub(super) struct Precheck {
    planned: Vec<SubmitStart>,
    /// The line of each of `planned`.
    lines: Vec<u64>,
    bytes: usize,
}

impl Precheck {
    /// Fails if this record or an earlier one would be refused. [`Self::flush`] checks the last ones.
    pub(super) async fn add(&mut self, client: &Client, record: &Record) -> Result<(), Failure> {
        let body_bytes = record.body.len() as u64;
        // So most files need a single call.
        let is_covered = self.planned.last().is_some_and(|last| {
            last.body_bytes >= body_bytes
                && last.register == record.register
                && last.headers == record.headers
        });
        if is_covered {
            return Ok(());
        }
        let register = record.register.clone();
        let headers = record.headers.clone();
        self.bytes +=
            register.len() + headers.iter().map(|(name, value)| name.len() + value.len()).sum::<usize>();
        self.planned.push(SubmitStart { register, body_bytes, headers, ..SubmitStart::default() });
        self.lines.push(record.line);
        if self.planned.len() == PLANNED_MAX || self.bytes >= PLANNED_BYTES_MAX {
            take(self).flush(client).await?;
        }
        Ok(())
    }

    pub(super) async fn flush(self, client: &Client) -> Result<(), Failure> {
        let request = CheckLabelsRequest { planned: self.planned, ..CheckLabelsRequest::default() };
        let checked = client.while_progressing(client.timeout(), client.node().check_labels(request)).await?;
        let checked = checked.map_err(|status| client.failure(&status))?.into_inner();
        match self.lines.get(checked.refused_index as usize).filter(|_| !checked.refusal.is_empty()) {
            Some(line) => {
                Err(Failure::Refused(format!("line {line} is refused: {}", escape::text(&checked.refusal))))
            }
            None => Ok(()),
        }
    }
}
