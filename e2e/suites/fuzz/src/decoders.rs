//! Targets for the decoders of stored, replicated and uploaded data. No input may cause a panic.

use std::sync::Arc;

use flower_api::{GroupId, Revision, capacity::StorageFormat, export::Header};
use flower_engine::{
    Entry, EntryKind, PatchBuilder, Write,
    admin::import::{self, Mark, Roots},
    deploy, derived,
    js::{self, source_map},
};
use flower_store::{
    LogPosition, LogRecord, Payload, Received, Receiving, SimDisk, SnapshotError, SnapshotReader,
    State, Verified,
};
use xxhash_rust::xxh3::xxh3_64;

use crate::{Target, database};

/// The first byte selects a record of the sample database, and the rest replaces its value.
pub const RECORDS: Target = Target {
    name: "records",
    seeds: || {
        let values = writes().into_iter().map(|write| write.value.unwrap());
        let numbered = (0..).zip(values);
        numbered
            .map(|(n, value)| [&[n], &value[..]].concat())
            .collect()
    },
    run: records,
};

/// A log record, without its checksum.
pub const LOG: Target = Target {
    name: "log",
    seeds: || {
        let records = log_records().into_iter();
        records.map(|record| unsealed(&record.encode())).collect()
    },
    run: |input| {
        let decoded = LogRecord::decode(&sealed(input));
        let round_trip = |record: &LogRecord| {
            assert_eq!(LogRecord::decode(&record.encode()).as_ref(), Ok(record));
        };
        decoded.inspect(round_trip).is_ok()
    },
};

/// The frames of a snapshot, without their checksums and each followed by [`FRAME_END`].
pub const SNAPSHOT: Target = Target {
    name: "snapshot",
    seeds: || {
        [None, Some(StorageFormat::Dense)]
            .map(sample_snapshot)
            .into()
    },
    run: snapshot,
};

/// A block of the dense storage format.
pub const BLOCK: Target = Target {
    name: "block",
    seeds: || vec![flower_store::sample_block()],
    run: flower_store::is_block,
};

/// The lines of an export.
pub const IMPORT: Target = Target {
    name: "import",
    seeds: || {
        let export = database::with(|db| database::export(db.view.clone())).unwrap();
        let lines = export.split_inclusive(|byte| *byte == b'\n');
        lines.filter(|line| import(line)).map(Vec::from).collect()
    },
    run: import,
};

/// The text of a bundle, for the tokenizer and the source map reader.
pub const SOURCE: Target = Target {
    name: "source",
    seeds: || {
        let map = "//# sourceMappingURL=data:application/json;base64,eyJ2ZXJzaW9uIjozLCJzb3VyY2VzIjpbImEudHMiXSwibmFtZXMiOltdLCJtYXBwaW5ncyI6IkFBQUE7QUFDQSJ9";
        vec![format!("import x from 'y';\nconst a = `${{/b/}}`; /* c */\n{map}\n").into()]
    },
    run: |input| {
        let text = String::from_utf8_lossy(input);
        js::has_imports(&text);
        source_map::compact(&text).is_some()
    },
};

/// A `.env` file, and a list of the private destinations that actions may fetch.
pub const SETTINGS: Target = Target {
    name: "settings",
    seeds: || {
        let dotenv = "# c\nexport A=1 # d\r\nB=\"x\\n\ny\"\nC='z'\n";
        vec![dotenv.into(), "10.0.0.0/8, ::1, *.svc, mail".into()]
    },
    run: |input| {
        let text = String::from_utf8_lossy(input);
        flower_runtime::env::parse_dotenv(&text).is_ok()
            | text.parse::<flower_api::egress::Policy>().is_ok()
    },
};

const FRAME_END: &[u8] = b"\xffEND";

fn sealed(content: &[u8]) -> Vec<u8> {
    [content, &xxh3_64(content).to_be_bytes()].concat()
}

