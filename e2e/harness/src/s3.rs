//! S3 servers for backup tests. They listen on the test cluster's bridge and check signatures.

use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU16, Ordering};

use anyhow::{Context, Result, anyhow, ensure};
use hyper::{
    body::Incoming,
    server::conn::http1,
    service::{Service, service_fn},
};
use hyper_util::rt::TokioIo;
use s3s::{auth::SimpleAuth, service::S3ServiceBuilder};
use serde_json::{Value, json};
use tempfile::TempDir;
use tokio::net::TcpStream;
use tokio::process::Child;
use tokio::sync::watch;
use tokio::task::JoinSet;

use crate::cluster::Fixture;
use crate::kube::namespaces;
use crate::net::GATEWAY;
use crate::paths::{Paths, program_cache};
use crate::programs::on_path;
use crate::progress::wait_for;
use crate::report::Unavailable;
use crate::run::{output, run};

/// The port of the next server. Tests that run side by side each have their own.
static NEXT_PORT: AtomicU16 = AtomicU16::new(18_340);
const BUCKET: &str = "backups";
const ACCESS_KEY: &str = "flower-e2e";
/// SeaweedFS's internal services stay on loopback.
const WEED_FLAGS: &str = "server -s3 -dir=. -s3.config=s3.json -ip=127.0.0.1 -master.peers=none \
    -master.telemetry=false -master.port=18331 -volume.port=18332 -filer.port=18333 \
    -s3.port.iceberg=0 -master.volumeSizeLimitMB=64 -volume.max=32 -volume.minFreeSpace=64MiB \
    -filer.localSocket=filer.sock -s3.localSocket=s3.sock";

/// A server and its data. Dropping it removes both.
pub struct S3 {
    paths: Paths,
    /// SeaweedFS's program; s3s-fs runs in this process instead if there is none.
    weed: Option<PathBuf>,
    process: Option<Child>,
    tasks: JoinSet<()>,
    port: u16,
    secret_key: String,
    /// While true, s3s-fs does not respond to uploads of group 0's snapshots.
    stall: watch::Sender<bool>,
    folder: TempDir,
}

impl S3 {
    /// Starts s3s-fs.
    pub async fn s3s() -> Result<Self> {
        let server = Self::new(None).await?;
        std::fs::create_dir(server.folder.path().join(BUCKET))?;
        Ok(server)
    }

    /// Starts SeaweedFS, after installing it from conda-forge if necessary.
    pub async fn seaweedfs() -> Result<Self> {
        let weed = find_weed().await?;
        let server = Self::new(Some(weed.clone())).await?;
        let shell = ["shell", "-master=127.0.0.1:18331", "-filer=127.0.0.1:18333"];
        let mut command = namespaces::in_network(&server.paths, weed)?;
        command.args(shell).current_dir(server.folder.path());
        output(command, Some(&format!("s3.bucket.create -name {BUCKET}\n"))).await?;
        Ok(server)
    }

    async fn new(weed: Option<PathBuf>) -> Result<Self> {
        let mut server = Self {
            paths: Paths::from_env(),
            weed,
            process: None,
            tasks: JoinSet::new(),
            stall: watch::Sender::new(false),
            port: NEXT_PORT.fetch_add(1, Ordering::Relaxed),
            secret_key: uuid::Uuid::new_v4().simple().to_string(),
            folder: tempfile::tempdir()?,
        };
        server.start().await?;
        Ok(server)
    }

    /// Starts serving the existing data.
    pub async fn start(&mut self) -> Result<()> {
        match &self.weed {
            Some(weed) => self.process = Some(self.spawn(weed)?),
            None => self.serve()?,
        }
        wait_for("the S3 server listens", || async {
            TcpStream::connect((GATEWAY, self.port)).await?;
            Ok(())
        })
        .await
    }

    /// Closes the port and all connections.
    pub async fn stop(&mut self) -> Result<()> {
        self.tasks.shutdown().await;
        if let Some(mut process) = self.process.take() {
            process.kill().await?;
        }
        Ok(())
    }

    /// Holds or releases snapshot uploads. It has no effect on SeaweedFS.
    pub fn stall(&self, stalled: bool) {
        self.stall.send_replace(stalled);
    }

