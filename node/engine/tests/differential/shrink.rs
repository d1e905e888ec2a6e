//! Shrinks a failing case by removing calls, then operations within calls, then statements and
//! derived values. The result still fails, though possibly for another reason.

use super::case::Case;

/// Maximum number of attempts.
const TRIES: u32 = 400;

struct Shrinker {
    case: Case,
    why: String,
    tries: u32,
}

/// Returns the smallest failing case found, and its failure.
pub fn shrink(case: Case, why: String) -> (Case, String) {
    let mut shrinker = Shrinker {
        case,
        why,
        tries: TRIES,
    };
    loop {
        let before = shrinker.size();
        shrinker.steps();
        shrinker.operations();
        shrinker.definitions();
        if shrinker.size() == before || shrinker.tries == 0 {
            return (shrinker.case, shrinker.why);
        }
    }
}

impl Shrinker {
    fn size(&self) -> usize {
        let ops: usize = self.case.steps.iter().map(|step| 1 + step.ops.len()).sum();
        let body: usize = self.case.app.derived.iter().map(|d| d.body.len()).sum();
        ops + body
    }

    /// Keeps a change if the case still fails with it.
    fn try_without(&mut self, change: impl FnOnce(&mut Case)) -> bool {
        if self.tries == 0 {
            return false;
        }
        self.tries -= 1;
        let mut smaller = self.case.clone();
        change(&mut smaller);
        match smaller.execute() {
            Ok(_) => false,
            Err(why) => {
                (self.case, self.why) = (smaller, why);
                true
            }
        }
    }

    /// Removes large chunks first, because long runs of calls are often irrelevant.
    fn steps(&mut self) {
        let mut size = self.case.steps.len().div_ceil(2);
        while size > 0 {
            let mut at = 0;
            while at < self.case.steps.len() {
                let end = (at + size).min(self.case.steps.len());
                if !self.try_without(|case| drop(case.steps.drain(at..end))) {
                    at = end;
                }
            }
            size /= 2;
        }
    }

    fn operations(&mut self) {
        for step in (0..self.case.steps.len()).rev() {
            for op in (0..self.case.steps[step].ops.len()).rev() {
                self.try_without(|case| drop(case.steps[step].ops.remove(op)));
            }
        }
    }

    fn definitions(&mut self) {
        for derived in (0..self.case.app.derived.len()).rev() {
            // Keep the definition, because other derived values and calls may read it.
            self.try_without(|case| case.app.derived[derived].body.clear());
            for statement in (0..self.case.app.derived[derived].body.len()).rev() {
                self.try_without(|case| drop(case.app.derived[derived].body.remove(statement)));
            }
        }
    }
}
