//! The libFuzzer entry point. `FUZZ_TARGET` names the target, and `FUZZ_CORPUS` the directory that
//! receives its seeds.
#![no_main]

use std::{env, fs, path::PathBuf, sync::LazyLock};

use flower_fuzz::{TARGETS, Target};

static TARGET: LazyLock<&Target> = LazyLock::new(|| {
    let name = env::var("FUZZ_TARGET").unwrap_or_default();
    let found = TARGETS.iter().find(|target| target.name == name);
    found.expect("FUZZ_TARGET must name a target; use e2e/suites/fuzz/run")
});

libfuzzer_sys::fuzz_target!(
    init: {
        let corpus = env::var_os("FUZZ_CORPUS").map(PathBuf::from);
        for (corpus, (n, seed)) in corpus.iter().cycle().zip((TARGET.seeds)().iter().enumerate()) {
            fs::write(corpus.join(format!("seed-{n}")), seed).expect("cannot write to FUZZ_CORPUS");
        }
    },
    |input: &[u8]| {
        (TARGET.run)(input);
    }
);