    /// Waits until an upload is being held, where that is possible.
    pub async fn stalled(&self) -> Result<()> {
        wait_for("an upload is held", || async {
            ensure!(
                self.weed.is_some() || self.stall.receiver_count() > 0,
                "none has arrived"
            );
            Ok(())
        })
        .await
    }

    /// Creates a Secret with the credentials, and returns a `store` for a FlowerCluster.
    pub async fn store(&self, fixture: &Fixture) -> Result<Value> {
        self.store_with(fixture, "s3", &self.secret_key).await
    }

    /// Like [`S3::store`], with a given Secret name and secret key.
    pub async fn store_with(
        &self,
        fixture: &Fixture,
        secret: &str,
        secret_key: &str,
    ) -> Result<Value> {
        let object = json!({
            "apiVersion": "v1", "kind": "Secret", "metadata": {"name": secret},
            "stringData": {"AWS_ACCESS_KEY_ID": ACCESS_KEY, "AWS_SECRET_ACCESS_KEY": secret_key},
        });
        fixture.apply(&object).await?;
        Ok(json!({
            "url": format!("s3://{BUCKET}/flower"),
            "endpoint": format!("http://{GATEWAY}:{}", self.port),
            "secretName": secret,
        }))
    }

    fn serve(&mut self) -> Result<()> {
        let files =
            s3s_fs::FileSystem::new(self.folder.path()).map_err(|why| anyhow!("{why:?}"))?;
        let mut builder = S3ServiceBuilder::new(files);
        builder.set_auth(SimpleAuth::from_single(
            ACCESS_KEY,
            self.secret_key.as_str(),
        ));
        let (s3, stall) = (builder.build(), self.stall.clone());
        let service = service_fn(move |request: http::Request<Incoming>| {
            let (s3, stall) = (s3.clone(), stall.clone());
            async move {
                if request.method() == "PUT" && request.uri().path().contains("/g0/r0/parts/") {
                    stall.subscribe().wait_for(|stalled| !stalled).await.ok();
                }
                Service::call(&s3, request).await
            }
        });
        let listener = namespaces::listen(&self.paths, (GATEWAY, self.port))?;
        self.tasks.spawn(async move {
            let mut connections = JoinSet::new();
            while let Ok((socket, _)) = listener.accept().await {
                connections.spawn(
                    http1::Builder::new().serve_connection(TokioIo::new(socket), service.clone()),
                );
            }
        });
        Ok(())
    }

    fn spawn(&self, weed: &Path) -> Result<Child> {
        let folder = self.folder.path();
        let identity = json!({
            "name": ACCESS_KEY,
            "credentials": [{"accessKey": ACCESS_KEY, "secretKey": self.secret_key}],
            "actions": ["Read", "Write", "List"],
        });
        std::fs::write(
            folder.join("s3.json"),
            json!({"identities": [identity]}).to_string(),
        )?;
        let log = std::fs::File::create(folder.join("log"))?;
        namespaces::in_network(&self.paths, weed)?
            .arg("-logtostderr")
            .args(WEED_FLAGS.split(' '))
            .args([
                format!("-s3.ip.bind={GATEWAY}"),
                format!("-s3.port={}", self.port),
            ])
            .env_clear()
            .current_dir(folder)
            .stdout(log.try_clone()?)
            .stderr(log)
            .kill_on_drop(true)
            .spawn()
            .context("starting SeaweedFS")
    }
}

/// The path of SeaweedFS, which is installed from conda-forge if necessary.
pub async fn find_weed() -> Result<PathBuf> {
    let prefix = program_cache().join("seaweedfs");
    let path = std::env::var_os("PATH").unwrap_or_default();
    let mut places = std::env::split_paths(&path)
        .chain([prefix.join("bin")])
        .map(|folder| folder.join("weed"));
    if let Some(weed) = places.find(|file| file.exists()) {
        return Ok(weed);
    }
    ensure!(
        on_path("micromamba"),
        Unavailable("needs weed, or micromamba to install it".into())
    );
    let into = prefix.display().to_string();
    run(
        "micromamba",
        &[
            "create",
            "-y",
            "-p",
            &into,
            "-c",
            "conda-forge",
            "seaweedfs",
        ],
    )
    .await?;
    Ok(prefix.join("bin/weed"))
}
