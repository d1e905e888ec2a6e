//! `flower explain` on the cells and queries of the guides' example.

use flower_runtime::config::ServeSettings;
use serde_json::{Value, json};

use crate::{
    common::run,
    support::{PATIENCE, TestNode, quick, until},
};

const ORDERS: &str = include_str!("../../docs/examples/orders.js");

struct Shop {
    node: TestNode,
    customer: String,
    order: String,
    revision: u64,
}

async fn shop() -> Shop {
    shop_with(quick()).await
}

async fn shop_with(settings: ServeSettings) -> Shop {
    let node = TestNode::serving(ORDERS, settings).await;
    let http = &node.http;
    let customer = http
        .mutate("addCustomer", "a", json!({ "name": "Ada" }))
        .await
        .ok();
    let items = [1, 2].map(|n| json!({ "sku": "s", "qty": n, "cents": 100 }));
    let args = json!({ "customer": customer, "items": items });
    let placed = http.mutate("placeOrder", "b", args).await;
    let text = |value: Value| value.as_str().unwrap().to_owned();
    Shop {
        customer: text(customer),
        order: text(placed.ok()),
        revision: placed.header("flower-revision").parse().unwrap(),
        node,
    }
}

impl Shop {
    /// The exit code and output of `flower explain`.
    fn explain(&self, output: &str, args: &[&str]) -> (i32, String) {
        let admin = format!("http://{}", self.node.http.admin);
        let all = [
            &["--output", output, "explain"],
            args,
            &["--admin-url", &admin],
        ]
        .concat();
        let (code, out, wrong) = run(&all);
        (code, out + &wrong)
    }

