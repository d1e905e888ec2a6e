//! Tests of restore planning, retention, clock jumps and the archive formats.

use std::os::unix::fs::MetadataExt;

use flower_api::{
    ClusterId, Revision,
    backup::{Store, Target},
    schedule::Schedule,
};
use flower_store::fuzz::{Depth, another_leaf, fuzz, json_depth};
use tokio::{
    io::{AsyncBufReadExt, BufReader},
    net::TcpListener,
};

use super::archive::{
    catalog::Catalog,
    clock::{Bound, ClockRecord},
    format::{self, ChunkWriter, Head, Manifest, Pair, Point, Run},
    segments::chain,
    store::Folder,
};
use crate::objects::{Client, Purpose};

const GOOGLE_KEY: &str =
    r#"{"private_key":"","private_key_id":"","client_email":"","disable_oauth":true}"#;

fn point(index: u64) -> Point {
    Point {
        index,
        term: 1,
        at_ms: index * 1_000,
        wall_ms: None,
        revision: Revision(index * 10),
        checksum: String::new(),
    }
}

/// The log is archived from 5 to 30 and from 40 to 60.
fn catalog(snapshots: &[u64]) -> Catalog {
    let manifest = |index: &u64| Manifest {
        name: None,
        point: point(*index),
        parts: 1,
        bytes: 1,
        stored_bytes: 1,
        verified: true,
        keys: Vec::new(),
    };
    let run = |after, end| Run {
        after,
        end: point(end),
    };
    Catalog {
        head: Head {
            runs: vec![run(5, 30), run(40, 60)],
            ..Head::default()
        },
        manifests: snapshots.iter().map(manifest).collect(),
        ..Catalog::default()
    }
}

#[test]
fn a_target_must_lie_between_a_snapshot_and_the_next_gap() {
    let catalog = catalog(&[10, 20, 35, 50]);
    let windows = catalog.windows().into_iter();
    let windows: Vec<_> = windows.map(|w| (w.earliest_ms, w.latest_ms)).collect();
    assert_eq!(
        windows,
        [(10_000, 30_000), (35_000, 35_000), (50_000, 60_000)]
    );
    for (target, expected) in [
        (Target::Latest, Some((50, 60))),
        (Target::TimeMs(9_999), None),
        (Target::TimeMs(19_999), Some((10, 30))),
        (Target::TimeMs(30_000), Some((20, 30))),
        (Target::TimeMs(30_001), None),
        (Target::TimeMs(45_000), None),
        (Target::TimeMs(60_001), None),
        (Target::Revision(Revision(200)), Some((20, 20))),
        (Target::Revision(Revision(350)), Some((35, 35))),
        (Target::Revision(Revision(351)), None),
        (Target::Revision(Revision(600)), Some((50, 60))),
    ] {
        let chosen = catalog
            .choose(target)
            .map(|(from, to)| (from[0].point.index, to.index));
        assert_eq!(chosen, expected, "{target:?}");
    }
}

#[test]
fn a_gap_calls_for_a_snapshot() {
    assert!(catalog(&[]).needs_snapshot());
    assert!(catalog(&[39]).needs_snapshot());
    assert!(!catalog(&[40]).needs_snapshot());
}

#[test]
fn a_missing_segment_ends_the_window_at_the_last_snapshot_before_it() {
    let mut catalog = catalog(&[10, 15, 20, 50]);
    let segments = [(6, 16), (14, 17), (20, 30), (41, 45), (51, 59), (70, 80)];
    catalog.find_holes(segments.map(|(first, last)| Pair(first, last)).into());
    assert_eq!(catalog.holes, [Pair(18, 19), Pair(60, 60)]);
    let windows = catalog.windows().into_iter();
    let windows: Vec<_> = windows.map(|w| (w.earliest_ms, w.latest_ms)).collect();
    assert_eq!(
        windows,
        [(10_000, 15_000), (20_000, 30_000), (50_000, 50_000)]
    );
    assert!(catalog.needs_snapshot());
}

