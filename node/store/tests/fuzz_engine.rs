//! Fuzzes the engine's decoders: bundles, deployment and backfill records, receipts, cells, export
//! lines and watch ids. No input may cause a panic.

use std::{ops::Bound, sync::Arc};

use flower_api::{
    ClusterId, GroupId, MemberId, Revision, export::Header, watch::WatchId, wire::Problem,
};
use flower_engine::{
    Deadline, Deployment, Direction, Isolate, Limits, PatchBuilder, Space, Stamp, View, ViewError,
    admin::{
        export::{Exporter, Source},
        import::{self, Mark},
    },
    data::{key::meta, view::MemoryView},
    deploy, derived, inspect,
    txn::receipt::{self, Ended, Fingerprint, IdempotencyKey, Receipt, Scope},
};
use flower_store::fuzz::{Depth, SeededRng, another_leaf, fuzz, json_depth};

const COUNT: u32 = 4_000;
/// Few iterations, because each one creates a JavaScript context.
const BUNDLES: u32 = 400;

const APP: &str = "import { derived, mutation, query, t, table } from '@flower/sdk';
const notes = table('notes', { text: t.text(40), n: t.int(0, 9), tags: t.list(t.text(9)).optional() },
  { indexes: { byN: ['n', 'text'] } });
const size = derived('size', { n: t.int() }, t.int(), (db, key) => db.notes.byN.range(key).count(),
  { materialize: 'always', index: 'byValue' });
export const add = mutation({ args: { text: t.text(40), n: t.int(0, 9) }, errors: { full: 409 } },
  (tx, note) => { const id = tx.notes.insert(note); tx.get(size, { n: note.n }); return id; });
export const sizes = query(() => 1);
";

fn limits() -> Limits {
    Limits {
        gas: 200,
        heap_bytes: 8 << 20,
        ..Limits::default()
    }
}

/// A database with an application and a few rows.
fn database() -> (MemoryView, Arc<Deployment>) {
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
    let mut isolate = Isolate::new(deployment.clone(), &Limits::default()).unwrap();
    for n in 0..6 {
        let stamp = Stamp {
            now_ms: 1_000,
            revision: Revision(2 + n),
            seed: n,
        };
        let args = format!("{{\"text\":\"note {n}\",\"n\":{n}}}");
        let over: Arc<dyn View> = Arc::new(view.clone());
        let done = isolate
            .mutate("add", &args, over, stamp, &Deadline::never())
            .unwrap();
        view.apply(&done.patch.unwrap().seal());
    }
    (view, deployment)
}

/// A copy of `view` with one record replaced.
fn with(view: &MemoryView, space: Space, key: &[u8], value: &[u8]) -> MemoryView {
    let mut patch = PatchBuilder::new();
    patch.put(space, key.to_vec(), value.to_vec());
    let mut view = view.clone();
    view.apply(&patch.seal());
    view
}

/// A `repair` function for records that start with a revision. It restores the format byte after the
/// revision.
fn with_format(format: u8) -> impl Fn(&mut Vec<u8>) {
    move |bytes| {
        if let Some(found) = bytes.get_mut(8) {
            *found = format;
        }
    }
}

/// The export lines of a view, including cells.
fn exported(view: &MemoryView) -> Result<Vec<Vec<u8>>, ViewError> {
    let source = Source {
        program: "p".into(),
        cluster: Some(ClusterId("c".into())),
        group: GroupId(0),
        revision: Revision(9),
        cells: true,
    };
    let mut exporter = Exporter::new(Arc::new(view.clone()), source);
    let mut lines = Vec::new();
    while let Some(page) = exporter.page(1 << 20)? {
        lines.extend(page.split(|b| *b == b'\n').map(<[u8]>::to_vec));
    }
    lines.retain(|line| !line.is_empty());
    Ok(lines)
}

/// The first line of an export.
fn header() -> Header {
    Header {
        format: 1,
        program: "p".into(),
        cluster: Some(ClusterId("c".into())),
        group: GroupId(0),
        revision: Revision(9),
        trimmed_ms: None,
        cells: false,
        migrations: Default::default(),
    }
}

