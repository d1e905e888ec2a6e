//! Runs a local cluster as child `flower serve` processes.

use std::{convert::Infallible, path::Path, process::Stdio, time::Duration};

use flower_runtime::{config::Config, host::Host};
use futures::future::{join_all, try_join_all};
use tokio::process::{Child, Command};

use super::{
    Dev, NOT_HERE, check_ports, defaults, file_store, form,
    layout::{Layout, Node},
    reporter::Reporter,
};
use crate::{DevArgs, serve::Signals};

/// How long a killed node stays down, so that the failover can be observed.
const RESTART_DELAY: Duration = Duration::from_secs(3);
/// A node that takes longer to stop is killed; acknowledged writes are already durable.
const STOP_TIMEOUT: Duration = Duration::from_secs(5);

/// Runs the cluster until a signal or an error. `config` has the first node's ports.
pub(super) async fn session(
    args: &DevArgs,
    layout: Layout,
    config: &Config,
    reporter: &Reporter,
) -> Result<(), String> {
    let nodes = layout.nodes();
    check_ports(config.ports.client..=nodes[nodes.len() - 1].ports.admin)?;
    let mut signals = Signals::new().map_err(|e| e.to_string())?;
    layout.save(&config.data)?;
    let start = |node| {
        Process::start(
            node,
            (&config.data, &args.app, config.ports.client),
            reporter,
        )
    };
    let mut processes = nodes.iter().map(start).collect::<Result<Vec<_>, _>>()?;
    let work = async {
        form::cluster(&nodes).await.map_err(|e| format!("{e:#}"))?;
        Dev::new(args, config)
            .work(args.data.as_ref(), reporter)
            .await
    };
    let result = tokio::select! {
        result = work => result,
        Err(why) = try_join_all(processes.iter_mut().map(|process| process.supervise((&config.data, &args.app, config.ports.client), reporter))) => Err(why),
        _ = signals.next() => Ok(()),
    };
    reporter.stopping();
    join_all(processes.iter_mut().map(Process::stop)).await;
    result
}

/// The data directory, the application, and the client port of the first node.
type Shared<'a> = (&'a Path, &'a Path, u16);

struct Process<'a> {
    node: &'a Node,
    child: Child,
}

impl<'a> Process<'a> {
    fn start(node: &'a Node, shared: Shared, reporter: &Reporter) -> Result<Self, String> {
        let child = command(node, shared).and_then(|mut command| command.spawn());
        let child = child.map_err(|e| format!("cannot start node {}: {e}", node.name))?;
        reporter.node(node, child.id().unwrap_or_default());
        Ok(Self { node, child })
    }

    /// Restarts the node when it is killed or stopped, and fails when it exits with an error.
    async fn supervise(
        &mut self,
        shared: Shared<'_>,
        reporter: &Reporter,
    ) -> Result<Infallible, String> {
        loop {
            let status = self.child.wait().await.map_err(|e| e.to_string())?;
            if status.code().is_some_and(|code| code != 0) {
                return Err(format!("node {} failed ({status})", self.node.name));
            }
            reporter.exited(self.node, status);
            tokio::time::sleep(RESTART_DELAY).await;
            *self = Self::start(self.node, shared, reporter)?;
        }
    }

    async fn stop(&mut self) {
        let Some(pid) = self.child.id() else { return };
        // SAFETY: `kill` takes two integers. The child has not been reaped, so the id is its own.
        unsafe { libc::kill(pid as libc::pid_t, libc::SIGTERM) };
        if tokio::time::timeout(STOP_TIMEOUT, self.child.wait())
            .await
            .is_err()
        {
            // This fails only if the node has just exited.
            let _ = self.child.kill().await;
        }
    }
}

fn command(
    Node { name, group, ports }: &Node,
    (data, app, port): Shared,
) -> std::io::Result<Command> {
    let mut command = Command::new(std::env::current_exe()?);
    command
        .args(["serve", "--listen=127.0.0.1", "--name", name, "--data"])
        .arg(data.join(name))
        .arg(format!("--group={group}"))
        .arg(format!("--advertise=127.0.0.1:{}", ports.peer))
        .arg(format!("--client-port={}", ports.client))
        .arg(format!("--peer-port={}", ports.peer))
        .arg(format!("--admin-port={}", ports.admin))
        .envs((*group > 0).then_some(("FLOWER_JOIN_CLUSTER", "true")))
        .stdin(Stdio::null())
        .stdout(std::io::stderr())
        .kill_on_drop(true);
    for variable in NOT_HERE {
        command.env_remove(variable);
    }
    let defaults = defaults(&Host::default(), app, port);
    for (flag, value) in defaults.into_iter().chain([file_store(data)]) {
        let variable = format!("FLOWER_{}", flag.replace('-', "_").to_uppercase());
        if std::env::var_os(&variable).is_none_or(|given| given.is_empty()) {
            command.env(variable, value);
        }
    }
    // Leave no nodes behind if this process is killed.
    #[cfg(target_os = "linux")]
    // SAFETY: the closure makes one system call and does not allocate.
    unsafe {
        command.pre_exec(|| {
            libc::prctl(libc::PR_SET_PDEATHSIG, libc::SIGKILL as libc::c_ulong);
            Ok(())
        });
    }
    Ok(command)
}
