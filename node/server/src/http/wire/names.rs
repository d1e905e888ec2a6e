//! Header names that every call uses, parsed at compile time.

use flower_api::wire::header;
use flower_group::write::route;
use http::HeaderName;

pub(crate) const DEADLINE_MS: HeaderName = HeaderName::from_static(route::DEADLINE_MS);
pub(crate) const DEPLOYMENT: HeaderName = HeaderName::from_static(header::DEPLOYMENT);
pub(crate) const FORWARDED_BY: HeaderName = HeaderName::from_static(header::FORWARDED_BY);
pub(crate) const IDEMPOTENCY_KEY: HeaderName = HeaderName::from_static(header::IDEMPOTENCY_KEY);
pub(crate) const ISSUED_MS: HeaderName = HeaderName::from_static(flower_actions::ISSUED_MS);
pub(crate) const KEY_MINTED: HeaderName = HeaderName::from_static(route::KEY_MINTED);
pub(crate) const LEASED_AT: HeaderName = HeaderName::from_static(flower_actions::LEASED_AT);
pub(crate) const READ: HeaderName = HeaderName::from_static(header::READ);
pub(crate) const READ_SERVED: HeaderName = HeaderName::from_static(header::READ_SERVED);
pub(crate) const RECEIPT_EXPIRES: HeaderName = HeaderName::from_static(header::RECEIPT_EXPIRES);
pub(crate) const REPLAYED: HeaderName = HeaderName::from_static(header::REPLAYED);
pub(crate) const REQUEST_ID: HeaderName = HeaderName::from_static(header::REQUEST_ID);
pub(crate) const REVISION: HeaderName = HeaderName::from_static(header::REVISION);
/// Marks a proxied request. Its value is the cluster id.
pub(crate) const PROXIED_BY: HeaderName = HeaderName::from_static("flower-proxied-by");
