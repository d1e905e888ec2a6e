//! Tests of the operator as a whole: one binary, so that it links once.

mod catch_up;
mod compaction;
mod conditions;
mod controller;
mod copies;
mod crd;
mod docs;
mod fuzz;
mod golden;
mod groups;
mod membership;
mod ownership;
mod plan;
mod pods;
mod reconcile;
mod recovery;
mod refused;
mod released_paths;
mod resize;
mod risks;
mod rollout;
mod support;
mod volumes;
mod web;
