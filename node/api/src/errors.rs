//! Every error that a node reports, with its code, status and title. A test checks the HTTP
//! reference against this table. Only an application's own faults have other codes.

use crate::{
    access, actions,
    admin::code as admin,
    backup,
    files::code as files,
    partitions::code as partitions,
    wire::{Problem, code as wire},
};

/// A kind of error.
#[derive(Debug, Clone, Copy)]
pub struct ErrorKind<'a> {
    /// The stable name that clients match.
    pub code: &'static str,
    /// The HTTP status.
    pub status: u16,
    title: &'a str,
}

impl ErrorKind<'_> {
    /// The same kind, with a title that names the operation.
    pub fn titled(self, title: &str) -> ErrorKind<'_> {
        let Self { code, status, .. } = self;
        ErrorKind {
            code,
            status,
            title,
        }
    }

    /// An error that had no effect and is not retryable, unless it is then marked so.
    pub fn problem(self, detail: impl Into<String>) -> Problem {
        Problem::new(self.status, self.code, self.title, detail)
    }
}

macro_rules! table {
    ($($name:ident = $code:expr, $status:literal, $title:literal;)*) => {
        $(#[doc = $title] pub const $name: ErrorKind = ErrorKind { code: $code, status: $status, title: $title };)*
        /// Every kind.
        pub const ALL: &[ErrorKind] = &[$($name),*];
    };
}

// By status. A few codes were released with two, and have a row for each.
table! {
    INVALID_ARGS = wire::INVALID_ARGS, 400, "Invalid request";
    INVALID_HASH = "invalid-hash", 400, "Invalid hash";
    MALFORMED = wire::MALFORMED, 400, "Malformed request";
    UPLOAD_INCOMPLETE = files::INCOMPLETE, 400, "Upload incomplete";
    TOKEN_EXPIRED = access::TOKEN_EXPIRED, 401, "Token expired";
    UNAUTHENTICATED = wire::UNAUTHENTICATED, 401, "Unauthenticated";
    FORBIDDEN = wire::FORBIDDEN, 403, "Forbidden";
    IDENTITY_NEEDED = access::IDENTITY_NEEDED, 403, "Identity needed";
    TLS_REQUIRED = crate::tls::REQUIRED, 403, "TLS required";
    MISSING_ROW = wire::MISSING_ROW, 404, "No such row";
    NOT_FOUND = wire::NOT_FOUND, 404, "Not found";
    UNKNOWN_FILE = files::UNKNOWN_FILE, 404, "Unknown file";
    UNKNOWN_FUNCTION = wire::UNKNOWN_FUNCTION, 404, "Unknown function";
    UNKNOWN_PARTITION = wire::UNKNOWN_PARTITION, 404, "Unknown partition";
    UNKNOWN_RECEIPT = wire::UNKNOWN_RECEIPT, 404, "No such receipt";
    UNKNOWN_RESTORE = partitions::UNKNOWN_RESTORE, 404, "No such restore";
    METHOD_NOT_ALLOWED = wire::METHOD_NOT_ALLOWED, 405, "Method not allowed";
    UPLOAD_STALLED = files::INCOMPLETE, 408, "Upload incomplete";
    ALREADY_INITIALIZED = admin::ALREADY_INITIALIZED, 409, "Already initialized";
    APP_MANAGED = admin::APP_MANAGED, 409, "Application managed by the operator";
    BACKUP_DISABLED = backup::DISABLED, 409, "Backups disabled";
    BUNDLE_REPLACED = admin::BAD_BUNDLE, 409, "Replaced";
    CANCELLED = "cancelled", 409, "Cancelled";
    DERIVED_CYCLE = wire::DERIVED_CYCLE, 409, "A derived value would depend on itself";
    DERIVED_DEPTH = wire::DERIVED_DEPTH, 409, "Dependency chain too long";
    DERIVED_REJECTED = wire::DERIVED_REJECTED, 409, "A derived value rejected the mutation";
    ROLLED_BACK = "fault:rolled-back", 409, "Rolled back";
    FILE_FOLDER_TAKEN = crate::files::FOLDER_TAKEN, 409, "Folder taken";
    FILE_QUOTA_EXCEEDED = files::QUOTA, 409, "Quota exceeded";
    FILES_DISABLED = files::DISABLED, 409, "Files disabled";
    GROUP_CLOSED = partitions::GROUP_CLOSED, 409, "Group closed";
    IMPORT_POSITION = admin::IMPORT_POSITION, 409, "Import step out of order";
    SECOND_IMPORT = wire::IMPORTING, 409, "Import in progress";
    MOVE_FAILED = partitions::MOVE_FAILED, 409, "Move failed";
    NOT_CAUGHT_UP = admin::NOT_CAUGHT_UP, 409, "The member has not caught up";
    NOT_EMPTY = admin::NOT_EMPTY, 409, "Database not empty";
    NOT_LEADER_CONFLICT = admin::NOT_LEADER, 409, "Not the leader";
    PARTITION_CONFLICT = partitions::CONFLICT, 409, "Conflict";
    PARTITIONS_REJECTED = partitions::REJECTED, 409, "Deployment rejected";
    REPLACES_APPLICATION = admin::REPLACES_APPLICATION, 409, "The import would replace the application";
    ROW_REFERENCED = wire::ROW_REFERENCED, 409, "Row is referenced";
    STALE_CONFIGURATION = admin::STALE_CONFIGURATION, 409, "The configuration has changed";
    STALE_DEPLOYMENT = admin::STALE_DEPLOYMENT, 409, "Stale deployment request";
    STALE_LEASE = wire::STALE_LEASE, 409, "Stale lease";
    STALE_SPEC = admin::STALE_SPEC, 409, "Stale FlowerCluster";
    EXPORT_DAMAGED = wire::STORAGE_DAMAGED, 409, "Storage damaged";
    STORAGE_QUOTA_EXCEEDED = partitions::STORAGE_QUOTA, 409, "Quota exceeded";
    UNIQUE_VIOLATION = wire::UNIQUE_VIOLATION, 409, "Duplicate value";
    UNSAFE = admin::UNSAFE, 409, "Unsafe membership change";
    STEP_NEEDS_UPGRADE = admin::UPGRADE_REQUIRED, 409, "Upgrade required";
    WRONG_MEMBER = admin::WRONG_MEMBER, 409, "Wrong member";
    KEY_EXPIRED = wire::KEY_EXPIRED, 410, "Key expired";
    WATCH_GONE = wire::WATCH_GONE, 410, "Watch gone";
    INVALID_STEP = actions::INVALID_STEP, 413, "Too large";
    TOO_LARGE = wire::TOO_LARGE, 413, "Too large";
    UNSUPPORTED_TYPE = files::UNSUPPORTED_TYPE, 415, "Unsupported type";
    RANGE_NOT_SATISFIABLE = files::BAD_RANGE, 416, "Range not satisfiable";
    BAD_BUNDLE = admin::BAD_BUNDLE, 422, "Bundle rejected";
    BAD_EXPORT = admin::BAD_EXPORT, 422, "Invalid export";
    KEY_REUSED = wire::KEY_REUSED, 422, "Key reused";
    MISSING_VARIABLE = actions::MISSING_VARIABLE, 422, "Missing variable";
    CALL_QUOTA_EXCEEDED = partitions::CALL_QUOTA, 429, "Quota exceeded";
    OVERLOADED = wire::OVERLOADED, 429, "Overloaded";
    RATE_LIMITED = access::RATE_LIMITED, 429, "Rate limited";
    WATCH_QUOTA_EXCEEDED = partitions::WATCH_QUOTA, 429, "Quota exceeded";
    CLIENT_DISCONNECTED = "client-disconnected", 499, "Client disconnected";
    ACTION_STATE_LOST = "action-state-lost", 500, "The function failed";
    BUDGET = wire::BUDGET, 500, "Budget exceeded";
    DIFFERENT_ARGUMENTS = actions::DIFFERENT_ARGUMENTS, 500, "The function failed";
    FILE_MISSING = files::MISSING, 500, "File missing";
    INTERNAL = wire::INTERNAL, 500, "Internal error";
    VARIABLE_MISSING_IN_ACTION = actions::MISSING_VARIABLE, 500, "The function failed";
    STORAGE_DAMAGED = wire::STORAGE_DAMAGED, 500, "Storage damaged";
    BACKUP_STORE_UNAVAILABLE = backup::STORE_UNAVAILABLE, 502, "Backup store unavailable";
    BUILDING = admin::BUILDING, 503, "Build in progress";
    FILE_STORE_UNAVAILABLE = files::STORE_UNAVAILABLE, 503, "File store unavailable";
    GROUP_UNAVAILABLE = partitions::GROUP_UNAVAILABLE, 503, "Group unavailable";
    IMPORTING = wire::IMPORTING, 503, "Import in progress";
    JOBS_HELD = crate::jobs::HELD, 503, "Jobs held";
    NO_APPLICATION = wire::NO_APPLICATION, 503, "No application";
    NO_QUORUM = wire::NO_QUORUM, 503, "No quorum";
    NOT_FORMED = wire::NOT_FORMED, 503, "Group not formed";
    NOT_LEADER = admin::NOT_LEADER, 503, "Not the leader";
    NOT_READY = wire::NOT_READY, 503, "Not ready";
    PARTITION_BUSY = partitions::BUSY, 503, "Partition busy";
    PARTITION_MOVING = partitions::MOVING, 503, "Partition moving";
    STORAGE_FULL = wire::STORAGE_FULL, 503, "Storage full";
    SUPERSEDED = wire::SUPERSEDED, 503, "Cluster superseded";
    TOO_STALE = wire::TOO_STALE, 503, "Too stale";
    UPGRADE_REQUIRED = admin::UPGRADE_REQUIRED, 503, "Upgrade required";
    ACTION_TIMEOUT = actions::TIMED_OUT, 504, "Action timed out";
    TIMEOUT = wire::TIMEOUT, 504, "Timeout";
}
