import type { Result, TypedOptimistic } from "@flower/client";
import { useState } from "react";
import { Assignee } from "./Assignee";
import { Attachments } from "./Attachments";
import { Comments } from "./Comments";
import { Editor, type Fields, textOf } from "./Editor";
import type { App } from "./flower";
import { Summary } from "./Summary";
import { useChange } from "./useChange";
import { useStored } from "./useStored";

type Row = Result<App, "query", "issues">["rows"][number];

/** An optimistic update: it changes a row at once, and is undone if the mutation fails. */
function patch(issue: string, changes: Partial<Row>): TypedOptimistic<App> {
  const apply = (row: Row) => (row.id === issue ? { ...row, ...changes } : row);
  return { issues: (page) => ({ ...page, rows: page.rows.map(apply) }), issue: (row) => row && apply(row) };
}

export function Issue({ row, onInput }: { row: Row; onInput: () => void }) {
  const issue = row.id;
  // Only the fields that the user has changed; null unless they are editing.
  const [draft, setDraft] = useStored<Partial<Fields> | null>(`edit/${issue}`, null);
  const [showsComments, setShowsComments] = useStored(`comments/${issue}`, false);
  const [showsFiles, setShowsFiles] = useState(false);
  const [showsSummary, setShowsSummary] = useState(false);
  const edit = useChange("editIssue", ({ issue, ...fields }) => patch(issue, fields));
  const setClosed = useChange("setClosed", ({ issue, closed }) => patch(issue, { closed }));
  const assign = useChange("assign", ({ issue, member }) => patch(issue, { assignee: member }));
  const remove = useChange("removeIssue");
  const subject = `Your change to “${row.title}”`;

  function save(fields: Partial<Fields>) {
    setDraft(() => null);
    edit.send({ issue, ...fields }, subject, textOf(fields));
  }
  function askToRemove() {
    if (confirm(`Delete “${row.title}” with its comments and files? This cannot be undone.`)) remove.send({ issue }, subject);
  }

  return (
    <article className={row.closed ? "closed" : undefined} onInput={onInput}>
      <div className="row">
        <h2>{row.title}</h2>
        {[edit, setClosed, assign, remove].some(({ pending }) => pending) && <small>Saving…</small>}
      </div>
      {draft ? (
        <Editor
          fields={{ ...row, ...draft }}
          label="Save"
          onChange={(change) => setDraft((draft) => ({ ...draft, ...change }))}
          onSubmit={() => save(draft)}
        >
          <button type="button" onClick={() => setDraft(() => null)}>
            Cancel
          </button>
        </Editor>
      ) : (
        <p>{row.description}</p>
      )}
      <div className="row">
        <button type="button" onClick={() => setClosed.send({ issue, closed: !row.closed }, subject)}>
          {row.closed ? "Reopen" : "Close"}
        </button>
        <Assignee value={row.assignee} onChange={(member) => assign.send({ issue, member }, subject)} />
        <button type="button" disabled={draft !== null} onClick={() => setDraft(() => ({}))}>
          Edit
        </button>
        <button type="button" aria-expanded={showsComments} onClick={() => setShowsComments((shows) => !shows)}>
          Comments ({row.comments})
        </button>
        <button type="button" aria-expanded={showsFiles} onClick={() => setShowsFiles(!showsFiles)}>
          Files ({row.attachments})
        </button>
        <button type="button" aria-expanded={showsSummary} onClick={() => setShowsSummary(!showsSummary)}>
          Summary
        </button>
        <button type="button" disabled={remove.pending} onClick={askToRemove}>
          Delete
        </button>
      </div>
      {showsSummary && <Summary issue={issue} />}
      {showsComments && <Comments issue={issue} title={row.title} />}
      {showsFiles && <Attachments issue={issue} />}
    </article>
  );
}
