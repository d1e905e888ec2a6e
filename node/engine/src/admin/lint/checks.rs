//! Finds checks that always pass, because they test a promise or a function in place of its answer.

use super::{
    Declared, Findings,
    outline::{Outline, Span},
};

/// The methods of an action's context that answer a question.
const QUESTIONS: [&str; 4] = ["query", "mutation", "authenticate", "verifyPassword"];

pub(super) fn find(outline: &Outline, declared: &Declared, findings: &mut Findings) {
    for (name, function) in &declared.synchronous {
        let mut reached = outline.reach(function).into_iter().flatten();
        if let Some(at) = reached.find(|at| outline.is_async(*at)) {
            findings.error(
                at,
                format!(
                    "{name} must be synchronous, and fails when it calls this async function; \
                     remove async, since data access needs no await"
                ),
            );
        }
    }
    let contexts = declared.actions.iter().filter_map(|(_, function)| {
        let open = function.clone().find(|at| outline.text(*at) == "(")?;
        Some(outline.text(open + 1))
    });
    let contexts = Vec::from_iter(contexts);
    for (_, function) in declared.synchronous.iter().chain(&declared.actions) {
        for span in outline.reach(function) {
            for at in span.clone() {
                if let Some(why) = always_true(outline, &span, at, &contexts) {
                    findings.always_passes(at, why);
                }
            }
        }
    }
}

/// Why the expression that starts at `at` is a condition that always holds, if it is.
fn always_true(outline: &Outline, function: &Span, at: usize, contexts: &[&str]) -> Option<String> {
    let name = outline.text(at);
    let is_tested_call =
        |open: usize| outline.text(open) == "(" && outline.is_condition(&(at..outline.after(open)));
    let is_async = outline
        .function_at(at)
        .is_some_and(|callee| outline.is_async(callee.start));
    let asks = contexts.contains(&name)
        && outline.text(at + 1) == "."
        && QUESTIONS.contains(&outline.text(at + 2));
    if is_async && is_tested_call(at + 1) || asks && is_tested_call(at + 3) {
        return Some(
            "this call returns a promise, which is true in any condition; await it".into(),
        );
    }
    if name == "hasRole" && outline.value_at(at).is_none() && is_tested_call(at + 1) {
        let why = "hasRole(…) returns a rule, which is true in any condition";
        return Some(format!("{why}; call it, as in hasRole(\"admin\")(caller)"));
    }
    let value = outline.value_at(at);
    let is_role = value.is_some_and(|value| {
        outline.text(value.start) == "hasRole" && outline.after(value.start + 1) == value.end
    });
    let is_function =
        is_role || outline.function_at(at).is_some() || name == "hasSession" && value.is_none();
    // Any other use may be a local variable of that name, or the call that the test guards.
    let mut uses = function
        .clone()
        .filter(|other| outline.text(*other) == name);
    (is_function && uses.all(|other| outline.is_condition(&(other..other + 1))))
        .then(|| format!("{name} is a function, which is true in any condition; call it"))
}
