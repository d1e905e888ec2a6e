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
    for at in 0..outline.tokens.len() {
        if let Some(why) = uncalled_rule(outline, at) {
            findings.always_passes(at, why);
        }
    }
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

/// Whether a token is a function of `@flower/auth`. A bundler adds digits to a name that is taken.
fn is_named(outline: &Outline, at: usize, name: &str) -> bool {
    let text = outline
        .text(at)
        .trim_end_matches(|c: char| c.is_ascii_digit());
    text == name && outline.value_at(at).is_none()
}

/// Why the token at `at` is a rule of `@flower/auth` that is tested without being called, if it is.
fn uncalled_rule(outline: &Outline, at: usize) -> Option<String> {
    let (end, advice) = match outline.text(at + 1) {
        "(" if is_named(outline, at, "hasRole") => {
            (outline.after(at + 1), "hasRole(\"admin\")(caller)")
        }
        _ if is_named(outline, at, "hasSession") => (at + 1, "hasSession(caller, args, db)"),
        _ => return None,
    };
    let start = at - 2 * usize::from(at >= 2 && outline.text(at - 1) == ".");
    let why = "this is a rule, which is true in any condition";
    (outline.is_condition(&(start..end))).then(|| format!("{why}; call it, as in {advice}"))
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
    let is_role = outline.value_at(at).is_some_and(|value| {
        let start = value.start + 2 * usize::from(outline.text(value.start + 1) == ".");
        is_named(outline, start, "hasRole") && outline.after(start + 1) == value.end
    });
    let is_function = is_role || outline.function_at(at).is_some();
    // Any other use may be a local variable of that name, or the call that the test guards.
    let mut uses = function
        .clone()
        .filter(|other| outline.text(*other) == name);
    (is_function && uses.all(|other| outline.is_condition(&(other..other + 1))))
        .then(|| format!("{name} is a function, which is true in any condition; call it"))
}
