//! The file readers of `flower import --table`, without a node.

use std::{io::Write, path::Path};

use clap::Parser;
use flower_api::manifest::Table;
use flower_cli::table::read::{Options, Source};
use indicatif::ProgressBar;
use proptest::prelude::*;
use serde_json::{Value, json};

/// 2024-02-01T00:00:00Z.
const FEBRUARY_1: i64 = 1_706_745_600_000;
const HOUR: i64 = 3_600_000;

#[derive(Parser)]
struct Flags {
    #[arg(long)]
    table: String,
    #[command(flatten)]
    options: Options,
}

fn table() -> Table {
    let optional = |ty| json!({ "type": "optional", "inner": { "type": ty } });
    let list = json!({ "type": "list", "item": { "type": "time" } });
    let union = json!({ "type": "union", "members": [{ "type": "int" }, list] });
    let fields = json!([
        ["name", { "type": "text" }],
        ["count", optional("int")],
        ["unitPrice", optional("number")],
        ["at", optional("time")],
        ["ok", optional("bool")],
        ["extra", optional("json")],
        ["either", { "type": "optional", "inner": union }],
    ]);
    serde_json::from_value(json!({ "fields": fields, "indexes": {} })).unwrap()
}

/// Every row or error of a file.
fn results(bytes: &[u8], flags: &str) -> Vec<Result<Value, String>> {
    let words = ["import", "--table", "t"]
        .into_iter()
        .chain(flags.split_whitespace());
    let (options, table) = (Flags::parse_from(words).options, table());
    let mut file = tempfile::tempfile().unwrap();
    file.write_all(bytes).unwrap();
    match Source::open(
        &file,
        Path::new("-"),
        &table,
        &options,
        &ProgressBar::hidden(),
    ) {
        Ok(source) => (source.rows().unwrap())
            .map(|row| row.map(|row| row.value).map_err(|e| e.to_string()))
            .collect(),
        Err(error) => vec![Err(error.to_string())],
    }
}

fn read(bytes: impl AsRef<[u8]>, flags: &str) -> Result<Vec<Value>, String> {
    results(bytes.as_ref(), flags).into_iter().collect()
}

#[test]
fn a_file_that_is_not_unicode_names_the_flag() {
    let unmarked: Vec<u8> = "name,count\ntea,1\n"
        .encode_utf16()
        .flat_map(u16::to_le_bytes)
        .collect();
    for file in [
        &b"name;count\r\ncaf\xe9;1\r\n"[..],
        b"n\xe4me,count\ntea,1\n",
        &unmarked,
    ] {
        let why = read(file, "").unwrap_err();
        assert!(why.contains("--encoding"), "{why}");
    }
}

