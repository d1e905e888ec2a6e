//! Targets at the boundary between JSON and JavaScript. A value crosses it unchanged or is refused.

use flower_api::plain;
use flower_engine::CallError;
use serde_json::{Value, json};

use crate::{Target, database};

/// JSON goes into a handler and comes back, directly and through a row.
pub const ARGUMENTS: Target = Target {
    name: "arguments",
    seeds: || {
        let seeds = [
            r#"{"value":[0,-0,1.5,1e300,9007199254740992,true,null,"é😀\n\u0000\ud83d\ude00"]}"#,
            r#"{"value":{"__proto__":{"toJSON":1},"length":2,"0":[[[[[[[[[]]]]]]]]],"Ã©":{},"é":""}}"#,
        ];
        seeds.map(Vec::from).into()
    },
    run: arguments,
};

/// A handler returns a value built from the input.
pub const RESULTS: Target = Target {
    name: "results",
    seeds: || {
        vec![
            vec![7, 3, 0, 3, 129, 127, 5, 1, 0, 233],
            vec![9, 2, 3, 2, 200, 5, 16, 1, 9],
            // A key with an unpaired surrogate.
            vec![9, 253, 252, 2, 216, 5, 16, 9, 2],
        ]
    },
    run: results,
};

fn call(name: &str, args: &str) -> Result<String, CallError> {
    database::with(|db| Ok(db.call(name, args, db.empty.clone())?.result))
}

fn arguments(input: &[u8]) -> bool {
    let Ok(args) = str::from_utf8(input) else {
        return false;
    };
    let accepted = ["echo", "store"].map(|name| match call(name, args) {
        Ok(result) => {
            let sent = plain::value(args).expect("accepted arguments are JSON");
            let returned = plain::value(&result).expect("a result is JSON");
            assert!(is_same(&sent["value"], &returned), "{name}: {result}");
            true
        }
        Err(CallError::Refused(problem)) if problem.status < 500 => false,
        Err(error) => panic!("{name} failed on arguments that it accepted: {error}"),
    });
    accepted == [true; 2]
}

/// Equality as JavaScript sees it, where every number is a double.
fn is_same(a: &Value, b: &Value) -> bool {
    match (a, b) {
        (Value::Number(a), Value::Number(b)) => a.as_f64() == b.as_f64(),
        (Value::Array(a), Value::Array(b)) => {
            a.len() == b.len() && a.iter().zip(b).all(|(a, b)| is_same(a, b))
        }
        (Value::Object(a), Value::Object(b)) => {
            let in_b = |(key, a)| b.get::<String>(key).is_some_and(|b| is_same(a, b));
            a.len() == b.len() && a.iter().all(in_b)
        }
        _ => a == b,
    }
}

fn results(input: &[u8]) -> bool {
    let args = json!({ "bytes": input }).to_string();
    let Ok(result) = call("build", &args) else {
        return false;
    };
    // Quoting makes the text larger, so it can exceed a limit that the value met.
    match call("stringify", &args) {
        Ok(expected) => assert_eq!(plain::value(&expected).unwrap(), result),
        Err(CallError::Refused(problem)) if problem.setting.is_some() => {}
        Err(error) => panic!("returned {result}, but JSON.stringify fails: {error}"),
    }
    true
}
