//! Checks the figures of the footprint benchmark that do not depend on the machine.

use flower_bench::{
    footprint,
    run::{Class, Work},
};

#[test]
fn the_footprint_of_ten_thousand_orders_is_unchanged() {
    let dir = tempfile::tempdir().unwrap();
    let (mut sizes, work) = footprint::fixed(dir.path(), 10_000).unwrap();
    // The size of the stored bundle and manifest changes with every edit to either.
    sizes.retain(|one| one.class != "application and marks");
    let expected: (Vec<Class>, Vec<Work>) =
        serde_json::from_str(include_str!("footprint.expected.json")).unwrap();
    assert_eq!(
        (sizes, work),
        expected,
        "the stored data has changed; if that is intended, update footprint.expected.json"
    );
}
