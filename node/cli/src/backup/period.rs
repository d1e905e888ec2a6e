//! The periods for which `pin` and `prune` keep backups.

use flower_api::backup::{kept::parse_period, periods::minutes_warning};

use crate::print;

#[derive(Debug, Clone)]
pub(super) struct Period {
    pub ms: u64,
    warning: Option<String>,
}

impl Period {
    pub fn parse(text: &str) -> Result<Self, &'static str> {
        Ok(Self {
            ms: parse_period(text)?,
            warning: minutes_warning(text),
        })
    }

    /// Warns of a unit that is easily misread.
    pub fn warn(&self) {
        if let Some(warning) = &self.warning {
            print::error_line(format_args!("warning: {warning}"));
        }
    }
}
