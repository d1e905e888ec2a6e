//! Table import and export, `flower data`, argument files and OpenAPI, against a real node.

use std::{
    fs::File,
    process::{Output, Stdio},
};

use flower_cli::client::Api;
use serde_json::{Value, json};
use tempfile::TempDir;

use super::{
    Dev,
    common::{Process, eventually, flower},
};

const FIXTURES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/cli/fixtures");
const COUNTER: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../docs/examples/counter.js");

/// A node, and a working directory for commands.
struct Session {
    dev: Dev,
    dir: TempDir,
}

impl Session {
    fn start(app: &str, settings: &[(&str, &str)]) -> Self {
        let mut dev = Dev::start_with_settings(app, None, Stdio::null(), settings);
        dev.event("deployed");
        let dir = tempfile::tempdir().unwrap();
        Self { dev, dir }
    }

    fn fixture() -> Self {
        Self::start(&format!("{FIXTURES}/app.js"), &[])
    }

    fn write(&self, name: &str, content: impl AsRef<[u8]>) {
        std::fs::write(self.dir.path().join(name), content).unwrap();
    }

    /// The arguments are separated by spaces.
    fn command(&self, line: &str) -> std::process::Command {
        let mut command = flower(&line.split(' ').collect::<Vec<_>>());
        command
            .current_dir(&self.dir)
            .env("FLOWER_URL", &self.dev.url)
            .env("FLOWER_ADMIN_URL", &self.dev.admin);
        command
    }

    fn text(&self, line: &str) -> String {
        stdout(self.command(line).output().unwrap())
    }

    fn json(&self, line: &str) -> Value {
        serde_json::from_str(&self.text(&format!("--output json {line}"))).unwrap()
    }

    fn piped(&self, line: &str, file: &str) -> String {
        let input = File::open(self.dir.path().join(file)).unwrap();
        stdout(self.command(line).stdin(input).output().unwrap())
    }

    #[track_caller]
    fn fails(&self, line: &str, code: i32, parts: &[&str]) {
        let output = self.command(line).output().unwrap();
        let error = String::from_utf8(output.stderr).unwrap();
        assert_eq!(output.status.code(), Some(code), "{error}");
        for part in parts {
            assert!(error.contains(part), "no '{part}' in: {error}");
        }
    }

    /// All rows without their ids. `table` may be followed by flags.
    fn rows(&self, table: &str) -> Vec<Value> {
        let (mut rows, mut cursor) = (Vec::new(), String::new());
        loop {
            let mut page = self.json(&format!("data {table} --limit 1000{cursor}"));
            for row in page["rows"].as_array_mut().unwrap() {
                row.as_object_mut().unwrap().remove("id").unwrap();
                rows.push(row.take());
            }
            match page["cursor"].as_str() {
                Some(next) => cursor = format!(" --cursor {next}"),
                None => return rows,
            }
        }
    }
}

#[track_caller]
fn stdout(output: Output) -> String {
    let text = String::from_utf8(output.stdout).unwrap();
    let error = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{text}{error}");
    text
}

/// A CSV file of people, and its rows.
fn people(count: usize) -> (String, Vec<Value>) {
    let lines = (0..count).map(|n| format!("p{n}@example.com,{}\n", n % 100));
    let rows = (0..count).map(|n| json!({ "email": format!("p{n}@example.com"), "age": n % 100 }));
    (
        format!("email,age\n{}", lines.collect::<String>()),
        rows.collect(),
    )
}

