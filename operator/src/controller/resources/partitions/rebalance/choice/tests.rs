use rand::{RngExt, SeedableRng, rngs::StdRng};

use super::*;

const GIB: f64 = (1u64 << 30) as f64;
const BOUNDS: Bounds = Bounds {
    groups: 2,
    volume_bytes: 100.0 * GIB,
    threshold: 0.2,
};

fn item(group: usize, gibibytes: f64, cores: f64) -> Item {
    Item {
        group,
        usage: [gibibytes * GIB, cores],
        movable: true,
    }
}

/// The moved partition and the resource that it relieves.
fn chosen(items: &[Item]) -> Option<(usize, usize)> {
    choose(items, BOUNDS, &|_, _| true).map(|choice| (choice.item, choice.resource))
}

#[test]
fn the_move_that_evens_out_the_most_is_chosen() {
    let disks = [1.0, 5.0, 4.0].map(|size| item(0, size, 0.0));
    assert_eq!(chosen(&disks), Some((1, DISK)));
    let loads = [item(0, 0.1, 1.0), item(0, 0.1, 0.9), item(1, 0.2, 0.1)];
    assert_eq!(chosen(&loads), Some((1, CPU)));
    let mut pinned = disks;
    pinned[1].movable = false;
    assert_eq!(chosen(&pinned), Some((2, DISK)));
}

#[test]
fn no_move_is_made_in_vain_or_into_a_filling_volume() {
    let cases = [
        ("no partitions", vec![]),
        ("nearly empty and idle", vec![item(0, 0.1, 0.02); 3]),
        ("one partition", vec![item(0, 10.0, 2.0)]),
        (
            "within the threshold",
            vec![item(0, 10.0, 0.0), item(0, 1.0, 0.0), item(1, 9.0, 0.0)],
        ),
        (
            "only a tiny one could move",
            vec![item(0, 10.0, 0.0), item(0, 0.01, 0.0)],
        ),
        (
            "the target would be over half full",
            vec![item(0, 20.0, 2.0), item(0, 20.0, 2.0), item(1, 35.0, 0.0)],
        ),
    ];
    for (case, items) in cases {
        assert_eq!(chosen(&items), None, "{case}");
    }
}

/// 10,000 partitions in 48 of 64 groups. Sizes and loads follow Pareto distributions, and a tenth of
/// the partitions name their group.
fn skewed(random: &mut StdRng) -> Vec<Item> {
    let pareto = |random: &mut StdRng| random.random_range(1e-4..1.0f64).powf(-1.0 / 1.3);
    let items = (0..10_000).map(|_| {
        let (size, own) = (pareto(random), pareto(random));
        // Large partitions tend to be busy.
        let cores = 0.002 * (0.3 * size + 0.7 * own);
        Item {
            movable: random.random_bool(0.9),
            ..item(random.random_range(0..48), 0.01 * size, cores)
        }
    });
    items.collect()
}

/// The highest use of each resource by a group, in multiples of the average. A partition that
/// cannot share a group with its fixed neighbours within the average counts as only filling it.
fn peaks(items: &[Item], bounds: Bounds) -> Amounts {
    let groups = Groups::of(items, bounds);
    [DISK, CPU].map(|resource| {
        let average = groups.average[resource];
        let levels = groups.members.iter().zip(&groups.totals);
        let levels = levels.map(|(members, total)| {
            let (mut fixed, mut largest) = (0.0, 0.0f64);
            for item in members.iter().map(|index| &items[*index]) {
                match item.movable {
                    true => largest = largest.max(item.usage[resource]),
                    false => fixed += item.usage[resource],
                }
            }
            let unavoidable = (fixed + largest - average).max(0.0);
            (total[resource] - unavoidable) / average
        });
        levels.fold(0.0, f64::max)
    })
}

/// The partitions with their loads measured up to 10% too high or too low.
fn measured(items: &[Item], random: &mut StdRng) -> Vec<Item> {
    let errors: Vec<f64> = (0..251).map(|_| random.random_range(0.9..1.1)).collect();
    let mut items = items.to_vec();
    for (index, item) in items.iter_mut().enumerate() {
        item.usage[CPU] *= errors[index % errors.len()];
    }
    items
}

#[test]
fn ten_thousand_skewed_partitions_converge_and_do_not_oscillate() {
    let bounds = Bounds {
        groups: 64,
        ..BOUNDS
    };
    for seed in 1..=2 {
        let random = &mut StdRng::seed_from_u64(seed);
        let mut items = skewed(random);
        let before = peaks(&items, bounds);
        let (mut left, mut quiet) = (Vec::new(), 0);
        // Converged means that 100 noisy measurements in a row lead to no move.
        while quiet < 100 {
            quiet += 1;
            let Some(choice) = choose(&measured(&items, random), bounds, &|_, _| true) else {
                continue;
            };
            let item = &mut items[choice.item];
            assert!(item.movable && choice.to != item.group);
            let returns = left.contains(&(choice.item, choice.to));
            assert!(!returns, "seed {seed}: {choice:?} undoes an earlier move");
            left.push((choice.item, item.group));
            assert!(left.len() < 1_500, "seed {seed}: the moves do not end");
            (item.group, quiet) = (choice.to, 0);
        }
        let after = peaks(&items, bounds);
        let report = format!(
            "seed {seed}: {} moves, {before:.2?} to {after:.2?}",
            left.len()
        );
        println!("{report}");
        assert!(before.iter().all(|peak| *peak > 1.5), "{report}");
        assert!(after.iter().all(|peak| *peak < 1.25), "{report}");
    }
}
