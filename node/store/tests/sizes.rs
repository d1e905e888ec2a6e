//! The stored bytes of partitions and tables match a model while they are measured, written and saved.

use std::sync::Arc;

use flower_engine::{
    PatchBuilder, Space,
    data::{
        key::meta,
        parts::{PartSizes, Tenants},
        view::MemoryView,
    },
    partition::Partition,
};
use flower_store::{Disk, Log, RealDisk, State, Verified};

use crate::common::{SeededRng, entry, open_log, open_state, record};

/// Names that are prefixes of each other, on both sides of `_` in key order.
const NAMES: [&str; 5] = ["_", "0", "a", "a_", "aa"];
const COUNTED: [Space; 4] = [Space::Data, Space::Index, Space::Readers, Space::Cells];

struct Fixture {
    dir: tempfile::TempDir,
    disk: Arc<dyn Disk>,
    log: Log,
    state: Option<State>,
    model: MemoryView,
    rng: SeededRng,
    index: u64,
}

impl Fixture {
    /// A state with enough data for several steps of a measurement.
    fn new() -> Self {
        let dir = tempfile::tempdir().unwrap();
        let disk: Arc<dyn Disk> = Arc::new(RealDisk::open(dir.path()).unwrap());
        let mut this = Self {
            log: open_log(&disk, 1 << 20),
            state: Some(open_state(&disk)),
            dir,
            disk,
            model: MemoryView::default(),
            rng: SeededRng(7),
            index: 0,
        };
        let mut patch = PatchBuilder::new();
        patch.put(
            Space::Meta,
            meta::FEATURE_LEVEL,
            5_u64.to_be_bytes().to_vec(),
        );
        this.apply(patch);
        (0..40).for_each(|_| this.write());
        this
    }

    fn state(&mut self) -> &mut State {
        self.state.as_mut().unwrap()
    }

    fn apply(&mut self, patch: PatchBuilder) {
        self.model.apply(&patch.clone().seal());
        let record = record(1, self.index, entry(self.index, vec![patch]));
        self.index += 1;
        self.state()
            .apply(record.position, &record.payload)
            .unwrap();
        self.log.append([record]);
    }

    /// Inserts, replaces and deletes runs of adjacent keys.
    fn patch(&mut self) -> PatchBuilder {
        let (rng, mut patch) = (&mut self.rng, PatchBuilder::new());
        for _ in 0..20 {
            let space = Space::ALL[1 + rng.below(7) as usize];
            let (name, first) = (NAMES[rng.below(5) as usize], rng.below(60));
            let deletes = rng.below(4) == 0;
            for n in first..first + 1 + rng.below(8) {
                let (key, size) = (format!("{name}\0t\0{n:02}"), rng.below(5_000) as usize);
                match deletes {
                    true => patch.delete(space, key),
                    false => patch.put(space, key, vec![0; size]),
                }
            }
        }
        patch
    }

    fn write(&mut self) {
        let patch = self.patch();
        self.apply(patch);
    }

    fn restart(&mut self) {
        let flushed = self.log.flush().unwrap();
        self.state().checkpoint(flushed).unwrap();
        self.state = None;
        self.state = Some(open_state(&self.disk));
    }

    /// Removes a saved record, which an earlier release does not write.
    fn forget(&mut self, table: &str, record: &[u8]) {
        self.restart();
        self.state = None;
        let db = redb::Database::open(self.dir.path().join("state.redb")).unwrap();
        let txn = db.begin_write().unwrap();
        let table = redb::TableDefinition::<&[u8], &[u8]>::new(table);
        txn.open_table(table).unwrap().remove(record).unwrap();
        txn.commit().unwrap();
        drop(db);
        std::fs::remove_file(self.dir.path().join("state.redb.checksums")).unwrap();
        self.state = Some(open_state(&self.disk));
    }

    fn check_parts(&mut self) {
        self.restart();
        let mut expected = PartSizes::default();
        (self.model.entries()).for_each(|(space, key, value)| expected.insert(space, key, value));
        let view = self.state().view();
        for tenants in [Tenants::Root, Tenants::Named] {
            assert_eq!(
                view.part_sizes().unwrap().parts(tenants),
                expected.parts(tenants)
            );
        }
        assert_eq!(view.parts().unwrap().bytes(), view.totals().stored_bytes());
    }

    /// Compares all partitions with the model, with and without a patch that is not applied.
    fn check(&mut self) {
        let (view, pending) = (self.state().view(), [Arc::new(self.patch().seal())]);
        let mut later = self.model.clone();
        later.apply(&pending[0]);
        for (model, pending) in [(&self.model, &[][..]), (&later, &pending[..])] {
            for name in NAMES {
                let (partition, prefix) = (Partition::new(name).unwrap(), format!("{name}\0"));
                let expected = (model.entries())
                    .filter(|(space, key, _)| {
                        COUNTED.contains(space) && key.starts_with(prefix.as_bytes())
                    })
                    .map(|(_, key, value)| (key.len() + value.len()) as u64)
                    .sum();
                assert_eq!(
                    view.bytes_of(&partition, pending).unwrap(),
                    Some(expected),
                    "{name}"
                );
                assert!(view.max_bytes_of(&partition, pending) >= Some(expected));
            }
        }
    }
}

#[test]
fn a_measurement_is_exact_despite_writes_between_its_steps() {
    let mut fixture = Fixture::new();
    fixture.check();
    fixture.forget("sizes", b"sizes");
    assert_eq!(
        fixture.state().view().committed_bytes_of(&Partition::ROOT),
        None
    );
    let mut steps = 0;
    while !fixture.state().view().is_measured() {
        let step = fixture.state().view().measure().unwrap();
        // A commit may come between a step and its publication, which must then be dropped.
        (0..steps % 2).for_each(|_| fixture.write());
        fixture.state().finish_measurement(step);
        (0..steps % 3).for_each(|_| fixture.write());
        steps += 1;
    }
    assert!(steps > 5, "{steps}");
    for _ in 0..10 {
        fixture.check();
        fixture.write();
    }
    fixture.restart();
    fixture.check();
}

#[test]
fn parts_are_exact_after_writes_a_measurement_across_restarts_and_a_snapshot() {
    let mut fixture = Fixture::new();
    fixture.check_parts();
    fixture.forget("own", b"parts");
    let mut steps = 0;
    while fixture.state().view().part_sizes().is_none() {
        let step = fixture.state().view().measure().unwrap();
        fixture.state().finish_measurement(step);
        fixture.write();
        fixture.restart();
        steps += 1;
    }
    assert!(steps > 5, "{steps}");
    fixture.check_parts();
    fixture.write();
    let copy = Verified::copy_of(fixture.state().view(), fixture.disk.clone(), 1 << 20);
    copy.unwrap().install(fixture.state()).unwrap();
    fixture.check_parts();
}
