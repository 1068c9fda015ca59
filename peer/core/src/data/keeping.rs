//! What a peer announces about how long it keeps transactions. The announcement is a part of the peer's
//! record. Other peers decide by it whether they can rely on its copies.

use std::time::Duration;

/// How long a peer keeps transactions. The default keeps everything for ever.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Keeping {
    /// The age at which the peer deletes transactions of open registers, in whole seconds.
    pub age: Option<Duration>,
    /// The size above which the peer deletes the oldest transactions of open registers.
    pub bytes: Option<u64>,
    /// The age from which the peer neither compares nor keeps transactions of private registers, in whole
    /// seconds.
    pub private_age: Option<Duration>,
    /// The peer's store is lost with its machine.
    pub is_volatile: bool,
    /// The peer is handing its transactions over, because it is about to leave.
    pub is_draining: bool,
}

impl Keeping {
    /// The age to which this peer shortens a private register whose `declared` retention is longer. `None`:
    /// the peer is a *full member*, which keeps the register for as long as that declares.
    pub(crate) fn shortened_age(&self, declared: Option<Duration>) -> Option<Duration> {
        self.private_age.filter(|age| declared.is_none_or(|declared| *age < declared))
    }

    /// Whether this peer ever deletes transactions of open registers.
    pub(crate) fn limits_open(&self) -> bool {
        self.age.is_some() || self.bytes.is_some()
    }

    /// Whether this peer may keep the open registers for longer than the `other` peer.
    ///
    /// An age cannot be compared with a size. If one peer limits only the age and the other only the size,
    /// each may therefore keep longer than the other.
    pub(crate) fn may_outlast_in_open(&self, other: &Self) -> bool {
        let bytes = self.bytes.unwrap_or(u64::MAX);
        match (self.age, other.age) {
            (Some(age), Some(other_age)) if age != other_age => age > other_age,
            // Only the other peer limits the age, so this peer keeps longer unless its size limit is lower.
            (None, Some(_)) => other.bytes.is_none_or(|other_bytes| bytes >= other_bytes),
            // This peer has no advantage in age, so it needs a higher size limit.
            _ => other.bytes.is_some_and(|other_bytes| bytes > other_bytes),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn keeping((days, bytes): (Option<u64>, Option<u64>)) -> Keeping {
        Keeping { age: days.map(|days| Duration::from_secs(days * 86_400)), bytes, ..Keeping::default() }
    }

    #[test]
    fn an_office_outlasts_a_till_whichever_limits_they_have() {
        let tills = [(Some(7), None), (None, Some(1)), (Some(7), Some(1))].map(keeping);
        let offices = [(None, None), (Some(2_555), None), (None, Some(500)), (Some(2_555), Some(500))];
        for office in offices.map(keeping) {
            assert!(!office.may_outlast_in_open(&office));
            for till in tills {
                assert!(office.may_outlast_in_open(&till), "{office:?} and {till:?}");
                assert!(!till.may_outlast_in_open(&till));
                let is_comparable = office.age.is_some() == till.age.is_some()
                    || office.bytes.is_some() && till.bytes.is_some()
                    || !office.limits_open();
                assert!(!is_comparable || !till.may_outlast_in_open(&office), "{till:?} and {office:?}");
            }
        }
    }
}
