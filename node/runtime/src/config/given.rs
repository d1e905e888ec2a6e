//! Raw setting values and their sources.

use std::collections::BTreeMap;

use clap::parser::ValueSource;

use super::{SETTINGS, traces};

/// Raw values with their sources, by the name of a flag or of a standard variable.
#[derive(Debug, Clone, Default)]
pub struct RawSettings(pub(super) BTreeMap<&'static str, (String, Source)>);

/// The source of a value, which determines how error messages name it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Source {
    Flag,
    Environment,
}

impl RawSettings {
    /// Whether a flag or variable sets this setting.
    pub fn has(&self, flag: &str) -> bool {
        self.0.contains_key(flag)
    }

    /// Treats `values` as flags.
    pub fn of(values: impl IntoIterator<Item = (&'static str, String)>) -> Self {
        Self::default().or(values)
    }

    /// Adds `values` as flags for the settings that are unset.
    #[must_use]
    pub fn or(mut self, values: impl IntoIterator<Item = (&'static str, String)>) -> Self {
        for (flag, value) in values {
            self.0.entry(flag).or_insert((value, Source::Flag));
        }
        self
    }

    /// Fills unset settings from the environment. An empty variable counts as unset.
    #[must_use]
    pub fn or_environment(mut self, environment: &[(String, String)]) -> Self {
        let own = SETTINGS
            .iter()
            .map(|setting| (setting.flag, setting.variable()));
        for (key, variable) in own.chain(traces::VARIABLES.map(|name| (name, name.to_owned()))) {
            let found = environment.iter().find(|(name, _)| *name == variable);
            if let Some((_, value)) = found.filter(|(_, value)| !value.is_empty()) {
                let value = || (value.clone(), Source::Environment);
                self.0.entry(key).or_insert_with(value);
            }
        }
        self
    }

    /// Collects flags and environment variables. Flags take precedence.
    pub fn collect(matches: &clap::ArgMatches, environment: &[(String, String)]) -> Self {
        let flags = SETTINGS.iter().filter_map(|setting| {
            let typed = matches.value_source(setting.flag) == Some(ValueSource::CommandLine);
            let value = matches.get_one::<String>(setting.flag).filter(|_| typed);
            Some((setting.flag, value?.clone()))
        });
        Self::of(flags).or_environment(environment)
    }
}