#[test]
fn stored_deployments() {
    let (view, deployment) = database();
    let hash = deployment.hash.clone();
    let stored = view.get(Space::Deploy, hash.as_bytes()).unwrap().unwrap();
    let other = APP.replace("'size'", "'much'").replace("(0, 9)", "()");
    let manifest = inspect(
        &other,
        &Limits::default(),
        &Deadline::never(),
        flower_engine::js::Origin::New,
    )
    .unwrap()
    .manifest;
    let second = deploy::plan_deployment(&view, &other, manifest, None, Revision(20)).unwrap();
    let second = second.patch.writes().iter();
    let second = second.filter(|write| write.space == Space::Deploy);
    let mut valid = vec![stored.to_vec()];
    valid.extend(second.filter_map(|write| Some(write.value.as_ref()?.to_vec())));
    assert_eq!(valid.len(), 2);
    let tally = fuzz(1, &valid, COUNT, with_format(1), |bytes| {
        let view = with(&view, Space::Deploy, hash.as_bytes(), bytes);
        match deploy::load(&view, &hash) {
            Ok(_) => Depth::Whole,
            Err(why) if why.0.contains("truncated") || why.0.contains("format") => Depth::Header,
            Err(_) => Depth::Body,
        }
    });
    tally.must_be_deep();
}

#[test]
fn marks_of_deployments_backfills_and_imports() {
    let (view, _) = database();
    let active = view.get(Space::Meta, meta::ACTIVE).unwrap().unwrap();
    let tally = fuzz(
        2,
        &[active.to_vec()],
        COUNT,
        |_| {},
        |bytes| {
            let view = with(&view, Space::Meta, meta::ACTIVE, bytes);
            json_depth(bytes, &deploy::active(&view))
        },
    );
    tally.must_be_deep();

    let other = APP.replace("['n', 'text'] }", "['n', 'text'], byText: ['text'] }");
    let manifest = inspect(
        &other,
        &Limits::default(),
        &Deadline::never(),
        flower_engine::js::Origin::New,
    )
    .unwrap()
    .manifest;
    let planned = deploy::plan_deployment(&view, &other, manifest, None, Revision(20)).unwrap();
    assert!(planned.building);
    let build = planned
        .patch
        .get(Space::Meta, meta::BUILD)
        .flatten()
        .unwrap();
    let valid = [build.to_vec()];
    let tally = fuzz(
        3,
        &valid,
        COUNT,
        |bytes| another_leaf(&valid, bytes),
        |bytes| {
            let view = with(&view, Space::Meta, meta::BUILD, bytes);
            json_depth(bytes, &deploy::pending(&view))
        },
    );
    tally.must_be_deep();

    let header = header();
    let mut patch = PatchBuilder::new();
    Mark::begin("an import", &header).put(&mut patch);
    let mark = patch
        .seal()
        .get(Space::Meta, meta::IMPORTING)
        .flatten()
        .unwrap()
        .to_vec();
    let valid = [mark];
    let tally = fuzz(
        4,
        &valid,
        COUNT,
        |bytes| another_leaf(&valid, bytes),
        |bytes| {
            let view = with(&view, Space::Meta, meta::IMPORTING, bytes);
            json_depth(bytes, &Mark::read(&view))
        },
    );
    tally.must_be_deep();
}

#[test]
fn receipts() {
    let scope = Scope {
        partition: "_".into(),
        subject: "somebody".into(),
    };
    let key: IdempotencyKey = "key-1".parse().unwrap();
    let record_key = scope.record_key(&key);
    let problem = Problem::new(409, "full", "Full", "there is no room");
    let ends = [
        Ended::Result("{\"n\":1}".into()),
        Ended::ResultNotKept,
        Ended::Fault(Box::new(problem)),
    ];
    let valid = ends.map(|ended| {
        let receipt = Receipt {
            revision: Revision(7),
            mutation: "add".into(),
            fingerprint: Fingerprint::of("add", "{}").unwrap(),
            ended,
            created_ms: 1_000,
            until_ms: 90_000,
        };
        let mut patch = PatchBuilder::new();
        receipt::record(&mut patch, &scope, &key, &receipt);
        let patch = patch.seal();
        let stored = patch.get(Space::Receipts, &record_key).flatten();
        stored.unwrap().to_vec()
    });
    let format = valid[0][8];
    let tally = fuzz(8, &valid, COUNT, with_format(format), |bytes| {
        let view = with(&MemoryView::default(), Space::Receipts, &record_key, bytes);
        match receipt::find(&view, &scope, &key) {
            // An accepted receipt is either exported or cleanly refused by the export.
            Ok(found) => {
                assert!(found.is_some());
                let _ = exported(&view);
                Depth::Whole
            }
            Err(_) if bytes.get(8) != Some(&format) => Depth::Header,
            Err(_) => Depth::Body,
        }
    });
    tally.must_be_deep();
}

