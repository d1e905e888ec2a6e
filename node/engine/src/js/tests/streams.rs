//! The chunks of streams pass between an action and its node as attachments.

use flower_api::access::Caller;
use serde_json::json;

use super::database;
use crate::{
    Deadline, Isolate, Limits,
    js::{
        action::{Run, Start},
        attachments::{attach_to_outcome, take_attachments},
    },
};

const APP: &str = r#"
import { endpoint } from "@flower/sdk";
export const reverse = endpoint((ctx, request) => {
  const transform = (chunk, controller) => controller.enqueue(chunk.reverse());
  return new Response(request.body.pipeThrough(new TransformStream({ transform })));
});
"#;

#[test]
fn a_replay_repeats_no_chunk_and_compares_the_written_bytes() {
    let limits = Limits::default();
    let deadline = Deadline::never();
    let mut isolate = Isolate::for_actions(database(APP).deployment, &limits).unwrap();
    let request = json!({ "method": "POST", "url": "http://localhost/", "headers": [], "body": { "stream": 0 } });
    let start = Start {
        name: "reverse",
        partition: "_",
        caller: &Caller::Anonymous,
        input: &request.to_string(),
        endpoint: true,
        variables: Default::default(),
        job: None,
        now_ms: 1,
        entropy: [1; 32],
    };
    let mut run = Run::new(&isolate.deployment().manifest, &limits, start).unwrap();
    let mut step = isolate.act(&mut run, false, &deadline);
    for mut chunk in [vec![1], Vec::from_iter(0..=255), "é\0".into()] {
        let read = step
            .requests
            .iter()
            .find(|request| request["method"] == "read");
        run.settle(
            read.unwrap()["id"].as_u64().unwrap(),
            Ok(json!({ "done": false })),
            2,
        );
        attach_to_outcome(&mut run, chunk.clone().into());
        step = isolate.act(&mut run, false, &deadline);
        let write = step
            .requests
            .iter()
            .find(|request| request["op"] == "write");
        let number = write.unwrap()["attachment"].as_u64().unwrap();
        chunk.reverse();
        assert_eq!(take_attachments(&mut run), [(number, chunk.into())].into());
    }
    run.events[1].attachment = Some([2].into());
    let failed = isolate
        .act(&mut run, false, &deadline)
        .outcome
        .unwrap()
        .unwrap_err();
    assert!(failed.thrown.unwrap().contains("did not repeat its steps"));
}