#[test]
fn retention_keeps_a_week_whichever_clock_jumps() {
    const DAY: u64 = 86_400_000;
    let daily: Schedule = "0 0 * * *".parse().unwrap();
    // The day of each snapshot and of today, by the leader's clock and by the store's.
    let kept = |days: &[(u64, u64)], today: (u64, u64)| {
        let mut catalog = catalog(&Vec::from_iter(0..days.len() as u64));
        catalog.head_ms = Some(today.1 * DAY);
        for (manifest, (leader, store)) in catalog.manifests.iter_mut().zip(days) {
            manifest.point.at_ms = leader * DAY;
            catalog.manifest_ms.insert(manifest.point.id(), store * DAY);
        }
        let oldest = catalog.oldest_needed(&daily, 7 * DAY, today.0 * DAY);
        oldest.map(|id| id.0)
    };
    let week = Vec::from_iter((100..109).map(|day| (day, day)));
    let and = |last| [&week[..], &[last]].concat();
    assert_eq!(kept(&week[..5], (105, 105)), None);
    assert_eq!(kept(&week, (108, 108)), Some(1));
    assert_eq!(kept(&and((138, 108)), (138, 108)), Some(1), "fast leader");
    assert_eq!(kept(&and((78, 108)), (108, 108)), Some(1), "slow leader");
    assert_eq!(kept(&week, (108, 138)), Some(1), "fast store");
    assert_eq!(kept(&and((138, 138)), (138, 138)), Some(2), "both fast");
}

#[test]
fn retention_drops_no_snapshot_for_an_unverified_one() {
    const DAY: u64 = 86_400_000;
    let daily: Schedule = "0 0 * * *".parse().unwrap();
    for (verified, expected) in [
        ([false, false, false, true], None),
        ([true, false, false, true], Some(0)),
        ([true, false, true, true], Some(2)),
    ] {
        let mut catalog = catalog(&[0, 1, 2, 3]);
        catalog.head_ms = Some(104 * DAY);
        for (manifest, day) in catalog.manifests.iter_mut().zip(100..) {
            manifest.point.at_ms = day * DAY;
            manifest.verified = verified[day as usize - 100];
            catalog.manifest_ms.insert(manifest.point.id(), day * DAY);
        }
        let oldest = catalog.oldest_needed(&daily, 2 * DAY, 104 * DAY);
        assert_eq!(oldest.map(|id| id.0), expected, "{verified:?}");
    }
}

const HOUR: u64 = 3_600_000;

/// Records points given as the leader's term, its clock and the last commit timestamp, while the
/// store's clock shows the last number. The nth point is at index n.
fn record(points: &[(u64, u64, u64, u64)]) -> ClockRecord {
    let (mut record, mut previous) = (ClockRecord::default(), None);
    for (index, (term, wall_ms, stamp_ms, store_ms)) in (0..).zip(points.iter().copied()) {
        let next = Point {
            term,
            at_ms: wall_ms.max(stamp_ms),
            wall_ms: (stamp_ms > wall_ms).then_some(wall_ms),
            ..point(index)
        };
        record.observe(previous.as_ref(), &next, 120_000);
        record.settle(&next, store_ms);
        previous = Some(next);
    }
    record
}

#[test]
fn times_are_ambiguous_from_a_fast_clock_until_the_reset() {
    let (t, fast) = (10 * HOUR, 12 * HOUR);
    let points = [
        (1, t, t - 9_000, t),
        (2, fast, fast, t + 10_000),
        (3, t + 20_000, fast, t + 20_000),
        (3, t + 30_000, t + 30_000, t + 30_000),
    ];
    let frozen = record(&points[..3]);
    assert!(frozen.refusal(t + 20_000).is_some() && frozen.refusal(t + HOUR).is_some());
    let reset = record(&points);
    assert!(reset.refusal(t + 25_000).is_some() && reset.refusal(t + 30_000).is_none());
    assert_eq!(reset.last_before(t + 40_000), 3);
    let first_fast_write = Bound {
        index: 1,
        at_ms: fast,
        stored_ms: t + 10_000,
    };
    assert!(reset.confirms(&first_fast_write, t - 5_000));
    assert!(!reset.confirms(&first_fast_write, t + 15_000));
    let unrecorded = ClockRecord::default();
    assert!(!unrecorded.confirms(&first_fast_write, t + 15_000));
}

