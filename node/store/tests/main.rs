//! Integration tests of the store. They share one binary, which is compiled and linked once.

mod common;
mod compaction;
mod contracts;
mod damage;
mod data_dir;
mod fuzz;
mod fuzz_engine;
mod journal;
mod log;
mod power_cut;
mod prefetch;
mod sizes;
mod snapshot;
mod state;
mod threads;
mod write_buffer;