#[test]
fn each_sample_file_fills_the_counter_example() {
    let node = Session::start(COUNTER, &[]);
    for file in ["array.json", "clean.csv", "spreadsheet.csv"] {
        node.write(file, std::fs::read(format!("{FIXTURES}/{file}")).unwrap());
        let name = file.replace('.', "-");
        node.text(&format!("partition create {name}"));
        let done = node.json(&format!(
            "import --table counters {file} --partition {name}"
        ));
        assert_eq!(done["inserted"], 2, "{done}");
        for (key, value) in [("tea", 1), ("café", 1200)] {
            let read = node.json(&format!(
                r#"query read {{"key":"{key}"}} --partition {name}"#
            ));
            assert_eq!(read["result"], value, "{file}");
        }
    }
    assert_eq!(node.text("data counters"), "No rows.\n");
    let done = node.piped("import --table counters -", "array.json");
    assert_eq!(done, "imported 2 rows into counters\n");
    let newest = node.json("data counters --desc --limit 1");
    assert_eq!(newest["rows"][0]["key"], "café");
    node.fails("data count", 3, &["unknown table 'count'", "counters"]);
    node.fails("import clean.csv --delimiter tab", 2, &["--table"]);
    node.fails("import clean.csv --dry-run", 2, &["--table"]);
}

#[test]
fn an_invalid_file_writes_nothing() {
    let node = Session::fixture();
    let (good, _) = people(1_500);
    let huge = "x".repeat(300_000);
    node.write(
        "bad.csv",
        format!("{good}old@example.com,200\np7@example.com,1\n{huge},1\n"),
    );
    let errors = [
        "nothing was written",
        "line 1502, column 2 (age): '200' must be at most 150",
        "line 1503: has the same email as line 9",
        "line 1504: the row has 300020 bytes",
    ];
    node.fails("import --table people bad.csv", 1, &errors);
    let valid = node.json("import --table people bad.csv --skip-line 1502,1503,1504 --dry-run");
    assert_eq!(
        (&valid["rows"], &valid["inserted"]),
        (&json!(1_500), &json!(0))
    );
    assert_eq!(node.rows("people"), [] as [Value; 0]);
}