#[test]
fn times_are_ambiguous_until_a_slow_clock_is_corrected() {
    let (t, slow) = (10 * HOUR, 8 * HOUR);
    let corrected = record(&[
        (1, t, HOUR, t),
        (1, slow, slow, t + 10_000),
        (1, t + 20_000, slow, t + 20_000),
    ]);
    let refused = |at_ms| corrected.refusal(at_ms).is_some();
    let times = [slow - 1, slow, t + 5_000, t + 20_000];
    assert_eq!(times.map(refused), [false, true, true, false]);
}

#[test]
fn a_copy_remembers_ambiguous_times_that_the_first_store_has_expired() {
    let (t, slow) = (10 * HOUR, 8 * HOUR);
    let points = [
        (1, t, HOUR, t),
        (1, slow, slow, t + 10_000),
        (1, t + 20_000, slow, t + 20_000),
    ];
    let mut first = record(&points);
    let oldest = point(40_000);
    assert_eq!(first.with_expired(&record(&points[..2]), &oldest), first);
    first.expire(oldest.index);
    assert!(first.refusal(t).is_none());
    for known in [2, 3] {
        let copy = first.with_expired(&record(&points[..known]), &oldest);
        assert!(copy.refusal(t).is_some() && copy.refusal(oldest.at_ms).is_none());
        assert_eq!(first.with_expired(&copy, &point(50_000)), copy);
    }
}

#[test]
fn stores_overlap_if_one_prefix_contains_the_other() {
    let store = |url: &str, endpoint: Option<&str>| Store {
        url: url.into(),
        endpoint: endpoint.map(Into::into),
        workload_identity: true,
        ..Store::default()
    };
    for (first, second, endpoint, expected) in [
        ("s3://b/shop", "s3://b/shop/", None, true),
        ("s3://b/shop", "s3://b/shop/copy", None, true),
        ("s3://b/shop", "s3://b", None, true),
        ("s3://b/shop", "s3://b/shop-copy", None, false),
        ("s3://b/shop", "s3://c/shop", None, false),
        ("s3://b/shop", "gs://b/shop", None, false),
        ("s3://b/shop", "s3://b/shop", Some("http://west"), false),
        ("file:///a", "file:///a/b", Some("http://west"), true),
    ] {
        let (a, b) = (store(first, None), store(second, endpoint));
        assert_eq!([a.overlaps(&b), b.overlaps(&a)], [expected; 2], "{second}");
    }
}

#[test]
fn segments_may_overlap_but_not_skip() {
    let all = [(7, 12), (1, 4), (3, 8), (5, 6), (13, 13), (15, 20)];
    let picked = chain(all.map(|(first, last)| (Pair(first, last), 0)).into(), 4);
    assert_eq!(
        picked,
        [(Pair(3, 8), 0), (Pair(7, 12), 0), (Pair(13, 13), 0)]
    );
}

#[test]
fn a_schedule_is_due_once_per_occurrence() {
    const TWO: u64 = 2 * 3_600_000;
    let daily: Schedule = "0 2 * * *".parse().unwrap();
    assert!(daily.is_due(None, 0) && daily.is_due(Some(0), TWO));
    assert!(!daily.is_due(Some(0), TWO - 1) && !daily.is_due(Some(TWO + 5), 12 * TWO));
    for bad in ["", "daily", "61 * * * *", "0 0 30 2 *"] {
        assert!(bad.parse::<Schedule>().is_err(), "{bad}");
    }
}

#[test]
fn no_client_is_built_without_explicit_credentials() {
    let dir = tempfile::tempdir().unwrap();
    for (url, files, value) in [
        (
            "s3://b/p",
            &["AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY"][..],
            "\u{feff}test\r\n",
        ),
        (
            "az://b/p",
            &["AZURE_STORAGE_ACCOUNT_NAME", "AZURE_STORAGE_ACCOUNT_KEY"],
            "test",
        ),
        ("gs://b/p", &["GOOGLE_SERVICE_ACCOUNT_KEY"], GOOGLE_KEY),
    ] {
        let mut store = Store {
            url: url.into(),
            endpoint: Some("http://127.0.0.1:1".into()),
            ..Store::default()
        };
        let error = |store: &Store| Folder::open(store).err().map(|e| e.to_string());
        assert!(error(&store).unwrap().contains("needs credentials"));
        store.credentials_dir = Some(dir.path().display().to_string());
        for file in files {
            assert!(error(&store).unwrap().contains(file));
            std::fs::write(dir.path().join(file), value).unwrap();
        }
        assert_eq!(error(&store), None);
    }
}

