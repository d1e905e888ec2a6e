//! Chooses at most one move from the partitions' usage. Pure.
//!
//! Disk and CPU are measured in multiples of the groups' average. Every move lowers the sum of their
//! squares over all groups, so with constant usage no placement recurs and the moves end. A move
//! must do so by a margin, so that noise does not reverse it.

use flower_api::partitions::MAX_PER_GROUP;

#[cfg(test)]
mod tests;

/// Index of the stored bytes in [`Amounts`].
pub(super) const DISK: usize = 0;
/// Index of the CPU cores in [`Amounts`].
pub(super) const CPU: usize = 1;

/// An amount of each resource.
pub(super) type Amounts = [f64; 2];

/// A lower average counts as this much, so that nearly empty or idle groups are left alone.
const LEAST_VOLUME_SHARE: f64 = 0.01;
const LEAST_CORES: f64 = 0.25;
/// The share of a volume that moves may fill with stored bytes. The files are larger than those.
pub(in crate::controller) const MOST_VOLUME_SHARE: f64 = 0.5;

/// One partition.
#[derive(Debug, Clone, Copy)]
pub(super) struct Item {
    pub group: usize,
    pub usage: Amounts,
    pub movable: bool,
}

/// The cluster's size and tolerance.
#[derive(Debug, Clone, Copy)]
pub(super) struct Bounds {
    pub groups: usize,
    pub volume_bytes: f64,
    /// The share of the average by which a group may exceed it.
    pub threshold: f64,
}

/// A move, and the imbalance that it reduces.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) struct Choice {
    /// Index of the partition.
    pub item: usize,
    pub to: usize,
    /// [`DISK`] or [`CPU`].
    pub resource: usize,
    /// The source group's use of that resource, and the average.
    pub used: f64,
    pub average: f64,
}

/// Whether the volumes of a group have room for the item with this index.
pub(super) type SpaceCheck<'a> = &'a dyn Fn(usize, usize) -> bool;

/// The best move out of the most overloaded group that moves can relieve.
pub(super) fn choose(items: &[Item], bounds: Bounds, has_space: SpaceCheck<'_>) -> Option<Choice> {
    let groups = Groups::of(items, bounds);
    let mut overloads = Vec::new();
    for (group, total) in groups.totals.iter().enumerate() {
        for resource in [DISK, CPU] {
            let excess = (total[resource] - groups.average[resource]) / groups.unit[resource];
            if excess > bounds.threshold {
                overloads.push((excess, group, resource));
            }
        }
    }
    overloads.sort_by(|a, b| b.0.total_cmp(&a.0));
    overloads
        .into_iter()
        .find_map(|(_, group, resource)| groups.relieve(items, group, resource, has_space))
}

/// The usage of each group.
struct Groups {
    bounds: Bounds,
    totals: Vec<Amounts>,
    /// Indices of each group's partitions.
    members: Vec<Vec<usize>>,
    average: Amounts,
    /// The amounts that count as 1.
    unit: Amounts,
}

impl Groups {
    fn of(items: &[Item], bounds: Bounds) -> Self {
        let mut totals = vec![[0.0; 2]; bounds.groups];
        let mut members = vec![Vec::new(); bounds.groups];
        for (index, item) in items.iter().enumerate() {
            totals[item.group][DISK] += item.usage[DISK];
            totals[item.group][CPU] += item.usage[CPU];
            members[item.group].push(index);
        }
        let average = [DISK, CPU].map(|resource| {
            let sum: f64 = totals.iter().map(|total| total[resource]).sum();
            sum / bounds.groups as f64
        });
        let unit = [
            average[DISK].max(bounds.volume_bytes * LEAST_VOLUME_SHARE),
            average[CPU].max(LEAST_CORES),
        ];
        Self {
            bounds,
            totals,
            members,
            average,
            unit,
        }
    }

    fn relieve(
        &self,
        items: &[Item],
        group: usize,
        resource: usize,
        has_space: SpaceCheck<'_>,
    ) -> Option<Choice> {
        let mut moves = Vec::new();
        let mut relief = 0.0;
        for &index in &self.members[group] {
            let item = &items[index];
            if !item.movable || item.usage[resource] <= 0.0 {
                continue;
            }
            let gains = (0..self.bounds.groups)
                .filter_map(|to| Some((self.gain(item, to, resource)?, index, to)))
                .filter(|(_, _, to)| has_space(*to, index));
            if let Some(best) = gains.max_by(|a, b| a.0.total_cmp(&b.0)) {
                relief += item.usage[resource] / self.unit[resource];
                moves.push(best);
            }
        }
        // Beside a partition that is too large to move, the last small ones make no difference.
        if relief < self.bounds.threshold / 4.0 {
            return None;
        }
        let (_, item, to) = moves.into_iter().max_by(|a, b| a.0.total_cmp(&b.0))?;
        Some(Choice {
            item,
            to,
            resource,
            used: self.totals[group][resource],
            average: self.average[resource],
        })
    }

    /// Half the amount by which a move lowers the sum of squares, if the move is worthwhile.
    fn gain(&self, item: &Item, to: usize, resource: usize) -> Option<f64> {
        let (source, target) = (self.totals[item.group], self.totals[to]);
        let size = |at: usize| item.usage[at] / self.unit[at];
        // How far the target ends up below the source's present level.
        let gap = |at: usize| (source[at] - target[at]) / self.unit[at] - size(at);
        let margin = self.bounds.threshold / 2.0;
        if gap(resource) < margin {
            return None;
        }
        let gain = size(DISK) * gap(DISK) + size(CPU) * gap(CPU);
        let fits = target[DISK] + item.usage[DISK] <= self.bounds.volume_bytes * MOST_VOLUME_SHARE
            && (self.members[to].len() as u64) < MAX_PER_GROUP;
        (fits && gain >= margin * (size(DISK) + size(CPU))).then_some(gain)
    }
}
