//! Measures the time and the memory that one command takes.

use std::process::{Command, ExitStatus, Stdio};
use std::time::{Duration, Instant};

use anyhow::Result;
use serde_json::{Value, json};

use crate::figures::{memory, mib};

/// Between two readings of a command's peak memory, which the kernel forgets when the process ends.
const SAMPLE_INTERVAL: Duration = Duration::from_millis(5);

/// What one command has taken, from its start to its end.
pub(crate) struct Cost {
    pub(crate) seconds: f64,
    memory_peak_bytes: u64,
}

impl Cost {
    /// Runs a command to its end.
    pub(crate) async fn measure(command: &mut Command) -> Result<(ExitStatus, Self)> {
        let began = Instant::now();
        let mut memory_peak_bytes = 0;
        let mut child = command.stdin(Stdio::null()).spawn()?;
        let status = loop {
            memory_peak_bytes = memory(child.id()).map_or(memory_peak_bytes, |(_, peak)| peak);
            if let Some(status) = child.try_wait()? {
                break status;
            }
            tokio::time::sleep(SAMPLE_INTERVAL).await;
        };
        Ok((status, Self { seconds: began.elapsed().as_secs_f64(), memory_peak_bytes }))
    }

    /// The figures of a command that has handled `count` transactions.
    pub(crate) fn describe(&self, count: u64) -> Value {
        json!({
            "transactions": count, "perSecond": (count as f64 / self.seconds).round(), "memoryPeakMiB": mib(self.memory_peak_bytes),
        })
    }
}

/// Divides a field of one measurement by the same field of another.
pub(crate) fn ratio(field: &str, measured: &Value, base: &Value) -> Value {
    json!(measured[field].as_f64().zip(base[field].as_f64()).map(|(measured, base)| measured / base))
}
