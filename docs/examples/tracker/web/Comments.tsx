import type { SyntheticEvent } from "react";
import { useMutation, useQuery } from "./flower";

export function Comments({ issue }: { issue: string }) {
  const comments = useQuery("comments", { issue }).data ?? [];
  const { mutate, error } = useMutation("addComment");
  function submit(event: SyntheticEvent<HTMLFormElement>) {
    event.preventDefault();
    const form = event.currentTarget;
    mutate({ issue, text: String(new FormData(form).get("text")) }).then(() => form.reset(), console.warn);
  }
  return (
    <form onSubmit={submit}>
      <ul>
        {comments.map(({ id, author, text }) => (
          <li key={id}>
            <b>{author}:</b> {text}
          </li>
        ))}
      </ul>
      <input name="text" aria-label="Comment" placeholder="Write a comment and press Enter" required maxLength={5_000} />
      {error && <p role="alert">{error.message}</p>}
    </form>
  );
}
