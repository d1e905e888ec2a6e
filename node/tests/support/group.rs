//! A group of three in-process nodes.

use flower_api::{
    ClusterId, MemberId,
    admin::{Endpoint, OfMember, path},
    formation::{Addresses, Formation},
};
use flower_cli::admin_client::AdminClient;
use flower_runtime::config::ServeSettings;

use super::{TestNode, no_preconditions, until};

/// Makes `to` the leader. A transfer that times out may still take effect.
pub async fn transfer(from: &TestNode, to: &TestNode) {
    until("the successor leads", async || {
        from.http.admin_post(path::TRANSFER, &of(member(to))).await;
        to.running.service().unwrap().group.router.leads()
    })
    .await;
}

/// A leader and two followers that run `app`.
pub async fn group(app: &str, serve: ServeSettings) -> Vec<TestNode> {
    let mut nodes = Vec::new();
    for _ in 0..3 {
        nodes.push(TestNode::fresh(serve.clone()).await);
    }
    form(&nodes, app).await;
    nodes
}

/// Forms a group of empty nodes, and deploys `app`.
pub async fn form(nodes: impl IntoIterator<Item = &TestNode>, app: &str) {
    let nodes = Vec::from_iter(nodes);
    let addresses = |node: &&TestNode| Addresses {
        admin: Endpoint(format!("http://{}", node.http.admin)),
        peer: node
            .running
            .service()
            .unwrap()
            .group
            .consensus
            .listening()
            .to_string(),
    };
    let formation = Formation {
        admin: &AdminClient::default(),
        nodes: nodes.iter().map(addresses).collect(),
    };
    let cluster = ClusterId("cluster".into());
    until("the group is formed", async || {
        formation.form(&cluster).await.is_ok()
    })
    .await;
    nodes[0].http.deploy(app).await.ok();
}

fn of(member: MemberId) -> OfMember {
    OfMember {
        fence: no_preconditions(),
        member,
    }
}

pub fn member(node: &TestNode) -> MemberId {
    node.running.service().unwrap().group.consensus.me().member
}
