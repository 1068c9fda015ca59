//! Notices that an import would publish transactions in the very register that holds their originals.

use std::collections::BTreeMap;

use super::records::Record;
use crate::client::Client;
use crate::register_list::quote_name;

/// Registers that are sampled, each with up to two requests (guess: more than a person imports at once).
const REGISTERS_MAX: usize = 32;

/// An exported transaction.
#[derive(Debug, Clone)]
struct Sample {
    line: u64,
    id: Vec<u8>,
}

/// The first and the last line that return to each register. Retention may have deleted the first original,
/// and the last may not have arrived.
#[derive(Debug, Default)]
pub(super) struct Samples(BTreeMap<String, [Sample; 2]>);

impl Samples {
    /// Takes the records in the order of their file.
    pub(super) fn note(&mut self, record: &Record) {
        let Some(original) = &record.exported else { return };
        // The user may have removed the register or the id from the line.
        if original.id.is_empty() || !(original.register.is_empty() || original.register == record.register) {
            return;
        }
        let Ok(id) = hex::decode(&original.id) else { return };
        let sample = Sample { line: record.line, id };
        if let Some([_, last]) = self.0.get_mut(&record.register) {
            *last = sample;
        } else if self.0.len() < REGISTERS_MAX {
            self.0.insert(record.register.clone(), [sample.clone(), sample]);
        }
    }

    /// The warning if the peer holds the original of a sample in the register that would get its copy.
    pub(super) async fn doubt_second_copy(&self, client: &Client) -> Option<String> {
        for (register, samples) in &self.0 {
            for Sample { line, id } in samples {
                let held = client.get_header(id.clone().into()).await;
                if held.is_ok_and(|held| &held.register == register) {
                    return Some(format!(
                        "register {} has the transaction of line {line} already, and would get it a second time: name another register with --register, or import into another network",
                        quote_name(register)
                    ));
                }
            }
        }
        None
    }
}
