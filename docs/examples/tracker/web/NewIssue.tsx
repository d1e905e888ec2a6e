import { useState } from "react";
import { Editor, textOf } from "./Editor";
import { useChange } from "./useChange";
import { useStored } from "./useStored";

const EMPTY = { title: "", description: "" };

export function NewIssue() {
  const [draft, setDraft] = useStored("new-issue", EMPTY);
  const [opened, setOpened] = useState("");
  const open = useChange("openIssue");
  async function submit() {
    // Now, and not after the response: a second click finds nothing to send, and the next draft is left alone.
    setDraft(() => EMPTY);
    const isSaved = await open.send(draft, "Your issue", textOf(draft));
    setOpened(isSaved ? `Opened “${draft.title.trim()}”.` : "");
  }
  return (
    <Editor fields={draft} label="Open issue" onChange={(change) => setDraft((draft) => ({ ...draft, ...change }))} onSubmit={submit}>
      <output>{open.pending ? "Sending…" : opened}</output>
    </Editor>
  );
}