    fn json(&self, args: &[&str]) -> Value {
        let (code, output) = self.explain("json", args);
        assert_eq!(code, 0, "{output}");
        serde_json::from_str(&output).unwrap()
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn explains_a_cells_dependencies_and_readers() {
    let shop = shop().await;
    let order = shop.order.as_str();
    let total = shop.json(&["cell", "total", order]);
    let subtotal = json!({ "derived": "subtotal", "key": { "order": order } });
    assert_eq!(total["key"], json!({ "order": order }), "{total}");
    let content = &total["content"];
    assert_eq!(
        (&content["value"], &content["height"], &content["root"]),
        (&json!(300), &json!(2), &json!(true)),
        "{total}"
    );
    assert_eq!(content["changed"], shop.revision);
    assert_eq!(content["reads"], json!([{ "cell": subtotal }]));
    assert_eq!(content["readers"], json!([]));

    let key = json!({ "order": order }).to_string();
    let below = shop.json(&["cell", "subtotal", &key]);
    let reads = below["content"]["reads"].as_array().unwrap();
    let entries =
        json!({ "entries": { "table": "lines", "index": "byOrder", "equal": { "order": order } } });
    assert!(reads.contains(&entries), "{below}");
    assert_eq!(reads.len(), 3, "the entries and two lines: {below}");
    let reader = json!([{ "derived": "total", "key": { "order": order } }]);
    assert_eq!(below["content"]["readers"], reader);

    let (code, text) = shop.explain("text", &["cell", "subtotal", order]);
    assert_eq!(code, 0, "{text}");
    for part in [
        "value: 300",
        "a stored cell reads it",
        "height 1",
        "of lines",
        "total({",
    ] {
        assert!(text.contains(part), "{part}: {text}");
    }
    let absent = "0".repeat(16);
    let (code, text) = shop.explain("text", &["cell", "total", &absent]);
    assert_eq!(code, 0, "{text}");
    assert!(text.contains("not stored: orders has no row"), "{text}");
    for (args, why) in [
        (["cell", "totals", order], "it has: subtotal, total"),
        (["cell", "total", r#"{"customer":"x"}"#], "invalid key"),
        (["cell", "total", "7"], "invalid key"),
    ] {
        let (code, output) = shop.explain("text", &args);
        assert_eq!(code, 3, "{output}");
        assert!(output.contains(why), "{output}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn explains_a_querys_reads_and_resource_use() {
    let shop = shop().await;
    let args = json!({ "customer": shop.customer }).to_string();
    let found = shop.json(&["query", "ordersOf", &args]);
    let reads = &found["reads"];
    assert_eq!(reads[0]["entries"]["index"], "byCustomer", "{found}");
    let equal = json!({ "customer": shop.customer });
    assert_eq!(reads[0]["entries"]["equal"], equal);
    let row = json!({ "row": { "table": "orders", "id": shop.order } });
    assert_eq!(reads[1], row, "{found}");
    let used = |what: &str| {
        let budgets = found["budgets"].as_array().unwrap();
        let found = budgets.iter().find(|b| b["setting"] == what);
        found.unwrap_or_else(|| panic!("{what}"))["used"].clone()
    };
    assert_eq!(
        used("FLOWER_LIMIT_ROWS_READ"),
        2,
        "an entry and its row: {found}"
    );
    assert_eq!(used("FLOWER_LIMIT_RANGES"), 1);
    assert_eq!(found["volatile"], false);
    assert_eq!(found["moreReads"], 0);

    let (code, text) = shop.explain("text", &["query", "ranking"]);
    assert_eq!(code, 0, "{text}");
    for part in [
        "entries of total.byValue, all",
        "BUDGET",
        "FLOWER_LIMIT_GAS",
    ] {
        assert!(text.contains(part), "{part}: {text}");
    }
    let whole = shop.json(&["query", "listCustomers"]);
    assert_eq!(
        whole["reads"][0],
        json!({ "rows": { "table": "customers" } })
    );
    let refused = shop.json(&["query", "ordersOf"]);
    assert_eq!(refused["problem"]["code"], "invalid-args", "{refused}");
    assert_eq!(refused["budgets"], json!([]), "it did not begin");
    let (code, output) = shop.explain("text", &["query", "ordersOf", "{"]);
    assert_eq!(code, 1, "{output}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn reports_all_budgets_when_a_query_exhausts_one() {
    let mut settings = quick();
    // Enough to place one order, but not to read a hundred customers.
    settings.limits.rows_read = 50;
    let shop = shop_with(settings).await;
    for n in 0..60 {
        let (key, args) = (format!("c{n}"), json!({ "name": format!("Ada {n}") }));
        let http = &shop.node.http;
        http.mutate("addCustomer", &key, args).await.ok();
    }
    let found = shop.json(&["query", "listCustomers"]);
    assert_eq!(
        found["problem"]["setting"], "FLOWER_LIMIT_ROWS_READ",
        "{found}"
    );
    let budgets = found["budgets"].as_array().unwrap();
    let rows = budgets
        .iter()
        .find(|b| b["setting"] == "FLOWER_LIMIT_ROWS_READ");
    let rows = rows.unwrap_or_else(|| panic!("{found}"));
    assert_eq!((&rows["used"], &rows["limit"]), (&json!(51), &json!(50)));
    let (_, text) = shop.explain("text", &["query", "listCustomers"]);
    assert!(text.contains("failed") && text.contains("BUDGET"), "{text}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn explains_a_query_that_exceeds_the_time_limit() {
    let source = r#"import { query } from "@flower/sdk";
        export const spin = query({ args: {} }, () => { for (;;); });"#;
    let mut settings = quick();
    // It runs out of gas after a call's time limit, but long before that of an explanation.
    settings.limits.gas = 60_000;
    settings.limits.wall_ms = 500;
    settings.limits.build.wall_ms = PATIENCE.as_millis() as u64;
    let shop = Shop {
        node: TestNode::serving(source, settings).await,
        customer: String::new(),
        order: String::new(),
        revision: 0,
    };
    let found = shop.json(&["query", "spin"]);
    assert_eq!(found["problem"]["setting"], "FLOWER_LIMIT_GAS", "{found}");
    assert_ne!(found["budgets"], json!([]), "{found}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn reports_a_querys_exception_with_its_location() {
    let source = r#"import { query } from "@flower/sdk";
        export const old = query({ args: {} }, (db) =>
          db.tasks.byOld.range().all());"#;
    let node = TestNode::serving(source, quick()).await;
    let admin = format!("http://{}", node.http.admin);
    let (code, output, _) = run(&["explain", "query", "old", "--admin-url", &admin]);
    assert_eq!(code, 0, "{output}");
    assert!(output.contains("(internal): TypeError: "), "{output}");
    assert!(output.contains("app.js:3"), "{output}");
    assert!(!output.contains("the node's log"), "{output}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn names_a_derived_value_that_times_out() {
    let source = r#"import { derived, mutation, t, table } from "@flower/sdk";
        const items = table("items", { slow: t.bool() });
        derived("found", { item: t.id(items) }, t.int(), (db, { item }) => {
          if (db.items.get(item).slow) for (;;);
          return 1;
        }, { materialize: { each: items } });
        export const add = mutation({ args: { slow: t.bool() } }, (tx, row) => tx.items.insert(row));"#;
    let mut settings = quick();
    // It hits the time limit rather than the gas limit.
    settings.limits.gas = 1 << 40;
    settings.limits.wall_ms = 500;
    let node = TestNode::serving(source, settings).await;
    let mut calls = 0;
    until("the refusal names the derived value", async || {
        calls += 1;
        let (key, slow) = (format!("k{calls}"), json!({ "slow": true }));
        let refused = node.http.mutate("add", &key, slow).await.json();
        assert_eq!(refused["setting"], "FLOWER_LIMIT_WALL_MS", "{refused}");
        // A thread that gets no CPU time to stop reports no detail.
        let detail = refused["detail"].as_str().unwrap();
        detail.contains("while evaluating found({\"item\":\"")
    })
    .await;
}
