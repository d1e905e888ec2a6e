//! Provokes a real OOM kill inside a pod's memory cgroup.

use anyhow::{Context, Result, ensure};

use crate::flower::Flower;

/// Has the kernel kill the node in `pod`, whose memory limit must be the default 512Mi.
pub async fn provoke(flower: &Flower, pod: &str) -> Result<()> {
    let pid = *flower
        .processes(pod)
        .await?
        .first()
        .context("the pod has no process")?;
    let groups = std::fs::read_to_string(format!("/proc/{pid}/cgroup"))?;
    let v1 = groups
        .lines()
        .find_map(|line| Some(format!("/memory{}", line.split_once(":memory:")?.1)));
    let v2 = groups.lines().find_map(|line| line.strip_prefix("0::"));
    let group = v1
        .as_deref()
        .or(v2)
        .context("the process has no memory cgroup")?;
    ensure!(
        group.contains("flower-e2e"),
        "{group} is not a cgroup of the test cluster"
    );
    // Makes the node the first victim, ahead of the process that takes its memory.
    std::fs::write(format!("/proc/{pid}/oom_score_adj"), "1000")?;
    let script = r#"echo $$ > "$0" && { dd if=/dev/zero of=/dev/null bs=600M count=1; true; }"#;
    let members = format!("/sys/fs/cgroup{group}/cgroup.procs");
    // The shell may die with the container, so the caller checks the effect instead.
    if let Err(error) = crate::run::run("sh", &["-c", script, &members]).await {
        crate::progress::note(&format!("the allocating process ended: {error:#}"));
    }
    Ok(())
}
