//! When an invitation admits a machine, and what ends it.

use jiff::Timestamp;
use sorcha_pki::PublicKey;
use sorcha_roster::{Invitation, IssueError, IssuedInvitation, Issuer, JoinError, Roster};

use crate::support::{day, key, merged, network, uri};

/// Valid until day 10.
#[derive(Clone)]
struct Invited {
    invitation: Invitation,
    file: String,
}

impl Invited {
    fn new(roster: &Roster, name: &str) -> Self {
        let (invitation, issued) =
            Invitation::create(uri(name), roster, vec!["a:1".to_owned()], day(10)).unwrap();
        Self { invitation, file: issued.to_text() }
    }

    fn issued(&self) -> IssuedInvitation {
        IssuedInvitation::from_text(self.invitation.id, &self.file, day(1)).unwrap()
    }

    fn join(
        &mut self,
        issuer: &Issuer,
        roster: &mut Roster,
        key: &PublicKey,
        now: Timestamp,
    ) -> Result<(), IssueError> {
        let mut issued = self.issued();
        issuer.redeem(roster, &mut issued, &self.invitation.join_request(key), now)?;
        self.file = issued.to_text();
        Ok(())
    }
}

#[test]
fn an_invitation_admits_one_key_until_it_expires() {
    let (_, mut roster, office, _) = network();
    let mut invited = Invited::new(&roster, "berlin");
    let mut late = Invited::new(&roster, "oslo");
    let berlin = key();
    let mut backup = invited.clone();
    assert_eq!(invited.join(&office, &mut roster, &berlin, day(1)), Ok(()));
    assert_eq!(invited.join(&office, &mut roster, &key(), day(1)), Err(JoinError::Used.into()));
    assert_eq!(backup.join(&office, &mut roster, &key(), day(1)), Err(JoinError::Used.into()));
    assert_eq!(invited.join(&office, &mut roster, &berlin, day(10)), Ok(()), "the first answer was lost");

    assert_eq!(late.join(&office, &mut roster, &key(), day(10)), Err(JoinError::Expired(day(10)).into()));
    late.invitation = invited.invitation;
    assert_eq!(late.join(&office, &mut roster, &key(), day(1)), Err(JoinError::Invalid.into()));
}

#[test]
fn a_removal_ends_the_used_and_the_unused_invitations_of_its_name() {
    let (_, mut roster, office, paris) = network();
    let mut used = Invited::new(&roster, "berlin");
    let berlin = key();
    used.join(&office, &mut roster, &berlin, day(1)).unwrap();
    let mut unused = Invited::new(&roster, "berlin");
    paris.remove(&mut roster, "berlin", day(2)).unwrap();
    let refusal = Err(JoinError::Removed("berlin".to_owned()).into());
    assert_eq!(used.join(&office, &mut roster, &berlin, day(3)), refusal);
    assert_eq!(unused.join(&office, &mut roster, &key(), day(3)), refusal);
    assert_eq!(Invited::new(&roster, "berlin").join(&office, &mut roster, &berlin, day(3)), Ok(()));
}

#[test]
fn a_machine_that_joins_ends_the_other_invitations_of_its_name() {
    let (_, mut roster, office, _) = network();
    let mut lost = Invited::new(&roster, "shop");
    let mut second = Invited::new(&roster, "shop");
    let replaced = key();
    second.join(&office, &mut roster, &replaced, day(1)).unwrap();
    assert_eq!(
        lost.join(&office, &mut roster, &key(), day(2)),
        Err(JoinError::NameTaken("shop".to_owned()).into())
    );
    Invited::new(&roster, "shop").join(&office, &mut roster, &key(), day(2)).unwrap();
    assert_eq!(second.join(&office, &mut roster, &replaced, day(3)), Err(JoinError::Used.into()));
}

#[test]
fn a_restored_backup_does_not_bring_a_cancelled_invitation_back() {
    let (_, mut roster, office, _) = network();
    let backup = roster.clone();
    let mut invited = Invited::new(&roster, "berlin");
    office.cancel(&mut roster, &invited.issued(), day(1)).unwrap();
    let mut restored = merged(&backup, &roster);
    assert_eq!(invited.join(&office, &mut restored, &key(), day(2)), Err(JoinError::Cancelled.into()));
    assert!(restored.member("berlin").is_none());
}

#[test]
fn repeating_a_cancellation_leaves_the_roster_as_it_is() {
    let (_, mut roster, office, _) = network();
    // Signatures are random, so only about half of the second ones could displace the first.
    for number in 0..24 {
        let issued = Invited::new(&roster, &format!("shop-{number}")).issued();
        office.cancel(&mut roster, &issued, day(1)).unwrap();
        let before = roster.to_bytes();
        office.cancel(&mut roster, &issued, day(1)).unwrap();
        assert!(roster.to_bytes() == before, "the change keeps its first signature");
    }
}

#[test]
fn an_invitation_of_format_1_is_valid_until_its_name_is_removed() {
    let (_, mut roster, office, _) = network();
    let [mut shop, mut laptop] = ["shop", "laptop"].map(|name| {
        let invited = Invited::new(&roster, name);
        Invited { file: invited.file.split_inclusive('\n').take(4).collect(), ..invited }
    });
    office.remove(&mut roster, "laptop", day(2)).unwrap();
    assert_eq!(shop.join(&office, &mut roster, &key(), day(3)), Ok(()));
    assert_eq!(
        laptop.join(&office, &mut roster, &key(), day(3)),
        Err(JoinError::Removed("laptop".to_owned()).into())
    );
}

#[test]
fn the_file_of_an_invitation_remembers_a_use_that_the_roster_has_lost() {
    let (_, roster, office, _) = network();
    let mut invited = Invited::new(&roster, "berlin");
    invited.join(&office, &mut roster.clone(), &key(), day(1)).unwrap();
    assert_eq!(invited.issued().check_unused(&roster, day(2)), Err(JoinError::Used));

    let damaged = invited.file.replace("\n04", "\n05");
    assert!(IssuedInvitation::from_text(invited.invitation.id, &damaged, day(1)).is_err());
}
