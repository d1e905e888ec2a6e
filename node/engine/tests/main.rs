//! Integration tests of the engine. They share one binary, which is compiled and linked once.

mod differential;
mod file_sweep;
mod sequencer;
mod sequencer_model;
