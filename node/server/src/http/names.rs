//! Header names that every call uses, parsed at compile time.

use flower_api::wire::header;
use http::HeaderName;

use crate::partition::write::route;

pub(super) const DEADLINE_MS: HeaderName = HeaderName::from_static(route::DEADLINE_MS);
pub(super) const DEPLOYMENT: HeaderName = HeaderName::from_static(header::DEPLOYMENT);
pub(super) const FORWARDED_BY: HeaderName = HeaderName::from_static(header::FORWARDED_BY);
pub(super) const IDEMPOTENCY_KEY: HeaderName = HeaderName::from_static(header::IDEMPOTENCY_KEY);
pub(super) const ISSUED_MS: HeaderName = HeaderName::from_static(crate::actions::ISSUED_MS);
pub(super) const KEY_MINTED: HeaderName = HeaderName::from_static(route::KEY_MINTED);
pub(super) const LEASED_AT: HeaderName = HeaderName::from_static(crate::actions::LEASED_AT);
pub(super) const READ: HeaderName = HeaderName::from_static(header::READ);
pub(super) const READ_SERVED: HeaderName = HeaderName::from_static(header::READ_SERVED);
pub(super) const RECEIPT_EXPIRES: HeaderName = HeaderName::from_static(header::RECEIPT_EXPIRES);
pub(super) const REPLAYED: HeaderName = HeaderName::from_static(header::REPLAYED);
pub(super) const REQUEST_ID: HeaderName = HeaderName::from_static(header::REQUEST_ID);
pub(super) const REVISION: HeaderName = HeaderName::from_static(header::REVISION);
