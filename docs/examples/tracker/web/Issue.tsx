import type { Result } from "@flower/client";
import { useState } from "react";
import { Attachments } from "./Attachments";
import { Comments } from "./Comments";
import { type App, useMutation } from "./flower";
import { Summary } from "./Summary";
import type { Member } from "./session";

type Page = Result<App, "query", "issues">;
type Row = Page["rows"][number];

/** An optimistic update: it changes a row at once, and is undone if the mutation fails. */
const patch = (issue: string, changes: Partial<Row>) => ({
  issues: (page: Page) => ({ ...page, rows: page.rows.map((row) => (row.id === issue ? { ...row, ...changes } : row)) }),
});

export function Issue({ row, partition, members }: { row: Row; partition: string; members: Member[] }) {
  const issue = row.id;
  const [expanded, setExpanded] = useState(false);
  const [summarized, setSummarized] = useState(false);
  const setClosed = useMutation("setClosed", { optimistic: ({ issue, closed }) => patch(issue, { closed }) });
  const assign = useMutation("assign", { optimistic: ({ issue, member }) => patch(issue, { assignee: member }) });
  const remove = useMutation("removeIssue");
  const error = setClosed.error ?? assign.error ?? remove.error;
  return (
    <article className={row.closed ? "closed" : undefined}>
      <h2>{row.title}</h2>
      <p>{row.description}</p>
      <div className="row">
        <button type="button" onClick={() => setClosed.mutate({ issue, closed: !row.closed })}>
          {row.closed ? "Reopen" : "Close"}
        </button>
        <select
          aria-label="Assignee"
          value={row.assignee ?? ""}
          onChange={(event) => assign.mutate({ issue, member: event.target.value || undefined })}
        >
          <option value="">Unassigned</option>
          {members.map(({ user: { id, name } }) => (
            <option key={id} value={id}>
              {name}
            </option>
          ))}
        </select>
        <button type="button" aria-expanded={expanded} onClick={() => setExpanded(!expanded)}>
          Comments ({row.comments})
        </button>
        <button type="button" aria-expanded={summarized} onClick={() => setSummarized(!summarized)}>
          Summary
        </button>
        <button type="button" disabled={remove.pending} onClick={() => remove.mutate({ issue })}>
          Delete
        </button>
      </div>
      {error && <p role="alert">{error.message}</p>}
      {summarized && <Summary partition={partition} issue={issue} />}
      {expanded && <Comments issue={issue} />}
      {expanded && <Attachments issue={issue} />}
    </article>
  );
}
