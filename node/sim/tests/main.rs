//! Integration tests of the simulator. They share one binary, which is compiled and linked once.

mod bounds;
mod campaign;
mod cold;
mod damaged_leader;
mod failover;
mod forecast;
mod injected_bugs;
mod jobs;
mod levels;
mod liveness;
mod lost_syncs;
mod pace;
mod page;
mod read_sets;
mod rebuild;
mod recover;
mod reordering;
mod retention;
mod scenarios;
mod searches;
mod smoke;
mod snapshots;
mod status_reads;
