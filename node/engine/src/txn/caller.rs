//! A handler's access to its caller.

use flower_api::{
    access::{Caller, Claims, forbidden},
    errors,
    wire::Problem,
};

use super::transaction::{DbError, Transaction};
use crate::CallError;

impl Transaction {
    /// The kind of caller, as an index into `callers` in `runtime.js`.
    pub(crate) fn read_caller_kind(&mut self) -> Result<u8, DbError> {
        if self.evaluating().is_some() {
            let why = "a derived value cannot read the caller; put the user's id in its key";
            return Err(DbError::Wrong(why.into()));
        }
        self.has_read_caller = true;
        match &self.caller {
            Caller::Service | Caller::Admin | Caller::Action => Ok(0),
            Caller::Anonymous => Ok(1),
            Caller::User(_) => Ok(2),
            Caller::AnyUser => Err(stop(errors::IDENTITY_NEEDED.problem(""))),
        }
    }

    pub(crate) fn read_claims(&mut self) -> Result<&Claims, DbError> {
        self.read_caller_kind()?;
        match &self.caller {
            Caller::User(claims) => Ok(claims),
            _ => Err(DbError::Wrong(
                "this is the caller of an earlier call; read db.caller again".into(),
            )),
        }
    }

    /// The name of the partition that the caller has called.
    pub(crate) fn read_partition(&mut self) -> Result<String, DbError> {
        self.read_caller_kind()?;
        Ok(self.view.partition().to_string())
    }

    /// Marks an error's message as fit for end users.
    pub(super) fn disclose(&mut self, message: String) -> String {
        self.public_message.insert(message).clone()
    }

    /// Ends a call that its function's `allow` rule has rejected.
    pub(crate) fn deny(&self, function: &str) -> Result<(), DbError> {
        Err(stop(forbidden(format!(
            "the allow rule of '{function}' did not return true for this user and these arguments"
        ))))
    }
}

fn stop(problem: Problem) -> DbError {
    DbError::Stop(Box::new(CallError::Refused(problem)))
}
