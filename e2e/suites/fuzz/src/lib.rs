//! Targets for coverage-guided fuzzing; `e2e/suites/fuzz/run` runs them.
#![forbid(unsafe_code)]

mod database;
mod decoders;
mod encryption;
mod forms;
mod values;

/// Code under test, with valid inputs to start from.
pub struct Target {
    /// Its name on the command line.
    pub name: &'static str,
    /// Inputs that it accepts.
    pub seeds: fn() -> Vec<Vec<u8>>,
    /// Returns whether the input was accepted, and panics on a wrong result.
    pub run: fn(&[u8]) -> bool,
}

/// Every target.
pub const TARGETS: [Target; 12] = [
    values::ARGUMENTS,
    values::RESULTS,
    forms::FORM,
    decoders::RECORDS,
    decoders::LOG,
    decoders::SNAPSHOT,
    decoders::BLOCK,
    decoders::IMPORT,
    decoders::SOURCE,
    decoders::SETTINGS,
    encryption::KEYS,
    encryption::HEADER,
];

#[cfg(test)]
mod tests {
    use super::TARGETS;

    #[test]
    fn every_target_accepts_its_seeds() {
        for target in TARGETS {
            let seeds = (target.seeds)();
            assert!(!seeds.is_empty(), "{}", target.name);
            for seed in seeds {
                let text = String::from_utf8_lossy(&seed);
                assert!((target.run)(&seed), "{}: {text}", target.name);
            }
        }
    }

    #[test]
    fn the_script_lists_every_target() {
        let names = TARGETS.map(|target| target.name).join(" ");
        assert!(include_str!("../run").contains(&format!("({names})")));
    }
}
