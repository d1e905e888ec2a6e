//! Warns of endpoints and logins that work under `flower dev`, but would fail their users in production.

use flower_api::{manifest::Manifest, partitions::WARNING};
use flower_group::group::Group;

/// The action with which `@flower/auth` delivers mails.
const LOGIN_MAIL: &str = "authMail";
/// That action declares this error if the logins need mails, and have no way to send them.
const NO_MAIL: &str = "mail-not-configured";

pub(crate) fn warnings(group: &Group, manifest: &Manifest) -> Vec<String> {
    let mut warnings = Vec::new();
    if group.settings.actions.dev_secrets {
        return warnings;
    }
    let mut warn = |text: &str| warnings.push(format!("{WARNING}{text}"));
    for (name, action) in &manifest.actions {
        if action.path.as_deref() == Some("/") {
            warn(&format!(
                "endpoint '{name}' serves /, which then does not report readiness; point your \
                 load balancer's health check at /readyz"
            ));
        }
    }
    if let Some(mail) = manifest.actions.get(LOGIN_MAIL) {
        if mail.errors.contains_key(NO_MAIL) {
            warn(
                "logins cannot send mail, so users cannot verify an address or reset a password; \
                 give flowerAuth() a sendMail function",
            );
        }
        if group.settings.users.address_header.is_none() {
            warn(
                "behind a proxy, all users share one address and its limit on sign-ins; set \
                 spec.endUsers.clientAddressHeader or FLOWER_CLIENT_ADDRESS_HEADER, unless \
                 browsers connect directly",
            );
        }
    }
    warnings
}
