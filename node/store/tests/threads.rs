//! Checks which of the store's types are `Send` and `Sync`.

use flower_store::{
    DataDir, Log, LogReader, OpenDir, Receiving, SimDisk, SnapshotReader, State, StateView,
    Verified, Views,
};

#[test]
fn writers_are_send_and_readers_are_sync() {
    fn moves<T: Send + 'static>() {}
    fn shared<T: Send + Sync + 'static>() {}
    moves::<State>();
    moves::<Receiving>();
    moves::<Verified>();
    moves::<SnapshotReader>();
    moves::<OpenDir>();
    shared::<DataDir>();
    shared::<Log>();
    shared::<LogReader>();
    shared::<StateView>();
    shared::<Views>();
    shared::<SimDisk>();
}