#[test]
fn cells() {
    let (view, deployment) = database();
    let (mut at, mut valid) = (Vec::new(), Vec::new());
    let every = &mut |key: &[u8], value: &[u8]| {
        at = key.to_vec();
        valid.push(value.to_vec());
        true
    };
    let all = Bound::Unbounded;
    let forward = Direction::Forward;
    view.scan(Space::Cells, all, all, forward, every).unwrap();
    assert_eq!(valid.len(), 6);
    let format = valid[0][8];
    let tally = fuzz(9, &valid, COUNT, with_format(format), |bytes| {
        let view = with(&view, Space::Cells, &at, bytes);
        // References to other records are looked up, and may be dangling.
        derived::check(&view, &deployment);
        match exported(&view) {
            Ok(_) => Depth::Whole,
            Err(_) if bytes.get(8) != Some(&format) => Depth::Header,
            Err(_) => Depth::Body,
        }
    });
    tally.must_be_deep();
}

#[test]
fn export_lines() {
    let (view, deployment) = database();
    let lines = exported(&view).unwrap();
    assert!(lines.len() >= 9, "{}", lines.len());
    let mut empty = MemoryView::default();
    let planned =
        deploy::plan_deployment(&empty, APP, deployment.manifest.clone(), None, Revision(1));
    empty.apply(&planned.unwrap().patch);
    let tally = fuzz(
        5,
        &lines,
        COUNT,
        |bytes| another_leaf(&lines, bytes),
        |bytes| {
            let Ok(text) = std::str::from_utf8(bytes) else {
                return Depth::Header;
            };
            let Ok(lines) = import::parse(text) else {
                return Depth::Header;
            };
            if let Some(roots) = import::only_roots(&lines) {
                return match import::Roots::of_lines(&deployment, &roots) {
                    Ok(_) => Depth::Whole,
                    Err(_) => Depth::Body,
                };
            }
            let header = header();
            let mut mark = Mark::begin("an import", &header);
            match import::write(&empty, &deployment, &mut mark, &lines) {
                Ok(_) => Depth::Whole,
                // The header, the bundle and the trailer are separate kinds of lines.
                Err(why) if why.to_string().contains("or only roots") => Depth::Whole,
                Err(_) => Depth::Body,
            }
        },
    );
    tally.must_be_deep();
}

/// A `repair` function for bundles, because few mutations are still JavaScript. Replaces `bytes` with
/// [`APP`] in which one expression is changed; the original bytes seed the choices.
fn another_expression(bytes: &mut Vec<u8>) {
    let old = "'notes' 'size' 'n' 'text' 'always' 'byValue' 40 409 t.int() t.text(9)";
    let new = "null undefined -1 0.5 1e300 1n '' '\\0' '__proto__' 'x'.repeat(5000) [] ({}) t";
    let [old, new] = [old, new].map(|all| Vec::from_iter(all.split(' ')));
    let mut rng = SeededRng::new(bytes.iter().map(|byte| u64::from(*byte)).sum());
    let (old, new) = (old[rng.below(old.len())], new[rng.below(new.len())]);
    *bytes = APP.replacen(old, new, 1).into_bytes();
}

#[test]
fn bundles() {
    let valid = [
        APP.as_bytes().to_vec(),
        APP.replace("'size'", "'much'").into_bytes(),
    ];
    let limits = limits();
    let tally = fuzz(6, &valid, BUNDLES, another_expression, |bytes| {
        let text = String::from_utf8_lossy(bytes);
        match inspect(
            &text,
            &limits,
            &Deadline::never(),
            flower_engine::js::Origin::New,
        )
        .map(|found| found.manifest)
        {
            Ok(manifest) => {
                // An accepted manifest can be served, and it round-trips.
                let json = serde_json::to_vec(&manifest).unwrap();
                assert_eq!(serde_json::from_slice(&json).ok(), Some(manifest.clone()));
                let deployment = Arc::new(Deployment::fresh(&text, manifest));
                assert!(Isolate::new(deployment, &limits).is_ok());
                Depth::Whole
            }
            Err(why) if why.to_string().contains("SyntaxError") => Depth::Header,
            Err(_) => Depth::Body,
        }
    });
    tally.must_be_deep();
}

#[test]
fn watch_ids() {
    let id = WatchId {
        member: MemberId(0xab),
        number: 7,
    };
    let valid = id.to_string().into_bytes();
    let form = |bytes: &[u8]| bytes.len() == 49 && bytes.contains(&b'-');
    let repair = |bytes: &mut Vec<u8>| {
        bytes.resize(49, b'0');
        bytes[16] = b'-';
    };
    let tally = fuzz(7, &[valid], COUNT, repair, |bytes| {
        let text = String::from_utf8_lossy(bytes);
        match text.parse::<WatchId>() {
            Ok(id) => {
                assert_eq!(id.to_string().parse::<WatchId>().ok(), Some(id));
                Depth::Whole
            }
            Err(_) if form(bytes) => Depth::Body,
            Err(_) => Depth::Header,
        }
    });
    tally.must_be_deep();
}
