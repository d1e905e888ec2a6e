//! Sizes and times as a person would write them.

/// A size such as `1.5 GiB`.
pub fn size_text(bytes: u64) -> String {
    const UNITS: [&str; 5] = ["B", "KiB", "MiB", "GiB", "TiB"];
    let mut unit = 0;
    let mut tenths = bytes.saturating_mul(10);
    while tenths >= 10_240 && unit + 1 < UNITS.len() {
        tenths /= 1_024;
        unit += 1;
    }
    if tenths < 100 && unit > 0 {
        format!("{}.{} {}", tenths / 10, tenths % 10, UNITS[unit])
    } else {
        format!("{} {}", tenths / 10, UNITS[unit])
    }
}

/// A duration such as `12 s` or `3 days`, in the largest unit of which it has two.
pub fn duration_text(ms: u64) -> String {
    match ms {
        0..2_000 => format!("{ms} ms"),
        2_000..120_000 => format!("{} s", ms / 1_000),
        120_000..7_200_000 => format!("{} min", ms / 60_000),
        7_200_000..172_800_000 => format!("{} h", ms / 3_600_000),
        _ => format!("{} days", ms / 86_400_000),
    }
}

/// When a volume is full, as a phrase that follows "full".
pub fn time_until_full(seconds: u64) -> String {
    match seconds {
        0..120 => "within two minutes".to_owned(),
        _ => format!("in about {}", duration_text(seconds.saturating_mul(1_000))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_size_or_time_rounds_to_zero() {
        let sizes = [0, 1_023, 1_536, 322_121_728, 5 << 40].map(size_text);
        assert_eq!(sizes, ["0 B", "1023 B", "1.5 KiB", "307 MiB", "5.0 TiB"]);
        assert_eq!(
            [0, 1_800, 7_200, 172_799, 900_000].map(time_until_full),
            [
                "within two minutes",
                "in about 30 min",
                "in about 2 h",
                "in about 47 h",
                "in about 10 days"
            ]
        );
    }
}
