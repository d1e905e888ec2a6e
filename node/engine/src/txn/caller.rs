//! A handler's access to its caller.

use flower_api::{
    access::{Caller, forbidden},
    errors,
    wire::Problem,
};

use super::transaction::{DbError, Transaction};
use crate::CallError;

impl Transaction {
    /// The claims of an end user as JSON, or else the kind of caller.
    pub(crate) fn read_caller(&mut self) -> Result<String, DbError> {
        if self.evaluating().is_some() {
            let why = "a derived value cannot read the caller; put the user's id in its key";
            return Err(DbError::Wrong(why.into()));
        }
        self.has_read_caller = true;
        match &self.caller {
            Caller::Service | Caller::Admin | Caller::Action => Ok("service".into()),
            Caller::Anonymous => Ok("anonymous".into()),
            Caller::User(claims) => Ok(claims.to_string()),
            Caller::AnyUser => Err(stop(errors::IDENTITY_NEEDED.problem(""))),
        }
    }

    /// The name of the partition that the caller has called.
    pub(crate) fn read_partition(&mut self) -> Result<String, DbError> {
        self.read_caller()?;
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
