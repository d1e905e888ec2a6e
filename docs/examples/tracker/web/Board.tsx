import { useEffect, useState } from "react";
import { Editor } from "./Editor";
import { useConnection, useMutation, usePaginatedQuery, useQuery } from "./flower";
import { Issue } from "./Issue";
import { Settings } from "./Settings";

export function Board({ team }: { team: string }) {
  const [search, setSearch] = useState("");
  const [me, setMe] = useState<string>();
  const issues = usePaginatedQuery("issues", { search });
  const members = useQuery("members").data ?? [];
  const { mutate: join, error: joinError } = useMutation("join");
  const { status } = useConnection();
  useEffect(() => {
    join().then(setMe, console.warn);
  }, [join]);
  const error = issues.error ?? joinError;
  return (
    <main aria-busy={issues.loading}>
      {status === "reconnecting" && <output>Reconnecting…</output>}
      <Settings team={team} members={members} me={members.find(({ id }) => id === me)} />
      <Editor />
      <input
        type="search"
        aria-label="Search"
        placeholder="Search"
        maxLength={200}
        value={search}
        onChange={(event) => setSearch(event.target.value)}
      />
      {error && <p role="alert">{error.message}</p>}
      {issues.rows.map((row) => (
        <Issue key={row.id} row={row} members={members} />
      ))}
      {issues.rows.length === 0 && !error && <p>{issues.loading ? "Loading…" : "No issues."}</p>}
      {issues.hasMore && (
        <button type="button" disabled={issues.loading} onClick={issues.loadMore}>
          More issues
        </button>
      )}
    </main>
  );
}
