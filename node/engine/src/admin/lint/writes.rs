//! Finds the patches, arguments and ranges whose result depends on an absent value.

use flower_api::manifest::{FieldType, Manifest};

use super::{
    Declared, Findings, is,
    outline::{Outline, Span},
};

pub(super) fn find(
    outline: &Outline,
    manifest: &Manifest,
    declared: &Declared,
    findings: &mut Findings,
) {
    for (name, function) in declared.handlers.iter().chain(&declared.actions) {
        let args = (manifest.functions.get(name).map(|one| &one.args))
            .or_else(|| manifest.actions.get(name).map(|one| &one.args));
        let fields = match args {
            Some(Some(FieldType::Record { fields })) => &fields[..],
            _ => &[],
        };
        let optional = fields.iter().filter(|(_, ty)| is_optional(ty));
        let optional = Vec::from_iter(optional.map(|(field, _)| field.as_str()));
        for at in function.clone() {
            optional_argument(outline, &optional, function, at, findings);
        }
    }
    for at in 0..outline.tokens.len() {
        for field in patched_fields(outline, at) {
            let last = outline.text(field.end - 1);
            if last == "undefined" || is(&outline.tokens, field.end - 2, &["void", "0"]) {
                let why = "is undefined, which patch() refuses; write null to clear the field";
                findings.error(field.start, format!("{} {why}", outline.text(field.start)));
            }
        }
        upper_bound(outline, manifest, at, findings);
    }
}

fn is_optional(ty: &FieldType) -> bool {
    matches!(ty, FieldType::Optional { .. })
}

/// The second argument of the call of `patch` at `at`.
fn changes(outline: &Outline, at: usize) -> Option<Span> {
    let arguments = is(&outline.tokens, at, &[".", "patch", "("]).then(|| outline.items(at + 2));
    let [_, changes] = <[Span; 2]>::try_from(arguments?).ok()?;
    Some(changes)
}

/// The fields that the call of `patch` at `at` writes out.
fn patched_fields(outline: &Outline, at: usize) -> Vec<Span> {
    let literal = changes(outline, at).filter(|changes| outline.text(changes.start) == "{");
    literal.map_or_default(|changes| outline.items(changes.start))
}

/// Whether the call of `patch` at `at` writes the rest of the handler's arguments.
fn patches_rest(outline: &Outline, function: &Span, at: usize) -> bool {
    let Some(changes) = changes(outline, at).filter(|changes| changes.len() == 1) else {
        return false;
    };
    let rest = [".", ".", ".", outline.text(changes.start), "}", ")"];
    (function.start..at).any(|at| is(&outline.tokens, at, &rest))
}

/// Whether the options before a handler declare any argument as nullable.
fn may_be_nullable(outline: &Outline, function: &Span) -> bool {
    let head = (0..function.start).rev();
    let mut head = head.take_while(|at| {
        !["query", "mutation", "action"]
            .iter()
            .any(|kind| outline.text(*at).starts_with(kind))
    });
    head.any(|at| ["nullable", "partial"].contains(&outline.text(at)))
}

fn optional_argument(
    outline: &Outline,
    optional: &[&str],
    function: &Span,
    at: usize,
    findings: &mut Findings,
) {
    for field in patched_fields(outline, at) {
        let value = outline.text(field.end - 1);
        let is_plain = field.len() == 1 || [":", "."].contains(&outline.text(field.end - 2));
        if is_plain && optional.contains(&value) && outline.text(field.start) != "." {
            let why = "may be undefined, which patch() refuses; pass only the arguments that are \
                       present, as in ({ id, ...changes }) => patch(id, changes)";
            findings.note(field.start, format!("{value} {why}"));
        }
    }
    if !optional.is_empty()
        && patches_rest(outline, function, at)
        && !may_be_nullable(outline, function)
    {
        let why = "null counts as absent, so callers cannot clear these fields; to let them, \
                   declare the arguments with t.partial() or .nullable()";
        findings.note(at, why.to_owned());
    }
    let name = outline.text(at);
    let compares = |op| is(&outline.tokens, at + 1, &[op, "=", "=", "null"]);
    if optional.contains(&name)
        && (compares("=") || compares("!"))
        && !may_be_nullable(outline, function)
    {
        let why = "is never null, because null counts as absent; declare it .nullable()";
        findings.note(at, format!("{name} {why}"));
    }
}

/// Notes a range with only an upper bound, on an optional field.
fn upper_bound(outline: &Outline, manifest: &Manifest, at: usize, findings: &mut Findings) {
    let is_range = |method| is(&outline.tokens, at, &[".", method, "(", "{"]);
    if at < 3 || !is_range("range") && !is_range("totals") {
        return;
    }
    let Some(table) = manifest.tables.get(outline.text(at - 3)) else {
        return;
    };
    for field in outline.items(at + 3) {
        let name = outline.text(field.start);
        let ty = table.field(name);
        let may_be_absent =
            ty.is_some_and(|ty| is_optional(ty) || matches!(ty, FieldType::List { .. }));
        if may_be_absent
            && is(&outline.tokens, field.start + 1, &[":", "{"])
            && let [bound] = &outline.items(field.start + 2)[..]
            && outline.text(bound.start).starts_with("lt")
        {
            let what = format!(
                "this range leaves out rows without {name}; to include them, add gte: null"
            );
            findings.note(field.start, what);
        }
    }
}
