//! Forming a group of processes through the admin API, as the operator does it.

use std::{
    sync::atomic::{AtomicBool, Ordering},
    time::Duration,
};

use super::{Node, eventually, preconditions, run};
use flower_api::request::Request;
use flower_api::requests;
use flower_api::{
    ClusterId, MemberId,
    admin::{AdminError, Deploy, OfMember, Preconditions},
    formation::{Addresses, Formation, FormationError},
    report::{Report, Role},
};

/// Starts three nodes with data in `dir`, without forming a group.
pub fn start(dir: &std::path::Path) -> Vec<Node> {
    let names = ["a", "b", "c"].iter();
    names.map(|name| Node::start(dir, name, &[])).collect()
}

/// Blocks on a future.
pub fn wait<T>(work: impl Future<Output = T>) -> T {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build();
    runtime.unwrap().block_on(work)
}

/// Forms a group and deploys `app`. The first node leads it.
pub fn form(nodes: &[Node], app: &str) {
    let client = nodes[0].admin_client();
    let all = Vec::from_iter(nodes);
    let cluster = ClusterId("test".into());
    retry("the group is formed", || {
        wait(formation(&client, &all).form(&cluster))
    });
    on_leader(&all, "the application is deployed", |node, fence| {
        let deploy = Deploy {
            fence,
            source: app.into(),
            managed_by: None,
        };
        wait(requests::Deploy.send(&client, &node.admin(), &deploy))
    });
    let configuration = transfer(&all, &nodes[0]).configuration.unwrap();
    assert_eq!(
        configuration.voters,
        [Vec::from_iter(configuration.members.into_keys())]
    );
}

fn member(node: &Node) -> MemberId {
    let report = node.report("it answers", |r| r.identity.member.is_some());
    report.identity.member.unwrap()
}

/// Makes an admin call on whichever node leads, until it succeeds. A busy machine can cause an
/// election at any time.
fn on_leader<T>(
    nodes: &[&Node],
    what: &str,
    call: impl Fn(&Node, Preconditions) -> Result<T, AdminError>,
) {
    eventually(what, || {
        let (node, report) = nodes.iter().find_map(|node| {
            let report = node.report("it answers", |_| true);
            (report.role == Role::Leader).then_some((node, report))
        })?;
        let result = call(node, preconditions(&report));
        result
            .inspect_err(|error| eprintln!("{what}: {error}"))
            .ok()
    });
}

/// Makes `to` the leader of `nodes`, and returns its report.
pub fn transfer(nodes: &[&Node], to: &Node) -> Report {
    let member = member(to);
    on_leader(nodes, "the leadership moves", |node, fence| {
        let call = OfMember { fence, member };
        wait(requests::Transfer.send(&node.admin_client(), &node.admin(), &call))
    });
    leads(to)
}

/// Waits until the node leads with a committed configuration, and returns its report.
pub fn leads(node: &Node) -> Report {
    node.report("it leads", |r| {
        r.role == Role::Leader && r.configuration.as_ref().is_some_and(|c| c.committed)
    })
}

/// Waits until all running nodes agree on a leader, and returns its index.
pub fn leader(nodes: &[Node], running: &[usize]) -> usize {
    eventually("there is one leader", || {
        let reports: Vec<Report> = running
            .iter()
            .map(|n| nodes[*n].report("it answers", |_| true))
            .collect();
        let leader = reports[0].leader?;
        let agreed = reports.iter().all(|r| r.leader == Some(leader));
        let at = reports
            .iter()
            .position(|r| r.identity.member == Some(leader))?;
        (agreed && reports[at].role == Role::Leader).then_some(running[at])
    })
}

/// Adds a node as a voter to the group of `leader`.
pub fn join(leader: &Node, node: &Node) {
    let client = leader.admin_client();
    retry("it joins", || {
        wait(formation(&client, &[leader, node]).join())
    });
}

fn formation<'a, A>(admin: &'a A, nodes: &[&Node]) -> Formation<'a, A> {
    let addresses = |node: &&Node| Addresses {
        admin: node.admin(),
        peer: node.peer(),
    };
    let nodes = nodes.iter().map(addresses).collect();
    Formation { admin, nodes }
}

fn retry(what: &str, attempt: impl Fn() -> Result<(), FormationError>) {
    eventually(what, || {
        attempt()
            .inspect_err(|error| eprintln!("{what}: {error}"))
            .ok()
    });
}

/// Calls a mutation at least once, and until `done` is set. Each call is retried under its key
/// until its outcome is known, so that it counts once. Returns the number of acknowledged calls.
pub fn write_until(url: &str, name: &str, args: &str, done: &AtomicBool) -> u64 {
    let mut acknowledged = 0;
    while acknowledged == 0 || !done.load(Ordering::Relaxed) {
        let key = uuid::Uuid::now_v7().to_string();
        eventually("the call's outcome is known", || {
            let (code, _, output) = run(&["call", name, args, "--url", url, "--key", &key]);
            assert!(matches!(code, 0 | 3 | 4 | 5), "{output}");
            (code == 0).then_some(())
        });
        acknowledged += 1;
        // Leaves CPU time for the nodes.
        std::thread::sleep(Duration::from_millis(50));
    }
    acknowledged
}
