//! Prometheus on the bridge's address. The agent maintains its configuration.

use anyhow::Result;
use flower_e2e_setup::{debian::PROMETHEUS, state};

use super::namespaces::start;
use crate::net::{GATEWAY, PROMETHEUS_PORT};
use crate::paths::Paths;
use crate::process::{Daemon, check};
use crate::programs;
use crate::progress::wait_for;

/// Starts it with nothing to scrape; the agent then fills the configuration in.
pub async fn up(paths: &Paths) -> Result<()> {
    let config = paths.at("prometheus/config.yaml")?;
    if !config.exists() {
        paths.write(
            "prometheus/config.yaml",
            &crate::agent::monitors::config(paths, &[]),
        )?;
    }
    let newest = state::has_newest(paths.state());
    let mut daemon = Daemon {
        name: "prometheus".to_owned(),
        exe: if newest {
            programs::path("prometheus")?
        } else {
            PROMETHEUS.program("prometheus")?
        },
        args: vec![
            format!("--config.file={}", config.display()),
            format!(
                "--storage.tsdb.path={}",
                paths.dir("prometheus/data")?.display()
            ),
            "--storage.tsdb.retention.time=1d".to_owned(),
            format!("--web.listen-address={GATEWAY}:{PROMETHEUS_PORT}"),
            "--web.enable-lifecycle".to_owned(),
            "--log.level=warn".to_owned(),
        ],
        files: Vec::new(),
        env: Vec::new(),
    };
    // Debian's build does not embed its web pages.
    let pages = PROMETHEUS.root()?.join("usr/share/prometheus/web");
    if pages.exists() && !newest {
        let flag = format!("--web.local-assets={}", pages.display());
        daemon.args.push(flag);
    }
    start(paths, &daemon).await?;
    wait_for("Prometheus responds", || async {
        check(paths, "prometheus")?;
        crate::http::get(&format!("http://{GATEWAY}:{PROMETHEUS_PORT}/-/ready"))
            .await
            .map(drop)
    })
    .await
}
