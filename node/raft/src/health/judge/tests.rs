use super::*;

fn follower() -> Signs {
    Signs {
        lifecycle: Lifecycle::Member,
        has_replayed: true,
        is_damaged: false,
        knows_leader: true,
        leads: false,
        backlog: Some(0),
        was_caught_up: true,
        silence: 0,
        unheard: 0,
        lag: Duration::ZERO,
        apply_pause: 0,
        files: Vec::new(),
        threads_pause: 0,
        has_lost_workers: false,
        leader_unreachable: None,
        unreachable: 0,
        withdrawal: None,
        best_peer: peer(0, 0),
        best_faster_peer: peer(0, 0),
        others_can_elect: true,
    }
}

fn peer(serving: u64, leading: u64) -> Option<Trouble> {
    Some(Trouble {
        serving,
        leading,
        is_mute: false,
    })
}

fn stall(signs: &mut Signs, file: FileName, access: Access, stalled: u64, busy: u64) {
    signs.files.push(FileSigns {
        file,
        access,
        stalled,
        busy,
    });
}

fn lag(signs: &mut Signs, seconds: u64) {
    signs.lag = Duration::from_secs(seconds);
}

/// The consequences that a verdict has, in words.
fn summary(signs: &Signs) -> String {
    let verdict = judge(signs);
    let kind = verdict.fault.map(|fault| format!("{:?}", fault.kind));
    let effects = [
        (verdict.not_ready.is_some(), "unready"),
        (verdict.releases_clients, "releases"),
        (verdict.ends_watches, "moves"),
        (verdict.hands_over, "hands-over"),
        (verdict.exit.is_some(), "exits"),
    ];
    let effects = effects.into_iter().filter(|(applies, _)| *applies);
    let words = kind.into_iter().chain(effects.map(|(_, word)| word.into()));
    Vec::from_iter(words).join(" ")
}

