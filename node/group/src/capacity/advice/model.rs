//! Predicts what a load would read from the disk under other limits, and finds the smallest limit
//! that meets the goal. Pure.
//!
//! The kernel caches the state file in whatever memory the node leaves. The goal counts reads and
//! not their time, because a backup or a busy neighbor slows the disk without changing the load.

use flower_api::{
    limits::MIB,
    report::memory::{Basis, CURVE_PERCENTS, CurvePoint, Estimate},
    sizing::{MemoryPlan, actions_bytes},
};

use super::load::{Demand, Load};
use crate::capacity::{budget, limits::Policy, pressure, value_cache::Displacement};

/// The goal allows this many disk reads a second, or one in so many calls if that is more.
const GOAL_READS: f64 = 100.0;
const GOAL_CALLS_PER_READ: f64 = 20.0;
/// Predictions reach this many times the limit.
const HORIZON: u64 = 4;
/// Recommended limits are this far apart, or 3% to 6% if that is more.
const STEP_BYTES: u64 = 32 * MIB;
/// A ceiling should be this many times its use, so that reaching it raises the recommendation.
const CEILING_MARGIN: f64 = 1.25;

/// How a running node uses its memory.
pub(crate) struct Model {
    pub policy: Policy,
    pub plan: MemoryPlan,
    /// The container's limit, if the plan follows a lower `memory.high`.
    pub hard_limit: Option<u64>,
    pub heap_growth: u64,
    pub value_cache_bytes: u64,
    pub query_cache_bytes: u64,
}

impl Model {
    pub fn horizon_bytes(&self) -> u64 {
        HORIZON * self.limit()
    }

    fn limit(&self) -> u64 {
        self.plan.limit_bytes.max(self.hard_limit.unwrap_or(0))
    }

    /// The plan under another limit, from which `memory.high` keeps its distance.
    fn plan_for(&self, limit: u64) -> Option<MemoryPlan> {
        if limit == self.limit() {
            return Some(self.plan);
        }
        let above_high = self.limit() - self.plan.limit_bytes;
        self.policy.plan_for(limit.checked_sub(above_high)?)
    }

    fn disk_reads(&self, plan: &MemoryPlan, load: &Load) -> f64 {
        let file_cache = self.file_cache_bytes(plan, load, self.value_cache_bytes);
        load.distances.misses(file_cache)
    }

    /// What a value cache of `bytes` would cost, beside one of `least`.
    pub(super) fn displacement(&self, load: &Load, least: u64, bytes: u64) -> Displacement {
        let misses = |values| {
            let file_cache = self.file_cache_bytes(&self.plan, load, values);
            load.distances.misses(file_cache)
        };
        // Until the data has proved larger than the horizon, those beyond it are first reads.
        let first_reads = match load.has_reached_horizon {
            true => 0.0,
            false => load.distances.misses(self.horizon_bytes()),
        };
        Displacement {
            repeated_reads: misses(least) - first_reads,
            added_reads: misses(bytes) - misses(least),
        }
    }

    /// The memory that is left to the kernel. Reads that the node's caches serve were not sampled,
    /// so their contents need room under any limit.
    fn file_cache_bytes(&self, plan: &MemoryPlan, load: &Load, values: u64) -> u64 {
        let mut results = self.query_cache_bytes;
        if results >= self.plan.query_cache_bytes / 4 * 3 {
            results = results.max(plan.query_cache_bytes);
        }
        let caches = plan.page_cache_bytes + values + results;
        let taken = budget::PROGRAM_BYTES + load.demand.bytes as u64 + caches;
        plan.limit_bytes.saturating_sub(taken)
    }

    /// Whether the work fits without pressure, and below the ceilings that a higher limit would raise.
    fn holds(&self, plan: &MemoryPlan, demand: Demand, largest: &MemoryPlan) -> bool {
        let cache = self.policy.cache;
        let usable = plan.limit_bytes - budget::kernel_bytes(plan.limit_bytes, cache);
        let set_aside = usable - budget::limits(plan, cache, self.heap_growth).budget;
        let is_below = |used: f64, ceiling: &dyn Fn(&MemoryPlan) -> u64| {
            ceiling(plan) >= ceiling(largest).min((used * CEILING_MARGIN) as u64)
        };
        let watches = |plan: &MemoryPlan| {
            let limits = self.policy.watch_limits(plan);
            limits.map_or(0, |limits| limits.watches)
        };
        let action_data = |plan: &MemoryPlan| actions_bytes(plan.limit_bytes);
        demand.bytes as u64 + plan.page_cache_bytes + set_aside <= pressure::threshold(plan)
            && is_below(demand.watches, &watches)
            && is_below(demand.action_data_bytes, &action_data)
    }

    /// The smallest sufficient limit among the round ones and the present one.
    fn smallest(&self, suffices: impl Fn(&MemoryPlan) -> bool) -> u64 {
        let works = |limit: &u64| self.plan_for(*limit).is_some_and(|plan| suffices(&plan));
        let end = Some(self.limit()).filter(works);
        let end = end.unwrap_or(self.horizon_bytes());
        let next = |limit: &u64| Some(limit + STEP_BYTES.max((1 << limit.ilog2()) / 16));
        let round = std::iter::successors(Some(STEP_BYTES), next);
        let mut lower = round.take_while(|limit| *limit < end);
        lower.find(works).unwrap_or(end)
    }

    fn need(&self, load: &Load, goal: f64) -> (u64, Basis) {
        let largest = self.plan_for(self.horizon_bytes()).unwrap_or(self.plan);
        let for_work = self.smallest(|plan| self.holds(plan, load.demand, &largest));
        let unavoidable = self.disk_reads(&largest, load);
        if unavoidable > goal.max(self.disk_reads(&self.plan, load) / 2.0) {
            return match load.has_reached_horizon {
                true => (for_work, Basis::OutOfReach),
                false => (for_work, Basis::NotEnoughData),
            };
        }
        // Where no limit meets the goal, or barely so, the last few reads are not worth their memory.
        let target = goal.max(unavoidable + goal / 2.0);
        let for_reads = self.smallest(|plan| self.disk_reads(plan, load) <= target);
        if for_reads > for_work {
            (for_reads, Basis::Reads)
        } else if for_work > self.smallest(|_| true) {
            (for_work, Basis::Work)
        } else {
            (for_work, Basis::Settings)
        }
    }

    pub(super) fn estimate(&self, load: &Load) -> Estimate {
        let goal = GOAL_READS.max(load.calls / GOAL_CALLS_PER_READ);
        let (needed_bytes, basis) = self.need(load, goal);
        let point = |percent| {
            let limit_bytes = self.limit() * percent / 100;
            let plan = self.plan_for(limit_bytes);
            CurvePoint {
                limit_bytes,
                reads_per_second: plan.map(|plan| self.disk_reads(&plan, load).round() as u64),
            }
        };
        Estimate {
            limit_bytes: self.limit(),
            needed_bytes,
            basis,
            work_bytes: load.demand.bytes as u64,
            calls_per_second: load.calls.round() as u64,
            goal_reads_per_second: goal.round() as u64,
            measured_reads_per_second: load.disk_pages.round() as u64,
            curve: CURVE_PERCENTS.map(point),
        }
    }
}
