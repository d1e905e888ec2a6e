//! Turns the members' estimates into one recommendation, and explains it. Pure.

use flower_api::{
    limits::{GIB, MIB, parse_bytes},
    report::memory::{Basis, MemoryAdvice, SETTLED_SECONDS, is_worth_lowering},
};

use super::bottleneck::Bottleneck;

pub struct Member<'a> {
    pub pod: &'a str,
    pub advice: MemoryAdvice,
}

pub struct Verdict<'a> {
    pub bytes: u64,
    /// The member that needs the most.
    pub member: &'a Member<'a>,
    pub reason: String,
    /// What memory will not fix, and what else limits the members.
    pub notes: Vec<String>,
}

impl<'a> Verdict<'a> {
    /// `is_complete` says whether all members have answered.
    pub fn of(
        members: &'a [Member<'a>],
        is_complete: bool,
        in_status: Option<&str>,
    ) -> Option<Self> {
        let member = members.iter().max_by_key(|member| {
            let peak = member.advice.peak;
            let is_open = !peak.basis.is_conclusive();
            (peak.needed_bytes, is_open, peak.calls_per_second)
        })?;
        let limit = member.advice.recent.limit_bytes;
        let needed = member.advice.peak.needed_bytes;
        let all = || members.iter().map(|member| member.advice);
        let mut bytes = all().map(|advice| advice.recommended_bytes()).max()?;
        let mut reason = explain(member);
        let days = SETTLED_SECONDS / 86_400;
        if !is_complete || !all().all(|advice| advice.is_settled()) {
            bytes = bytes.max(limit);
            let earlier = in_status.and_then(parse_bytes).unwrap_or(0);
            if earlier > bytes {
                bytes = earlier;
                reason += &format!(
                    "\nThe earlier recommendation stands until every member has measured for {days} days."
                );
            } else if is_worth_lowering(limit, needed) && member.advice.peak.basis.is_conclusive() {
                reason += &format!(
                    "\nNot enough data to lower the limit: every member must have measured for {days} days."
                );
            }
        } else if needed < limit && bytes == limit {
            reason += "\nThe saving is too small for a resize.";
        }
        let mut notes = Vec::new();
        for other in members {
            let basis = other.advice.recent.basis;
            if other.pod != member.pod || basis != member.advice.peak.basis {
                notes.extend(inconclusive(other.pod, basis));
            }
            notes.extend(Bottleneck::of(&other.advice).map(|found| found.note(other.pod)));
        }
        Some(Self {
            bytes,
            member,
            reason,
            notes,
        })
    }
}

fn explain(Member { pod, advice }: &Member) -> String {
    let peak = advice.peak;
    let needed = quantity(peak.needed_bytes);
    let work = quantity(peak.work_bytes);
    let for_work = format!(
        "{pod} needs {needed} to have room for {work} of connections, watches, actions and other work."
    );
    match (peak.basis, inconclusive(pod, peak.basis)) {
        (_, Some(why)) if peak.needed_bytes > peak.limit_bytes => format!("{for_work}\n{why}"),
        (_, Some(why)) => why,
        (Basis::Reads, _) => format!(
            "{pod} needs {needed} to cache the pages that its calls read, beside {work} of other work."
        ),
        (Basis::Work, _) => for_work,
        _ => format!("The load so far fits in {needed}, the least for these settings."),
    }
}

fn inconclusive(pod: &str, basis: Basis) -> Option<String> {
    match basis {
        Basis::OutOfReach => Some(format!(
            "More memory will not help {pod}: four times as much would not halve its disk reads. Read fewer rows, add groups, or use a faster disk."
        )),
        Basis::NotEnoughData => Some(format!(
            "Not enough data: {pod} still reads many pages for the first time. Retry when its caches are warm."
        )),
        Basis::Settings | Basis::Work | Basis::Reads => None,
    }
}

/// A size as a Kubernetes quantity, rounded up to whole MiB.
pub fn quantity(bytes: u64) -> String {
    match bytes > 0 && bytes.is_multiple_of(GIB) {
        true => format!("{}Gi", bytes / GIB),
        false => format!("{}Mi", bytes.div_ceil(MIB)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn member(needed_mib: u64, days: u64) -> Member<'static> {
        let mut advice = MemoryAdvice::default();
        advice.recent.limit_bytes = GIB;
        advice.recent.needed_bytes = needed_mib * MIB;
        advice.recent.basis = Basis::Reads;
        advice.peak = advice.recent;
        advice.observed_seconds = days * 86_400;
        Member { pod: "db", advice }
    }

    #[test]
    fn only_all_members_together_lower_the_limit() {
        for (other, is_complete, in_status, expected, why) in [
            (member(2_048, 0), false, None, "2Gi", "needs 2Gi to cache"),
            (member(512, 3), true, Some("2Gi"), "512Mi", "needs 512Mi"),
            (member(512, 3), false, None, "1Gi", "Not enough data"),
            (member(512, 0), true, None, "1Gi", "Not enough data"),
            (member(512, 0), true, Some("2Gi"), "2Gi", "earlier"),
            (member(960, 3), true, None, "1Gi", "too small"),
        ] {
            let members = [member(256, 3), other];
            let verdict = Verdict::of(&members, is_complete, in_status).unwrap();
            assert_eq!(quantity(verdict.bytes), expected);
            assert!(verdict.reason.contains(why), "{}", verdict.reason);
        }
    }

    #[test]
    fn a_member_that_its_disk_limits_is_named_in_the_notes_and_the_json() {
        let mut limited = member(256, 0);
        limited.pod = "db-1";
        limited.advice.recent.measured_reads_per_second = 3_000;
        limited.advice.waits.disk_read_permille = 60_000;
        let members = [member(512, 0), limited];
        let verdict = Verdict::of(&members, true, None).unwrap();
        assert_eq!(verdict.notes.len(), 1);
        assert!(verdict.notes[0].starts_with("The disk is the limit of db-1:"));
        let document = crate::size::document(&verdict, &members, &[]);
        assert_eq!(document["diskIsLimit"], true);
        assert!(document["members"][0]["diskLimit"].is_null());
        assert_eq!(document["members"][1]["diskLimit"], "throughput");
        let document = crate::size::document(&verdict, &members[..1], &[]);
        assert_eq!(document["diskIsLimit"], false);
    }
}
