import { useState } from "react";
import { Editor } from "./Editor";
import { useConnection, usePaginatedQuery } from "./flower";
import { Issue } from "./Issue";
import { Settings } from "./Settings";
import type { Member, Team } from "./session";

export function Board({ team, members, me }: { team: Team; members: Member[]; me: string }) {
  const [search, setSearch] = useState("");
  const issues = usePaginatedQuery("issues", { search });
  const { status } = useConnection();
  const { error } = issues;
  return (
    <main aria-busy={issues.loading}>
      {status === "reconnecting" && <output>Reconnecting…</output>}
      <Settings team={team} members={members} me={members.find(({ userId }) => userId === me)} />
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
        <Issue key={row.id} row={row} partition={team.partition} members={members} />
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
