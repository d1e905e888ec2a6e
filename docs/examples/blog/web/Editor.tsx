import type { SyntheticEvent } from "react";
import { useMutation } from "./flower";

export function Editor() {
  const { mutate, pending, error } = useMutation("publish");
  function submit(event: SyntheticEvent<HTMLFormElement>) {
    event.preventDefault();
    const form = event.currentTarget;
    const field = (name: string) => String(new FormData(form).get(name));
    const article = { title: field("title"), body: field("body"), tags: field("tags").split(",") };
    // After a failure, the form keeps the draft and shows `error`.
    mutate(article).then(() => form.reset(), console.warn);
  }
  return (
    <form onSubmit={submit}>
      <input name="title" aria-label="Title" placeholder="Title" required maxLength={120} />
      <textarea name="body" aria-label="Text" placeholder="Text" rows={4} maxLength={20_000} />
      <input name="tags" aria-label="Article tags" placeholder="Up to five tags, separated by commas" />
      <button type="submit" disabled={pending}>
        Publish
      </button>
      {error && (
        <p role="alert">{error.code === "unique-violation" ? "You have already used this title." : error.message}</p>
      )}
    </form>
  );
}
