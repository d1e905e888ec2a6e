//! A planned promotion, and the requests that must not succeed around it.

use flower_api::request::Request;
use flower_api::requests;
use flower_api::{
    ClusterId, GroupId, Revision,
    admin::{AdminError, Bootstrap},
    backup::{
        Job, Phase, Restore, Target,
        standby::{Follow, FollowerStatus, PromotionKind},
    },
};
use serde_json::json;

use super::{
    backup::{Fixture, add, archived},
    call,
    common::{self, Node, eventually, group::wait},
    fails, send,
};

struct Standby<'a> {
    fixture: &'a Fixture,
    name: &'static str,
    node: Node,
}

impl<'a> Standby<'a> {
    fn start(fixture: &'a Fixture, name: &'static str) -> Self {
        let node = Node::start(fixture.dir.path(), name, &[]);
        node.report("it has started", |report| report.identity.member.is_some());
        Self {
            fixture,
            name,
            node,
        }
    }

    fn follow(
        &self,
        promotion: Option<PromotionKind>,
        fits: impl Fn(&FollowerStatus) -> bool,
    ) -> FollowerStatus {
        let call = Follow {
            cluster: ClusterId(self.name.into()),
            group: GroupId(0),
            store: self.fixture.store(),
            source: None,
            followers: vec![self.node.admin().0.replace("http://", "")],
            promotion,
        };
        eventually("the follower's status", || {
            let status =
                wait(requests::Follow.send(&self.node.admin_client(), &self.node.admin(), &call));
            status.ok().filter(&fits)
        })
    }

    fn promote(&self, revision: Revision) -> Result<Job, AdminError> {
        let report = self
            .node
            .report("it has started", |report| report.identity.member.is_some());
        let call = Restore {
            bootstrap: Bootstrap {
                fence: common::preconditions(&report),
                cluster: ClusterId(self.name.into()),
                group: GroupId(0),
                member: report.identity.member.unwrap(),
                address: self.node.peer(),
                size: 1,
            },
            store: self.fixture.store(),
            source: Some(ClusterId("test".into())),
            target: Target::Revision(revision),
            kept_snapshot: None,
            groups: 1,
        };
        eventually("the promotion ends", || {
            match wait(requests::PromoteStandby.send(
                &self.node.admin_client(),
                &self.node.admin(),
                &call,
            )) {
                Ok(job) if job.phase == Phase::Running => None,
                result => Some(result),
            }
        })
    }

    fn refuses(&self, revision: Revision, reason: &str) {
        let why = self
            .promote(revision)
            .map_or_else(|error| Some(error.to_string()), |job| job.error);
        assert!(
            why.as_ref().is_some_and(|why| why.contains(reason)),
            "{why:?}"
        );
    }
}

#[test]
fn only_the_winner_is_promoted_and_only_at_its_cut() {
    let fixture = Fixture::new();
    let source = fixture.group(&["a"], &[]).remove(0);
    add(&source, None);
    archived(&source);
    let [west, mut north] = ["west", "north"].map(|name| Standby::start(&fixture, name));
    let early = west
        .follow(None, |status| status.caught_up)
        .revision
        .unwrap();
    north.follow(None, |status| status.caught_up);
    west.refuses(early, "ask all followers for a promotion");

    add(&source, None);
    let stopped = west.follow(Some(PromotionKind::Planned), |status| status.cut.is_some());
    let cut = stopped.revision.unwrap();
    west.refuses(early, "the follower is at revision");
    assert_eq!(send(&source, "_/m/add", &json!({}), None).status, 503);
    let url = source.client();
    let query = |class| {
        [
            "query",
            "count",
            "--url",
            &url,
            "--read",
            class,
            "--timeout",
            "5",
        ]
    };
    fails(&query("fresh"), "was promoted in place of this one");
    fails(&query("local"), "was promoted in place of this one");

    north.follow(Some(PromotionKind::Forced), |status| status.error.is_some());
    north.refuses(cut, "west has been promoted");
    north.node.kill();
    north.node.restart(&[]);
    north.refuses(cut, "west has been promoted");

    assert_eq!(west.promote(cut).unwrap().error, None);
    west.node.report("it is ready", |report| report.ready);
    assert_eq!(call(&west.node, "q/count", &json!({}), None), 2);
    fixture.restore_fails(&[], "was promoted in place of");
}
