//! The feature level rises only when a valid deployment needs it and every member can follow.

use super::*;

fn formats(dir: &Path) -> [Value; 3] {
    ["a", "b", "c"].map(|name| {
        let identity = std::fs::read(dir.join(name).join("identity.json")).unwrap();
        serde_json::from_slice::<Value>(&identity).unwrap()["format"].take()
    })
}

#[test]
fn a_refused_deployment_keeps_rollback_possible() {
    let dir = tempfile::tempdir().unwrap();
    let mut nodes = start(dir.path());
    form(&nodes, COUNTER);
    nodes[2].kill();
    expect(
        nodes[leader(&nodes, &[0, 1])].deploy(APP),
        3,
        &nodes[2].peer(),
    );
    nodes[2].restart(&[]);
    let node = &nodes[leader(&nodes, &[0, 1, 2])];
    node.mutate("bump", json!({"key": "k"}));
    expect(node.deploy(APP), 3, "table counters has 1 rows");
    assert_eq!(formats(dir.path()), [1, 1, 1]);

    let app = format!("{COUNTER} import {{ queue }} from '@flower/sdk'; queue('q');");
    expect(node.deploy(&app), 0, "adds queue q");
    assert_eq!(formats(dir.path()), [2, 2, 2]);
    // Once enabled, the level no longer needs every member.
    nodes[2].kill();
    expect(
        nodes[leader(&nodes, &[0, 1])].deploy(&(app + "queue('r');")),
        0,
        "adds queue r",
    );
}

#[test]
fn members_converge_after_an_interrupted_raise() {
    let dir = tempfile::tempdir().unwrap();
    let mut nodes = start(dir.path());
    form(&nodes, COUNTER);
    // The state of a leader that crashed right after it had saved its own level.
    nodes[0].kill();
    leader(&nodes, &[1, 2]);
    let file = dir.path().join("a/identity.json");
    let identity = std::fs::read_to_string(&file).unwrap();
    std::fs::write(file, identity.replace("\"format\": 1", "\"format\": 2")).unwrap();
    nodes[0].restart(&[]);
    eventually("all are raised", || {
        (formats(dir.path()) == [2, 2, 2]).then_some(())
    });
    expect(
        nodes[leader(&nodes, &[0, 1, 2])].deploy(APP),
        0,
        "adds timer ring",
    );
}

#[test]
#[ignore = "set PREVIOUS_FLOWER to the executable of a release without timers"]
fn the_previous_release_works_until_the_first_timer() {
    let old = Some(
        std::env::var_os("PREVIOUS_FLOWER")
            .expect("PREVIOUS_FLOWER")
            .into(),
    );
    let switch = |node: &mut Node, program: &Option<std::path::PathBuf>| {
        node.report("it answers", |_| true);
        assert_eq!(node.stop(), Some(0));
        node.program.clone_from(program);
        node.restart(&[]);
    };
    let dir = tempfile::tempdir().unwrap();
    let mut nodes = start(dir.path());
    // A cluster that this version creates has page checksums, which the old release cannot read.
    for node in &mut nodes {
        switch(node, &old);
    }
    form(&nodes, COUNTER);
    for node in &mut nodes[..2] {
        switch(node, &None);
        node.report("it has rejoined", |r| r.ready);
    }
    // Only an upgraded leader knows timers.
    assert_eq!(nodes[2].stop(), Some(0));
    let lead = leader(&nodes, &[0, 1]);
    nodes[2].restart(&[]);
    nodes[2].report("it has rejoined", |r| r.ready);
    expect(nodes[lead].deploy(APP), 3, "runs an older release");
    for program in [&old, &None] {
        for node in &mut nodes {
            switch(node, program);
            node.report("it has rejoined", |r| r.ready);
        }
    }
    let lead = leader(&nodes, &[0, 1, 2]);
    expect(nodes[lead].deploy(APP), 0, "adds timer ring");

    let follower = &mut nodes[(lead + 1) % 3];
    switch(follower, &old);
    assert_ne!(follower.ended(), Some(0));
    assert!(follower.log().contains("format 2"), "{}", follower.log());
    follower.program = None;
    follower.restart(&[]);
    nodes[lead].set_timers(0..1, 0);
    assert_eq!(nodes[(lead + 1) % 3].events("fired", 1), [0]);

    // Nor can the old release join with an empty volume.
    let mut joiner = Node::start(dir.path(), "d", &[]);
    switch(&mut joiner, &old);
    let call = flower_api::admin::AddLearner {
        fence: preconditions(&leads(&nodes[lead])),
        member: joiner
            .report("it answers", |_| true)
            .identity
            .member
            .unwrap(),
        address: joiner.peer(),
    };
    wait(
        joiner
            .admin_client()
            .add_learner(&nodes[lead].admin(), &call),
    )
    .unwrap();
    eventually("it is refused", || {
        nodes[lead].log().contains("peer protocol 6").then_some(())
    });
    assert_eq!(joiner.report("it answers", |_| true).identity.cluster, None);
}
