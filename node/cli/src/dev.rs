//! `flower dev`: a local node or cluster whose application is redeployed when its files change.
//! It uses the admin API like any other client; a rejected bundle leaves the previous one active.

use std::{
    net::{Ipv4Addr, TcpListener},
    ops::RangeInclusive,
    path::{Path, PathBuf},
    process::ExitCode,
    sync::{Arc, Mutex},
    time::Duration,
};

use flower_api::request::Request;
use flower_api::{
    ClusterId,
    admin::{AdminError, Bootstrap, Deploy, Deployed, Endpoint},
    limits::MIB,
    report::{BuildInfo, Lifecycle, Report},
    requests,
    staging::Accepted,
};
use flower_runtime::{
    config::{BadSettings, Config, RawSettings, unknown_variables},
    host::{
        Host,
        cgroup::{Cgroup, memory_limit},
    },
};
use flower_server::server::{logging, run::Running};

use crate::{
    DevArgs,
    admin_client::AdminClient,
    bundle, deploy,
    serve::{Prepared, Signals, abort_on_panic, environment, parts, runtime},
};
use clock::TestClock;
use layout::{Layout, Size};
use reporter::Reporter;

mod clock;
mod cluster;
mod form;
mod layout;
mod reporter;
mod watch;

/// A modest default, since a development machine runs other programs too.
const MEMORY_BYTES: u64 = 512 * MIB;
/// Shows the application's log lines and exceptions, and little else.
const FILTER: &str = "error,openraft=off,app=info";
/// A front end under development is served from another local port.
const ORIGINS: &str = "http://localhost:*,http://127.0.0.1:*,http://[::1]:*";
/// Local nodes use neither tokens nor TLS, even if the shell is set up for a cluster that does.
const NOT_HERE: [&str; 2] = ["FLOWER_AUTH_DIR", "FLOWER_TLS_DIR"];
/// How long the node may take to elect itself.
const START: Duration = Duration::from_secs(30);

/// The flags of `flower dev` beyond [`DevArgs`].
#[derive(Debug, Clone, Default, clap::Args)]
pub(crate) struct Options {
    #[command(flatten)]
    size: Size,
    /// For tests: deploy once and stop the application's clock. Each line of standard input
    /// advances it by that many milliseconds, and the node exits when the input ends.
    #[arg(long, conflicts_with_all = ["data", "replicas", "groups"])]
    test_clock: bool,
    /// For tests: start that clock at this time, in milliseconds since 1970.
    #[arg(long, value_name = "MS", requires = "test_clock", value_parser = clap::value_parser!(u64).range(1..=clock::MAX_WALL_MS))]
    test_start: Option<u64>,
    /// For tests: send every fetch to this local port, with its URL in the Flower-Fetch-Url header.
    #[arg(long, value_name = "PORT", requires = "test_clock")]
    test_fetch: Option<u16>,
}

/// Runs a node or a cluster until Ctrl-C.
pub(crate) fn run(args: &DevArgs, options: Options, json: bool) -> ExitCode {
    let reporter = Reporter::new(json);
    match start(args, options, &reporter) {
        Ok(()) => ExitCode::SUCCESS,
        Err(why) => {
            reporter.failed(&why);
            ExitCode::from(crate::exit::FAILED)
        }
    }
}

fn start(args: &DevArgs, options: Options, reporter: &Reporter) -> Result<(), String> {
    let layout = Layout::choose(args, options.size)?;
    bundle::read_entry(&args.app)?;
    let (_temporary, data) = match &args.data {
        Some(folder) => {
            // The file store's URL cannot contain `..`.
            let real = std::fs::create_dir_all(folder).and_then(|()| folder.canonicalize());
            (
                None,
                real.map_err(|e| format!("cannot use the --data directory: {e}"))?,
            )
        }
        None => {
            let made = tempfile::Builder::new()
                .prefix("flower-dev-")
                .permissions(std::os::unix::fs::PermissionsExt::from_mode(0o700))
                .tempdir();
            let made =
                made.map_err(|e| format!("cannot create a temporary data directory: {e}"))?;
            let path = made.path().to_owned();
            (Some(made), path)
        }
    };
    let config = settings(&data, args, environment(), &Host::default())?;
    if let Some(layout) = layout {
        return runtime()?.block_on(cluster::session(args, layout, &config, reporter));
    }
    logging::start(config.log_format, &config.log_filter).map_err(|e| e.to_string())?;
    let prepared = Prepared::new(config, Host::default())?;
    abort_on_panic();
    runtime()?.block_on(session(args, options, prepared, reporter))
}

