//! Problems about shorter retentions that wait before they delete anything, because they are probably
//! mistakes.

use sorcha_problems::{Code, Command, Problem};

use crate::problems::facts::Facts;

pub(super) fn find(facts: &Facts) -> Vec<Problem> {
    let peer = &facts.status.name;
    let open = facts.open_retention.iter().map(|waiting| {
        let message = format!("In the open registers of {peer}, {}.", waiting.describe());
        Problem::new(Code::RetentionWaits, peer, message).with_step(format!(
            "If that is a mistake, correct retention.age, which was {}, and restart the peer before then.",
            waiting.format_present_age()
        ))
    });
    let private = facts.private_retentions.iter().map(|(name, waiting)| {
        let message = format!("In the private register {name}, {}.", waiting.describe());
        let present = waiting.format_present_age();
        let command = Command::peer(["register", "set", name.as_str(), "--retention-age", present.as_str()]);
        Problem::new(Code::RetentionWaits, name, message)
            .with_command(format!("If that is a mistake, call it off on {peer}:"), command)
            .private_if(true)
    });
    open.chain(private).collect()
}
