//! The periods for which backups are kept.

/// A warning for a period such as `6m`, whose author may have meant months.
pub fn minutes_warning(period: &str) -> Option<String> {
    let count: u32 = period.strip_suffix('m')?.parse().ok()?;
    let days = u64::from(count) * 31;
    Some(format!(
        "{period} means minutes; if you meant months, write {days}d"
    ))
}