#[test]
fn a_conflict_stops_at_its_line_and_the_corrected_file_resumes() {
    let node = Session::fixture();
    let (file, mut expected) = people(2_500);
    node.write("people.csv", &file);
    node.text(r#"call add {"email":"p1234@example.com"}"#);
    for _ in 0..2 {
        let stop = ["stopped at line 1236, after 1234 rows", "--skip-line 1236"];
        node.fails("import --table people people.csv --append", 3, &stop);
        assert_eq!(node.rows("people").len(), 1 + 1_234);
    }
    // A change to the part that is already written must not cause duplicates.
    node.write("people.csv", file.replace("p1100@", "q1100@"));
    node.fails(
        "import --table people people.csv",
        1,
        &["line 1002", "--from-line"],
    );

    node.write("people.csv", file.replace("p1234@", "q1234@"));
    let done = node.json("import --table people people.csv");
    assert_eq!(
        (&done["alreadyImported"], &done["inserted"]),
        (&json!(1_234), &json!(1_266))
    );
    expected[1_234]["email"] = json!("q1234@example.com");
    assert_eq!(node.rows("people")[1..], expected);
}

#[test]
fn an_interrupted_import_resumes_without_duplicates_under_low_limits() {
    let limits = [
        ("FLOWER_LIMIT_ROWS_WRITTEN", "40"),
        ("FLOWER_LIMIT_ROWS_READ", "700"),
    ];
    let node = Session::start(COUNTER, &limits);
    let lines: String = (0..6_000).map(|n| format!("k{n},{n}\n")).collect();
    node.write("many.csv", format!("key,value\n{lines}"));
    let newest = || node.json("data counters --desc --limit 1")["rows"][0]["value"].as_u64();
    for signal in [libc::SIGINT, libc::SIGKILL] {
        let before = newest();
        let mut import = node.command("import --table counters many.csv");
        let mut import = Process(import.stderr(Stdio::piped()).spawn().unwrap());
        eventually("more rows", || {
            (newest() > before || import.0.try_wait().unwrap().is_some()).then_some(())
        });
        if import.0.try_wait().unwrap().is_none() {
            import.signal(signal);
        }
        let error = std::io::read_to_string(import.0.stderr.take().unwrap()).unwrap();
        if import.0.wait().unwrap().code() == Some(1) {
            assert!(
                error.contains("stopped at line") && error.contains("interrupted"),
                "{error}"
            );
        }
    }
    let done = node.json("import --table counters many.csv");
    assert!(done["alreadyImported"].as_u64() > Some(0), "{done}");
    let expected: Vec<Value> = (0..6_000)
        .map(|n| json!({ "key": format!("k{n}"), "value": n }))
        .collect();
    assert_eq!(node.rows("counters"), expected);
    assert_eq!(node.json("export --table counters out.csv")["rows"], 6_000);
}

#[tokio::test]
async fn a_finished_import_is_repeated_only_on_request_or_into_an_empty_table() {
    let node = Session::fixture();
    node.write("values.csv", "text\na\nb\n");
    for (flags, inserted) in [("", 2), ("", 0), (" --again", 2), ("", 0)] {
        let done = node.json(&format!("import --table values values.csv{flags}"));
        assert_eq!(done["inserted"], inserted, "{done}");
    }
    node.write("other.csv", "text\na\nc\n");
    node.fails("import --table values other.csv", 3, &["--append"]);
    let appended = node.json("import --table values other.csv --append");
    assert_eq!(appended["inserted"], 2);
    node.write("values.csv", "text\nx\nb\ny\n");
    node.fails(
        "import --table values values.csv",
        1,
        &["earlier import of this file", "--again"],
    );
    assert_eq!(node.rows("values").len(), 6);
    assert_eq!(
        node.json("import --table values values.csv --from-line 4")["inserted"],
        1
    );
    assert_eq!(
        node.json("import --table values values.csv --again")["inserted"],
        3
    );

    node.write("people.csv", people(3).0);
    node.text("import --table people people.csv");
    let admin = Api::new(&node.dev.admin, None, &Default::default()).unwrap();
    let (path, limit) = ("/v1/admin/call/v1/p/_/m/clear", super::common::PATIENCE);
    let cleared = admin.send(http::Method::POST, path, &[], "{}".into(), limit);
    assert_eq!(cleared.await.unwrap().status, 200);
    assert_eq!(node.json("import --table people people.csv")["inserted"], 3);
}

/// Text that could become a formula, or change on its way through CSV.
const AWKWARD_TEXTS: [&str; 23] = [
    "=1+1",
    "+1",
    "-1",
    "@SUM(A1)",
    " =1",
    "\t=1",
    "\r=1",
    "'=1",
    "'",
    "'tis",
    "",
    " ",
    " pad ",
    "a,b;c",
    "say \"hi\"",
    "two\r\nlines\n",
    "007",
    "5",
    "null",
    "\"q\"",
    "Total",
    "\u{fffd}🌸",
    "\u{1b}[2J\u{9b}31m\u{7f}",
];

#[test]
fn an_export_has_no_formulas_and_imports_back_unchanged() {
    let node = Session::fixture();
    let text_row =
        |text| json!({ "text": text, "note": text, "extra": text, "either": text, "tags": [text] });
    let mut rows = AWKWARD_TEXTS.map(text_row).to_vec();
    rows.extend([
        json!({ "text": "", "amount": 1.234, "at": 0, "on": false, "size": "-", "either": -5 }),
        json!({ "text": "", "amount": -1e300, "at": -1, "size": "s", "extra": { "a": [null, 1e21] } }),
        json!({ "text": "", "amount": 1.2345678901234568e18, "at": 9_007_199_254_740_991_i64 }),
        json!({ "text": "", "amount": 1e-7, "place": { "city": "Köln", "since": 5 }, "tags": [] }),
        json!({ "text": "" }),
    ]);
    node.write("in.json", json!(rows).to_string());
    node.text("import --table values in.json --accept-guesses");
    let stored = node.rows("values");
    assert_eq!(stored.len(), rows.len());
    for (stored, text) in stored.iter().zip(AWKWARD_TEXTS) {
        assert_eq!(
            (&stored["note"], &stored["size"]),
            (&json!(text), &json!("S"))
        );
    }

    node.text("export --table values out.csv --bom");
    let mut reader = csv::Reader::from_path(node.dir.path().join("out.csv")).unwrap();
    for cell in reader.records().flat_map(|record| {
        record
            .unwrap()
            .iter()
            .map(str::to_owned)
            .collect::<Vec<_>>()
    }) {
        let formula = cell.trim_start().starts_with(['=', '+', '-', '@']);
        assert!(!formula || cell.parse::<f64>().is_ok(), "{cell}");
    }
    node.text("partition create copy");
    node.text("import --table values out.csv --partition copy --accept-guesses");
    assert_eq!(node.rows("values --partition copy"), stored);
    assert!(
        node.text("export --table values -")
            .starts_with("id,text,note,amount,")
    );
    node.fails("export --table values out.json", 1, &["exported as CSV"]);

    for shown in [
        node.text("data values"),
        node.text("data values --output json"),
    ] {
        assert!(shown.contains(r"\u001b[2J\u009b31m\u007f"), "{shown}");
        assert!(
            !shown.contains(|c: char| c.is_control() && c != '\n'),
            "{shown:?}"
        );
    }
}

#[test]
fn arguments_come_from_a_file_or_standard_input() {
    let node = Session::fixture();
    node.write(
        "person.json",
        "\u{feff}{\r\n  \"email\": \"a@example.com\"\r\n}\r\n",
    );
    node.text("call add @person.json");
    assert_eq!(
        node.rows("people"),
        [json!({ "email": "a@example.com", "age": 30 })]
    );
    node.write("text.json", "{\n\"text\": \"hi\\u009b\"\n}");
    for command in ["query echo", "watch --steps 1 echo"] {
        let expected = "\"hi\\u009b\"\n";
        assert_eq!(node.text(&format!("{command} @text.json")), expected);
        assert_eq!(node.piped(&format!("{command} -"), "text.json"), expected);
    }
    node.write("broken.json", "{\n  text");
    node.fails(
        "query echo @broken.json",
        1,
        &["broken.json are not valid JSON", "line 2"],
    );
    node.fails(
        "call add @absent.json",
        1,
        &["cannot read the arguments from absent.json"],
    );
    node.write("large.json", vec![b' '; (16 << 20) + 1]);
    node.fails("call add @large.json", 1, &["exceed 16.00 MiB"]);
}

#[test]
fn the_openapi_document_describes_the_public_functions() {
    let node = Session::fixture();
    let document = node.json("openapi --server https://db.example.com");
    assert_eq!(document["openapi"], "3.1.0");
    assert_eq!(document["servers"][0]["url"], "https://db.example.com");
    let paths = document["paths"].as_object().unwrap();
    let names: Vec<&String> = paths.keys().collect();
    assert_eq!(
        names,
        ["/v1/p/{partition}/m/add", "/v1/p/{partition}/q/echo"]
    );
    let (add, echo) = (&paths[names[0]]["post"], &paths[names[1]]["post"]);
    let args = &add["requestBody"]["content"]["application/json"]["schema"];
    assert_eq!(args["required"], json!(["email"]));
    assert_eq!(
        args["properties"]["email"],
        json!({ "type": "string", "maxLength": 80 })
    );
    assert_eq!(args["properties"]["age"]["default"], 30);
    assert_eq!(
        add["responses"]["409"]["description"],
        "Declared errors: `fault:taken`."
    );
    assert_eq!(add["security"], json!([{ "clientToken": [] }]));
    assert!(echo["security"].as_array().unwrap().contains(&json!({})));
    for reference in document.to_string().split("\"$ref\":\"#").skip(1) {
        let pointer = reference.split('"').next().unwrap();
        assert!(document.pointer(pointer).is_some(), "{pointer}");
    }
}
