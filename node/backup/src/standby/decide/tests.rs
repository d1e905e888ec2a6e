use super::*;

const PLANNED: Option<PromotionKind> = Some(PromotionKind::Planned);
const FORCED: Option<PromotionKind> = Some(PromotionKind::Forced);

/// The reader of group 0, and the results that its steps have.
struct Scene {
    memory: Memory,
    now: Mono,
    is_redirected: bool,
    replica: Option<ReplicaState>,
    source: Result<ClusterId, Failure>,
    replay: Result<Replay, Failure>,
    newer_timeline: Option<u32>,
    can_skip: bool,
    claim: Result<Option<u64>, Failure>,
    comparison: Comparison,
    /// The steps of the last round.
    steps: Vec<Step>,
}

fn unreadable<T>() -> Result<T, Failure> {
    Err(Failure::Unreadable("down".into()))
}

fn stopped(promotion: Option<u64>) -> Outcome {
    let positions = vec![(0, 10), (1, 20)];
    Outcome::Stopped(
        Cut {
            promotion,
            positions,
        },
        None,
    )
}

impl Scene {
    fn new() -> Self {
        let source = ClusterId("east".into());
        Self {
            memory: Memory::default(),
            now: Mono::default(),
            is_redirected: false,
            replica: Some(ReplicaState {
                source: source.clone(),
                timeline: 0,
                index: 10,
                closed_for: None,
            }),
            source: Ok(source),
            replay: Ok(Replay::Complete),
            newer_timeline: None,
            can_skip: false,
            claim: Ok(Some(7)),
            comparison: Comparison::InOrder(vec![(1, 20)]),
            steps: Vec::new(),
        }
    }

    fn round(&mut self, delay: Duration, promotion: Option<PromotionKind>) -> Report {
        self.now = self.now + delay;
        self.steps.clear();
        let start = Start {
            at: self.now,
            group: GroupId(0),
            promotion,
            is_redirected: self.is_redirected,
            replica: self.replica.clone(),
        };
        let mut seen = Observed {
            now: self.now,
            replica: self.replica.clone(),
            ..Observed::default()
        };
        loop {
            let (step, memory) = decide(&self.memory, &start, &seen);
            assert!(!self.steps.contains(&step), "{step:?} is repeated");
            match step {
                Step::FindSource => seen.source = Some(self.source.clone()),
                Step::Load(_) => seen.loaded = Some(Ok(())),
                Step::ForgetGoal => seen.goal_forgotten = Some(()),
                Step::Replay => seen.replay = Some(self.replay.clone()),
                Step::FindNewerTimeline => seen.newer_timeline = Some(Ok(self.newer_timeline)),
                Step::SkipAhead => seen.skipped = Some(Ok(self.can_skip)),
                Step::Withdraw => seen.withdrawn = Some(Ok(())),
                Step::Claim => seen.claim = Some(self.claim.clone()),
                Step::Survey | Step::Compare(_) => {
                    seen.comparison = Some(Ok(self.comparison.clone()))
                }
                Step::Rewind(_) => seen.rewound = Some(Ok(())),
                Step::Finish(report) => {
                    self.memory = memory;
                    return report;
                }
            }
            self.steps.push(step);
        }
    }

    fn waits(&mut self, delay: Duration, promotion: Option<PromotionKind>) -> bool {
        matches!(self.round(delay, promotion).outcome, Outcome::Waiting(_))
    }
}

#[test]
fn most_rounds_only_replay() {
    let mut scene = Scene::new();
    let all = [Step::Replay, Step::FindNewerTimeline, Step::Withdraw];
    for (delay, steps) in [(POLL, 3), (POLL, 1), (CHECK_INTERVAL, 3)] {
        assert!(scene.round(delay, None).has_caught_up);
        assert_eq!(scene.steps, all[..steps]);
    }
}

#[test]
fn a_gap_is_an_error_only_after_a_while_without_progress() {
    let mut scene = Scene::new();
    scene.replay = unreadable();
    assert!(scene.waits(POLL, None));
    scene.replica.as_mut().unwrap().index += 1;
    assert!(scene.waits(GRACE, None) && !scene.steps.contains(&Step::SkipAhead));
    assert!(!scene.waits(GRACE, None) && scene.steps.contains(&Step::SkipAhead));
    assert!(!scene.waits(POLL, None) && !scene.steps.contains(&Step::SkipAhead));
}