/// The settings that make this a single local node are fixed. The environment may set the rest.
fn settings(
    data: &Path,
    &DevArgs { ref app, port, .. }: &DevArgs,
    mut environment: Vec<(String, String)>,
    host: &Host,
) -> Result<Config, String> {
    let wrong = unknown_variables(&environment);
    if !wrong.is_empty() {
        return Err(BadSettings(wrong).to_string());
    }
    environment.retain(|(name, _)| !NOT_HERE.contains(&name.as_str()));
    let above = |by: u16| {
        let port = port
            .checked_add(by)
            .ok_or("--port must be at most 65533, because the next two ports are also used")?;
        Ok::<_, String>(port.to_string())
    };
    let (peer, admin) = (above(1)?, above(2)?);
    let fixed = RawSettings::of([
        ("data", data.display().to_string()),
        ("name", "dev".to_owned()),
        ("advertise", format!("127.0.0.1:{peer}")),
        ("listen", "127.0.0.1".to_owned()),
        ("client-port", port.to_string()),
        ("peer-port", peer),
        ("admin-port", admin),
    ]);
    let given = fixed
        .or_environment(&environment)
        .or(defaults(host, app, port))
        .or([file_store(data)]);
    let mut config = Config::from_given(&given, "dev").map_err(|e| e.to_string())?;
    config.dev = true;
    Ok(config)
}

