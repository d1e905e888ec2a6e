import { isTemporary } from "@flower/client/pages";
import { useState } from "react";
import { explain } from "./errors";
import { usePaginatedQuery, useQuery } from "./flower";
import { Issue } from "./Issue";

export function Issues() {
  const [search, setSearch] = useState("");
  const { rows, loading, error, hasMore, loadMore } = usePaginatedQuery("issues", { search });
  // The issue in which the user is typing stays, also when newer ones push it off the list.
  const [typingIn, setTypingIn] = useState<string>();
  const held = useQuery("issue", typingIn ? { issue: typingIn } : null).data;
  const shown = held && !rows.some(({ id }) => id === held.id) ? [...rows, held] : rows;
  // `Status` shows an outage.
  const failure = error && !isTemporary(error) ? error : undefined;

  function find(text: string) {
    setSearch(text);
    setTypingIn(undefined);
  }

  return (
    <section aria-label="Issues" aria-busy={loading}>
      <input type="search" aria-label="Search" placeholder="Search" maxLength={200} value={search} onChange={({ target }) => find(target.value)} />
      {failure && <p role="alert">{failure.code === "invalid-args" ? "The search is too long" : explain(failure)}</p>}
      {shown.map((row) => (
        <Issue key={row.id} row={row} onInput={() => setTypingIn(row.id)} />
      ))}
      {shown.length === 0 && !failure && <p>{loading || error ? "Loading…" : "No issues."}</p>}
      {hasMore && (
        <button type="button" disabled={loading} onClick={loadMore}>
          More issues
        </button>
      )}
    </section>
  );
}
