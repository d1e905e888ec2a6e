//! Partitions share workers, but neither module state nor each other's turns.

use std::sync::atomic::{AtomicUsize, Ordering::SeqCst};

use serde_json::json;

use super::{
    cluster::{APP, Cluster},
    common::eventually,
};

const MORE: &str = "
const once = (read) => { let value; return (db) => (value ??= read(db)); };
const first = once((db) => db.items.range().first().n);
export const memoQuery = query((db) => first(db));
export const memoMutation = mutation((tx) => first(tx));
export const spinQuery = query(() => { for (;;); });
export const spinMutation = mutation(() => { for (;;); });
";

fn start() -> Cluster {
    // Gas ends a slow call long before the calls behind it time out.
    let cluster = Cluster::start_with(1, &["--limit-gas", "4000"]);
    cluster.deploy(&format!("{APP}{MORE}")).unwrap();
    for name in ["acme", "globex"] {
        cluster.nodes[0].ok(&format!("partition create {name}"));
    }
    cluster
}

#[test]
fn a_memo_at_module_level_stays_in_its_partition() {
    let cluster = start();
    let (node, tenants) = (&cluster.nodes[0], [("acme", 1), ("globex", 2), ("_", 3)]);
    for (name, n) in tenants {
        node.call(name, "add", json!({ "n": n }));
    }
    for (round, (name, n)) in tenants.into_iter().cycle().take(9).enumerate() {
        let args = json!({ "round": round });
        let read = node.ok(&format!("query memoQuery {args} --partition {name}"));
        assert_eq!(read["result"], n);
        assert_eq!(node.call(name, "memoMutation", args), n);
    }
}

#[test]
fn light_calls_and_watches_overtake_a_neighbours_slow_queries() {
    light_calls_overtake("q/spinQuery");
}

#[test]
fn light_calls_and_watches_overtake_a_neighbours_slow_mutations() {
    light_calls_overtake("m/spinMutation");
}

fn light_calls_overtake(route: &str) {
    const SLOW_CALLS: usize = 100;
    let (cluster, ended) = (start(), AtomicUsize::new(0));
    let (node, watch) = (&cluster.nodes[0], cluster.watch(0, "globex"));
    watch.until(0);
    std::thread::scope(|scope| {
        for n in 0..SLOW_CALLS {
            let (_, mut call) =
                node.http(&format!("POST /v1/p/acme/{route}"), &json!({ "n": n }), "");
            let ended = &ended;
            scope.spawn(move || {
                drop(std::io::copy(&mut call, &mut std::io::sink()));
                ended.fetch_add(1, SeqCst);
            });
        }
        eventually("a slow call ends", || {
            (ended.load(SeqCst) > 0).then_some(())
        });
        assert_eq!(node.call("globex", "add", json!({"n": 1})), 1);
        assert_eq!(node.ok("query count --partition globex")["result"], 1);
        watch.until(1);
        // In arrival order, they would have waited until the slow calls ended or timed out.
        let overtaken = SLOW_CALLS - ended.load(SeqCst);
        node.signal(libc::SIGKILL);
        assert!(overtaken > SLOW_CALLS / 2, "{route}: {overtaken}");
    });
}