/// The settings that the environment can override.
fn defaults(host: &Host, app: &Path, port: u16) -> [(&'static str, String); 10] {
    let cgroup = Cgroup::find(host);
    let limit = memory_limit(host, cgroup.as_ref()).map_or(MEMORY_BYTES, |(limit, _)| limit);
    [
        ("memory-limit-bytes", limit.min(MEMORY_BYTES).to_string()),
        ("log-format", "text".to_owned()),
        ("log", FILTER.to_owned()),
        ("cors-origins", ORIGINS.to_owned()),
        ("error-details", "on".to_owned()),
        ("dev-secrets", "on".to_owned()),
        ("stop-grace-ms", "0".to_owned()),
        ("egress-allow", "127.0.0.0/8,::1".to_owned()),
        ("public-url", format!("http://127.0.0.1:{port}")),
        ("app-env", env_file(app).display().to_string()),
    ]
}

/// The default store for files: a folder of the data directory, which all local nodes share.
fn file_store(data: &Path) -> (&'static str, String) {
    let data = std::path::absolute(data).unwrap_or_else(|_| data.to_owned());
    ("files-url", format!("file://{}/files", data.display()))
}

/// The `.env` file beside the nearest `package.json`, or else beside the application.
fn env_file(app: &Path) -> PathBuf {
    let app = std::path::absolute(app).unwrap_or_else(|_| app.to_owned());
    let project = app
        .ancestors()
        .find(|dir| dir.join("package.json").is_file());
    project.or(app.parent()).unwrap_or(&app).join(".env")
}

/// Checks the ports first, because a node's own error would name flags that `dev` does not have.
fn check_ports(ports: RangeInclusive<u16>) -> Result<(), String> {
    for port in ports.clone() {
        TcpListener::bind((Ipv4Addr::LOCALHOST, port)).map_err(|e| {
            format!(
                "cannot listen on port {port}: {e}; flower dev uses ports {} to {}. \
                 Choose another with --port",
                ports.start(),
                ports.end()
            )
        })?;
    }
    Ok(())
}

/// Runs the node from startup to shutdown.
async fn session(
    args: &DevArgs,
    options: Options,
    prepared: Prepared,
    reporter: &Reporter,
) -> Result<(), String> {
    let ports = prepared.config.ports;
    check_ports(ports.client..=ports.admin)?;
    let dev = Dev::new(args, &prepared.config);
    let mut signals = Signals::new().map_err(|e| e.to_string())?;
    // Fail at once if another process holds the data directory.
    let mut parts = parts(prepared, Duration::ZERO)
        .await
        .map_err(|e| e.to_string())?;
    parts.node.consensus.standalone = true;
    let clock = options
        .test_clock
        .then(|| TestClock::install(&mut parts.env, options.test_start));
    let tasks = parts.env.tasks.clone();
    let mock = |port| format!("http://127.0.0.1:{port}/").parse().ok();
    parts.serve.actions.fetch_mock = options.test_fetch.and_then(mock);
    let running = Running::start(parts).await.map_err(|e| e.to_string())?;
    let work = async {
        dev.lead().await?;
        let Some((clock, service)) = clock.zip(running.service()) else {
            return dev.work(args.data.as_ref(), reporter).await;
        };
        reporter.started(&dev.app, &dev.url, &dev.admin.0, None);
        if !dev
            .deploy(bundle::read(&dev.app)?, &dev.url, false, reporter)
            .await
        {
            return Err("the application was not deployed".to_owned());
        }
        let frontend = running.frontend();
        clock
            .serve(&service.group.consensus, frontend, reporter)
            .await;
        Ok(())
    };
    let worked = tokio::select! {
        worked = work => worked,
        _ = signals.next() => Ok(()),
        fatal = tasks.fatal() => Err(fatal.to_string()),
    };
    reporter.stopping();
    let stopped = running.stop().await.map_err(|e| e.to_string());
    worked.and(stopped)
}

/// Why a deployment failed.
enum Refusal {
    Call(AdminError),
    Build(String),
}

struct Dev {
    app: PathBuf,
    client: AdminClient,
    admin: Endpoint,
    peer: String,
    url: String,
    limits: flower_runtime::config::CallLimits,
    versions: Arc<Mutex<crate::versions::Versions>>,
}

impl Dev {
    fn new(args: &DevArgs, Config { ports, limits, .. }: &Config) -> Self {
        Self {
            app: args.app.clone(),
            client: AdminClient::default(),
            admin: Endpoint(format!("http://127.0.0.1:{}", ports.admin)),
            peer: format!("127.0.0.1:{}", ports.peer),
            url: format!("http://127.0.0.1:{}", ports.client),
            limits: *limits,
            versions: Arc::default(),
        }
    }

    async fn work(&self, data: Option<&PathBuf>, reporter: &Reporter) -> Result<(), String> {
        let url = &self.url;
        let mut builds = watch::Builds::of(&self.app);
        reporter.started(&self.app, url, &self.admin.0, data);
        let mut hinted = false;
        loop {
            match builds.next().await {
                Ok(source) => hinted |= self.deploy(source, url, !hinted, reporter).await,
                Err(why) => reporter.failed(&why),
            }
        }
    }

    /// Deploys; true when it was accepted.
    async fn deploy(&self, source: String, url: &str, hint: bool, reporter: &Reporter) -> bool {
        let call = Deploy {
            fence: bundle::no_preconditions(),
            source: source.clone(),
            managed_by: None,
        };
        match self.active(&call, reporter).await {
            Ok(deployed) => {
                reporter.deployed(&self.app, &deployed);
                let (limits, versions) = (self.limits, self.versions.clone());
                let look = move || {
                    let (manifest, mut found) = bundle::inspect_bundle(&source, &limits)?;
                    found
                        .advice
                        .extend(versions.lock().ok()?.deployed(&source, &manifest, &limits));
                    Some((manifest, found))
                };
                let looked = tokio::task::spawn_blocking(look).await;
                if let Some((manifest, found)) = looked.ok().flatten() {
                    reporter.found(&self.app, &bundle::errors(&found), &found.advice);
                    if hint {
                        reporter.hints(url, &manifest);
                    }
                }
                true
            }
            Err(Refusal::Call(refused)) => {
                let before = requests::GetDeployment
                    .send(&self.client, &self.admin, &())
                    .await;
                reporter.refused(&self.app, &refused, !matches!(before, Ok(None)));
                false
            }
            Err(Refusal::Build(why)) => {
                reporter.failed(&format!("{}: {why}", self.app.display()));
                false
            }
        }
    }

    /// Deploys, and waits until the deployment is active.
    async fn active(&self, call: &Deploy, reporter: &Reporter) -> Result<Deployed, Refusal> {
        // A failing migration is corrected by editing the application.
        let accepted = Accepted {
            accept_unmigrated: true,
            ..Accepted::default()
        };
        let request = requests::Accepting(requests::Deploy, accepted);
        let post = || deploy::post(&self.client, &self.admin, &request, call);
        let error = match post().await {
            Ok(deployed) => return Ok(deployed),
            Err(error) => error,
        };
        let Some(deployed) = deploy::pending_deployment(&error) else {
            return Err(Refusal::Call(error));
        };
        let on_progress = |build: &BuildInfo| reporter.building(&self.app, build);
        let ended =
            deploy::wait_for_backfill(&self.client, &self.admin, &deployed.hash, on_progress).await;
        ended.map_err(|failure| Refusal::Build(failure.into_message()))?;
        // Named partitions switch after `_`. Repeating the request waits for them.
        while let Err(error) = post().await {
            if deploy::pending_deployment(&error).is_none() {
                return Err(Refusal::Call(error));
            }
        }
        Ok(deployed)
    }

    /// Bootstraps a single-member group if necessary, and waits until the node leads.
    async fn lead(&self) -> Result<(), String> {
        let describe = |e: AdminError| e.to_string();
        let report = requests::GetReport
            .send(&self.client, &self.admin, &())
            .await
            .map_err(describe)?;
        match (report.identity.lifecycle, report.identity.member) {
            (Lifecycle::Uninitialized, Some(member)) => {
                let call = Bootstrap {
                    fence: bundle::no_preconditions(),
                    cluster: ClusterId(uuid::Uuid::now_v7().to_string()),
                    group: report.identity.group,
                    member,
                    address: self.peer.clone(),
                    size: 1,
                };
                requests::Bootstrap
                    .send(&self.client, &self.admin, &call)
                    .await
                    .map_err(describe)?;
            }
            (Lifecycle::Broken, _) => {
                let why = report.identity.broken.unwrap_or_default();
                return Err(format!("cannot use the --data directory: {why}"));
            }
            _ => {}
        }
        let ready = async {
            while !requests::GetReport
                .send(&self.client, &self.admin, &())
                .await
                .is_ok_and(|report| leads(&report))
            {
                tokio::time::sleep(Duration::from_millis(50)).await;
            }
        };
        let in_time = tokio::time::timeout(START, ready).await;
        in_time.map_err(|_| {
            format!(
                "the node did not become the leader of its group within {} s",
                START.as_secs()
            )
        })
    }
}

fn leads(report: &Report) -> bool {
    report.ready && report.formed && report.leader == report.identity.member
}

#[cfg(test)]
mod tests {
    use super::*;

    fn with(variables: &[(&str, &str)]) -> Result<Config, String> {
        let pair = |(name, value): &(&str, &str)| ((*name).to_owned(), (*value).to_owned());
        let environment = variables.iter().map(pair).collect();
        let args = DevArgs {
            app: "app.js".into(),
            data: None,
            port: 7800,
        };
        settings(Path::new("/data"), &args, environment, &Host::default())
    }

    #[test]
    fn the_environment_overrides_all_but_the_local_node_settings() {
        let plain = with(&[]).unwrap();
        assert!(plain.cors.allows("http://localhost:5173"));
        assert!(!plain.cors.allows("https://app.example"));
        assert_eq!(plain.log_filter, FILTER);
        let set = with(&[
            ("FLOWER_CORS_ORIGINS", "https://app.example"),
            ("FLOWER_LIMIT_ROWS_READ", "7"),
            ("FLOWER_LOG", "info"),
            ("FLOWER_CLIENT_PORT", "1"),
            ("FLOWER_LISTEN", "0.0.0.0"),
            ("FLOWER_AUTH_DIR", "/auth"),
            ("FLOWER_URL", "http://127.0.0.1:7800"),
        ])
        .unwrap();
        assert!(set.cors.allows("https://app.example"));
        assert_eq!((set.limits.rows_read, &set.log_filter[..]), (7, "info"));
        assert_eq!((set.ports.client, set.ports.admin), (7800, 7802));
        assert!(set.listen.is_loopback() && set.auth_dir.is_none());
        let wrong = with(&[("FLOWER_CORS_ORIGIN", "*")]).unwrap_err();
        assert!(
            wrong.contains("did you mean FLOWER_CORS_ORIGINS?"),
            "{wrong}"
        );
    }
}
