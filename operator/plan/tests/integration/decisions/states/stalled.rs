//! The condition `Stalled` appears only if waiting cannot help.

use sorcha_operator_plan::observed::{ForeignObject, ForeignOwner, RefusedObject};

use super::{DAY_MS, State, crashing, failure, object, outdated, three_peers, unready, unstarted};

#[test]
fn a_network_is_stalled_only_if_a_person_must_act() {
    let state = three_peers();
    let failing = |reason: &str, message: &str| {
        state.pod(0, unstarted).pod(0, |it| it.trouble = Some(failure(reason, message))).after(DAY_MS)
    };
    let taken = |owner: ForeignOwner| {
        state.with(|it| {
            it.foreign.push(ForeignObject { object: object("Service", "net"), owner });
        })
    };
    let refused =
        RefusedObject { object: object("Service", "net"), reason: "Invalid".into(), message: "no".into() };
    let mistyped = failing("ImagePullBackOff", "registry.example/peer:O.3: not found");
    let without_enrolment = state.with(|it| it.enrolment_server.clear());
    let reason = |state: &State| state.status().condition("Stalled").map(|it| it.reason.clone());

    for (state, expected) in [
        (mistyped.clone(), "ImageMissing"),
        (taken(ForeignOwner::Other("Helm".into())), "NameTaken"),
        (state.with(|it| it.refused.push(refused)), "ObjectInvalid"),
        (without_enrolment.spec("replicas: 4"), "EnrolmentOff"),
        (state.pod(0, outdated).paused(), "Paused"),
    ] {
        assert_eq!(reason(&state).as_deref(), Some(expected));
    }
    for state in [
        mistyped.pod(0, outdated),
        mistyped.pool(|it| it.is_settled = false),
        failing("ImagePullBackOff", "429 Too Many Requests"),
        failing("Unschedulable", "Insufficient cpu"),
        state.pod(0, crashing),
        taken(ForeignOwner::EarlierNetwork("net".into())),
        without_enrolment.pod(0, unready),
        state.pod(0, unready).paused(),
    ] {
        assert_eq!(reason(&state), None);
    }
}
