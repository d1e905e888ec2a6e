//! The headers of calls, parsed at compile time. Those that `flower-api` does not name pass only
//! between nodes.

use flower_api::wire::header;
use http::HeaderName;

macro_rules! names {
    ($($(#[$doc:meta])* $name:ident = $text:expr;)*) => {
        $(
            $(#[$doc])*
            pub const $name: HeaderName = HeaderName::from_static($text);
        )*
    };
}

names! {
    /// The milliseconds that a call has left.
    DEADLINE_MS = "flower-deadline-ms";
    /// See [`header::DEPLOYMENT`].
    DEPLOYMENT = header::DEPLOYMENT;
    /// The size of an endpoint's envelope, if a streamed request body follows it.
    ENVELOPE_BYTES = "flower-envelope-bytes";
    /// See [`header::FORWARDED_BY`].
    FORWARDED_BY = header::FORWARDED_BY;
    /// See [`header::IDEMPOTENCY_KEY`].
    IDEMPOTENCY_KEY = header::IDEMPOTENCY_KEY;
    /// In an action's call on behalf of a user, the issue time of their token or link.
    ISSUED_MS = "flower-issued-ms";
    /// Says that the first node has generated the idempotency key.
    KEY_MINTED = "flower-key-minted";
    /// In a job's mutation, the revision of the job's lease.
    LEASED_AT = "flower-leased-at";
    /// In the response to an action's query, when the previous partition of its name was deleted.
    PREDECESSOR_MS = "flower-predecessor-ms";
    /// Marks a request from another group. Its value is the cluster id.
    PROXIED_BY = "flower-proxied-by";
    /// See [`header::READ`].
    READ = header::READ;
    /// See [`header::READ_SERVED`].
    READ_SERVED = header::READ_SERVED;
    /// See [`header::RECEIPT_EXPIRES`].
    RECEIPT_EXPIRES = header::RECEIPT_EXPIRES;
    /// See [`header::REPLAYED`].
    REPLAYED = header::REPLAYED;
    /// See [`header::REQUEST_ID`].
    REQUEST_ID = header::REQUEST_ID;
    /// See [`header::RESULT`].
    RESULT = header::RESULT;
    /// See [`header::REVISION`].
    REVISION = header::REVISION;
    /// Tells another group that its mutation has reached a follower, so another node would save a hop.
    VIA_FOLLOWER = "flower-via-follower";
}
