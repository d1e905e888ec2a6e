//! The calls that a server of the notes must refuse, so that none is fast by omitting a check.

use anyhow::{Result, ensure};
use http::Method;
use serde_json::{Value, json};

use super::{Issuer, tenant};
use crate::http::{Http, Protocol, Rejected};
use crate::systems::flower::Partition;

/// Fails unless the server checks a token's signature, its tenant, and the arguments.
pub async fn check(port: u16, issuer: &Issuer) -> Result<()> {
    let name = tenant(0);
    let read = async |token: &str, key: Value| {
        let route = Partition(&name, Some(token)).route(Method::POST, "q/get");
        let args = json!({ "k": key, "n": 0 }).to_string();
        let mut http = Http::connect(port, Protocol::Http1).await?;
        http.send(&route, None, args.into()).await
    };
    let valid = issuer.token("user", &name)?;
    let unknown_key = Issuer::new()?.token("user", &name)?;
    let other_tenant = issuer.token("user", &tenant(1))?;
    read(&valid, json!("k0")).await?;
    for (fault, token, key) in [
        ("a token from an unknown key", &unknown_key, json!("k0")),
        ("another tenant's token", &other_tenant, json!("k0")),
        ("an argument of the wrong type", &valid, json!(0)),
    ] {
        let result = read(token, key).await;
        let rejection = result.as_ref().err().and_then(|error| error.downcast_ref());
        ensure!(
            rejection.is_some_and(Rejected::is_client_error),
            "a call with {fault} was not refused: {result:?}"
        );
    }
    Ok(())
}
