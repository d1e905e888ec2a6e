//! Tests of the host, with complete bundles and an in-memory view.

mod api;
mod derived;
mod determinism;
mod examples;
mod globals;
mod hostile;
mod insertions;
mod jobs;
mod locale;
mod memory;
mod refused;
mod resets;
mod schema;
mod search;
mod silent;
mod streams;
mod waiting;

use std::sync::Arc;

use flower_api::{Revision, wire::Problem};
use serde_json::Value;

use crate::{
    data::view::MemoryView,
    deploy::Deployment,
    error::CallError,
    js::{Deadline, Evaluated, Isolate, Limits, Stamp},
};

/// An application with its data.
pub(super) struct TestDb {
    pub view: MemoryView,
    pub isolate: Isolate,
    pub deployment: Arc<Deployment>,
    pub revision: u64,
    pub now_ms: u64,
    pub deadline: Deadline,
}

pub(super) fn database(source: &str) -> TestDb {
    database_with(source, Limits::default())
}

pub(super) fn database_with(source: &str, limits: Limits) -> TestDb {
    let manifest = inspect(source, &limits, &Deadline::never()).unwrap();
    database_of(&Arc::new(Deployment::fresh(source, manifest)), &limits)
}

/// An empty database with a new isolate. It takes half the time of also inspecting the bundle.
fn database_of(deployment: &Arc<Deployment>, limits: &Limits) -> TestDb {
    let mut isolate = Isolate::new(Arc::clone(deployment), limits).unwrap();
    isolate.seed_crypto([0; 32]);
    TestDb {
        view: MemoryView::default(),
        isolate,
        deployment: Arc::clone(deployment),
        revision: 0,
        now_ms: 1_700_000_000_000,
        deadline: Deadline::never(),
    }
}

/// An application without tables whose only mutation, `f`, has this body.
pub(super) fn function(body: &str) -> TestDb {
    function_with(body, Limits::default())
}

pub(super) fn function_with(body: &str, limits: Limits) -> TestDb {
    let source = format!(
        "import {{ mutation }} from '@flower/sdk';\n\
         export const f = mutation({{}}, (tx, args) => {{ {body} }});"
    );
    database_with(&source, limits)
}

impl TestDb {
    fn stamp(&self) -> Stamp {
        Stamp {
            now_ms: self.now_ms,
            revision: Revision(self.revision),
            seed: 7 * self.revision + 1,
        }
    }

    pub fn mutate_raw(&mut self, name: &str, args: &str) -> Result<Evaluated, CallError> {
        self.revision += 1;
        self.now_ms += 1;
        let (view, stamp) = (Arc::new(self.view.clone()), self.stamp());
        let done = self
            .isolate
            .mutate(name, args, view, stamp, &self.deadline)?;
        self.view.apply(&done.patch.clone().unwrap().seal());
        let wrong = crate::derived::check(&self.view, &self.deployment);
        assert_eq!(wrong, Vec::<String>::new(), "after {name}({args})");
        Ok(done)
    }

    pub fn query_raw(&mut self, name: &str, args: &str) -> Result<Evaluated, CallError> {
        let (view, stamp) = (Arc::new(self.view.clone()), self.stamp());
        self.isolate.query(name, args, view, stamp, &self.deadline)
    }

    pub fn mutate(&mut self, name: &str, args: Value) -> Value {
        let done = self.mutate_raw(name, &args.to_string()).unwrap();
        serde_json::from_str(&done.result).unwrap()
    }

    pub fn query(&mut self, name: &str, args: Value) -> Value {
        let done = self.query_raw(name, &args.to_string()).unwrap();
        serde_json::from_str(&done.result).unwrap()
    }

    /// The result of `f()`.
    pub fn f(&mut self) -> Value {
        self.mutate("f", Value::Object(Default::default()))
    }

    /// The error of a failing mutation, with its exception in the detail.
    pub fn fails(&mut self, name: &str, args: Value) -> Problem {
        let result = self.mutate_raw(name, &args.to_string());
        self.with_thrown(problem(result))
    }

    /// The error of a failing query, with its exception in the detail.
    pub fn query_fails(&mut self, name: &str, args: Value) -> Problem {
        let result = self.query_raw(name, &args.to_string());
        self.with_thrown(problem(result))
    }

    fn with_thrown(&self, mut problem: Problem) -> Problem {
        if let Some(thrown) = self.isolate.thrown() {
            if problem.code == "budget" {
                assert!(thrown.starts_with(&problem.detail), "{thrown}");
                return problem;
            }
            assert_eq!(problem.code, "internal");
            assert!(
                problem.detail.contains("search the node's log"),
                "hidden from clients"
            );
            problem.detail = thrown.to_owned();
        }
        problem
    }
}

pub(super) fn problem(result: Result<Evaluated, CallError>) -> Problem {
    match result.expect_err("must fail") {
        CallError::Refused(problem) | CallError::Fault(problem) => problem,
        CallError::Storage(error) => panic!("{error}"),
    }
}

/// The manifest of a new bundle.
fn inspect(
    source: &str,
    limits: &Limits,
    deadline: &Deadline,
) -> Result<flower_api::manifest::Manifest, crate::BundleError> {
    Ok(super::inspect(source, limits, deadline, super::Origin::New)?.manifest)
}
