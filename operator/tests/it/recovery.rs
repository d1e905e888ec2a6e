//! After `flower recover`, the abandoned volumes are replaced, the group grows again, and members
//! from before the recovery are ignored. Likewise, a stale spec from a restored API server is never
//! acted on, with or without a leader.

use flower_api::{
    ids::MemberId,
    report::{Recovery, StoredOwner},
};
use flower_operator::{
    conditions::Reason,
    controller::{observe::observed::NodeView, plan::Step},
};
use proptest::prelude::*;

use super::support::case::{Case, id};

fn recovery(number: u32, by: u32) -> Option<Recovery> {
    let by = id(by);
    Some(Recovery { number, by })
}

/// The member at ordinal 2 was recovered and is the only member. The others are unreachable.
fn recovered() -> Case {
    let mut case = Case::healthy(3, 3);
    let alone = case.configuration(&[2], &[]);
    for ordinal in [0, 1] {
        let why = "no answer within 2000 ms".to_owned();
        let nodes = &mut case.observed.nodes;
        nodes.insert(ordinal, NodeView::Unreachable { why });
        case.observed.pods.get_mut(&ordinal).unwrap().ready = false;
    }
    let node = case.node(2);
    node.configuration = Some(alone);
    node.configuration.as_mut().unwrap().version.term = 9;
    node.term = 10;
    node.leader = Some(id(2));
    node.recovery = recovery(1, 2);
    case.lead(2);
    case
}

/// Applies the planned `SaveRecovery` step, and returns the claims that it saves.
fn save(case: &mut Case) -> Vec<String> {
    let Step::SaveRecovery { number, claims } = case.plan().step else {
        panic!("{:#?}", case.plan())
    };
    let group = &mut case.observed.status.groups[0];
    group.recoveries = i32::try_from(number).unwrap();
    group.given_up_claims.clone_from(&claims);
    claims
}

#[test]
fn abandoned_volumes_are_replaced_in_turn() {
    let mut case = recovered();
    assert_eq!(save(&mut case), ["claim-0", "claim-1"]);
    for ordinal in [0, 1] {
        let Step::DeleteClaim {
            ordinal: at, uid, ..
        } = case.plan().step
        else {
            panic!("{:#?}", case.plan())
        };
        assert_eq!((at, uid), (ordinal, format!("claim-{ordinal}")));
        case.observed.claims.get_mut(&ordinal).unwrap().terminating = true;
        let Step::RestartPod { ordinal: at, .. } = case.plan().step else {
            panic!("{:#?}", case.plan())
        };
        assert_eq!(at, ordinal);
        // The pod stays terminating because its node is down. That must not block the other one.
        case.observed.pods.get_mut(&ordinal).unwrap().terminating = true;
    }
    let plan = case.plan();
    assert_eq!(plan.step, Step::None);
    assert_eq!(plan.hold.unwrap().reason, Reason::Replacing);

    // The new volumes have different uids, and their members join.
    for ordinal in [0, 1] {
        case.pod(ordinal);
        let claim = case.observed.claims.get_mut(&ordinal).unwrap();
        claim.uid = format!("new-{ordinal}");
        case.report(ordinal, None);
        case.node(ordinal).identity.member = Some(MemberId(0xf0 + u64::from(ordinal)));
    }
    assert!(
        matches!(case.plan().step, Step::AddLearner { ordinal: 0, .. }),
        "{:#?}",
        case.plan()
    );
}

#[test]
fn each_recovery_is_saved_once() {
    let mut case = recovered();
    save(&mut case);
    assert!(!matches!(case.plan().step, Step::SaveRecovery { .. }));
    case.node(2).recovery = recovery(2, 2);
    assert_eq!(save(&mut case), ["claim-0", "claim-1"]);
}

#[test]
fn empty_volumes_and_those_of_current_members_are_not_abandoned() {
    let mut case = recovered();
    // A user acted first: 0 already has an empty volume, and 1 is a voter.
    case.report(0, None);
    case.report(1, None);
    let two = case.configuration(&[1, 2], &[]);
    case.node(2).configuration = Some(two);
    case.lead(2);
    assert_eq!(save(&mut case), Vec::<String>::new());
}

#[test]
fn members_from_before_the_recovery_are_ignored_whatever_their_term() {
    let mut case = recovered();
    save(&mut case);
    // The other two return, and elect a leader in a later term than the survivor's.
    let old = case.configuration(&[0, 1, 2], &[]);
    for ordinal in [0, 1] {
        case.report(ordinal, Some(old.clone()));
        case.node(ordinal).term = 99;
    }
    case.lead(0);
    let plan = case.plan();
    assert!(
        matches!(plan.step, Step::DeleteClaim { ordinal: 0, .. }),
        "{plan:#?}"
    );
    // They are ignored even while the survivor is briefly unavailable.
    case.node(2).quorum_lease = false;
    let plan = case.plan();
    assert_eq!(plan.step, Step::None, "{plan:#?}");
    assert_eq!(plan.hold.unwrap().reason, Reason::NoLeader);
}

#[test]
fn two_separately_recovered_survivors_are_reported_and_left_alone() {
    let mut case = recovered();
    let alone = case.configuration(&[1], &[]);
    case.report(1, Some(alone));
    let node = case.node(1);
    (node.recovery, node.term, node.leader) = (recovery(1, 1), 7, Some(id(1)));
    case.lead(1);
    let plan = case.plan();
    assert_eq!(plan.step, Step::None, "{plan:#?}");
    assert_eq!(plan.hold.unwrap().reason, Reason::TwoLeaders);
}

proptest! {
    /// The API server was restored from an older backup. While any member remembers a later
    /// generation, nothing is applied and no step is taken, regardless of the other observations.
    #[test]
    fn a_stale_spec_is_not_acted_on(
        generation in 1i64..5,
        ahead in 1i64..4,
        remembers in 0u32..3,
        leads in any::<bool>(),
        surplus in any::<bool>(),
        silent in proptest::collection::btree_set(1u32..3, 0..2),
        wiped in any::<bool>(),
        stale in any::<bool>(),
    ) {
        let mut case = Case::healthy(3, 3);
        case.cluster.generation = generation;
        if surplus {
            // The group has grown since the backup.
            case.configured(&[0, 1, 2, 3, 4], &[]);
        }
        for ordinal in &silent {
            if *ordinal != remembers {
                case.silent(*ordinal);
            }
        }
        if wiped && remembers != 2 {
            case.wiped(2);
        }
        if stale {
            case.stale_template(1);
        }
        if !leads {
            case.node(0).quorum_lease = false;
        }
        let uid = case.cluster.uid.clone();
        case.node(remembers).owner = Some(StoredOwner { uid, generation: generation + ahead });
        let plan = case.plan();
        prop_assert_eq!(plan.step, Step::None);
        prop_assert!(!plan.apply);
        prop_assert_eq!(plan.hold.unwrap().reason, Reason::NewerSpecSeen);
        // An equal generation is not stale.
        let uid = case.cluster.uid.clone();
        case.node(remembers).owner = Some(StoredOwner { uid, generation });
        let hold = case.plan().hold.map(|hold| hold.reason);
        prop_assert_ne!(hold, Some(Reason::NewerSpecSeen));
    }
}
