//! The recorded results of campaigns, and the part of `docs/testing.md` that is generated from
//! them.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt::Write as _,
};

use serde::{Deserialize, Serialize};

use crate::{bug, campaign::RunResult, seeds::MUST_REACH};

/// The totals of a campaign.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Total {
    /// The tested commit.
    pub commit: String,
    /// The first of its consecutive seeds.
    pub first_seed: u64,
    /// Number of runs.
    pub worlds: u64,
    /// Seeds that failed.
    pub failed: Vec<u64>,
    /// Simulated hours.
    pub world_hours: f64,
    /// Client calls.
    pub calls: usize,
    /// Writes acknowledged.
    pub written: usize,
    /// Writes whose outcome their clients never learned.
    pub unknown: usize,
    /// Successful reads.
    pub read: usize,
    /// How often each state was reached.
    pub reached: BTreeMap<String, u64>,
    /// Required states that the campaign did not reach.
    pub missed: Vec<String>,
    /// States that each seed reached.
    #[serde(skip)]
    pub by: BTreeMap<u64, BTreeSet<String>>,
}

impl Total {
    /// Adds a run to the totals.
    pub fn add(&mut self, verdict: &RunResult) {
        self.worlds += 1;
        if verdict.failure.is_some() {
            self.failed.push(verdict.seed);
        }
        self.world_hours += verdict.world_ms as f64 / 3_600_000.0;
        self.calls += verdict.calls;
        self.written += verdict.written;
        self.unknown += verdict.unknown;
        self.read += verdict.read;
        let reached = verdict.reached.keys().cloned().collect();
        self.by.insert(verdict.seed, reached);
        for (state, count) in &verdict.reached {
            *self.reached.entry(state.clone()).or_default() += count;
        }
    }

    /// A small set of seeds that together reach the required states, as far as any seed did. Chosen
    /// greedily.
    pub fn reach_most(&self) -> Vec<u64> {
        let mut missing: BTreeSet<&str> = MUST_REACH.iter().copied().collect();
        let mut few = Vec::new();
        loop {
            let adds =
                |all: &BTreeSet<String>| missing.iter().filter(|s| all.contains(**s)).count();
            let best = self.by.iter().max_by_key(|(_, all)| adds(all));
            let Some((seed, all)) = best.filter(|(_, all)| adds(all) > 0) else {
                return few;
            };
            few.push(*seed);
            missing.retain(|state| !all.contains(*state));
        }
    }
}

/// Whether and how an injected bug was detected.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct BugResult {
    /// The bug's name.
    pub name: String,
    /// It was tested in a directed scenario rather than in random runs.
    pub directed: bool,
    /// The first seed that detected it.
    pub seed: Option<u64>,
    /// The failure message.
    pub said: String,
    /// That seed passes without the bug.
    pub good_without: bool,
}

/// The results for all injected bugs.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct BugResults {
    /// The tested commit.
    pub commit: String,
    /// Maximum number of seeds tried for each bug, starting at 1.
    pub seeds: u64,
    /// The result for each bug.
    pub breaks: Vec<BugResult>,
}

/// The results that the store's power cut test prints.
#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Cuts {
    /// The tested commit.
    #[serde(default)]
    pub commit: String,
    /// Power cuts.
    pub cuts: u64,
    /// Disk operations between the cuts.
    pub steps: u64,
    /// Cuts by the operation that they interrupted.
    pub by: BTreeMap<String, u64>,
    /// Cuts that lost durable data.
    pub lost: u64,
    /// Cuts that left a state that never existed.
    pub inconsistent: u64,
    /// Cuts after which the data did not open.
    pub not_opened: u64,
}

/// Formats a number with thousands separators.
fn grouped(number: u64) -> String {
    let digits = number.to_string();
    let mut out = String::new();
    for (at, digit) in digits.chars().enumerate() {
        if at > 0 && (digits.len() - at).is_multiple_of(3) {
            out.push(',');
        }
        out.push(digit);
    }
    out
}

/// The display name of a counter in `Total::reached`.
pub fn label(state: &str) -> &str {
    match state {
        "ended by a bad disk" => "exit after a disk error",
        "ended by a full disk" => "exit on a full disk",
        "image lost its receiver" => "snapshot receiver lost",
        "image lost its sender" => "snapshot sender lost",
        "image received" => "snapshot received",
        "quorum lost and back" => "quorum lost and regained",
        "volume rotten" => "volume corrupted",
        "volume without room" => "volume full",
        "watch told" => "watch update sent",
        other => other,
    }
}

/// The generated part of the page.
pub fn section(total: &Total, breaks: &BugResults, cuts: &Cuts) -> String {
    let mut out = String::new();
    let count = |number: usize| grouped(number as u64);
    let failed = match total.failed.as_slice() {
        [] => "none failed".to_owned(),
        failed => format!("failed: {failed:?}"),
    };
    let _ = writeln!(
        out,
        "`flower-sim --seed {} --seeds {}`: {} runs, {:.1} simulated hours, {} \
         calls, {} writes acknowledged, {} with unknown outcome, {} reads; {failed}.\n",
        total.first_seed,
        total.worlds,
        grouped(total.worlds),
        total.world_hours,
        count(total.calls),
        count(total.written),
        count(total.unknown),
        count(total.read),
    );
    out.push_str("| Event | Count |\n| --- | ---: |\n");
    for (state, times) in &total.reached {
        let _ = writeln!(out, "| {} | {} |", label(state), grouped(*times));
    }
    let _ = writeln!(
        out,
        "\n\
         `flower-sim --breaks --seeds {}` injects one bug at a time and reports the \
         first seed that detects it.\n",
        breaks.seeds
    );
    out.push_str(
        "| Injected bug | Detected by | Passes without the bug | Description |\n\
         | --- | --- | --- | --- |\n",
    );
    for one in &breaks.breaks {
        let by = match (one.seed, one.directed) {
            (None, _) => "**not detected**".to_owned(),
            (Some(seed), true) => format!("dedicated scenario, seed {seed}"),
            (Some(seed), false) => format!("seed {seed}"),
        };
        let good = if one.good_without { "yes" } else { "**no**" };
        let text = bug::named(&one.name).map_or("", bug::description);
        let _ = writeln!(out, "| `{}` | {by} | {good} | {text} |", one.name);
    }
    let hit = |(doing, times): (&String, &u64)| match &**doing {
        "Nothing" => format!("{} between two operations", grouped(*times)),
        doing => format!("{} in {}", grouped(*times), doing.to_lowercase()),
    };
    let by: Vec<String> = cuts.by.iter().map(hit).collect();
    let _ = writeln!(
        out,
        "\n\
         `FLOWER_POWER_CUTS={} cargo test --workspace --test it power_cut:: -- --nocapture`: \
         {} power cuts affecting both files ({}); {} lost data, {} left an inconsistent \
         state, {} failed to reopen.",
        cuts.cuts,
        grouped(cuts.cuts),
        by.join(", "),
        cuts.lost,
        cuts.inconsistent,
        cuts.not_opened
    );
    out
}

/// The marker before the generated part.
pub const BEGIN: &str = "<!-- generated: begin -->\n";
/// The marker after the generated part.
pub const END: &str = "<!-- generated: end -->\n";

/// The page with its generated part replaced; `None` if it has none.
pub fn page(old: &str, section: &str) -> Option<String> {
    let (before, rest) = old.split_once(BEGIN)?;
    let (_, after) = rest.split_once(END)?;
    Some(format!("{before}{BEGIN}{section}{END}{after}"))
}
