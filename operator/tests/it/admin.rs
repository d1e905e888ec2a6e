//! The HTTP client for the nodes, against servers on loopback.

use std::sync::Arc;

use axum::{Router, http::HeaderMap, http::StatusCode, response::Redirect, routing::get};
use flower_api::{
    admin::{AdminError, Endpoint},
    transport::{AdminRequest, AdminResponse},
};
use flower_operator::{
    admin::HttpConnect,
    context::{Connect, Trust},
};
use hyper::server::conn::http1;
use hyper_util::{rt::TokioIo, service::TowerToHyperService};
use rustls::{ServerConfig, crypto::aws_lc_rs, pki_types::PrivatePkcs8KeyDer};
use tokio::{
    io::{AsyncRead, AsyncWrite},
    net::TcpListener,
};
use tokio_rustls::TlsAcceptor;

const NAME: &str = "orders.shop.svc";

async fn respond(stream: impl AsyncRead + AsyncWrite + Unpin) {
    let authenticate = async |headers: HeaderMap| match headers["authorization"] == "Bearer old" {
        true => StatusCode::OK,
        false => StatusCode::UNAUTHORIZED,
    };
    let routes = Router::new()
        .route("/", get(authenticate))
        .route("/moved", get(async || Redirect::temporary("/")))
        .route("/large", get(async || vec![0_u8; (8 << 20) + 1]));
    let service = TowerToHyperService::new(routes);
    // The client hangs up on the large response.
    let _ = http1::Builder::new()
        .serve_connection(TokioIo::new(stream), service)
        .await;
}

async fn serve(tls: Option<TlsAcceptor>) -> Endpoint {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let scheme = if tls.is_some() { "https" } else { "http" };
    let endpoint = Endpoint(format!("{scheme}://{}", listener.local_addr().unwrap()));
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            match &tls {
                Some(tls) => {
                    if let Ok(stream) = tls.accept(stream).await {
                        tokio::spawn(respond(stream));
                    }
                }
                None => drop(tokio::spawn(respond(stream))),
            }
        }
    });
    endpoint
}

async fn fetch(
    at: &Endpoint,
    path: &'static str,
    trust: Option<Trust>,
) -> Result<AdminResponse, AdminError> {
    let tokens = ["new", "old"].map(str::to_owned);
    let admin = HttpConnect::new().unwrap().connect(&tokens, trust);
    admin.exchange(at, AdminRequest::get(path)).await
}

#[tokio::test]
async fn it_tries_each_token_follows_no_redirect_and_limits_the_response() {
    let at = serve(None).await;
    assert_eq!(fetch(&at, "/", None).await.unwrap().status, 200);
    assert_eq!(fetch(&at, "/moved", None).await.unwrap().status, 307);
    let error = fetch(&at, "/large", None).await.unwrap_err().to_string();
    assert!(error.contains("larger than 8 MiB"), "{error}");
}

#[tokio::test]
async fn a_pod_needs_the_clusters_name_and_ca() {
    let [own, other] =
        [(); 2].map(|()| rcgen::generate_simple_self_signed([NAME.to_owned()]).unwrap());
    let key = PrivatePkcs8KeyDer::from(own.signing_key.serialize_der());
    let config = ServerConfig::builder_with_provider(aws_lc_rs::default_provider().into())
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_no_client_auth()
        .with_single_cert(vec![own.cert.der().clone()], key.into())
        .unwrap();
    let at = serve(Some(Arc::new(config).into())).await;
    for (ca, name, failure) in [
        (&own, NAME, None),
        (&own, "billing.shop.svc", Some("not valid for name")),
        (&other, NAME, Some("invalid peer certificate")),
    ] {
        let trust = Trust {
            ca_bundle: ca.cert.pem(),
            server_name: name.to_owned(),
        };
        match (fetch(&at, "/", Some(trust)).await, failure) {
            (Ok(response), None) => assert_eq!(response.status, 200),
            (Err(error), Some(text)) => assert!(error.to_string().contains(text), "{error}"),
            (result, _) => panic!("{name}: {result:?}"),
        }
    }
}
