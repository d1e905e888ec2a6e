//! Refuses a deployment or an import that lets rows expire at once, unless the user accepts that.

use clap::Args;
use flower_api::{
    admin::{AdminError, Endpoint},
    expiry::{Candidate, CountExpired, ExpiredRows},
    requests,
};

use crate::{Failure, admin_client::AdminClient, deploy, print, progress::with_spinner};

#[derive(Debug, Clone, Copy, Args)]
pub(crate) struct ExpiryGuard {
    /// Go ahead even if rows would expire at once, or cannot be counted.
    #[arg(long)]
    pub accept_expiry: bool,
}

impl ExpiryGuard {
    /// Prints the warning, if there is one, or fails with it.
    pub fn check(self, warning: Option<&str>) -> Result<(), Failure> {
        match warning {
            Some(warning) if !self.accept_expiry => Err(Failure::refused(format!(
                "nothing was changed: {warning}. To accept that, pass --accept-expiry"
            ))),
            Some(warning) => {
                print::error_line(format_args!("warning: {warning}"));
                Ok(())
            }
            None => Ok(()),
        }
    }

    /// Call it before the bundle is deployed. Returns the warning that it has printed.
    pub async fn check_bundle(
        self,
        client: &AdminClient,
        at: &Endpoint,
        bundle: Candidate,
    ) -> Result<Option<String>, Failure> {
        let warning = count(client, at, bundle).await?.deployment_warning();
        self.check(warning.as_deref())?;
        Ok(warning)
    }
}

/// The rows of all partitions that a bundle would let expire.
pub(crate) async fn count(
    client: &AdminClient,
    at: &Endpoint,
    bundle: Candidate,
) -> Result<ExpiredRows, AdminError> {
    let call = CountExpired {
        id: uuid::Uuid::now_v7().to_string(),
        bundle,
    };
    let request = deploy::post_at_leader(client, at, &requests::CountExpired, &call);
    with_spinner("counting the rows that expire", request).await
}
