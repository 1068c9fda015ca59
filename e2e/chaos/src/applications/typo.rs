//! The slip of a programmer: a consumer that names a private register by its short name, until an
//! administrator corrects that. The journal has the intended name from the start, so the consumer is owed all
//! orders of that register.

use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::SeqCst;

use crate::cast::Register;

/// Whether the typo is still in the applications' settings. All clones share that state.
#[derive(Clone, Default)]
pub(crate) struct Typo {
    is_corrected: Arc<AtomicBool>,
}

impl Typo {
    /// Makes the applications restart with the right name.
    pub(crate) fn correct(&self) {
        self.is_corrected.store(true, SeqCst);
    }

    /// The open register, and the private register as the settings name it now.
    pub(super) fn list_registers(&self, private: Register) -> Vec<String> {
        let name = if self.is_corrected.load(SeqCst) { private.full_name() } else { private.to_string() };
        vec![Register::Prices.full_name(), name]
    }
}
