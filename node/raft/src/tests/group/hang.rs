//! A leader whose disk hangs.

use flower_runtime::env::ThreadId;

use super::{leader, same_state, snapshots::occupy, three, until};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_with_a_hung_disk_steps_down_and_follows_once_it_recovers() {
    let mut nodes = three().await;
    let hung = nodes.remove(0);
    hung.write(1).await;
    let volume = occupy(&hung, ThreadId::Log).await;
    // The write is applied either immediately or after the disk recovers.
    let write = async {
        let _ = hung.try_write(2, 16).await;
        std::future::pending::<()>().await;
    };
    let lead = tokio::select! {
        lead = leader(&nodes) => lead,
        () = write => unreachable!("the write never completes"),
    };
    lead.write(3).await;
    until("the old leader reports its hung disk", || {
        hung.consensus().hangs()
    })
    .await;
    drop(volume);
    nodes.push(hung);
    same_state(&nodes).await;
    until("it follows", || !nodes[2].consensus().hangs()).await;
}
