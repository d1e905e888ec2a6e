//! Detects unknown `FLOWER_` environment variables, so that a typo does not silently leave a
//! setting at its default.

use super::SETTINGS;

/// The variables that other commands read, with descriptions. `serve` accepts them too, since a
/// shell in a container may have both kinds.
pub const CLI_VARIABLES: &[(&str, &str)] = &[
    ("FLOWER_URL", "URL of the client API"),
    ("FLOWER_PARTITION", "partition that a command applies to"),
    ("FLOWER_ADMIN_URL", "URL of the admin API"),
    ("FLOWER_CA_FILE", "CAs to trust for https URLs"),
    (
        "FLOWER_TLS_SERVER_NAME",
        "name to verify in the certificate",
    ),
    ("FLOWER_TOKEN", "token for the client API"),
    ("FLOWER_ADMIN_TOKEN", "token for the admin API"),
];

/// One message per unknown `FLOWER_` variable, suggesting the closest setting. Ignores the
/// variables that Kubernetes generates for Services.
pub fn unknown_variables(environment: &[(String, String)]) -> Vec<String> {
    let settings: Vec<String> = SETTINGS.iter().map(super::Setting::variable).collect();
    let known = || {
        let commands = CLI_VARIABLES.iter().map(|(name, _)| *name);
        settings.iter().map(String::as_str).chain(commands)
    };
    let mut lines = Vec::new();
    for (name, value) in environment {
        let ours = name.starts_with("FLOWER_");
        if !ours || known().any(|k| k == name) || is_service_link(name, value) {
            continue;
        }
        if flower_api::settings::REMOVED.contains(&name.as_str()) {
            lines.push(format!(
                "{name} is no longer a setting; remove it. The limits of a backfill batch follow those of a call, and a batch of mutations waits for at most 10 ms"
            ));
            continue;
        }
        let nearest = known()
            .min_by_key(|k| distance(k, name))
            .unwrap_or_default();
        lines.push(format!("unknown setting {name}; did you mean {nearest}?"));
    }
    lines
}

/// Whether Kubernetes generated this variable. For a Service `flower-x` it sets
/// FLOWER_X_SERVICE_HOST=10.0.0.1, FLOWER_X_SERVICE_PORT[_NAME]=7700, FLOWER_X_PORT=tcp://… and
/// FLOWER_X_PORT_7700_TCP[_…]=….
fn is_service_link(name: &str, value: &str) -> bool {
    let number = |text: &str| !text.is_empty() && text.bytes().all(|b| b.is_ascii_digit());
    if name.ends_with("_SERVICE_HOST") || value.contains("://") && name.ends_with("_PORT") {
        return true;
    }
    if (name.ends_with("_SERVICE_PORT") || name.contains("_SERVICE_PORT_")) && number(value) {
        return true;
    }
    name.split("_PORT_").skip(1).any(|rest| {
        let mut words = rest.split('_');
        words.next().is_some_and(number)
            && words
                .next()
                .is_some_and(|p| matches!(p, "TCP" | "UDP" | "SCTP"))
    })
}

/// The Levenshtein distance.
fn distance(a: &str, b: &str) -> usize {
    let b: Vec<char> = b.chars().collect();
    let mut row: Vec<usize> = (0..=b.len()).collect();
    for (i, x) in a.chars().enumerate() {
        let mut diagonal = row[0];
        row[0] = i + 1;
        for (j, y) in b.iter().enumerate() {
            let replaced = diagonal + usize::from(x != *y);
            diagonal = row[j + 1];
            row[j + 1] = replaced.min(row[j] + 1).min(row[j + 1] + 1);
        }
    }
    row[b.len()]
}
