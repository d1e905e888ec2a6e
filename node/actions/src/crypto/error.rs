//! The exceptions of `crypto.subtle`.

use serde_json::{Value, json};

/// An exception by its name, with a message that contains no key material.
#[derive(Debug)]
pub(super) enum Error {
    Type(String),
    NotSupported(String),
    Syntax(String),
    InvalidAccess(String),
    Data(String),
    Operation(String),
}

pub(super) type Result<T> = std::result::Result<T, Error>;

impl Error {
    /// Replaces the error of a library, for `map_err`.
    pub fn invalid_key<E>(_: E) -> Self {
        Self::Data("the data is not a valid key for this algorithm and format".into())
    }

    pub fn into_exception(self) -> Value {
        let (name, message) = match self {
            Self::Type(message) => ("TypeError", message),
            Self::NotSupported(message) => ("NotSupportedError", message),
            Self::Syntax(message) => ("SyntaxError", message),
            Self::InvalidAccess(message) => ("InvalidAccessError", message),
            Self::Data(message) => ("DataError", message),
            Self::Operation(message) => ("OperationError", message),
        };
        json!({ "name": name, "message": message })
    }
}
