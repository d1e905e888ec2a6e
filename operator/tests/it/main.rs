//! Tests of the operator as a whole: one binary, so that it links once.

mod conditions;
mod controller;
mod copies;
mod crd;
mod docs;
mod fuzz;
mod golden;
mod membership;
mod ownership;
mod plan;
mod pods;
mod reconcile;
mod recovery;
mod refused;
mod risks;
mod rollout;
mod support;
mod web;
