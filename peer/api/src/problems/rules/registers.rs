//! Problems of private registers. A register has at most one problem about its members, and all of these
//! problems are private.

use sorcha_problems::wording::sentence;
use sorcha_problems::{Code, Command, OwnerView, Problem};
use sorcha_proto::v1::status::State;
use sorcha_registers::trust_domain_of;

use crate::problems::facts::{Facts, RegisterFacts, UnknownMember};
use crate::registers::condition::RegisterCondition;

pub(super) fn find(facts: &Facts) -> Vec<Problem> {
    if facts.status.removed {
        return Vec::new();
    }
    let held = facts
        .registers
        .iter()
        .filter_map(|register| Some(describe(facts, register)?.for_owners(choose_owner_view(register))));
    let refused = facts.status.refused_registers.iter().filter_map(|line| describe_refusal(facts, line));
    held.chain(refused).map(|problem| problem.private_if(true)).collect()
}

/// A name conflict would tell the owners about another register.
fn choose_owner_view(register: &RegisterFacts) -> OwnerView {
    match register.conditions.first() {
        Some(RegisterCondition::NameConflict) => OwnerView::Nothing,
        _ => OwnerView::whole_for(&register.name),
    }
}

fn describe(facts: &Facts, register: &RegisterFacts) -> Option<Problem> {
    use RegisterCondition as Condition;

    let name = &register.name;
    let peer = &facts.status.name;
    if let Some(member) = &register.unknown_member
        && register.conditions.iter().all(|it| *it == Condition::Unlinked)
    {
        return Some(unknown_member(name, member));
    }
    let condition = register.conditions.first()?;
    let (code, fault) = match condition {
        Condition::SingleHolder => return Some(single_holder(peer, register)),
        Condition::NotMember | Condition::Quarantined | Condition::OwnerAway => return None,
        Condition::Unlinked if is_absence_reported(facts, register) => return None,
        Condition::Unlinked => (Code::RegisterNotShared, "has no other member that is connected"),
        Condition::Suspended => {
            (Code::RegisterNotShared, "is suspended, because there are too many erasures")
        }
        Condition::RolesEnded => {
            (Code::RegisterNotShared, "has not been exchanged since the network removed this peer")
        }
        Condition::MemberLeft => {
            (Code::RegisterNotShared, "still lists a member that has discarded its copy")
        }
        Condition::NoFullMember => (Code::RegisterNotShared, "has no member that keeps all of it"),
        Condition::Disagreement => (Code::RegisterNotShared, "has members that refuse each other's changes"),
        Condition::NameConflict => (Code::RegisterConflict, "has the same name as another register"),
        Condition::Claimed => (Code::RegisterConflict, "is claimed by a peer that asks to be its only owner"),
        Condition::NoOwner => (Code::RegisterChangeBlocked, "has no owner that could change it"),
        Condition::RemovalAwaitsRestore => {
            (Code::RegisterChangeBlocked, "has a removal that waits for an unfinished restore")
        }
        Condition::RemovalWaits => {
            (Code::RegisterChangeBlocked, "has a removal that waits for other members")
        }
    };
    let step = match condition {
        Condition::Unlinked => {
            "Start the other members. If a name is mistyped, add the right one with the same roles (--writer, --owner), \
             and take the wrong one off with `sorcha-peer register remove`. See the members:"
        }
        Condition::RemovalAwaitsRestore => {
            "Repeat `sorcha-peer backup restore` in full. If you need nothing more from the backup, see how to end the wait:"
        }
        Condition::RemovalWaits => "Start the members that the removal waits for. See which they are:",
        _ => "See the members, and what to do:",
    };
    let problem = Problem::new(code, name, format!("At {peer}, the private register {name} {fault}."));
    Some(problem.with_command(step, Command::peer(["register", "show"]).with_name(name)))
}

fn unknown_member(name: &str, unknown: &UnknownMember) -> Problem {
    let member = &unknown.name;
    let writer = if unknown.is_writer { " --writer" } else { "" };
    let owner = if unknown.is_owner { " --owner" } else { "" };
    let add = Command::peer(["register", "add"]).with_name(name);
    let remove = Command::peer(["register", "remove"]).with_name(name).with_name(member);
    let message =
        format!("The private register {name} lists {member}, but the network has no peer of that name.");
    let step = format!(
        "If the name is mistyped, run `{add} PEER{writer}{owner}` on an owner with the right name, and then `{remove}`. See the names:"
    );
    Problem::new(Code::RegisterNotShared, name, message).with_command(step, Command::peer(["members"]))
}

fn single_holder(peer: &str, register: &RegisterFacts) -> Problem {
    let name = &register.name;
    let step = if register.is_of_operator {
        "Add a second member to the register in spec.registers of the manifest.".to_owned()
    } else {
        format!(
            "Choose a second member, and run `{} PEER` with its name.",
            Command::peer(["register", "add"]).with_name(name)
        )
    };
    let message =
        format!("{peer} is the only member of the private register {name}, so its disk has the only copy.");
    Problem::new(Code::RegisterSingleHolder, name, message).with_step(step)
}

/// Whether other problems already say why no member is connected.
fn is_absence_reported(facts: &Facts, register: &RegisterFacts) -> bool {
    matches!(facts.status.state(), State::Offline | State::Draining)
        || register.other_members.iter().all(|member| {
            facts.network.away.iter().any(|peer| peer.uri == *member)
                || facts.network.unlinked_partners.contains(trust_domain_of(member))
        })
}

/// `line`: the register's name and the reason.
fn describe_refusal(facts: &Facts, line: &str) -> Option<Problem> {
    let (name, reason) = line.split_once(": ")?;
    facts.registers.iter().all(|register| register.name != name).then(|| {
        let message = format!("{} refuses the private register {name}: {reason}", facts.status.name);
        Problem::new(Code::RegisterNotShared, name, sentence(&message))
            .with_step("Correct that, or ask an owner of the register to take this peer off its member list.")
    })
}
