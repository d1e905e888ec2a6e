import type { SyntheticEvent } from "react";
import { useMutation } from "./flower";

export function Editor() {
  const { mutate, pending, error } = useMutation("openIssue");
  function submit(event: SyntheticEvent<HTMLFormElement>) {
    event.preventDefault();
    const form = event.currentTarget;
    const field = (name: string) => String(new FormData(form).get(name));
    // After a failure, the form keeps the draft and shows `error`.
    mutate({ title: field("title"), description: field("description") }).then(() => form.reset(), console.warn);
  }
  return (
    <form onSubmit={submit}>
      <input name="title" aria-label="Title" placeholder="Title" required maxLength={200} />
      <textarea name="description" aria-label="Description" placeholder="Description" maxLength={20_000} />
      <button type="submit" disabled={pending}>
        Open issue
      </button>
      {error && <p role="alert">{error.message}</p>}
    </form>
  );
}