#[tokio::test]
async fn gcs_deletes_with_the_xml_api() {
    let dir = tempfile::tempdir().unwrap();
    std::fs::write(dir.path().join("GOOGLE_SERVICE_ACCOUNT_KEY"), GOOGLE_KEY).unwrap();
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let store = Store {
        url: "gs://b/p".into(),
        endpoint: Some(format!("http://{}", listener.local_addr().unwrap())),
        credentials_dir: Some(dir.path().display().to_string()),
        ..Store::default()
    };
    let client = Client::open(&store, Purpose::Backups).unwrap();
    tokio::spawn(async move { client.delete(&"old".into()).await });
    let (stream, _) = listener.accept().await.unwrap();
    let request = BufReader::new(stream).lines().next_line().await.unwrap();
    assert_eq!(request.unwrap(), "DELETE /b/old HTTP/1.1");
}

#[tokio::test]
async fn a_removed_archive_directory_is_recreated_as_private() {
    let dir = tempfile::tempdir().unwrap();
    let store = Store {
        url: format!("file://{}", dir.path().display()),
        ..Store::default()
    };
    let root = Folder::create(&store, &ClusterId("c".into())).unwrap();
    for _ in 0..2 {
        root.child("c").put("object", vec![1]).await.unwrap();
        let mode = std::fs::metadata(dir.path().join("c")).unwrap().mode();
        assert_eq!(mode & 0o007, 0);
        std::fs::remove_dir_all(dir.path().join("c")).unwrap();
    }
}

#[test]
fn fuzz_documents() {
    let Catalog {
        head, manifests, ..
    } = catalog(&[10]);
    let document = (head, manifests, ClockRecord::unknown());
    let valid = [format::encode(&document).unwrap()];
    let fix = |bytes: &mut Vec<u8>| another_leaf(&valid, bytes);
    let tally = fuzz(1, &valid, 2_000, fix, |bytes| {
        let decoded = format::decode::<(Head, Vec<Manifest>, ClockRecord)>(bytes);
        assert!(decoded.iter().all(|decoded| *decoded == document));
        json_depth(bytes, &decoded)
    });
    tally.must_be_deep();
}

#[test]
fn fuzz_chunks() {
    let mut writer = ChunkWriter::new().unwrap();
    for length in [1, 20, 300] {
        writer.push(&vec![7; length]).unwrap();
    }
    let chunk = writer.finish().unwrap().unwrap();
    let plain = zstd::decode_all(&chunk[..]).unwrap();
    // Compressing damaged frames again takes them past zstd's checksum.
    let fix = |bytes: &mut Vec<u8>| {
        let damaged = [&plain[..bytes.len() % plain.len()], bytes].concat();
        *bytes = zstd::bulk::compress(&damaged, 1).unwrap();
    };
    let tally = fuzz(2, &[chunk], 2_000, fix, |bytes| {
        let mut depth = Depth::Header;
        let read = format::read_chunk(bytes, |_| {
            depth = Depth::Body;
            Ok(())
        });
        read.map_or(depth, |()| Depth::Whole)
    });
    tally.must_be_deep();
}

#[test]
fn fuzz_names() {
    let id = Pair(7, u64::MAX);
    let valid = [id.manifest(), id.part(3), id.segment()].map(String::into_bytes);
    let tally = fuzz(
        3,
        &valid,
        2_000,
        |bytes| bytes.retain(u8::is_ascii_graphic),
        |bytes| {
            Pair::parse(&String::from_utf8_lossy(bytes)).map_or(Depth::Header, |pair| {
                assert_eq!(Pair::parse(&pair.segment()), Some(pair));
                Depth::Whole
            })
        },
    );
    tally.must_be_deep();
}
