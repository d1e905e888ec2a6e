import { explain } from "./errors";
import { Form } from "./Form";
import { usePaginatedQuery } from "./flower";
import { useTeam } from "./team";
import { useChange } from "./useChange";
import { useStored } from "./useStored";

/** Starts the id of a comment that is shown before it is saved. */
const UNSAVED = "unsaved-";

export function Comments({ issue, title }: { issue: string; title: string }) {
  const { user, isAdmin } = useTeam();
  const comments = usePaginatedQuery("comments", { issue });
  const [draft, setDraft] = useStored(`comment/${issue}`, "");
  const add = useChange("addComment", ({ text }) => {
    const row = { id: UNSAVED + crypto.randomUUID(), issue, author: user.name, text };
    // Only the first page of this issue's comments gets it.
    return { comments: (page, args) => (args.issue === issue && !args.cursor ? { ...page, rows: [row, ...page.rows] } : page) };
  });
  const remove = useChange("removeComment", ({ comment }) => ({
    comments: (page) => ({ ...page, rows: page.rows.filter(({ id }) => id !== comment) }),
  }));

  function submit() {
    setDraft(() => "");
    add.send({ issue, text: draft }, `Your comment on “${title}”`, draft);
  }
  function askToRemove(comment: string) {
    if (confirm("Delete this comment? This cannot be undone.")) remove.send({ comment }, "The deletion of a comment");
  }

  return (
    <Form onSubmit={submit}>
      {comments.hasMore && comments.rows.length > 0 && (
        <button type="button" disabled={comments.loading} onClick={comments.loadMore}>
          Earlier comments
        </button>
      )}
      <ul aria-label="Comments">
        {comments.rows.toReversed().map(({ id, author, authorId, text }) => (
          <li key={id}>
            <b>{author}:</b> {text} {id.startsWith(UNSAVED) && <small>Sending…</small>}
            {!id.startsWith(UNSAVED) && (isAdmin || authorId === user.id) && (
              <button type="button" aria-label="Delete comment" onClick={() => askToRemove(id)}>
                Delete
              </button>
            )}
          </li>
        ))}
      </ul>
      {comments.error && comments.rows.length === 0 && <p role="alert">{explain(comments.error)}</p>}
      <div className="row">
        <input aria-label="Comment" placeholder="Comment" maxLength={5_000} value={draft} onChange={({ target }) => setDraft(() => target.value)} />
        <button type="submit" disabled={!draft.trim()}>
          Send
        </button>
      </div>
    </Form>
  );
}
