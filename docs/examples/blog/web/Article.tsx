import type { Result } from "@flower/client";
import { type App, useMutation, useQuery } from "./flower";

type Row = Result<App, "query", "feed">["rows"][number];

export function Article({ row, signedIn, own }: { row: Row; signedIn: boolean; own: boolean }) {
  const article = row.id;
  const { data: isFavourite } = useQuery("isFavourite", signedIn ? { article } : null);
  const setFavourite = useMutation("setFavourite");
  const unpublish = useMutation("unpublish");
  const error = setFavourite.error ?? unpublish.error;
  return (
    <article>
      <h2>{row.title}</h2>
      <small>{[row.authorName, new Date(row.publishedAt).toLocaleDateString(), ...row.tags].join(" · ")}</small>
      <p>{row.body}</p>
      <button
        type="button"
        aria-pressed={isFavourite ?? false}
        disabled={isFavourite === undefined}
        onClick={() => setFavourite.mutate({ article, on: !isFavourite })}
      >
        Favourite ({row.favourites})
      </button>
      {own && (
        <button type="button" disabled={unpublish.pending} onClick={() => unpublish.mutate({ article })}>
          Delete
        </button>
      )}
      {error && <p role="alert">{error.message}</p>}
    </article>
  );
}