#[test]
fn a_planned_promotion_stops_only_where_the_source_has_closed_for_it() {
    let mut scene = Scene::new();
    for closed_for in [None, Some(6)] {
        scene.replica.as_mut().unwrap().closed_for = closed_for;
        assert!(scene.waits(10 * GRACE, PLANNED));
    }
    scene.replica.as_mut().unwrap().closed_for = Some(7);
    assert_eq!(scene.round(POLL, PLANNED).outcome, stopped(Some(7)));
    assert_eq!(scene.steps, [Step::Claim, Step::Survey]);
    scene.replay = unreadable();
    scene.round(POLL, None);
    assert_eq!(
        scene.steps,
        [Step::ForgetGoal, Step::Replay, Step::Withdraw]
    );
}

#[test]
fn a_forced_promotion_does_without_the_store_and_says_so() {
    let mut scene = Scene::new();
    scene.replay = unreadable();
    scene.claim = unreadable();
    assert!(scene.waits(POLL, FORCED));
    let report = scene.round(GRACE, FORCED);
    assert_eq!((report.outcome, report.warnings.len()), (stopped(None), 2));
    scene.round(POLL, FORCED);
    assert_eq!(scene.steps, [Step::Compare(None)]);
}

#[test]
fn force_overrides_neither_a_rival_nor_a_local_failure() {
    for failure in [
        Failure::Rival("north".into()),
        Failure::Other("full".into()),
    ] {
        let mut scene = Scene::new();
        match failure {
            Failure::Rival(_) => scene.claim = Err(failure.clone()),
            _ => scene.replay = Err(failure.clone()),
        }
        scene.round(POLL, FORCED);
        assert_eq!(
            scene.round(10 * GRACE, FORCED).outcome,
            Outcome::Failed(failure)
        );
    }
}

#[test]
fn a_forced_promotion_replays_a_newer_timeline_first() {
    let mut scene = Scene::new();
    scene.round(POLL, None);
    scene.newer_timeline = Some(1);
    scene.can_skip = true;
    assert!(scene.waits(POLL, FORCED));
    assert!(scene.waits(GRACE, FORCED) && scene.steps.contains(&Step::SkipAhead));
    scene.newer_timeline = None;
    assert_eq!(scene.round(POLL, FORCED).outcome, stopped(None));
    assert_eq!(scene.steps[0], Step::Replay);
}

#[test]
fn a_replica_goes_back_once_the_others_stand_still_and_then_never_skips() {
    let mut scene = Scene::new();
    for (index, rewinds) in [(20, false), (21, false), (21, true)] {
        scene.comparison = Comparison::Ahead {
            partition: "acme".into(),
            revision: Revision(5),
            positions: vec![(1, index)],
        };
        assert!(scene.waits(GRACE, FORCED));
        assert_eq!(scene.steps.contains(&Step::Rewind(Revision(5))), rewinds);
    }
    scene.comparison = Comparison::InOrder(vec![(1, 20)]);
    scene.replay = unreadable();
    scene.round(POLL, FORCED);
    scene.round(GRACE, FORCED);
    assert_eq!(scene.steps, [Step::Replay, Step::Compare(None)]);
}

#[test]
fn only_another_source_replaces_the_replica() {
    let mut scene = Scene::new();
    scene.is_redirected = true;
    let north = ClusterId("north".into());
    for (source, next) in [
        (scene.source.clone(), Step::Replay),
        (unreadable(), Step::Replay),
        (Ok(north.clone()), Step::Load(north)),
    ] {
        scene.source = source;
        scene.round(POLL, None);
        assert_eq!(scene.steps[..2], [Step::FindSource, next]);
    }
}

#[test]
fn failures_without_a_replica_back_off() {
    let mut scene = Scene::new();
    scene.replica = None;
    scene.source = unreadable();
    let pauses = [(); 7].map(|()| scene.round(POLL, FORCED).pause.as_secs());
    assert_eq!(pauses, [2, 4, 8, 16, 32, 60, 60]);
}