type Case = (fn(&mut Signs), &'static str);

fn check(base: &Signs, cases: &[Case]) {
    for (number, (change, expected)) in cases.iter().enumerate() {
        let mut signs = base.clone();
        change(&mut signs);
        assert_eq!(summary(&signs), *expected, "case {number}: {signs:?}");
    }
}

#[test]
fn a_leader_gives_way_for_a_stall_but_not_for_load() {
    use {Access::*, FileName::*};
    const GIVES_WAY: &str = "DiskStalled unready releases moves hands-over";
    let mut leader = follower();
    leader.leads = true;
    check(
        &leader,
        &[
            (|_| {}, ""),
            (|s| lag(s, 60), "Lagging"),
            (|s| stall(s, State, Read, 0, 600), ""),
            (|s| stall(s, Log, Write, 4, 4), ""),
            (|s| stall(s, Log, Write, 5, 5), GIVES_WAY),
            (|s| stall(s, Log, Read, 5, 5), GIVES_WAY),
            (|s| stall(s, State, Read, 5, 5), GIVES_WAY),
            (|s| stall(s, State, Write, 14, 14), ""),
            (|s| stall(s, State, Write, 15, 15), GIVES_WAY),
            (|s| s.unreachable = 2, "Unreachable hands-over"),
            (
                |s| s.threads_pause = 5,
                "ThreadsStuck unready releases moves hands-over",
            ),
            (
                |s| stall(s, Log, Write, 60, 60),
                "DiskStalled unready releases moves hands-over exits",
            ),
            (|s| s.has_lost_workers = true, "exits"),
        ],
    );
    lag(&mut leader, 5);
    check(
        &leader,
        &[
            (|s| stall(s, State, Write, 5, 5), GIVES_WAY),
            (|s| stall(s, State, Write, 0, 5), GIVES_WAY),
            (|s| stall(s, State, Write, 0, 4), ""),
        ],
    );
}

#[test]
fn nobody_gives_way_or_exits_unless_another_is_clearly_healthier() {
    let mut leader = follower();
    leader.leads = true;
    stall(&mut leader, FileName::Log, Access::Write, 90, 90);
    check(
        &leader,
        &[
            (|s| s.best_faster_peer = None, "DiskStalled"),
            (|s| s.best_faster_peer = peer(89, 89), "DiskStalled"),
            (|s| s.best_faster_peer = peer(45, 45), "DiskStalled"),
            (
                |s| s.best_faster_peer = peer(u64::MAX, u64::MAX),
                "DiskStalled",
            ),
            (
                |s| s.others_can_elect = false,
                "DiskStalled unready releases moves",
            ),
            (
                |s| (s.others_can_elect, s.files[0].file) = (false, FileName::State),
                "DiskStalled unready releases moves hands-over",
            ),
            // The others cannot serve because of this leader.
            (
                |s| s.best_faster_peer = peer(90, 0),
                "DiskStalled hands-over exits",
            ),
            (
                |s| s.best_faster_peer = peer(44, 44),
                "DiskStalled unready releases moves hands-over exits",
            ),
        ],
    );
}

#[test]
fn an_isolated_member_stays_ready_until_the_operator_says_otherwise() {
    use WithdrawalReason::*;
    let mut isolated = follower();
    (isolated.silence, isolated.knows_leader) = (5, false);
    check(
        &isolated,
        &[
            (|s| s.silence = 4, ""),
            (|_| {}, "NoQuorum releases moves"),
            (
                |s| s.withdrawal = Some((Isolated, 0)),
                "NoQuorum unready releases moves",
            ),
            (|s| (s.silence, s.withdrawal) = (0, Some((Isolated, 3))), ""),
            (
                |s| (s.silence, s.leader_unreachable) = (0, Some(3)),
                "LeaderUnreachable releases",
            ),
        ],
    );
    isolated.withdrawal = Some((Isolated, 9));
    assert!(judge(&isolated).is_caught_up, "it returns when that lapses");
    let waits = [0, 1, 2, 4, 5, 99].map(|silence| {
        isolated.silence = silence;
        judge(&isolated).wait_limit.map(|limit| limit.as_secs())
    });
    assert_eq!(waits, [None, None, Some(5), Some(3), Some(1), Some(1)]);
}

#[test]
fn a_follower_is_ready_once_it_is_current() {
    use WithdrawalReason::Removal;
    check(
        &follower(),
        &[
            (|s| s.lifecycle = Lifecycle::Uninitialized, "unready"),
            (|s| s.lifecycle = Lifecycle::Joining, "unready"),
            (|s| s.has_replayed = false, "unready"),
            (|s| s.backlog = None, "unready"),
            (|s| (s.backlog, s.unheard) = (None, 5), "NoQuorum unready"),
            (|s| s.backlog = Some(1), "unready"),
            (|s| s.was_caught_up = false, ""),
            (|s| s.knows_leader = false, ""),
            (
                |s| (s.knows_leader, s.was_caught_up) = (false, false),
                "unready",
            ),
            (|s| lag(s, 5), ""),
            (|s| lag(s, 6), "Lagging unready"),
            (|s| lag(s, 10), "Lagging unready releases moves"),
            (
                |s| (s.knows_leader, s.lag) = (false, Duration::from_secs(6)),
                "Lagging",
            ),
            (|s| s.withdrawal = Some((Removal, 4)), "unready"),
            (
                |s| s.withdrawal = Some((Removal, 5)),
                "unready releases moves",
            ),
            (
                |s| s.lifecycle = Lifecycle::Removed,
                "unready releases moves",
            ),
        ],
    );
}

#[test]
fn a_peer_is_no_alternative_if_its_flushes_take_about_as_long() {
    let is = |(peer, own)| is_as_slow(Duration::from_millis(peer), Duration::from_millis(own));
    let cases = [(850, 2_550), (2_550, 0), (850, 5_000), (5, 10)];
    assert_eq!(cases.map(is), [true, true, false, false]);
}
