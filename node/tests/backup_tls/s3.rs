//! An `s3s-fs` server that can be taken away, or made to fail or stall.

use std::{
    fs, io,
    path::{Path, PathBuf},
    sync::{
        Arc, Mutex,
        atomic::{AtomicBool, AtomicU16, AtomicU64, Ordering::SeqCst},
    },
};

use hyper::{
    Request, Response,
    body::Incoming,
    server::conn::http1,
    service::{Service, service_fn},
};
use hyper_util::rt::TokioIo;
use s3s::{
    auth::SimpleAuth,
    service::{S3Service, S3ServiceBuilder},
};
use tokio::{net::TcpListener, runtime::Runtime};

pub const URL: &str = "s3://bucket/flower";
pub const SECRET: &str = "test-secret";

#[derive(Default)]
pub struct Controls {
    /// Drops every connection.
    pub down: AtomicBool,
    /// The next upload of a manifest hangs, and clears this.
    pub stall_manifest: AtomicBool,
    /// Requests that change the store.
    pub writes: AtomicU64,
    /// If not 0, the status of every response.
    pub status: AtomicU16,
    /// This many requests for snapshot parts get 503.
    pub failing_parts: AtomicU64,
    /// The next request for a snapshot part hangs, and clears this.
    pub stall_part: AtomicBool,
    /// Uploads need a checksum, as in a bucket with a default retention.
    pub object_lock: AtomicBool,
    /// A refusal closes the connection without a response.
    pub hang_up: AtomicBool,
    /// Requests to delete, which are refused while `forbid_deletes` is set.
    pub deletes: AtomicU64,
    pub forbid_deletes: AtomicBool,
    /// Uploads of a head are refused, as where objects cannot be overwritten.
    pub forbid_heads: AtomicBool,
    /// The objects of kept snapshots are in an archive class.
    pub cold: AtomicBool,
    pub last_path: Mutex<String>,
}

impl Controls {
    /// The status and body that replace the store's response.
    async fn interfere(&self, request: &Request<Incoming>) -> Option<(u16, &'static str)> {
        let path = request.uri().path().to_owned();
        let part = path.contains("/parts/");
        let method = request.method();
        if self.cold.load(SeqCst) && method == "GET" && path.contains("/kept-") {
            return Some((403, "<Error><Code>InvalidObjectState</Code></Error>"));
        }
        if self.forbid_heads.load(SeqCst) && method == "PUT" && path.ends_with("/head.json") {
            return Some((403, "Access Denied"));
        }
        *self.last_path.lock().unwrap() = path;
        if part && self.stall_part.swap(false, SeqCst) {
            std::future::pending::<()>().await;
        }
        let fail = |left: u64| left.checked_sub(1);
        if part && self.failing_parts.try_update(SeqCst, SeqCst, fail).is_ok() {
            return Some((503, "Slow Down"));
        }
        if request.method() == "DELETE"
            || request
                .uri()
                .query()
                .is_some_and(|q| q.starts_with("delete"))
        {
            self.deletes.fetch_add(1, SeqCst);
            if self.forbid_deletes.load(SeqCst) {
                return Some((403, "Access Denied"));
            }
        }
        let mut headers = request.headers().keys().map(|name| name.as_str());
        let checked = headers.any(|h| h == "content-md5" || h.starts_with("x-amz-checksum-"));
        if self.object_lock.load(SeqCst) && request.method() == "PUT" && !checked {
            return Some((
                400,
                "Content-MD5 OR x-amz-checksum- HTTP header is required",
            ));
        }
        Some((self.status.load(SeqCst), "no backend")).filter(|(status, _)| *status != 0)
    }
}

pub struct S3 {
    pub endpoint: String,
    pub credentials: String,
    /// The directory that holds [`URL`].
    pub objects: PathBuf,
    pub controls: Arc<Controls>,
    _runtime: Runtime,
}

impl S3 {
    pub fn start(dir: &Path) -> Self {
        fs::create_dir_all(dir.join("s3/bucket")).unwrap();
        fs::write(dir.join("AWS_ACCESS_KEY_ID"), "test\n").unwrap();
        fs::write(dir.join("AWS_SECRET_ACCESS_KEY"), SECRET).unwrap();
        let mut builder = S3ServiceBuilder::new(s3s_fs::FileSystem::new(dir.join("s3")).unwrap());
        builder.set_auth(SimpleAuth::from_single("test", SECRET));
        let runtime = Runtime::new().unwrap();
        let listener = runtime.block_on(TcpListener::bind("127.0.0.1:0")).unwrap();
        let endpoint = format!("http://{}", listener.local_addr().unwrap());
        let controls = Arc::<Controls>::default();
        runtime.spawn(serve(listener, builder.build(), controls.clone()));
        Self {
            endpoint,
            credentials: dir.display().to_string(),
            objects: dir.join("s3/bucket/flower"),
            controls,
            _runtime: runtime,
        }
    }
}

async fn serve(listener: TcpListener, s3: S3Service, controls: Arc<Controls>) {
    let service = service_fn(move |request: Request<Incoming>| {
        let (s3, controls) = (s3.clone(), controls.clone());
        async move {
            if controls.down.load(SeqCst) {
                return Err(io::Error::other("the store is down"));
            }
            if let Some((status, body)) = controls.interfere(&request).await {
                if controls.hang_up.load(SeqCst) {
                    return Err(io::Error::other(body));
                }
                let response = Response::builder().status(status);
                return Ok(response.body(s3s::Body::from(body.to_owned())).unwrap());
            }
            if !request.method().is_safe() {
                controls.writes.fetch_add(1, SeqCst);
                let manifest = request.uri().path().contains("/snapshots/");
                if manifest && controls.stall_manifest.swap(false, SeqCst) {
                    std::future::pending::<()>().await;
                }
            }
            let response = Service::call(&s3, request).await;
            response.map_err(|error| io::Error::other(format!("{error:?}")))
        }
    });
    while let Ok((stream, _)) = listener.accept().await {
        stream.set_nodelay(true).unwrap();
        tokio::spawn(http1::Builder::new().serve_connection(TokioIo::new(stream), service.clone()));
    }
}
