import { useEffect, useState } from "react";
import { explain } from "./errors";
import { userToken } from "./session";
import { useTeam } from "./team";

async function readSummary(partition: string, issue: string, signal: AbortSignal, append: (text: string) => void) {
  const url = `/teams/${partition}/summary?${new URLSearchParams({ issue })}`;
  const response = await fetch(url, { headers: { authorization: `Bearer ${await userToken()}` }, signal });
  if (!response.ok || !response.body) {
    // Only the endpoint's own refusals have a message for users.
    const { message } = await response.json().catch(() => ({}));
    throw new Error(message ?? "Something went wrong");
  }
  await response.body.pipeThrough(new TextDecoderStream()).pipeTo(new WritableStream({ write: append }));
}

/** Shows a summary as it is written. Removing the component also ends the request to the model. */
export function Summary({ issue }: { issue: string }) {
  const { partition } = useTeam().team;
  const [text, setText] = useState("");
  const [isDone, setDone] = useState(false);
  const [error, setError] = useState<string>();
  useEffect(() => {
    const request = new AbortController();
    readSummary(partition, issue, request.signal, (more) => setText((text) => text + more)).then(
      () => setDone(true),
      (error) => request.signal.aborted || setError(explain(error)),
    );
    return () => request.abort();
  }, [partition, issue]);
  return (
    <section aria-label="Summary" aria-busy={!isDone && !error}>
      <p>{text}</p>
      {error && <p role="alert">The summary is incomplete: {error}</p>}
    </section>
  );
}
