//! Command failures, each with a human-readable message and an exit code.

use std::process::ExitCode;

use flower_api::{
    admin::AdminError,
    wire::{FieldError, Outcome, Problem, code},
};
use serde_json::{Value, json};

use super::{Output, client::NoAnswer, poll, print};

/// Exit codes; the help of `flower` lists them.
pub mod exit {
    /// A local failure.
    pub const FAILED: u8 = 1;
    /// The node refused, or the function ended with a fault.
    pub const REFUSED: u8 = 3;
    /// The node is unreachable, and the command had no effect.
    pub const UNREACHABLE: u8 = 4;
    /// The outcome is unknown.
    pub const UNKNOWN: u8 = 5;
    /// A node stopped after a fatal error.
    pub const FATAL: u8 = 70;
}

/// A failed command.
#[derive(Debug)]
pub struct Failure {
    code: u8,
    message: String,
    problem: Option<Box<Problem>>,
    /// Whether a restart or an election could explain it.
    pub(super) is_transient: bool,
}

impl Failure {
    /// A local failure.
    pub fn here(message: impl Into<String>) -> Self {
        Self {
            code: exit::FAILED,
            message: message.into(),
            problem: None,
            is_transient: false,
        }
    }

    /// A rejection, or a check that predicts one.
    pub(super) fn refused(message: impl Into<String>) -> Self {
        Self {
            code: exit::REFUSED,
            ..Self::here(message)
        }
    }

    /// The outcome is unknown, and there is no key to ask for it.
    pub(super) fn uncertain(message: impl Into<String>) -> Self {
        Self {
            code: exit::UNKNOWN,
            ..Self::here(message)
        }
    }

    /// A rejection whose reason has already been printed.
    pub(super) fn already_reported() -> Self {
        Self::refused("")
    }

    /// The outcome of the mutation under `key` is unknown.
    pub(super) fn unknown(key: &str, why: &str) -> Self {
        let message = format!(
            "outcome unknown: {why}\n\
             Run the same command with --key {key} to get the outcome; the mutation will not be \
             applied twice."
        );
        Self::uncertain(message)
    }

    /// A request to the client API that got no usable response.
    pub(super) fn no_response(why: &str) -> Self {
        Self {
            code: exit::UNREACHABLE,
            is_transient: true,
            ..Self::here(format!("{why}\n  set the address with --url or FLOWER_URL"))
        }
    }

    /// The same failure with another message, made from the current one.
    pub(super) fn reworded(self, reword: impl FnOnce(&str) -> String) -> Self {
        let message = reword(&self.message);
        Self { message, ..self }
    }

    /// The exit code.
    #[cfg(test)]
    pub(super) fn code(&self) -> u8 {
        self.code
    }

    /// Whether this is a rejection with the given error code.
    pub(super) fn is(&self, code: &str) -> bool {
        self.problem.as_ref().is_some_and(|p| p.code == code)
    }

    pub(super) fn into_message(self) -> String {
        self.message
    }

    /// Prints the failure and returns its exit code.
    pub(super) fn report(self, output: Output) -> ExitCode {
        match output {
            _ if self.message.is_empty() => {}
            Output::Text => print::error_line(&self.message),
            Output::Json => print::line(format_args!("{:#}", self.json())),
        }
        ExitCode::from(self.code)
    }

    /// Adds a hint to an authentication error.
    fn hinted(mut self, flags: &str) -> Self {
        if self.is(code::UNAUTHENTICATED) {
            self.message += &format!("\n  set the token with {flags}");
        }
        self
    }

    fn json(&self) -> Value {
        json!({ "error": { "exitCode": self.code, "message": self.message, "problem": self.problem } })
    }
}

impl From<Problem> for Failure {
    /// Converts an error of the client API.
    fn from(problem: Problem) -> Self {
        Self::of(problem).hinted("--token or FLOWER_TOKEN")
    }
}

impl Failure {
    fn of(problem: Problem) -> Self {
        let code = match problem.outcome {
            Outcome::NotApplied => exit::REFUSED,
            Outcome::Unknown => exit::UNKNOWN,
        };
        let mut message = problem.to_string();
        let is_new = |error: &&FieldError| !problem.detail.contains(&error.detail);
        for error in problem.errors.iter().filter(is_new) {
            let at = if error.pointer.is_empty() {
                "the arguments"
            } else {
                &error.pointer
            };
            message += &format!("\n  {at}: {}", error.detail);
        }
        if let Some(data) = &problem.data {
            message += &format!("\n  {data}");
        }
        if !problem.request_id.is_empty() {
            message += &format!("\n  request id {}", problem.request_id);
        }
        Self {
            code,
            message,
            is_transient: poll::may_pass(&problem),
            problem: Some(Box::new(problem)),
        }
    }
}

impl From<NoAnswer> for Failure {
    fn from(no_response: NoAnswer) -> Self {
        Self::no_response(&no_response.to_string())
    }
}

impl From<AdminError> for Failure {
    fn from(error: AdminError) -> Self {
        let message = error.to_string();
        let is_transient = poll::is_transient(&error);
        match error {
            AdminError::Refused(problem) => {
                Self::of(*problem).hinted("--admin-token or FLOWER_ADMIN_TOKEN")
            }
            AdminError::Unreachable { .. } => Self {
                code: exit::UNREACHABLE,
                is_transient,
                ..Self::here(format!(
                    "{message}\n  set the address with --admin-url or FLOWER_ADMIN_URL"
                ))
            },
            AdminError::Garbled { .. } => Self {
                is_transient,
                ..Self::refused(message)
            },
        }
    }
}
