//! The predicted growth of a deployment, for `flower check --deployed` and `flower deploy`.

use flower_api::{
    admin::{AdminError, Endpoint},
    growth::{Growth, PredictGrowth},
    requests,
};

use crate::{admin_client::AdminClient, deploy::post_at_leader, progress::with_spinner};

/// A prediction is only advice, so a failure becomes a part of it.
pub(crate) async fn predict(client: &AdminClient, at: &Endpoint, source: &str) -> Growth {
    let call = PredictGrowth {
        source: source.to_owned(),
    };
    let request = post_at_leader(client, at, &requests::PredictGrowth, &call);
    let failed = |error: AdminError| Growth {
        groups: Vec::new(),
        unpredicted: vec![format!("the growth of the stored data, because {error}")],
    };
    let predicted = with_spinner("sampling the rows", request).await;
    predicted.unwrap_or_else(failed)
}
