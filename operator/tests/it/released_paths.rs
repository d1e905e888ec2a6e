//! Compiles only if the public module paths of release ae76e98 still resolve.
#![allow(unused_imports)]

use flower_operator::{
    admin as _, amount as _, backoff as _, conditions as _, context as _,
    controller::{
        act as _, apply as _,
        build::{access as _, monitoring as _, services as _, statefulset as _},
        footprint as _, health as _, observe as _, observed as _, pass as _, pinned as _,
        plan::{
            bootstrap as _, membership as _, recovery as _, rollout as _, scale as _, step as _,
            volumes as _,
        },
        raft_view as _, refused as _, status as _, validate as _,
    },
    crd::{generate as _, pod as _, settings as _, status as _},
    error as _, events as _, failpoint as _, labels as _, metrics as _, names as _, run as _,
    web as _,
};
