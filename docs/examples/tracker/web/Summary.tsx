import { useEffect, useState } from "react";
import { currentUser, userToken } from "./session";

async function readSummary(issue: string, signal: AbortSignal, append: (text: string) => void) {
  const url = `/teams/${(await currentUser())?.partition}/summary?${new URLSearchParams({ issue })}`;
  const response = await fetch(url, { headers: { authorization: `Bearer ${await userToken()}` }, signal });
  if (!response.ok || !response.body) {
    const { message, detail } = await response.json();
    throw new Error(message ?? detail);
  }
  await response.body.pipeThrough(new TextDecoderStream()).pipeTo(new WritableStream({ write: append }));
}

/** Shows a summary as it is written. Removing the component also ends the request to the model. */
export function Summary({ issue }: { issue: string }) {
  const [text, setText] = useState("");
  const [isDone, setDone] = useState(false);
  const [error, setError] = useState<string>();
  useEffect(() => {
    const request = new AbortController();
    readSummary(issue, request.signal, (more) => setText((text) => text + more)).then(
      () => setDone(true),
      ({ message }) => request.signal.aborted || setError(message),
    );
    return () => request.abort();
  }, [issue]);
  return (
    <section aria-label="Summary" aria-busy={!isDone && !error}>
      <p>{text}</p>
      {error && <p role="alert">The summary is incomplete: {error}</p>}
    </section>
  );
}