fn unsealed(bytes: &[u8]) -> Vec<u8> {
    bytes[..bytes.len() - size_of::<u64>()].to_vec()
}

/// The records that the sample database wrote.
fn writes() -> Vec<Write> {
    let all = database::with(|db| db.patches.clone());
    let writes = all.iter().flat_map(|patch| patch.writes().to_vec());
    writes.filter(|write| write.value.is_some()).collect()
}

fn records(input: &[u8]) -> bool {
    let Some((number, value)) = input.split_first() else {
        return false;
    };
    let writes = writes();
    let write = &writes[usize::from(*number) % writes.len()];
    let mut patch = PatchBuilder::new();
    patch.put(write.space, write.key.clone(), value.to_vec());
    database::with(|db| {
        let mut view = db.view.clone();
        view.apply(&patch.seal());
        derived::check(&view, &db.deployment);
        let accepted = [
            deploy::current(&view).is_ok(),
            deploy::sweep(&view, 10).is_ok(),
            db.call("list", "", view.clone()).is_ok(),
            db.call("add", r#"{"n":0}"#, view.clone()).is_ok(),
            database::export(view).is_ok(),
        ];
        accepted == [true; 5]
    })
}

fn log_records() -> Vec<LogRecord> {
    let patches = database::with(|db| db.patches.clone());
    let record = |(index, patch): (u64, _)| LogRecord {
        position: LogPosition {
            term: 1,
            leader: 1,
            index,
        },
        payload: Payload::Entry(Arc::new(Entry {
            kind: EntryKind::Mutations,
            revision: Revision(index + 1),
            stamp_ms: 1_000,
            patches: vec![Arc::new(patch)],
        })),
    };
    (0..).zip(patches).map(record).collect()
}

fn sample_snapshot(format: Option<StorageFormat>) -> Vec<u8> {
    let disk = Arc::new(SimDisk::new(1).with_dense(format.is_some()));
    let (mut state, _) = State::open(disk.clone(), 2 << 20, 0).unwrap();
    for record in log_records().into_iter().take(1) {
        state.apply(record.position, &record.payload).unwrap();
    }
    // A copy has no buffered writes, so that a dense one has blocks.
    let copy = Verified::copy_of(state.view(), disk, 1 << 20).unwrap();
    copy.install(&mut state).unwrap();
    let frames = SnapshotReader::with_blocks(state.view()).map(|frame| unsealed(&frame.unwrap()));
    frames
        .flat_map(|frame| [&frame, FRAME_END].concat())
        .collect()
}

fn snapshot(mut input: &[u8]) -> bool {
    let mut receiving = Receiving::start(Arc::new(SimDisk::new(1)), 1 << 20).unwrap();
    while let Some(end) = input
        .windows(FRAME_END.len())
        .position(|at| at == FRAME_END)
    {
        match receiving.accept(&sealed(&input[..end])) {
            Ok(Received::More(more)) => receiving = *more,
            Ok(Received::Whole(_)) => return true,
            Err(SnapshotError::Refused(_)) => return false,
            Err(SnapshotError::Fatal(fatal)) => panic!("bad input stopped the node: {fatal}"),
        }
        input = &input[end + FRAME_END.len()..];
    }
    false
}

fn import(input: &[u8]) -> bool {
    let Some(lines) = str::from_utf8(input)
        .ok()
        .and_then(|text| import::parse(text).ok())
    else {
        return false;
    };
    let header = Header {
        format: 1,
        program: "fuzz".into(),
        cluster: None,
        group: GroupId(0),
        revision: Revision(9),
        trimmed_ms: None,
        cells: false,
        migrations: Default::default(),
    };
    let mut mark = Mark::begin("fuzz", &header);
    database::with(|db| match import::only_roots(&lines) {
        Some(roots) => Roots::of_lines(&db.deployment, &roots).is_ok(),
        None => import::write(&db.empty, &db.deployment, &mut mark, &lines).is_ok(),
    })
}
