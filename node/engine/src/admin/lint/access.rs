//! Finds the calls that the access rules refuse, or may refuse.

use flower_api::{
    access::Allow,
    actions::Action,
    manifest::{Function, Manifest},
};

use super::{
    Declared, Findings, before, is,
    outline::{Outline, Span},
};
use crate::js::tokens::is_word;

const AS_SERVICE: &str = "pass ctx.asService as the options, or spread it into them";

pub(super) fn find(
    outline: &Outline,
    manifest: &Manifest,
    declared: &Declared,
    findings: &mut Findings,
) {
    let with_arguments = declared
        .handlers
        .iter()
        .chain(&declared.rules)
        .chain(&declared.actions);
    for (name, function) in with_arguments {
        let signature = (manifest.functions.get(name).cloned())
            .or_else(|| manifest.actions.get(name).map(Action::signature));
        if signature.is_some_and(|one| one.allow.is_some() && one.args.is_none())
            && reads_arguments(outline, function)
        {
            let why = "reads arguments that it does not declare, and users cannot send those";
            findings.error(function.start, format!("{name} {why}; add args: {{ … }}"));
        }
    }
    for (name, function) in &declared.actions {
        let Some(action) = manifest.actions.get(name) else {
            continue;
        };
        if let Some(path) = &action.path {
            let why =
                format!("{name} is served only at {path}, and not at /v1/p/PARTITION/http/{name}");
            findings.note(function.start, why);
        }
        if action.endpoint || action.signature().allow.is_some() {
            for at in outline.reach(function).into_iter().flatten() {
                if let Some(call) = Call::at(outline, manifest, at) {
                    call.report(at, (name, action), findings);
                }
            }
        }
    }
    empty_bounds(outline, findings);
}

/// Whether a function uses its second parameter.
fn reads_arguments(outline: &Outline, function: &Span) -> bool {
    let mut head = function.clone().take_while(|at| outline.text(*at) != "=");
    let Some(open) = head.find(|at| outline.text(*at) == "(") else {
        return false;
    };
    outline.items(open).get(1).is_some_and(|parameter| {
        let name = outline.text(parameter.start);
        let mut body = outline.after(open)..function.end;
        match name.starts_with(is_word) {
            true => body.any(|at| outline.text(at) == name),
            false => parameter.len() > 2,
        }
    })
}

/// A call of a function or on a file that does not say whose rules apply.
struct Call {
    /// The name of the callee, for a message.
    target: String,
    allow: Option<Allow>,
    /// Whether it may be in another partition.
    has_partition: bool,
    /// Whether its options are written out.
    is_certain: bool,
}

impl Call {
    /// The call whose method is named at `at`.
    fn at(outline: &Outline, manifest: &Manifest, at: usize) -> Option<Self> {
        let method = outline.text(at);
        if before(&outline.tokens, at) != "." || outline.text(at + 1) != "(" {
            return None;
        }
        let arguments = outline.items(at + 1);
        let first = arguments.first().filter(|first| first.len() == 1)?.start;
        let (target, allow) = match method {
            "query" | "mutation" => {
                let name = outline.exported(outline.text(first));
                let Function {
                    allow, internal, ..
                } = manifest.functions.get(name)?;
                (!internal).then(|| (name.to_owned(), *allow))?
            }
            "readFile" | "fileUrl" | "writeFile" => {
                let declaration = outline.value_at(first)?;
                let name = outline
                    .text(declaration.start + 2)
                    .trim_matches(['"', '\'', '`']);
                let kind = manifest.files.get(name)?;
                let rule = if method == "writeFile" {
                    kind.upload
                } else {
                    kind.read
                };
                (format!("{method}({name})"), rule)
            }
            _ => return None,
        };
        let options = arguments.get(2).cloned().unwrap_or_default();
        let has = |word: &str| options.clone().any(|at| outline.text(at) == word);
        let is_spread = options
            .clone()
            .any(|at| is(&outline.tokens, at, &[".", ".", "."]));
        (!has("as") && !has("asService")).then(|| Self {
            target,
            allow,
            has_partition: has("partition"),
            is_certain: options.is_empty() || outline.text(options.start) == "{" && !is_spread,
        })
    }

    fn report(&self, at: usize, (name, action): (&str, &Action), findings: &mut Findings) {
        let target = &self.target;
        let admits_visitors = action.endpoint || action.signature().allow == Some(Allow::Anyone);
        let (is_refused, why) = match self.allow {
            Some(Allow::Anyone) if action.endpoint || !self.has_partition => return,
            _ if action.endpoint => (true, "which is anonymous, so that is refused"),
            None => (true, "and that has no rule, so it is refused"),
            Some(Allow::Rule) => (false, "so its rule applies"),
            _ if self.has_partition => (false, "whose token must grant the partition"),
            _ if admits_visitors => (false, "who must have signed up"),
            _ => return,
        };
        let what = format!(
            "{name} calls {target} as its own caller, {why}; to act as the service, {AS_SERVICE}"
        );
        match is_refused && self.is_certain {
            true => findings.error(at, what),
            false => findings.note(at, what),
        }
    }
}

/// Finds the bounds of ranges that consist of nothing, or only of spread objects.
fn empty_bounds(outline: &Outline, findings: &mut Findings) {
    let is_spread = |item: &Span| is(&outline.tokens, item.start, &[".", ".", "."]);
    for at in 0..outline.tokens.len() {
        let is_range = |method| is(&outline.tokens, at, &[".", method, "(", "{"]);
        if !is_range("range") && !is_range("totals") {
            continue;
        }
        for field in outline.items(at + 3) {
            if !is(&outline.tokens, field.start + 1, &[":", "{"]) {
                continue;
            }
            let (name, bounds) = (outline.text(field.start), outline.items(field.start + 2));
            let advice = "an empty object is no range, so leave the field out if it has no bound";
            if bounds.is_empty() {
                findings.error(field.start, format!("{name} has no bounds; {advice}"));
            } else if bounds.iter().all(is_spread) {
                findings.note(field.start, format!("{name} may have no bounds; {advice}"));
            }
        }
    }
}
