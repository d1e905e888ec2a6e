//! The application and the sample data that the targets run against.

use std::sync::Arc;

use flower_api::{GroupId, Revision};
use flower_engine::{
    CallError, Deadline, Deployment, Evaluated, Isolate, Limits, Patch, Stamp, View, ViewError,
    admin::export::{Exporter, Source},
    data::view::MemoryView,
    deploy, inspect,
    txn::receipt::{self, Ended, Fingerprint, Receipt, Scope},
};

pub const APP: &str = include_str!("../tests/app.js");

/// A deployed application with rows, cells and receipts.
pub struct Database {
    pub deployment: Arc<Deployment>,
    /// The state before the first row.
    pub empty: MemoryView,
    pub view: MemoryView,
    /// The writes that made `view`.
    pub patches: Vec<Patch>,
    isolate: Isolate,
}

thread_local! {
    static DATABASE: std::cell::RefCell<Database> = Database::new().into();
}

/// Runs `work` with this thread's database.
pub fn with<T>(work: impl FnOnce(&mut Database) -> T) -> T {
    DATABASE.with_borrow_mut(work)
}

fn isolate(deployment: &Arc<Deployment>) -> Isolate {
    Isolate::new(Arc::clone(deployment), &Limits::default()).unwrap()
}

impl Database {
    fn new() -> Self {
        let mut view = MemoryView::default();
        let manifest = inspect(
            APP,
            &Limits::default(),
            &Deadline::never(),
            flower_engine::js::Origin::New,
        )
        .unwrap()
        .manifest;
        let planned = deploy::plan_deployment(&view, APP, manifest, None, Revision(1)).unwrap();
        view.apply(&planned.patch);
        let deployment = deploy::current(&view).unwrap().unwrap();
        let mut database = Self {
            isolate: isolate(&deployment),
            deployment,
            empty: view.clone(),
            view,
            patches: vec![planned.patch],
        };
        (0..2).for_each(|n| database.add_note(n));
        database
    }

    fn add_note(&mut self, n: u8) {
        let args = format!(r#"{{"n":{n}}}"#);
        let done = self.call("add", &args, self.view.clone()).unwrap();
        let mut patch = done.patch.unwrap();
        let scope = Scope {
            partition: "_".into(),
            subject: "user".into(),
        };
        let receipt = Receipt {
            revision: self.revision(),
            mutation: "add".into(),
            fingerprint: Fingerprint::of("add", &args).unwrap(),
            ended: Ended::Result(done.result),
            created_ms: 1_000,
            until_ms: 90_000,
        };
        let key = format!("key-{n}").parse().unwrap();
        receipt::record(&mut patch, &scope, &key, &receipt);
        let patch = patch.seal();
        self.view.apply(&patch);
        self.patches.push(patch);
    }

    /// The revision of the next write.
    pub fn revision(&self) -> Revision {
        Revision(self.patches.len() as u64 + 1)
    }

    /// Calls a query or a mutation, without applying its writes.
    pub fn call(
        &mut self,
        name: &str,
        args: &str,
        view: MemoryView,
    ) -> Result<Evaluated, CallError> {
        if self.isolate.must_recycle() {
            self.isolate = isolate(&self.deployment);
        }
        let stamp = Stamp {
            now_ms: 1_000,
            revision: self.revision(),
            seed: 1,
        };
        let (view, deadline): (Arc<dyn View>, _) = (Arc::new(view), Deadline::never());
        match name {
            "add" | "store" => self.isolate.mutate(name, args, view, stamp, &deadline),
            _ => self.isolate.query(name, args, view, stamp, &deadline),
        }
    }
}

/// The export of a view, with its cells.
pub fn export(view: MemoryView) -> Result<Vec<u8>, ViewError> {
    let source = Source {
        program: "fuzz".into(),
        cluster: None,
        group: GroupId(0),
        revision: Revision(9),
        cells: true,
    };
    let mut exporter = Exporter::new(Arc::new(view), source);
    let mut lines = Vec::new();
    while let Some(page) = exporter.page(1 << 20)? {
        lines.extend_from_slice(&page);
    }
    Ok(lines)
}
