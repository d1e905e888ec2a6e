//! Tests of consensus as a whole: openraft's storage suite, and groups of nodes on loopback
//! sockets.

mod fuzz;
mod group;
mod suite;