#[test]
fn layouts_and_encodings_give_the_rows_of_a_clean_file() {
    let clean = "name,count\ntea,1\ncafé,1200\n";
    let utf16 = format!("\u{feff}{}", clean.replace(',', "\t"));
    let utf16: Vec<u8> = utf16.encode_utf16().flat_map(u16::to_le_bytes).collect();
    let mut gzip = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
    gzip.write_all(clean.as_bytes()).unwrap();
    let files: [(&[u8], &str); 15] = [
        (clean.as_bytes(), ""),
        (&utf16, ""),
        (&gzip.finish().unwrap(), ""),
        (b"name;count\r\ntea;1\r\ncaf\xe9;1.200\r\n", "--encoding windows-1252"),
        (&utf16[2..], "--encoding utf-16le"),
        (b"name,count\rtea,1\rcaf\x8e,1200", "--encoding macintosh"),
        ("sep=:\nname:count\ntea:1\ncafé:1 200\n".as_bytes(), ""),
        ("Stock, May\nName:|Ann\n\n COUNT |Name|\n1|tea|\n||\n1200|café|\n".as_bytes(), ""),
        ("name, count\n \"tea\" , 1.0\n   \ncafé , \"1,200\"\n".as_bytes(), ""),
        ("Item,n,x\ntea,1,a\ncafé,1200,b\n".as_bytes(), "--column item=name --column n=count --ignore-column 3"),
        ("name,count\nold,0\ntea,1\ncafé,1200\nTotal,1201\n".as_bytes(), "--from-line 3 --skip-line 5"),
        ("name,count,ok\ntea,1,n/a\ncafé,1200\n".as_bytes(), "--null n/a"),
        (r#"[{"name":"tea","count":1},{"Count":"1200","name":"caf\u00e9","at":null}]"#.as_bytes(), ""),
        ("{\"name\":\"tea\",\"count\":1}\r\n\r\n{\"name\":\"café\",\"count\":1.2e3}".as_bytes(), ""),
        ("[\n {\n \"name\": \"tea\", \"count\": 1\n },\n {\"name\": \"café\", \"count\": 1200},\n]".as_bytes(), ""),
    ];
    let expected = vec![
        json!({ "name": "tea", "count": 1 }),
        json!({ "name": "café", "count": 1200 }),
    ];
    for (file, flags) in files {
        assert_eq!(
            read(file, flags),
            Ok(expected.clone()),
            "{}",
            String::from_utf8_lossy(file)
        );
    }
}

fn notes(text: &str, flags: &[&str]) -> Vec<String> {
    let options = Flags::parse_from([&["import", "--table", "t"], flags].concat()).options;
    let (mut file, table) = (tempfile::tempfile().unwrap(), table());
    file.write_all(text.as_bytes()).unwrap();
    let source = Source::open(
        &file,
        Path::new("-"),
        &table,
        &options,
        &ProgressBar::hidden(),
    );
    let source = source.unwrap();
    [source.guesses(), source.notes()].concat()
}

#[test]
fn a_doubtful_value_gets_a_warning_with_the_flag_for_the_other_reading() {
    let seconds = FEBRUARY_1 / 1_000;
    for (text, flag, field, usual, other) in [
        (
            r#"{"name":"a","at":1706745600}"#,
            "--time-unit seconds",
            "at",
            json!(seconds),
            json!(FEBRUARY_1),
        ),
        (
            "name,at\na,1706745600000000",
            "--time-unit microseconds",
            "at",
            json!(FEBRUARY_1 * 1_000),
            json!(FEBRUARY_1),
        ),
        (
            "name,unitPrice,count\na,1.250,1\nb,1,1.000.000",
            "--decimal point",
            "unitPrice",
            json!(1250),
            json!(1.25),
        ),
        (
            "name;unitPrice\na;1,250\nb;2,5",
            "--decimal point",
            "unitPrice",
            json!(1.25),
            json!(1250),
        ),
        (
            "name,at\na,02/01/2024\nb,31/01/2024",
            "--date-order mdy",
            "at",
            json!(FEBRUARY_1 - 720 * HOUR),
            json!(FEBRUARY_1),
        ),
        (
            "name\textra\na\t\\N",
            "--format postgres",
            "extra",
            json!(r"\N"),
            Value::Null,
        ),
        (
            "name\tcount\none\\ntwo\t1",
            "--format postgres",
            "name",
            json!(r"one\ntwo"),
            json!("one\ntwo"),
        ),
    ] {
        let warnings = |flags: &[&str]| {
            let mut all = notes(text, flags);
            all.retain(|note| note.contains(" --") && !note.contains("--time-zone"));
            all
        };
        let found = warnings(&[]);
        assert!(found.len() == 1 && found[0].contains(flag), "{found:?}");
        assert_eq!(warnings(&Vec::from_iter(flag.split(' '))), [""; 0]);
        let value = |flags| results(text.as_bytes(), flags).remove(0).unwrap()[field].take();
        assert_eq!([value(""), value(flag)], [usual, other], "{text}");
    }
    for text in [
        "name,unitPrice\na,1.250\nb,2.5",
        "name,count\nC:\\new,1",
        r#"{"name":"a","at":1706745600000} {"name":"b","at":0}"#,
    ] {
        assert_eq!(notes(text, &[]), [""; 0], "{text}");
    }
}

#[test]
fn a_time_in_another_unit_than_the_chosen_one_gets_a_warning() {
    let seconds = FEBRUARY_1 / 1_000;
    for (unit, usual) in [("seconds", seconds), ("microseconds", FEBRUARY_1 * 1_000)] {
        let text = format!("name,at\na,{usual}\nb,{FEBRUARY_1}");
        let found = notes(&text, &["--time-unit", unit]);
        let expected = format!("the time {FEBRUARY_1} is in early 1970 or thousands");
        assert!(found.iter().any(|note| note.contains(&expected)), "{unit}");
    }
}

#[test]
fn the_text_format_of_postgres_is_read_exactly() {
    let text = "name\tunitPrice\tok\r\n \"a\" \\t\\\\N\\101\\x42\\xg\t1.250\tt\r\n\t\\N\t\\N\n\n'=\\N\t\\N\tf\n\\.\n";
    let expected = vec![
        json!({ "name": " \"a\" \t\\NABxg", "unitPrice": 1.25, "ok": true }),
        json!({ "name": "" }),
        json!({ "name": "'=N", "ok": false }),
    ];
    assert_eq!(read(text, "--format postgres"), Ok(expected));
    let blank = notes("name\na\n\nb\n", &["--format", "postgres"]);
    assert!(blank[0].contains("--skip-line 3"), "{blank:?}");
    for (text, error) in [
        (
            "name\n\\N\n",
            "line 2, column 1 (name): a value is required",
        ),
        ("name\na\\", "line 2: the file ends with a backslash"),
        ("name\na\n\\.\nb\n", "line 3: \\. marks the end"),
    ] {
        let found = read(text, "--format postgres").unwrap_err();
        assert!(found.starts_with(error), "{found}");
    }
}

#[test]
fn truncated_rows_and_footers_get_a_warning_with_their_line() {
    let text = "name,count,unitPrice\nKettle,1,2.5\nLamp,12\nMug,,\n\nReport made on Monday\n";
    let found = notes(text, &[]);
    assert_eq!(found.len(), 2, "{found:?}");
    assert!(found[0].contains("line 3 ('Lamp') has only 2 of 3 columns"));
    assert!(found[1].contains("--skip-line 6"));
    assert_eq!(notes(text, &["--skip-line", "6"]), found[..1]);
    let many = notes(&format!("name,count\n{}", "a\n".repeat(30)), &[]);
    assert!(many[10].contains("20 more") && many[10].contains("line 31"));
}

/// The first value of a column, given its cells separated by `|`.
fn first(column: &str, cells: &str, flags: &str) -> Result<Value, String> {
    let lines: String = cells.split('|').map(|cell| format!("x;{cell}\n")).collect();
    let rows = read(format!("name;{column}\n{lines}"), flags)?;
    Ok(rows[0]
        .as_object()
        .unwrap()
        .values()
        .nth(1)
        .unwrap()
        .clone())
}

#[test]
fn number_spellings() {
    for (cells, flags, expected) in [
        ("1,234.5", "", json!(1234.5)),
        ("1.234,5", "", json!(1234.5)),
        ("1\u{202f}234,5 €", "", json!(1234.5)),
        ("12,34,567", "", json!(1_234_567)),
        ("($1'234)", "", json!(-1234)),
        ("−0,125", "", json!(-0.125)),
        ("35-", "", json!(-35)),
        ("２．５", "", json!(2.5)),
        ("1,234E+03", "", json!(1234)),
        ("1.234|2,5", "", json!(1234)),
        ("1.234|2.5", "", json!(1.234)),
        ("1,234", "--decimal comma", json!(1.234)),
        ("7,3%", "--percent fraction", json!(0.073)),
    ] {
        assert_eq!(first("Unit Price", cells, flags), Ok(expected), "{cells}");
    }
}

#[test]
fn time_spellings() {
    for (cells, flags, hours) in [
        ("2024-02-01", "", 0),
        ("2024/2/1 14:00", "", 14),
        ("2024-02-01T14:00:00.000+02:00", "", 12),
        ("01.02.2024", "", 0),
        ("01/02/2024|31/01/2024", "", 0),
        ("2/1/24 2:00 PM|1/31/24", "", 14),
        ("2/1/2024 12:00:00 AM", "--date-order mdy", 0),
        ("1-Feb-24", "", 0),
        ("February 1st, 2024", "", 0),
        ("Thu, 01 Feb 2024 09:00:00 GMT", "", 9),
        ("2024年2月1日", "", 0),
        ("20240201", "--date-order ymd", 0),
        ("45323,5", "--time-unit excel", 12),
        ("1706745600", "--time-unit seconds", 0),
        ("1706745600000", "", 0),
        ("2024-02-01 09:00", "--time-zone -05:00", 14),
    ] {
        assert_eq!(
            first("at", cells, flags),
            Ok(json!(FEBRUARY_1 + hours * HOUR)),
            "{cells}"
        );
    }
}

/// Files with the start of their error, and a part of its advice.
const INVALID: &[(&[u8], &str, &str)] = &[
    (
        b"name;at\n\nx;01/02/2024",
        "line 3, column 2 (at)",
        "--date-order",
    ),
    (
        b"name;at\nx;1/2/2024\nx;1/13/2024\nx;13/1/2024",
        "line 2, column 2",
        "--date-order",
    ),
    (b"name;at\rx;45323", "line 2, column 2 (at)", "--time-unit"),
    (
        b"name;at\nx;2024-02-30",
        "line 2, column 2 (at)",
        "not a valid date",
    ),
    (
        b"name;unitPrice\r\n\"a\r\nb\";1\r\nx;1.234",
        "line 4, column 2",
        "--decimal",
    ),
    (
        b"name;count\nx;1.000",
        "line 2, column 2 (count)",
        "--decimal",
    ),
    (
        b"name,count\nx,1.200",
        "line 2, column 2 (count)",
        "must be an integer",
    ),
    (
        b"name,count\nx,9007199254740993",
        "line 2, column 2",
        "too large",
    ),
    (b"name,unitPrice\nx,12%", "line 2, column 2", "--percent"),
    (b"name,unitPrice\nx,NaN", "line 2, column 2", "--null 'NaN'"),
    (b"name,unitPrice,\nx,1,5,", "line 2, column 3", "quote"),
    (
        b"count,name\n1,\xcf\xe5\xeb\xe8",
        "line 2, column 2 (name)",
        "--encoding",
    ),
    (
        b"name,cuont\nx,1",
        "line 1, column 2 (cuont)",
        "--column 'cuont=FIELD'",
    ),
    (
        b"name,Name\nx,y",
        "line 1, column 2 (Name)",
        "--ignore-column",
    ),
    (b"tea,1\nmilk,2", "line 1", "--header-line"),
    (
        b"name,count\na,1\nb,2\nTotal,3",
        "line 4, column count",
        "--keep-totals",
    ),
    (
        b"name,count,ok\na,1,y\nTotal,1,5",
        "line 3, column 3",
        "totals row, pass --skip-line 3",
    ),
    (
        b"[{\"name\":\"a\"},{\"name\":null}]",
        "line 1, item 2, column name",
        "a value is required",
    ),
    (b"name\na\nname\nb", "line 3", "repeats the header"),
    (
        b"name\na\n\xef\xbb\xbfname\nb",
        "line 3",
        "repeats the header",
    ),
    (
        b"name\na\n\xef\xbb\xbf\"name\"\nb",
        "line 3",
        "repeats the header",
    ),
    (b"name\n\"a\nb", "line 2, column 1", "closing quote"),
    (
        b"PK\x03\x04",
        "the file is an Excel workbook",
        "save it as CSV",
    ),
    (
        b"[{\"name\":\"a\"},\n{\"name\":\"b\"}",
        "line 2",
        "end of the file",
    ),
    (b"\n{\"name\":\"a\",\n\"count\":}", "line 3", "invalid JSON"),
    (
        b"{\"name\":\"a\",\"name\":\"b\"}",
        "line 1, column name",
        "twice",
    ),
    (
        b"{\"name\":\"a\",\"size\":1}",
        "line 1, column size",
        "--ignore-column",
    ),
];

#[test]
fn errors_name_the_line_the_column_and_the_remedy() {
    let endless = format!("name\n\"{}", "x".repeat(5 << 20));
    let endless = (
        endless.as_bytes(),
        "line 2, column 1",
        "longer than 4.00 MiB",
    );
    for (file, place, remedy) in INVALID.iter().copied().chain([endless]) {
        let error = read(file, "").unwrap_err();
        assert!(
            error.starts_with(place) && error.contains(remedy),
            "{place}, {remedy}: {error}"
        );
    }
}

#[test]
fn a_line_number_does_not_select_several_rows() {
    for flags in ["--skip-line 1", "--from-line 1"] {
        let error = read(r#"[{"name":"a"},{"name":"b"}]"#, flags).unwrap_err();
        assert!(error.contains("convert it to JSON Lines"), "{error}");
    }
}

/// Arbitrary bytes mixed with syntax, after a start that leads into each reader.
fn files() -> impl Strategy<Value = Vec<u8>> {
    const STARTS: &[&[u8]] = &[
        b"",
        b"\xff\xfe",
        b"\x1f\x8b",
        b"[",
        b"{\"name\":\"x\",\"either\":",
        b"[{\"name\":\"x\",\"at\":\"",
        b"name,count,extra\nx,",
        b"name;unitPrice\nx;",
        b"name\tat\nx\t",
        b"name|either\nx|",
    ];
    const PIECES: &[&str] = &[
        ",",
        ";",
        "\t",
        "\n",
        "\r",
        "\"",
        "'",
        "\\",
        "{",
        "}",
        "[",
        "]",
        ":",
        ".",
        "-",
        "/",
        " ",
        "0",
        "12",
        "2024",
        "99999999999999999999",
        "e",
        "%",
        "pm",
        "Feb",
        "é",
        "２",
        "\"}]",
        "\nx;",
    ];
    let piece = prop_oneof![
        8 => prop::sample::select(PIECES).prop_map(|piece| piece.as_bytes().to_vec()),
        1 => prop::collection::vec(any::<u8>(), 1..12),
    ];
    (
        prop::sample::select(STARTS),
        prop::collection::vec(piece, 0..14),
    )
        .prop_map(|(start, pieces)| [start, &pieces.concat()].concat())
}

proptest! {
    // `.cargo/config.toml` sets the seed.
    #![proptest_config(ProptestConfig::with_cases(2_000))]

    #[test]
    fn arbitrary_bytes_give_valid_rows_or_printable_errors(
        file in files(),
        flags in prop::sample::select(&["", "--time-unit excel --percent fraction", "--encoding shift_jis", "--format postgres"][..]),
    ) {
        for result in results(&file, flags) {
            match result {
                Ok(mut row) => {
                    let checked = flower_engine::validate_row(&table(), row.as_object_mut().unwrap());
                    prop_assert_eq!(checked, Ok(()));
                }
                Err(error) => prop_assert!(!error.contains(char::is_control), "{:?}", error),
            }
        }
    }
}
