use super::*;
use crate::report::{Measurement, Metric};

fn report(build: &str, metric: Metric, figures: &[(&str, &str, f64)]) -> Report {
    let measurement = |&(case, system, value)| Measurement::single(case, system, metric, value);
    Report {
        build: build.into(),
        machine: format!("machine {build}"),
        versions: vec![VERSION.into()],
        measurements: figures.iter().map(measurement).collect(),
        ..Report::default()
    }
}

fn table(build: &str) -> Report {
    let figures = [
        ("write", "Flower h2c", 3000.0),
        ("write", "PostgreSQL", 4000.0),
        ("write", "etcd", 3100.0),
    ];
    report(build, Metric::CallsPerSecond, &figures)
}

fn notes(build: &str) -> Report {
    let case = "1,500 calls/s, 70% reads";
    let figures = [
        (case, "Flower", 63.6),
        (case, "Flower, all nodes", 361.0),
        (case, "Node with PostgreSQL", 1508.0),
        (case, "PostgreSQL", 7.58),
    ];
    report(build, Metric::ReadP99Ms, &figures)
}

/// The page, without the padding of its tables.
fn page(directory: &Path) -> Result<String> {
    Ok(Vec::from_iter(read(directory, PAGE)?.split_whitespace()).join(" "))
}

const LOSSES: &str = "\
    | [Whole systems](#whole-systems) | Flower, all nodes | Read p99 at 1,500 calls/s, ms \
    | 48 times slower than PostgreSQL | 1 of 1 | \
    | [Whole systems](#whole-systems) | Flower, leader | Read p99 at 1,500 calls/s, ms \
    | 8.4 times slower than PostgreSQL | 1 of 1 | \
    | [Key-value throughput](#key-value-throughput) | Flower, HTTP/2 | Writes/s \
    | 1.3 times slower than PostgreSQL | 1 of 1 | Some";

#[test]
fn the_page_lists_losses_by_size() -> Result<()> {
    let directory = tempfile::tempdir()?;
    let path = directory.path();
    assert!(render(path).is_err(), "nothing is recorded yet");
    publish(path, Name::Table, &table("a"))?;
    publish(path, Name::Notes, &notes("a"))?;
    let page = page(path)?;
    assert!(page.contains(LOSSES), "{page}");
    assert!(page.contains("All figures were measured") && !page.contains('×'));
    assert!(page.contains("## Overload") && !page.contains("## Allocator"));
    Ok(())
}

#[test]
fn another_checkout_continues_the_page() -> Result<()> {
    let directory = tempfile::tempdir()?;
    let path = directory.path();
    publish(path, Name::Table, &table("a"))?;
    let before = [read(path, PAGE)?, read(path, CHART)?];
    std::fs::remove_file(path.join(JSON))?;
    render(path)?;
    assert_eq!(read(path, PAGE)?, before[0]);
    assert!(!remaining(path, "a")?.contains(&Name::Table));
    assert!(remaining(path, "b")?.last() == Some(&Name::Table));

    publish(path, Name::Notes, &notes("b"))?;
    let page = page(path)?;
    assert!(
        page.contains(LOSSES) && page.contains("| 4,000 |"),
        "{page}"
    );
    assert!(page.contains("had machine a.") && page.contains("had machine b."));
    for (last_cell, build) in [
        ("1.3 times slower | about the same |", "a"),
        ("48 times slower |", "b"),
    ] {
        let setup = format!("Machine: machine {build}. Binary: {VERSION}, SHA-256 `{build}`.");
        let (before, _) = page.split_once(&setup).context(setup.clone())?;
        let table = before.rsplit("<!-- figures").next();
        assert!(
            table.is_some_and(|table| table.contains(last_cell)),
            "{page}"
        );
    }
    assert!(!page.contains("All figures were measured"));
    assert_eq!(read(path, CHART)?, before[1]);
    Ok(())
}

#[test]
fn the_readme_gets_the_rows_that_were_measured() -> Result<()> {
    let directory = tempfile::tempdir()?;
    let path = directory.path();
    let original = read(ROOT.as_ref(), README)?;
    write(path, README, &original)?;
    publish(path, Name::Table, &table("a"))?;
    update_readme(path, path)?;
    assert_eq!(read(path, README)?, original);

    let case = "lookups, 3,000 IOPS";
    let lookups = [(case, "Flower", 2900.0), (case, "PostgreSQL", 3100.0)];
    publish(
        path,
        Name::Volume,
        &report("a", Metric::CallsPerSecond, &lookups),
    )?;
    let cpu = [
        ("50 rows", "Flower, few", 300.0),
        ("50 rows", "Flower, many", 450.0),
    ];
    let mut lists = report("a", Metric::ServerMicrosPerCall, &cpu);
    lists.measurements[1].values.insert(Metric::Watches, 9000.0);
    publish(path, Name::Lists, &lists)?;
    assert!(page(path)?.contains("| 50 rows | 9,000 | 450 | 300 | 1.5 times more |"));

    std::fs::remove_file(path.join(JSON))?;
    update_readme(path, path)?;
    let readme = read(path, README)?;
    assert!(
        readme.contains("3,000 IOPS | 2,900 |  | 3,100 |\n"),
        "{readme}"
    );
    assert!(readme.contains("while 9,000 users") && readme.contains("µs | 450 |  |  |\n"));
    assert!(!readme.contains("| Durable writes/s"));
    assert_eq!(readme.lines().last(), original.lines().last());

    write(path, README, "# Flower")?;
    assert!(update_readme(path, path).is_err());
    Ok(())
}

#[test]
fn an_old_result_file_does_not_replace_newer_figures() -> Result<()> {
    let directory = tempfile::tempdir()?;
    let path = directory.path();
    publish(path, Name::Table, &table("a"))?;
    let old = read(path, JSON)?;
    publish(path, Name::Table, &table("b"))?;
    write(path, JSON, &old)?;
    publish(path, Name::Notes, &notes("b"))?;
    assert!(!page(path)?.contains("machine a"));
    Ok(())
}

#[test]
fn the_figures_of_another_version_are_dropped() -> Result<()> {
    let directory = tempfile::tempdir()?;
    let path = directory.path();
    publish(path, Name::Table, &table("a"))?;
    for file in [PAGE, JSON] {
        write(
            path,
            file,
            &read(path, file)?.replace(VERSION, "Flower 0.0.1"),
        )?;
    }
    publish(path, Name::Notes, &notes("b"))?;
    assert!(!page(path)?.contains("| 4,000 |"));
    Ok(())
}

#[test]
fn only_the_plain_release_build_is_published() {
    let check = |flower: &str, driver: &str| check_builds(flower.as_ref(), driver.as_ref()).is_ok();
    let driver = "target/release/flower-compare";
    assert!(check("target/release/flower-plain", driver));
    assert!(!check("target/release/flower-measured", driver));
    assert!(!check("target/shipped/flower", driver));
    assert!(!check(
        "target/release/flower-plain",
        "target/tuning/flower-compare"
    ));
}
