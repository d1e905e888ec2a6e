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

/// Pipes sources through the text codecs. With options, a pipe takes the general path.
const CODECS: &str = r#"
import { action } from "@flower/sdk";
async function observe(Codec, chunks, options, most) {
  const seen = [];
  const pull = (controller) => {
    const chunk = chunks.shift();
    if (chunk instanceof Error) controller.error(chunk);
    else if (chunk === undefined) controller.close();
    else controller.enqueue(chunk);
  };
  const source = new ReadableStream({ pull, cancel: (why) => void seen.push(`cancelled: ${why.name ?? why}`) }, { highWaterMark: 0 });
  const codec = new Codec();
  const output = source.pipeThrough(codec, options);
  seen.push(output === codec.readable, source.locked, codec.writable.locked);
  const [reader, read] = [output.getReader(), []];
  try {
    for (let next; read.length < most && !(next = await reader.read()).done; ) read.push(String(next.value));
    await reader.cancel("enough");
  } catch (error) {
    read.push(error.name);
  }
  for (let turn = 0; turn < 50; turn++) await null;
  return [read, seen, source.locked];
}
async function firstWrite(options) {
  const { readable, writable } = new TransformStream();
  const output = readable.pipeThrough(new TextEncoderStream(), options);
  await writable.getWriter().write("a");
  return String((await output.getReader().read()).value);
}
const all = async (options) => [
  await observe(TextEncoderStream, ["a", "", "\ud83d", "\ude00", 7, "\ud83d"], options, 9),
  await observe(TextEncoderStream, ["a", "b", "c", "d", "e"], options, 1),
  await observe(TextEncoderStream, [new RangeError()], options, 9),
  await observe(TextDecoderStream, [Uint8Array.of(195), Uint8Array.of(169, 195)], options, 9),
  await observe(TextDecoderStream, ["text", "more", "more"], options, 9),
  await firstWrite(options),
];
export const compare = action(async () => [await all(undefined), await all({})]);
"#;

#[test]
fn a_text_codec_that_reads_its_source_acts_like_a_pipe() {
    let limits = Limits::default();
    let mut isolate = Isolate::for_actions(database(CODECS).deployment, &limits).unwrap();
    let start = Start {
        name: "compare",
        partition: "_",
        caller: &Caller::Service,
        input: "{}",
        endpoint: false,
        variables: Default::default(),
        job: None,
        now_ms: 1,
        entropy: [1; 32],
    };
    let mut run = Run::new(&isolate.deployment().manifest, &limits, start).unwrap();
    let outcome = isolate.act(&mut run, false, &Deadline::never()).outcome;
    let [pulled, piped]: [serde_json::Value; 2] =
        serde_json::from_str(&outcome.unwrap().unwrap()).unwrap();
    assert_eq!(
        pulled[0][0],
        json!(["97", "240,159,152,128", "55", "239,191,189"])
    );
    assert_eq!(pulled, piped);
}
